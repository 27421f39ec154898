/** The content of a file: its draft or current release, which the user changes, saves and publishes. */

import { asked } from '../../../asked.js';
import { EMPTY, fileContentOf, isEqual } from '../../../code/content.js';
import { contentField } from '../../../code/field.js';
import { confirm } from '../../../components/form.js';
import { lineOfHit } from '../../../components/matches.js';
import { permitted } from '../../../components/permitted.js';
import { empty, failure, notice, whenAnswered } from '../../../components/state.js';
import { tabs } from '../../../components/tabs.js';
import { toast } from '../../../components/toast.js';
import { cached, h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { say as approvals } from '../../../text/approvals.js';
import { say as code } from '../../../text/code.js';
import { approvalsLink, withFile } from '../address.js';
import { authorName, byline, statusTag } from '../labels.js';
import { currentOf, dropDraft, permissionsFor, readNewest, readRelease } from '../store.js';
import { Edit } from './edits.js';
import { propertiesTable } from './properties.js';
import { askApproval, publish, removeFile } from './release.js';

/** @typedef {import('../store.js').DraftState} DraftState */
/** @typedef {import('../store.js').Version} Version */

/**
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function fileEditor(context) {
  const { page, name, cover } = context;
  const edit = new Edit(context);
  const field = contentField(page);
  const table = propertiesTable(context);
  const read = asked(page, async (/** @type {AppFile} */ file) => {
    const before = saved;
    const version = await readNewest(page, file);
    if (saved === before) saved = undefined;
    return version;
  });
  const released = asked(page, (/** @type {number} */ release) => readRelease(page, name, release));
  /** What the user has just saved. It is shown until the file has been read again. @type {Version | undefined} */
  let saved;
  const findLine = cached(lineOfHit);
  let isBusy = false;
  /** Why the last change has failed. @type {unknown} */
  let failed;
  /** The text in the editor, and how often it was replaced by a text that the user has not typed. */
  const inEditor = { text: /** @type {string | undefined} */ (undefined), origin: 0 };

  /** Returns the line that the search has found, in a content that may be newer than its result. @param {Version['content']} content */
  const lineIn = ({ text = '' }) => (page.state('line') ? findLine(text, Number(page.state('line')), page.state('match')) : 0);

  /** @param {Version['content']} content */
  const hitNotice = (content) => page.state('line') !== '' && lineIn(content) === 0 && notice(say.hitGone);

  /** @param {() => Promise<unknown>} change */
  async function busy(change) {
    if (isBusy) return;
    isBusy = true;
    failed = undefined;
    try {
      await change();
    } catch (error) {
      failed = error;
    } finally {
      isBusy = false;
      page.refresh();
    }
  }

  /** @param {AppFile} file */
  async function save(file) {
    const draft = edit.version && await edit.save(edit.version, file.Format);
    saved = draft ?? saved;
    return draft;
  }

  /**
   * @param {AppFile} file
   * @param {Version} shown
   */
  async function review(file, shown) {
    // Changes go through the draft if there is one, so that the draft ends with the release.
    const version = edit.version && (file.Draft > 0 || shown.revision > 0) ? await save(file) : shown;
    const outcome = version && await publish(page, file, version);
    if (!outcome) return;
    saved = { content: version.content, revision: 0, base: outcome.Release };
    edit.version = undefined;
    edit.forgetDraft();
  }

  /**
   * @param {AppFile} file
   * @param {Version} shown
   */
  async function requestApproval(file, shown) {
    /** @type {Version | undefined} */
    let draft;
    await askApproval(page, file, shown, async (reason) => (draft = await edit.save(shown, file.Format, reason)));
    if (!draft) return;
    saved = draft;
    toast(withFile(approvals.requested, name));
  }

  /** @param {number} revision of the draft */
  function discardButton(revision) {
    const drop = async () => {
      await dropDraft(page, name, revision);
      edit.forgetDraft();
    };
    const question = edit.version
      ? { title: say.discardTitle, text: say.discardText, action: say.discard, run: async () => (edit.version = undefined) }
      : { title: withFile(say.dropDraft, name), text: say.dropDraftText, action: say.dropDraft, run: drop };
    return (edit.version || revision > 0) && h('button.quiet.danger-text', { key: 'discard', type: 'button', onclick: () => busy(() => confirm(page, question)) },
      `${edit.version ? say.discardChanges : say.dropDraft}…`);
  }

  /**
   * Returns the function with which the user replaces the content. A secret stays one.
   *
   * @param {Version} stored
   */
  const changer = (stored) => (/** @type {Version['content']} */ content) => {
    const before = edit.version ?? { ...stored, original: stored.content.text };
    const isAsStored = content.text === stored.content.text && isEqual(content.bytes, stored.content.bytes);
    edit.version = isAsStored ? undefined : { ...before, content: { ...content, isSecret: Boolean(content.isSecret || before.content.isSecret) } };
    inEditor.text = content.text;
    if (page.state('line')) page.setState({ line: '', match: '' });
  };

  /**
   * @param {DraftState} state
   * @param {Version} stored
   */
  function notices({ file, draft, proposal }, stored) {
    const shown = edit.version ?? stored;
    const lost = !saved && !isBusy && !edit.version && edit.lostDraft(stored);
    const bringBack = async () => {
      const content = await edit.askForLostDraft(stored, file.Format);
      if (!content) return;
      changer(stored)(content);
      // The editor takes it as a text that the user has not typed.
      inEditor.text = undefined;
    };
    return [
      file.Deleted && notice(say.isDeleted),
      lost && notice(draft ? say.draftReplaced(authorName(draft.Author)) : say.draftEnded, ' ',
        h('button.quiet.link', { type: 'button', onclick: bringBack }, `${say.restoreDraft}…`), ' ',
        h('button.quiet.link', { type: 'button', onclick: () => edit.forgetDraft() }, say.dismiss)),
      edit.version && shown.revision !== stored.revision && !isBusy && notice(say.draftChangedWhileEditing),
      !saved && currentOf(file) > 0 && shown.base < file.Release && (edit.version || shown.revision > 0) && notice(say.newerRelease(file.Release)),
      edit.version && proposal?.Delete && notice(approvals.endsDeletion),
      edit.version && proposal?.Votes.some(({ Approves }) => Approves) && notice(approvals.endsApprovals),
    ];
  }

  /**
   * Returns the button for the next step towards a release.
   *
   * @param {DraftState} state
   * @param {Version} stored
   */
  function mainButton({ file, proposal }, stored) {
    const { mayPublish } = permissionsFor(page, name);
    const newest = () => edit.version ?? saved ?? stored;
    const isApproved = !edit.version && proposal?.Status === 'approved';
    if (!context.needsApproval() || isApproved) {
      return mayPublish && h('button.primary', { key: 'publish', type: 'button', onclick: () => busy(() => review(file, newest())) }, `${say.publish}…`);
    }
    // Another request would save the draft again, and so end its votes.
    const hasVotes = !edit.version && proposal?.Status === 'waiting' && proposal.Votes.length > 0;
    return !hasVotes && h('button.primary', {
      key: 'request', type: 'button', disabled: !edit.version && stored.revision === 0, onclick: () => busy(() => requestApproval(file, newest())),
    }, `${approvals.request}…`);
  }

  /** @param {DraftState} state */
  const draftLine = ({ draft, proposal }) => [
    h('strong', say.draftState), draft && [' · ', byline(draft)],
    proposal && [' · ', statusTag(proposal), ' ', h('a', { href: approvalsLink(page, name) }, approvals.showReview)],
  ];

  /**
   * @param {DraftState} state
   * @param {Version} stored
   */
  function view(state, stored) {
    const { file } = state;
    const { mayEdit, mayPublish } = permissionsFor(page, name);
    const needsApproval = context.needsApproval();
    if (!isBusy && edit.adopt(stored)) failed = undefined;
    const shown = edit.version ?? stored;
    if (shown.content.text !== inEditor.text) Object.assign(inEditor, { text: shown.content.text, origin: inEditor.origin + 1 });

    const change = changer(stored);
    const saveDraft = () => busy(async () => await save(file) && toast(withFile(say.draftSaved, name)));
    const source = edit.version ? h('strong', say.unsaved)
      : shown.revision > 0 ? draftLine(state)
        : currentOf(file) > 0 && [h('strong', say.release(shown.base)), ' · ', byline(file)];
    const hasTable = file.Format === 'properties';
    const start = [
      hasTable && tabs(page, 'view', say.view, [{ value: '', title: say.asText }, { value: 'table', title: say.asTable }], { q: '', sort: '', line: '' }),
      h('span.muted', source, source && ' · ', code.formatName(file.Format)),
    ];
    return h('div.editor', {
      onkeydown: (event) => {
        if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return undefined;
        event.preventDefault();
        return saveDraft();
      },
    },
    notices(state, stored),
    hitNotice(shown.content),
    hasTable && page.state('view') === 'table' ? table({ file, content: shown.content, start, onchange: mayEdit ? change : undefined }) : field({
      content: shown.content,
      format: file.Format,
      label: say.content,
      start,
      line: lineIn(shown.content),
      origin: inEditor.origin,
      onchange: mayEdit ? {
        text: (text) => change({ ...(edit.version ?? stored).content, text }),
        file: async (chosen) => change(fileContentOf(new Uint8Array(await chosen.arrayBuffer()))),
      } : undefined,
    }),
    h('div.failed', { key: 'failed' }, failed !== undefined && failure(failed)),
    h('footer.editor-foot', { key: 'foot' }, permitted(mayEdit, 'appconfig_draft:write', [
      discardButton(shown.revision),
      mayPublish === false && !needsApproval && h('span.read-only', { key: 'hint' }, say.mayNotPublish),
      h('button', { key: 'save', type: 'button', class: !mayPublish && !needsApproval && 'primary', disabled: !edit.version, onclick: saveDraft }, say.saveDraft),
      mainButton(state, stored),
    ])));
  }

  /**
   * Shows a draft whose content is not shown, with what can be done without seeing it.
   *
   * @param {DraftState} state
   * @param {Child} content
   * @param {Child} [action]
   */
  function withoutContent(state, content, action) {
    const { draft } = state;
    return !draft ? content : h('div.editor',
      h('div.value-line', h('span.muted', draftLine(state))),
      content,
      h('footer.editor-foot', permissionsFor(page, name).mayEdit && [discardButton(draft.Revision), action]));
  }

  /**
   * Shows the line that a search has found. The search does not look at drafts and unsaved text.
   *
   * @param {AppFile} file
   */
  function searchHit(file) {
    return whenAnswered(released(file.Release), (content) => h('div.editor', { key: 'hit' },
      notice(say.hitInRelease(file.Release), ' ', h('a', { href: page.linkTo({ line: '', match: '' }) }, say.showDraft)),
      hitNotice(content),
      field({ content, format: file.Format, label: say.content, start: h('span.muted', byline(file)), line: lineIn(content), origin: -file.Release, onchange: undefined })));
  }

  /** @param {DraftState} state */
  function content(state) {
    const { file, draft, proposal } = state;
    if (page.state('line') && (draft || edit.version) && currentOf(file) > 0 && !cover(file)) return searchHit(file);
    if (proposal?.Delete && !edit.version && !saved) {
      const mayDelete = proposal.Status === 'approved' && permissionsFor(page, name).mayPublish;
      return withoutContent(state, empty(approvals.deletionProposed, proposal.Comment),
        mayDelete && h('button.danger', { key: 'remove', type: 'button', onclick: () => removeFile(page, file) }, `${say.remove}…`));
    }

    const hidden = cover(file, edit.version ? edit.version.content.isSecret : draft?.Secret);
    if (hidden) return withoutContent(state, hidden);

    // Somebody else's secret draft is not read while the user edits an open text.
    const { latest, error } = cover(file, draft?.Secret) ? { latest: undefined, error: undefined } : read(file);
    if (latest && latest.revision === saved?.revision && latest.base === saved.base) saved = undefined;
    // What the user has typed stays visible, even if the file cannot be read.
    const version = saved ?? latest ?? (edit.version && { ...edit.version, content: EMPTY });
    return whenAnswered({ data: version, error }, (stored) => cover(file, !edit.version && stored.content.isSecret) || view(saved ? { file } : state, stored));
  }

  return (file) => {
    const { latest, error } = context.draftOf(file);
    return whenAnswered({ data: latest ?? (edit.version && { file }), error }, content);
  };
}
