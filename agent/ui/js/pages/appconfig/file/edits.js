/**
 * What the user has typed and not saved as the shared draft yet. It stays while the user visits other
 * pages, but only in the memory of the tab: the browser's storage never gets the content of a file.
 */

import { unless } from '../../../api.js';
import { bytesOf, fileContentOf, isEditable, isEqual } from '../../../code/content.js';
import { merged } from '../../../code/merge.js';
import { differenceView } from '../../../code/views.js';
import { notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { unsavedMap } from '../../../unsaved.js';
import { authorName } from '../labels.js';
import { about, readDraft, readFile, readNewest } from '../store.js';

/** @typedef {import('../store.js').Version} Version */

/** @typedef {Version & { original: string | undefined }} EditedVersion with the text that the user has begun with */

/** @type {Map<string, EditedVersion>} */
const edits = unsavedMap(() => true);

/** The draft that the user has saved last. Drafts have no history, so only this tab can bring it back. @type {Map<string, Version>} */
const ownDrafts = new Map();

/** The unsaved changes of one file. */
export class Edit {
  #page;
  #name;
  #id;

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
   * Returns the user's last draft if somebody else has replaced or dropped it.
   *
   * @param {Version} stored
   */
  lostDraft(stored) {
    const own = ownDrafts.get(this.#id);
    if (!own || !isEqual(own.content.bytes, stored.content.bytes)) return own;
    // It is published, so the history has it.
    if (stored.revision === 0) this.forgetDraft();
    return undefined;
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
    const write = (/** @type {Version} */ { revision, base }) =>
      unless([409], page.put('/v1/appconfig/draft/', { ...about(this.#name, { cas: revision, base, format, comment, secret }), body: new Blob([bytes]) }));
    let saved = await write(mine);
    while (!saved) {
      const file = await readFile(page, this.#name);
      const theirs = file && await readNewest(page, file);
      const author = file && theirs?.revision ? (await readDraft(page, file))?.Author : undefined;
      const decision = theirs ? await askAbout(page, { mine, theirs, author, format }) : 'mine';
      if (decision === 'theirs') this.version = undefined;
      if (theirs && typeof decision === 'object') this.version = { ...theirs, content: decision, original: theirs.content.text };
      if (decision !== 'mine') return undefined;
      saved = await write(theirs ?? { ...mine, revision: 0, base: 0 });
      if (!saved && !theirs) return undefined;
    }

    const draft = { content: mine.content, revision: saved.Revision, base: saved.Base };
    ownDrafts.set(this.#id, { ...draft, content: { ...fileContentOf(bytes), isSecret: Boolean(secret) } });
    // The user may have typed more in the meantime.
    const { content = mine.content } = this.version ?? {};
    this.version = content === mine.content ? undefined : { ...draft, content, original: mine.content.text };
    return draft;
  }
}

/**
 * @param {import('../../../page.js').Page} page
 * @param {object} conflict
 * @param {Version & Partial<EditedVersion>} conflict.mine
 * @param {Version} conflict.theirs
 * @param {string | undefined} conflict.author of their draft
 * @param {AppFile['Format']} conflict.format
 * @returns {Promise<'mine' | 'theirs' | Version['content'] | undefined>} a content has the changes of both
 */
function askAbout(page, { mine, theirs, author = '', format }) {
  const difference = differenceView();
  const bytes = bytesOf(mine.content);
  const title = theirs.revision > 0 ? say.theirDraft : say.release(theirs.base);
  const { original } = mine;
  const ours = mine.content.text;
  const other = theirs.content.text;
  const text = original === undefined || ours === undefined || other === undefined ? undefined : merged(original, ours, other);
  const both = { ...theirs.content, text, isSecret: Boolean(mine.content.isSecret || theirs.content.isSecret) };

  return page.dialog(say.conflictTitle, (close) => [
    notice(theirs.revision > 0 ? [say.draftChanged(authorName(author)), ' ', say.saveMineText] : say.draftGone),
    difference({ title, bytes: theirs.content.bytes }, { title: say.yourVersion, bytes }, format),
    h('footer.dialog-foot',
      h('button', { type: 'button', onclick: () => close() }, say.continueEditing),
      h('button', { type: 'button', onclick: () => close('theirs') }, say.discardMine),
      h('button.danger', { type: 'button', onclick: () => close('mine') }, say.saveMine),
      text !== undefined && isEditable(both, format) && h('button.primary', { type: 'button', onclick: () => close(both) }, say.keepBoth)),
  ]);
}
