/** The menu with the actions on several files: import, export, clone and delete. */

import { ApiError, request } from '../../../api.js';
import { asked } from '../../../asked.js';
import { download } from '../../../code/files.js';
import { FieldError, askForm, choice, field } from '../../../components/form.js';
import { icon } from '../../../components/icon.js';
import { action, menu } from '../../../components/menu.js';
import { notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { h } from '../../../dom.js';
import { namespaceNames, namespaceTitle } from '../../../namespaces.js';
import { once } from '../../../once.js';
import { isOffered } from '../../../rights.js';
import { say as files } from '../../../text/appconfig.js';
import { say as approvals } from '../../../text/approvals.js';
import { say } from '../../../text/transfer.js';
import { labelOf, pathOf } from '../address.js';
import { marksOf } from '../labels.js';
import { about, boundPrefix, currentOf, explained, mayCreate, needsApproval, readRelease } from '../store.js';
import { checklist } from './checklist.js';
import { offerDrafts, planDrafts } from './drafts.js';
import { importFiles } from './import.js';
import { changeEach, report } from './outcome.js';

/** @typedef {import('../../../page.js').Page} Page */

/** Number of files that one request can change. */
const BATCH_FILES_MAX = 256;

/**
 * Returns the function that describes the menu.
 *
 * @param {Page} page
 * @param {string} app empty for all apps
 * @returns {(hasFiles: boolean) => Child}
 */
export function transferMenu(page, app) {
  const isReviewed = asked(page, () => needsApproval(page, app));
  return (hasFiles) => {
    const mayImport = mayCreate(page, app);
    const mayDelete = app && (page.may('appconfig', `${app}/`, 'write-some') || (mayImport && isReviewed().data));
    const mayClone = app && (mayImport || (mayImport === false && targetsOf(page).length > 0));
    return (mayImport || hasFiles) && menu({ name: 'files', label: files.more, class: 'square', button: icon('more') }, [
      mayImport && action(`${say.importFiles}…`, () => importFiles(page, app)),
      hasFiles && [
        action(`${say.exportFiles}…`, () => exportFiles(page, app)),
        mayClone && action(`${say.cloneFiles}…`, () => cloneFiles(page, app)),
        mayDelete && action(`${say.deleteFiles}…`, () => deleteFiles(page, app), { isDangerous: true }),
      ],
    ]);
  };
}

/** Returns the namespaces in which the user is known to be allowed to save drafts. @param {Page} page */
function targetsOf(page) {
  return namespaceNames().filter((ns) => isOffered(ns) && mayCreate(page, '', ns));
}

/** Returns only the fields that name a file, because the agent refuses unknown ones. @param {FileName} file */
function nameOf({ App, Name, Variant }) {
  return { App, Name, Variant };
}

/**
 * Reads the descriptions of the files that clients get.
 *
 * @param {Page} page
 * @param {string} app empty for all apps
 */
async function publishedFiles(page, app) {
  const names = app ? [app] : (await page.get('/v1/appconfig/apps')).map(({ Name }) => Name);
  const lists = [];
  for (const name of names) lists.push(await page.get('/v1/appconfig/files/', { name }));
  return lists.flat().filter((file) => currentOf(file) > 0);
}

/**
 * @param {Page} page
 * @param {AppFile} file
 */
function isUnreadable(page, file) {
  return file.Secret && !page.may('appconfig_secret', about(file).name, 'read');
}

/**
 * @param {Page} page
 * @param {string} app
 */
async function exportFiles(page, app) {
  const all = await publishedFiles(page, app);
  const list = checklist(all, { label: pathOf, note: marksOf, isBlocked: (file) => isUnreadable(page, file), isTicked: ({ Secret }) => !Secret });
  await askForm(page, {
    title: say.exportFiles,
    action: files.download,
    fields: (form) => [h('p', say.exportText, all.some(({ Secret }) => Secret) && [' ', say.secretsText]), list.view(form)],
    submit: async () => {
      const body = { Files: list.chosen().map(nameOf) };
      const { data } = await request('POST', '/v1/appconfig/export', { query: page.query({}), body, isRaw: true });
      download(`${page.namespace}${app && `-${app}`}.zip`, data);
    },
  });
}

/**
 * @param {Page} page
 * @param {string} app
 */
async function cloneFiles(page, app) {
  const list = checklist(await publishedFiles(page, app), { label: labelOf, note: marksOf, isBlocked: (file) => isUnreadable(page, file) });
  let ns = mayCreate(page, app) ? page.namespace : targetsOf(page)[0] ?? page.namespace;
  const choices = () => Object.fromEntries([ns, ...targetsOf(page)].sort().map((name) => [name, namespaceTitle(name)]));
  /** @type {import('./drafts.js').PlannedFile[]} */
  let planned = [];

  const isChosen = await askForm(page, {
    title: say.cloneFiles,
    action: say.next,
    fields: (form) => [
      list.view(form),
      choice(form, { name: 'ns', label: say.toNamespace, value: ns, choices: choices(), onchange: (value) => (ns = value), class: 'half' }),
      field(form, { name: 'app', label: say.toApp, value: app, required: true, isCode: true, class: 'half' }),
    ],
    submit: async ({ app: App = '' }) => {
      const chosen = list.chosen();
      if (!/^[\w.:@-]+$/.test(App)) throw new FieldError('app', files.appHint);
      if (ns === page.namespace && App === app) throw new FieldError('app', say.samePlace);
      const copies = [];
      for (const file of chosen) {
        const { bytes } = await readRelease(page, file, file.Release);
        // Only one app of a namespace can offer a public file of a name.
        copies.push({ ...file, App, Public: App === app && Boolean(file.Public), bytes });
      }
      planned = await planDrafts(page, ns, copies);
    },
  });
  if (isChosen) await offerDrafts(page, ns, say.cloneFiles, planned);
}

/**
 * Deletes files in one step, or proposes that if the app needs approvals.
 *
 * @param {Page} page
 * @param {string} app
 */
async function deleteFiles(page, app) {
  const [all, isReviewed] = await Promise.all([publishedFiles(page, app), needsApproval(page, app)]);
  if (isReviewed) return proposeDeletions(page, all);

  const prefix = await boundPrefix(page, app);
  const list = checklist(all, { label: labelOf, note: marksOf });
  await askForm(page, {
    title: say.deleteFiles,
    action: files.remove,
    isDangerous: true,
    fields: (form) => [h('p', say.deleteText), prefix && notice(files.deletesKeys(prefix)), list.view(form), field(form, { name: 'comment', label: files.comment })],
    submit: async ({ comment }) => {
      const Files = list.chosen().map((file) => ({ ...nameOf(file), Delete: true, CAS: file.Release }));
      if (Files.length > BATCH_FILES_MAX) throw new ApiError(422, say.tooMany(BATCH_FILES_MAX));
      await once(Files, {
        send: () => explained(page.put('/v1/appconfig/batch', { query: { comment }, body: { Files } })).then(() => true),
        find: async () => {
          const remaining = new Set((await publishedFiles(page, app)).map(labelOf));
          return !Files.some((file) => remaining.has(labelOf(file)));
        },
      });
      toast(say.deleted(Files.length));
    },
  });
  return page.refresh();
}

/**
 * @param {Page} page
 * @param {AppFile[]} all
 */
async function proposeDeletions(page, all) {
  const list = checklist(all, { label: labelOf, note: marksOf, isBlocked: ({ Draft }) => Draft > 0 });
  /** @type {ReturnType<typeof changeEach> | undefined} */
  let saving;
  await askForm(page, {
    title: say.deleteFiles,
    action: approvals.request,
    fields: (form) => [h('p', say.proposeText), list.view(form), field(form, { name: 'comment', label: approvals.reason })],
    submit: ({ comment }) => {
      saving = changeEach(list.chosen(), async (file, result) => {
        await page.put('/v1/appconfig/draft/', about(file, { delete: true, cas: 0, comment }));
        result.state = 'proposed';
      });
      return saving;
    },
  });
  if (saving) await report(page, page.namespace, await saving);
}
