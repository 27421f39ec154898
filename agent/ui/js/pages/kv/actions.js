/** Renames and deletes single keys. */

import { unless } from '../../api.js';
import { FieldError, askForm, confirm, field } from '../../components/form.js';
import { notice } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { announceDeletion, outlook } from '../../components/undo.js';
import { say } from '../../text/kv.js';
import { say as undo } from '../../text/undo.js';
import { lastPart, movedName, visible } from './address.js';
import { deleteKey, moveKey } from './store.js';

/** @typedef {import('../../page.js').Page} Page */

/**
 * @param {Page} page
 * @param {KeyEntry} entry
 * @returns {Promise<string | undefined>} the new name; `undefined` if the key keeps the old one
 */
export async function renameKey(page, entry) {
  const bound = await boundFile(page, entry, say.renameDeletesFile);
  let newName = '';
  const isDone = await askForm(page, {
    title: say.renameTitle(visible(entry.Key)),
    action: say.rename,
    fields: (form) => [
      entry.Session !== undefined && notice(say.renameLocked),
      bound,
      field(form, { name: 'name', label: say.newName, value: entry.Key, hint: say.renameHint, required: true, isCode: true }),
    ],
    submit: async (values) => {
      const place = movedName(values.name ?? '', entry.Key);
      // A name that ends with a slash is a folder, into which the key moves.
      const name = place === '' || place.endsWith('/') ? place + lastPart(entry.Key).replace(/\/$/, '') : place;
      if (name === entry.Key) throw new FieldError('name', say.sameName);
      const problem = await moveKey(page, entry, name);
      if (problem) throw new FieldError('name', problem === 'exists' ? say.nameExists : say.notRenamed);
      newName = name;
    },
  });
  if (!isDone) return undefined;
  toast(say.renamed(visible(newName)));
  return newName;
}

/**
 * @param {Page} page
 * @param {KeyEntry} entry
 * @returns {Promise<boolean>} whether the key was deleted
 */
export async function removeKey(page, entry) {
  let index = /** @type {number | undefined} */ (undefined);
  await confirm(page, {
    title: say.removeTitle(visible(entry.Key)),
    text: entry.Session ? say.removeLocked : say.removeText,
    also: [await boundFile(page, entry, say.deletesFile), !entry.Session && await outlook(page, undefined, undo.wayBackForKey)],
    action: say.remove,
    run: async () => {
      index = await deleteKey(page, entry);
      if (index === undefined) toast(say.notDeleted, { isError: true });
    },
  });
  if (index !== undefined) announceDeletion(page, say.removed(visible(entry.Key)), index);
  return index !== undefined;
}

/**
 * Warns if a key is also a configuration file.
 *
 * @param {Page} page
 * @param {KeyEntry} entry
 * @param {(file: string) => string} text
 */
async function boundFile(page, { Key }, text) {
  const file = await unless([400, 403, 404], page.get('/v1/appconfig/bound/', { name: Key }));
  return file?.Name && notice(text(`${file.App}/${file.Name}`));
}
