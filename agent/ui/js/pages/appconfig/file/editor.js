/** The content of a file: its draft or current release, which the user changes, saves and publishes. */

import { asked } from '../../../asked.js';
import { contentOf, isEqual } from '../../../code/content.js';
import { contentField } from '../../../code/field.js';
import { askForm, confirm, field as formField } from '../../../components/form.js';
import { permitted } from '../../../components/permitted.js';
import { notice, whenAnswered } from '../../../components/state.js';
import { tabs } from '../../../components/tabs.js';
import { toast } from '../../../components/toast.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { say as approvals } from '../../../text/approvals.js';
import { say as code } from '../../../text/code.js';
import { approvalsLink } from '../address.js';
import { byline } from '../labels.js';
import { about, currentOf, explained, permissionsFor, readNewest, unless } from '../store.js';
import { Edit } from './edits.js';
import { propertiesTable } from './properties.js';
import { publish } from './release.js';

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
    const draft = version.revision > 0 ? await unless([404], page.get('/v1/appconfig/draft/', about(name, { meta: true, stale: true }))) : undefined;
    if (saved === before) saved = undefined;
    return { version, draft };
  });
  /** What the user has just saved. It is shown until the file has been read again. @type {Version | undefined} */
  let saved;
  let isBusy = false;

  /** @param {() => Promise<unknown>} change */
  async function busy(change) {
    if (isBusy) return;
    isBusy = true;
    try {
      await change();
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
  }

  /**
   * @param {AppFile} file
   * @param {Version} shown
   */
  async function requestApproval(file, shown) {
    let reason = '';
    const isWanted = await askForm(page, {
      title: approvals.request,
      action: approvals.request,
      fields: (form) => [h('p', approvals.requestText), formField(form, { name: 'comment', label: approvals.reason })],
      submit: async ({ comment = '' }) => (reason = comment),
    });
    const draft = isWanted && await edit.save(shown, file.Format, reason);
    if (!draft) return;
    saved = draft;
    toast(approvals.requested);
  }

  /** @param {Version} shown */
  function discard({ revision }) {
    return confirm(page, edit.version
      ? { title: say.discardTitle, text: say.discardText, action: say.discard, run: async () => (edit.version = undefined) }
      : { title: say.dropDraft, text: say.dropDraftText, action: say.dropDraft, run: () => explained(page.remove('/v1/appconfig/draft/', about(name, { cas: revision }))) });
  }

  /**
   * @param {AppFile} file
   * @param {Version} stored
   * @param {Draft | undefined} draft
   */
  function view(file, stored, draft) {
    const { mayEdit, mayPublish } = permissionsFor(page, name);
    const needsApproval = context.needsApproval();
    const shown = edit.version ?? stored;
    const change = (/** @type {Version['content']} */ content) => {
      const isAsStored = content.text === stored.content.text && isEqual(content.bytes, stored.content.bytes);
      edit.version = isAsStored ? undefined : { ...edit.version ?? stored, content };
    };
    const saveDraft = () => busy(async () => await save(file) && toast(say.draftSaved));
    const state = edit.version ? h('strong', say.unsaved)
      : shown.revision > 0 ? [h('strong', say.draftState), draft && [' · ', byline(draft)], needsApproval && [' · ', h('a', { href: approvalsLink(page, name) }, approvals.showReview)]]
        : currentOf(file) > 0 && [h('strong', say.release(shown.base)), ' · ', byline(file)];
    const hasTable = file.Format === 'properties';
    const start = [
      hasTable && tabs(page, 'view', say.view, [{ value: '', title: say.asText }, { value: 'table', title: say.asTable }], { q: '', sort: '', line: '' }),
      h('span.muted', state, state && ' · ', code.formatName(file.Format)),
    ];
    return h('div.editor', {
      onkeydown: (event) => {
        if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return undefined;
        event.preventDefault();
        return saveDraft();
      },
    },
    file.Deleted && notice(say.isDeleted),
    edit.version && shown.revision !== stored.revision && !isBusy && notice(say.draftChangedWhileEditing),
    !saved && currentOf(file) > 0 && shown.base < file.Release && (edit.version || shown.revision > 0) && notice(say.newerRelease(file.Release)),
    hasTable && page.state('view') === 'table' ? table({ file, content: shown.content, start, onchange: mayEdit ? change : undefined }) : field({
      content: shown.content,
      format: file.Format,
      label: say.content,
      start,
      line: Number(page.state('line')),
      onchange: mayEdit ? {
        text: (text) => change({ ...(edit.version ?? stored).content, text }),
        file: async (chosen) => change(contentOf(new Uint8Array(await chosen.arrayBuffer()))),
      } : undefined,
    }),
    h('footer.editor-foot', permitted(mayEdit, 'appconfig_draft:write', [
      (edit.version || shown.revision > 0) && h('button.quiet.danger-text', { key: 'discard', type: 'button', onclick: () => busy(() => discard(shown)) },
        `${edit.version ? say.discardChanges : say.dropDraft}…`),
      mayPublish === false && !needsApproval && h('span.read-only', { key: 'hint' }, say.mayNotPublish),
      h('button', { key: 'save', type: 'button', class: !mayPublish && !needsApproval && 'primary', disabled: !edit.version, onclick: saveDraft }, say.saveDraft),
      needsApproval && h('button.primary', {
        key: 'request', type: 'button', disabled: !edit.version && shown.revision === 0, onclick: () => busy(() => requestApproval(file, edit.version ?? saved ?? stored)),
      }, `${approvals.request}…`),
      mayPublish && !needsApproval && h('button.primary', { key: 'publish', type: 'button', onclick: () => busy(() => review(file, edit.version ?? saved ?? stored)) }, `${say.publish}…`),
    ])));
  }

  return (file) => {
    const hidden = cover(file);
    if (hidden) return hidden;
    const { latest, error } = read(file);
    if (latest && latest.version.revision === saved?.revision && latest.version.base === saved.base) saved = undefined;
    // What the user has typed stays visible, even if the file cannot be read.
    const version = saved ?? latest?.version ?? edit.version;
    return whenAnswered({ data: version, error }, (stored) => view(file, stored, saved ? undefined : latest?.draft));
  };
}
