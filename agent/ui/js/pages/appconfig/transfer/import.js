/** Imports an export of Muster, Nacos or Apollo as drafts. The agent unpacks it. */

import { ApiError } from '../../../api.js';
import { decode } from '../../../code/bytes.js';
import { FILE_MAX } from '../../../code/files.js';
import { FieldError, askForm, choice, field } from '../../../components/form.js';
import { notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { say as files } from '../../../text/appconfig.js';
import { explain } from '../../../text/errors.js';
import { say } from '../../../text/transfer.js';
import { offerDrafts, planDrafts } from './drafts.js';

/** Number of paths that a warning names. */
const PATHS_SHOWN = 5;

/**
 * @param {import('../../../page.js').Page} page
 * @param {string} shownApp the app of the page, which gets the files that name none
 */
export async function importFiles(page, shownApp) {
  /** @type {File | undefined} */
  let upload;
  /** @type {string[]} */
  let environments = [];
  /** @type {UnpackedArchive['Warnings']} */
  let warnings = [];
  /** @type {import('./drafts.js').PlannedFile[]} */
  let planned = [];

  const isRead = await askForm(page, {
    title: say.importFiles,
    action: say.next,
    fields: (form) => [
      h('p', say.importText),
      h('label.field', { key: 'file' }, h('span', say.archive), h('input', {
        type: 'file',
        onchange: ({ currentTarget }) => {
          upload = currentTarget.files?.[0];
          environments = [];
          form.error = undefined;
        },
      })),
      environments.length > 0
        ? choice(form, { name: 'env', label: say.environment, value: '', choices: Object.fromEntries(['', ...environments].map((name) => [name, name])) })
        : field(form, { name: 'app', label: files.app, value: shownApp, hint: say.importAppHint, isCode: true }),
    ],
    submit: async ({ app, env }) => {
      if (!upload) throw new ApiError(422, say.chooseArchive);
      if (upload.size > FILE_MAX) throw new ApiError(422, say.tooLarge(FILE_MAX >> 20));
      const query = { name: upload.name, app: app || undefined, env: env || undefined };
      const unpack = (/** @type {object} */ more) => page.post('/v1/appconfig/unpack', { query: { ...query, ...more }, body: upload });
      const { Files, Warnings, Environments } = await unpack({}).catch((error) => {
        if (app !== shownApp || explain(error).field !== 'app') throw error;
        // The user has not chosen the app, and the file is an export.
        return unpack({ app: undefined });
      });
      if (Environments.length > 0) {
        environments = Environments;
        throw new FieldError('env', say.chooseEnvironment);
      }
      if (Files.length === 0) throw Warnings.some(({ Kind }) => Kind === 'no-app') ? new FieldError('app', say.needsApp) : new ApiError(422, say.emptyArchive);

      warnings = Warnings;
      planned = await planDrafts(page, page.namespace, Files.map(({ ContentBase64, ...file }) => ({ ...file, bytes: decode(ContentBase64) })));
    },
  });
  if (isRead) await offerDrafts(page, page.namespace, say.importFiles, planned, () => warningNotices(warnings));
}

/** @param {UnpackedArchive['Warnings']} warnings */
function warningNotices(warnings) {
  const texts = { 'no-app': say.skippedNoApp, unlisted: say.skippedHidden, missing: say.skippedMissing, empty: say.skippedEmpty, 'all-private': say.allPrivate };
  return [...Map.groupBy(warnings, ({ Kind }) => Kind)].map(([kind, all]) => notice(
    texts[kind], ' ', all.slice(0, PATHS_SHOWN).map(({ Path }) => Path).join(', '), all.length > PATHS_SHOWN && [' ', say.further(all.length - PATHS_SHOWN)]));
}
