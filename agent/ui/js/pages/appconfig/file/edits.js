/**
 * What the user has typed and not saved as the shared draft yet. It stays while the user visits other
 * pages, but only in the memory of the tab: the browser's storage never gets the content of a file.
 */

import { ApiError, unless } from '../../../api.js';
import { bytesOf, fileContentOf, isEqual } from '../../../code/content.js';
import { cached } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { unsavedMap } from '../../../unsaved.js';
import { authorName } from '../labels.js';
import { readDraft, readFile, readNewest, readRelease, saveDraft } from '../store.js';
import { askAboutConflict, joined } from './conflict.js';

/** @typedef {import('../store.js').Version} Version */

/** @typedef {Version & { original: string | undefined }} EditedVersion with the text that the user has begun with */

/** @type {Map<string, EditedVersion>} */
const edits = unsavedMap(() => true);

/** Number of earlier versions of a draft that the tab keeps for merging. */
const EARLIER_MAX = 20;

/**
 * The draft that the user has saved last, with the texts that have led to it, from its release to its own. Drafts
 * have no history, so only this tab can bring it back.
 *
 * @type {Map<string, Version & { earlier: string[] }>}
 */
const ownDrafts = new Map();

/** What the user has tried to save without getting an answer. @type {Map<string, Uint8Array[]>} */
const unanswered = new Map();

/** The unsaved changes of one file. */
export class Edit {
  #page;
  #name;
  #id;
  #joined = cached(joined);

  /** @param {import('../file.js').FileContext} context */
  constructor({ page, name }) {
    this.#page = page;
    this.#name = name;
    this.#id = JSON.stringify([page.scope, name.App, name.Name, name.Variant]);
  }

  /** The changed content, with the draft and release that the user has begun with; `undefined` without changes. */
  get version() {
    return edits.get(this.#id);
  }

  set version(version) {
    if (version) edits.set(this.#id, version);
    else edits.delete(this.#id);
  }

  /** Whether the tab has text of the user for this file, saved or not. */
  get hasText() {
    return edits.has(this.#id) || Boolean(ownDrafts.get(this.#id)?.content.bytes.length);
  }

  /**
   * Returns the user's last draft if somebody else has replaced or dropped it, and has not taken over its changes.
   *
   * @param {Version} stored
   */
  lostDraft(stored) {
    const own = ownDrafts.get(this.#id);
    if (!own) return undefined;

    const both = this.#joined(own.earlier, own.content, stored.content);
    const isDropped = stored.revision === 0 && stored.base === own.base;
    const isKept = isEqual(own.content.bytes, stored.content.bytes) || (!isDropped && both !== undefined && both.text === stored.content.text);
    if (!isKept) return own;

    // It is published, so the history has it.
    if (stored.revision === 0) this.forgetDraft();
    return undefined;
  }

  /**
   * Shows how the user's lost draft differs from what is stored, and asks which to go on with.
   *
   * @param {Version} stored
   * @param {AppFile['Format']} format
   * @returns {Promise<Version['content'] | undefined>} the content for the editor
   */
  async askForLostDraft(stored, format) {
    const own = ownDrafts.get(this.#id);
    if (!own) return undefined;

    const question = { title: say.restoreDraft, text: say.restoreDraftText, action: say.useMine };
    const decision = await askAboutConflict(this.#page, { ...question, earlier: own.earlier, mine: own.content, theirs: stored, format });
    return typeof decision === 'string' ? own.content : decision;
  }

  /**
   * Goes on from a stored version if it is the user's own text, such as one whose answer was lost.
   *
   * @param {Version} stored
   * @returns {boolean} whether it did
   */
  adopt(stored) {
    const { version } = this;
    if (!version || (version.revision === stored.revision && version.base === stored.base)) return false;

    const isSaved = isEqual(bytesOf(version.content), stored.content.bytes);
    if (!isSaved && !this.#isUnanswered(stored)) return false;

    this.version = isSaved ? undefined : { ...stored, content: version.content, original: stored.content.text };
    return true;
  }

  /** @param {Version} stored */
  #isUnanswered({ content }) {
    return unanswered.get(this.#id)?.some((bytes) => isEqual(bytes, content.bytes)) ?? false;
  }

  /**
   * Returns the texts that have led to a version, the oldest first.
   *
   * @param {Version & Partial<EditedVersion>} mine
   */
  async #earlierTexts({ base, original }) {
    const own = ownDrafts.get(this.#id);
    const known = own?.base === base ? own.earlier : [(await unless([403, 404], readRelease(this.#page, this.#name, base)))?.text];
    return [...new Set([...known, original])].filter((text) => text !== undefined);
  }

  forgetDraft() {
    ownDrafts.delete(this.#id);
  }

  /**
   * Saves a version as the draft. If somebody else has saved or published a draft since the user began,
   * shows both, and the user decides.
   *
   * @param {Version & Partial<EditedVersion>} mine
   * @param {AppFile['Format']} format
   * @param {string} [comment] the reason, for approvers
   * @returns {Promise<Version | undefined>} the draft; `undefined` if it was not saved
   */
  async save(mine, format, comment) {
    const page = this.#page;
    const bytes = bytesOf(mine.content);
    const secret = mine.content.isSecret || undefined;
    const earlier = await this.#earlierTexts(mine);

    const write = (/** @type {Version} */ { revision, base }) =>
      unless([409], saveDraft(page, this.#name, { cas: revision, base, format, comment, secret }, bytes)).catch((error) => {
        if (error instanceof ApiError && error.unanswered) unanswered.set(this.#id, [...unanswered.get(this.#id) ?? [], bytes]);
        throw error;
      });
    let saved = await write(mine);
    while (!saved) {
      const file = await readFile(page, this.#name);
      const theirs = file && await readNewest(page, file);
      const decision = theirs && !this.#isUnanswered(theirs) ? await this.#ask(file, { earlier, mine: mine.content, theirs, format }) : 'mine';
      if (decision === 'theirs') this.version = undefined;
      if (theirs && typeof decision === 'object') this.version = { ...theirs, content: decision, original: theirs.content.text };
      if (decision !== 'mine') return undefined;
      saved = await write(theirs ?? { ...mine, revision: 0, base: 0 });
      if (!saved && !theirs) return undefined;
    }

    const draft = { content: mine.content, revision: saved.Revision, base: saved.Base };
    const texts = [...earlier, mine.content.text ?? ''];
    unanswered.delete(this.#id);
    ownDrafts.set(this.#id, {
      ...draft,
      content: { ...fileContentOf(bytes), isSecret: Boolean(secret) },
      earlier: texts.toSpliced(1, texts.length - EARLIER_MAX),
    });
    // The user may have typed more in the meantime.
    const { content = mine.content } = this.version ?? {};
    this.version = content === mine.content ? undefined : { ...draft, content, original: mine.content.text };
    return draft;
  }

  /**
   * @param {AppFile} file
   * @param {Omit<Parameters<typeof askAboutConflict>[1], 'title' | 'text' | 'action'>} versions
   */
  async #ask(file, versions) {
    const hasDraft = versions.theirs.revision > 0;
    const author = hasDraft ? (await readDraft(this.#page, file))?.Author : '';
    const text = hasDraft ? [say.draftChanged(authorName(author)), ' ', say.saveMineText] : say.draftGone;
    return askAboutConflict(this.#page, { ...versions, title: say.conflictTitle, text, action: say.saveMine, mayDiscard: true });
  }
}
