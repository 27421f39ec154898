/** Creates, renames and deletes folders. A folder exists as long as a key begins with its name. */

import { unless } from '../../api.js';
import { FieldError, askForm, confirm, field } from '../../components/form.js';
import { notice } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { announceDeletion, outlook } from '../../components/undo.js';
import { h, redraw } from '../../dom.js';
import { say } from '../../text/kv.js';
import { movedName, visible } from './address.js';
import { Conflict, OPERATIONS_MAX, TRANSACTION_VALUE_MAX, deleteKey, deleteTree, moveKey, moveOf, readNames, transact, writeKey } from './store.js';

/** @typedef {import('../../page.js').Page} Page */

/**
 * @param {Page} page
 * @param {string} parent
 * @returns {Promise<string | undefined>} the new folder; `undefined` if the user has cancelled
 */
export async function createFolder(page, parent) {
  let folder = '';
  const isDone = await askForm(page, {
    title: say.newFolder,
    action: say.create,
    fields: (form) => field(form, { name: 'name', label: say.name, hint: say.nameHint(visible(parent)), required: true, isCode: true }),
    submit: async ({ name = '' }) => {
      const inner = name.replace(/^\/+|\/$/g, '');
      if (inner === '') throw new FieldError('name', say.folderNeedsName);
      folder = `${parent}${inner}/`;
      // Like Consul, keeps an empty folder as a key without a value.
      if (!await writeKey(page, folder, new Uint8Array(), '0')) throw new FieldError('name', say.nameExists);
    },
  });
  return isDone ? folder : undefined;
}

/**
 * @param {Page} page
 * @param {string} folder
 * @returns {Promise<boolean>} whether the folder was deleted
 */
export async function removeFolder(page, folder) {
  let count = (await readNames(page, folder)).length;
  const locks = await unless([403], page.get('/v1/internal/ui/locks'));
  const locked = locks?.Locks.filter(({ Key }) => Key.startsWith(folder)).length ?? 0;
  let index = 0;

  async function requireCount() {
    const added = (await readNames(page, folder)).length - count;
    if (added <= 0) return;
    count += added;
    throw new FieldError('typed', say.moreKeys(added));
  }

  const isDone = await confirm(page, {
    title: say.removeTitle(visible(folder)),
    text: () => say.removeFolderText(count),
    also: [locked > 0 && notice(say.lockedKeys(locked)), await boundFiles(page, folder, say.deletesFiles), await outlook(page, { prefix: folder })],
    action: () => say.removeKeys(count),
    typed: visible(folder).trim(),
    run: async () => {
      index = await deleteTree(page, folder, requireCount);
    },
  });
  if (isDone) announceDeletion(page, say.removed(visible(folder)), index);
  return isDone;
}

/**
 * Moves all keys of a folder to another one. Up to 64 keys are moved together.
 *
 * @param {Page} page
 * @param {string} folder
 * @returns {Promise<string | undefined>} the new name; `undefined` if the folder keeps the old one
 */
export async function renameFolder(page, folder) {
  let target = '';
  let moved = 0;
  let all = 0;
  const bound = await boundFiles(page, folder, say.renameDeletesFiles);
  const isDone = await askForm(page, {
    title: say.renameTitle(visible(folder)),
    action: say.rename,
    fields: (form) => [
      bound,
      field(form, { name: 'name', label: say.newName, value: folder, hint: say.renameFolderHint, required: true, isCode: true }),
      all > 0 && h('p', { role: 'status' },
        h('progress', { value: moved, max: all, 'aria-label': say.rename }), ' ', say.moved(moved, all)),
    ],
    submit: async ({ name = '' }) => {
      const place = movedName(name, folder);
      target = place && `${place.replace(/\/$/, '')}/`;
      if (target === folder) throw new FieldError('name', say.sameName);
      const entries = await entriesToMove(page, folder, target);
      // The top has no marker, as other folders can have.
      const marker = target === '' ? entries.find(({ Key }) => Key === folder) : undefined;
      if (marker?.Value) throw new FieldError('name', say.folderNeedsName);
      [moved, all] = [0, entries.length];
      for (const group of groupsOf(entries.filter((entry) => entry !== marker))) {
        await moveGroup(page, group, folder, target);
        moved += group.length;
        redraw();
      }
      if (marker) await deleteKey(page, marker);
    },
  });
  if (!isDone) return undefined;
  toast(say.renamed(visible(target || '/')));
  return target;
}

/**
 * Warns if keys of a folder are also configuration files.
 *
 * @param {Page} page
 * @param {string} folder
 * @param {(apps: string) => string} text
 */
async function boundFiles(page, folder, text) {
  const apps = await unless([403], page.get('/v1/appconfig/apps')) ?? [];
  const bound = apps.filter(({ Prefix }) => Prefix && (Prefix.startsWith(folder) || folder.startsWith(Prefix)));
  return bound.length > 0 && notice(text(bound.map(({ Name }) => Name).join(', ')));
}

/**
 * Reads all keys of a folder, and checks that they can be moved.
 *
 * @param {Page} page
 * @param {string} folder
 * @param {string} target
 */
async function entriesToMove(page, folder, target) {
  const entries = /** @type {KeyEntry[] | null} */ (await page.get('/v1/kv/', { name: folder, query: { recurse: true } })) ?? [];
  const locked = entries.find(({ Session }) => Session);
  if (locked) throw new FieldError('name', say.lockedInside(visible(locked.Key)));
  const unreadable = entries.find(({ Key }) => Key.includes('\ufffd'));
  if (unreadable) throw new FieldError('name', say.unreadableInside(unreadable.Key));
  const existing = new Set(await readNames(page, target));
  const taken = entries.find(({ Key }) => existing.has(target + Key.slice(folder.length)));
  if (taken) throw new FieldError('name', say.existsInside(visible(target + taken.Key.slice(folder.length))));
  return entries;
}

/**
 * Divides keys into groups that fit into one transaction each.
 *
 * @param {KeyEntry[]} entries
 */
function groupsOf(entries) {
  /** @type {KeyEntry[][]} */
  const groups = [];
  let size = Infinity;
  for (const entry of entries) {
    // Each name occurs twice in the request, and may be escaped.
    const more = (entry.Value?.length ?? 0) + 12 * entry.Key.length + 200;
    const last = groups.at(-1);
    if (last && size + more <= TRANSACTION_VALUE_MAX && last.length < OPERATIONS_MAX / 2) {
      last.push(entry);
      size += more;
    } else {
      groups.push([entry]);
      size = more;
    }
  }
  return groups;
}

/**
 * @param {Page} page
 * @param {KeyEntry[]} group
 * @param {string} folder
 * @param {string} target
 */
async function moveGroup(page, group, folder, target) {
  const nameOf = (/** @type {KeyEntry} */ { Key }) => target + Key.slice(folder.length);
  const [first] = group;
  if (first && group.length === 1) {
    // The key may be too large for a transaction. `moveKey` can move it anyway.
    const problem = await moveKey(page, first, nameOf(first));
    if (problem) throw new FieldError('name', say.changedInside(visible(first.Key)));
    return;
  }
  try {
    await transact(page, group.flatMap((entry) => moveOf(entry, nameOf(entry))));
  } catch (error) {
    if (!(error instanceof Conflict)) throw error;
    const changed = group[Math.floor((error.errors[0]?.OpIndex ?? 0) / 2)];
    throw new FieldError('name', say.changedInside(visible(changed?.Key ?? folder)));
  }
}
