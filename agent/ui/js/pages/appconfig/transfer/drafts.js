/** Saves copies of files as drafts. Imported or cloned files are first compared with those that exist. */

import { ApiError, unless } from '../../../api.js';
import { requireShown } from '../../../components/edit.js';
import { askForm, checkbox, field } from '../../../components/form.js';
import { h, redraw } from '../../../dom.js';
import { namespaceTitle } from '../../../namespaces.js';
import { say as files } from '../../../text/appconfig.js';
import { say } from '../../../text/transfer.js';
import { partsOf, pathOf } from '../address.js';
import { currentOf, needsApproval, readFile, readRelease, saveDraft } from '../store.js';
import { checklist } from './checklist.js';
import { changeEach, report } from './outcome.js';

/** @typedef {import('../../../page.js').Page} Page */
/** @typedef {Omit<ArchivedFile, 'ContentBase64'> & { bytes: Uint8Array<ArrayBuffer> }} IncomingFile */
/** @typedef {IncomingFile & { state: keyof typeof LOOKS, base: number, isReviewed: boolean }} PlannedFile */

/** The class of each result of the comparison. */
const LOOKS = { isNew: 'passing', replaces: 'warning', isEqual: 'muted', hasDraft: 'critical' };

/**
 * @param {Page} page
 * @param {string} ns the namespace that gets the files
 * @param {IncomingFile[]} incoming
 * @returns {Promise<PlannedFile[]>}
 */
export async function planDrafts(page, ns, incoming) {
  const planned = [];
  for (const [name, ofApp] of Map.groupBy(incoming, ({ App }) => App)) {
    const [list, isReviewed] = await Promise.all([page.get('/v1/appconfig/files/', { name, query: { ns } }), needsApproval(page, name, ns)]);
    const existing = new Map(list.map((file) => [pathOf(file), file]));
    for (const file of ofApp) {
      const old = existing.get(pathOf(file));
      planned.push({ ...file, state: await stateOf(page, ns, file, old), base: old ? currentOf(old) : 0, isReviewed });
    }
  }
  return planned;
}

/**
 * @param {Page} page
 * @param {string} ns
 * @param {IncomingFile} file
 * @param {AppFile | undefined} old
 * @returns {Promise<PlannedFile['state']>}
 */
async function stateOf(page, ns, file, old) {
  if (old?.Draft) return 'hasDraft';
  if (!old || currentOf(old) === 0) return 'isNew';
  const attributes = /** @type {const} */ (['Format', 'Description', 'Secret', 'Public']);
  if (attributes.some((name) => file[name] && file[name] !== old[name])) return 'replaces';
  if (file.Labels && file.Labels.join() !== old.Labels?.join()) return 'replaces';
  if (Object.entries(file.Attributes ?? {}).some(([name, value]) => old.Attributes?.[name] !== value)) return 'replaces';

  const content = await unless([403], readRelease(page, old, old.Release, ns));
  const isEqual = content?.bytes.length === file.bytes.length && content.bytes.every((byte, i) => byte === file.bytes[i]);
  return isEqual ? 'isEqual' : 'replaces';
}

/**
 * Lets the user choose among the files, and saves them. An existing draft is never replaced.
 *
 * @param {Page} page
 * @param {string} ns
 * @param {string} title
 * @param {PlannedFile[]} planned
 * @param {() => Child} [notes]
 */
export async function offerDrafts(page, ns, title, planned, notes) {
  const list = checklist(planned, {
    label: pathOf,
    note: ({ state, Secret }) => [h('span.tag', { class: LOOKS[state] }, say[state]), Secret && h('span.tag', files.secretMark)],
    isBlocked: ({ state }) => state === 'hasDraft' || state === 'isEqual',
    isTicked: () => true,
  });
  /** @type {ReturnType<typeof changeEach> | undefined} */
  let saving;
  let current = '';
  let isClosed = false;

  await askForm({ dialog: (text, view) => page.dialog(text, view, ns) }, {
    title,
    action: say.saveDrafts,
    fields: (form) => [
      notes?.(),
      h('p', planned.some(({ isReviewed }) => isReviewed) ? say.reviewedText : say.draftsText),
      list.view(form),
      planned.some((file) => file.Description || file.Public || file.Labels?.length || file.Attributes) && h('p.hint', say.attributesText),
      field(form, { name: 'comment', label: files.comment }),
      planned.some(({ isReviewed }) => !isReviewed) && page.may('appconfig', '', 'write-some', ns)
        && checkbox({ name: 'publish', label: say.publishAtOnce, hint: say.publishHint }),
      form.isBusy && h('p.muted', { role: 'status' }, current),
    ],
    submit: (values) => {
      saving = changeEach(list.chosen(), async (file, result) => {
        if (isClosed) throw new ApiError(0, say.notTried);
        current = pathOf(file);
        redraw();
        await save(page, ns, file, values, result);
      });
      return saving;
    },
  });
  isClosed = true;
  if (saving) await report(page, ns, await saving);
}

/**
 * @param {Page} page
 * @param {string} ns
 * @param {PlannedFile} file
 * @param {Record<string, string>} values of the form
 * @param {import('./outcome.js').FileResult} result
 */
async function save(page, ns, file, { comment, publish }, result) {
  const query = { ns, comment, cas: 0, base: file.base, format: file.Format, secret: file.Secret || undefined };
  const { Revision } = await saveDraft(page, file, query, file.bytes);
  result.state = file.isReviewed ? 'proposed' : 'drafted';
  if (!publish || file.isReviewed) return;

  const { App, Name, Variant, Description, Public, Labels, Attributes } = file;
  const entry = { App, Name, Variant, Draft: Revision, Description: Description || undefined, Public: Public || undefined, Labels, Attributes };
  await page.put('/v1/appconfig/batch', { query: { ns, comment }, body: { Files: [entry] } });
  result.state = 'published';
}

/**
 * A file and the one in another namespace that gets its content, as the user has seen them.
 *
 * @typedef {{ file: AppFile, target: AppFile | undefined, ns: string }} ShownCopy
 */

/**
 * Fails if one of the files has got another release, or if the target has a draft.
 *
 * @param {Page} page
 * @param {ShownCopy} shown
 */
export async function requireCopyable(page, { file, target, ns }) {
  const now = await Promise.all([readFile(page, file), readFile(page, file, ns)]);
  const releaseOf = (/** @type {AppFile | undefined} */ one) => (one ? currentOf(one) : 0);
  page.refresh();

  if (now[1]?.Draft) throw new ApiError(409, files.hasDraft(namespaceTitle(ns)));
  requireShown([file, target].map(releaseOf), now.map(releaseOf));
}

/**
 * Saves the draft of the target, and opens it.
 *
 * @param {Page} page
 * @param {ShownCopy} shown
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {string} [comment]
 */
export async function saveCopy(page, shown, bytes, comment) {
  const { file, target, ns } = shown;
  const query = { ns, comment, cas: 0, base: target?.Release ?? 0, format: file.Format, secret: file.Secret || undefined };
  await saveDraft(page, file, query, bytes, () => requireCopyable(page, shown));
  page.select(ns, partsOf(file));
}
