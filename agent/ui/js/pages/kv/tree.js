/**
 * The entries of a folder. The user can open folders inside the list, and their entries are read at
 * this time. A search looks in all keys below the folder.
 */

import { matcher } from '../../components/search.js';
import { icon } from '../../components/icon.js';
import { failure } from '../../components/state.js';
import { table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { say } from '../../text/kv.js';
import { folderLink, visible } from './address.js';
import { hasDraft } from './draft.js';
import { OpenFolders } from './opened.js';
import { Previews } from './previews.js';
import { Reads } from './reads.js';
import { readNames } from './store.js';

/** Number of lists that are kept: one for each open folder. */
const LISTS_MAX = 1_000;

/**
 * @typedef {object} Row
 * @property {string} key of an entry, or the prefix of a folder
 * @property {string} name the part of the key that is shown
 * @property {number} depth
 * @property {boolean} isFolder
 */

/**
 * Prepares the list of a folder.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} folder
 * @param {import('../../watch.js').Watch<unknown>} list the watch of the folder
 * @param {(key: string) => string} linkTo returns the address that shows a key next to the list
 */
export function keyTree(page, folder, list, linkTo) {
  const folders = new Reads(list, (prefix, query) => readNames(page, prefix, { keys: true, separator: '/', ...query }), LISTS_MAX);
  const all = new Reads(list, (prefix, query) => readNames(page, prefix, { keys: true, ...query }), 1);
  const previews = new Previews(page, list);
  const open = new OpenFolders(page.scope);
  /** @type {Row[]} */
  let drawn = [];

  const rows = table(page, {
    label: () => say.title,
    key: (/** @type {Row} */ { key }) => key,
    href: ({ key, isFolder }) => (isFolder ? folderLink(page, key) : linkTo(key)),
    sort: '',
    columns: [
      { name: 'name', title: () => say.key, width: 'minmax(0, 1fr)', cell: nameCell },
      { name: 'value', title: () => say.value, width: 'minmax(0, 1fr)', cell: valueCell, narrow: 'below' },
    ],
    actions: (row) => [
      h('span.indent', { style: { width: `${row.depth}rem` } }),
      row.isFolder && openButton(row.key),
    ],
  });

  /** @param {Row} row */
  function nameCell({ key, name, isFolder }) {
    const isLocked = !isFolder && previews.get(key)?.isLocked;
    return [
      icon(isFolder ? 'folder' : isLocked ? 'lock' : 'file'),
      h('span', { title: visible(key) }, visible(name)),
      isLocked && h('span.offscreen', say.locked),
      !isFolder && hasDraft(page, key) && h('small', say.unsaved),
    ];
  }

  /** @param {Row} row */
  function valueCell({ key, isFolder }) {
    if (isFolder) return open.has(key) ? folderState(key, folders.get(key)) : '';
    const preview = previews.get(key);
    return preview && (preview.text ?? h('i', say.binary(preview.size)));
  }

  /** @param {string} prefix */
  function openButton(prefix) {
    return h('button.quiet.square.small', {
      type: 'button',
      tabindex: -1,
      'aria-expanded': open.has(prefix),
      'aria-label': say.openFolder(visible(prefix)),
      onclick: () => open.set(prefix, !open.has(prefix)),
    }, icon(open.has(prefix) ? 'down' : 'right'));
  }

  /**
   * The arrow keys open and close folders, as in other trees. `table` handles the other keys.
   *
   * @param {KeyboardEvent} event
   */
  function move(event) {
    const row = event.target instanceof Element ? event.target.closest('[data-index]') : null;
    const entry = row instanceof HTMLElement ? drawn[Number(row.dataset.index)] : undefined;
    if (!entry?.isFolder || !['ArrowLeft', 'ArrowRight'].includes(event.key)) return;
    event.preventDefault();
    open.set(entry.key, event.key === 'ArrowRight');
  }

  /**
   * Returns the prefixes of open folders and their entries, alternately, from this folder on.
   *
   * @param {string} prefix
   * @param {string[]} names
   * @returns {(string | string[])[]}
   */
  function openLists(prefix, names) {
    return [prefix, names, ...open.inside(prefix).flatMap((inner) => openLists(inner, folders.get(inner).data ?? []))];
  }

  const tree = cached((/** @type {(string | string[])[]} */ ...lists) => {
    /** @type {Map<string, string[]>} */
    const known = new Map();
    for (let i = 0; i < lists.length; i += 2) known.set(String(lists[i]), /** @type {string[]} */ (lists[i + 1]));
    return rowsOf(folder, known, 0);
  });

  const found = cached((/** @type {string[]} */ names, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return names.filter((name) => matches(name.slice(folder.length))).map((key) =>
      ({ key, name: key.slice(folder.length) || key, depth: 0, isFolder: false }));
  });

  return {
    /**
     * Describes the entries of the folder.
     *
     * @param {string[]} names
     * @param {string} selected
     */
    entries(names, selected) {
      drawn = tree(...openLists(folder, names));
      // Folders are first, and only their rows need a button.
      return h('div.keys', { class: !drawn[0]?.isFolder && 'is-flat', onkeydown: move }, rows(drawn, selected));
    },

    /**
     * Describes the keys that a search finds.
     *
     * @param {string} searched
     * @param {string} selected
     * @param {Child} nothing
     */
    results(searched, selected, nothing) {
      const { data, error } = all.get(folder);
      if (!data) return error ? failure(error, { isRetried: true }) : h('p.muted', { role: 'status' }, say.searching);
      drawn = found(data, searched);
      return [
        h('p.muted.result', { role: 'status' }, say.found(drawn.length, data.length)),
        drawn.length > 0 ? h('div.keys.is-flat', rows(drawn, selected)) : nothing,
      ];
    },

    /** Reads everything again, after a change by the user. */
    refresh() {
      folders.refresh();
      all.refresh();
    },
  };
}

/**
 * Folders come before keys. Both are in the order of the agent, which compares bytes.
 *
 * @param {string} folder
 * @param {Map<string, string[]>} known
 * @param {number} depth
 * @returns {Row[]}
 */
function rowsOf(folder, known, depth) {
  const names = known.get(folder) ?? [];
  const folders = names.filter((name) => name.endsWith('/') && name !== folder);
  const keys = names.filter((name) => !name.endsWith('/'));
  const row = (/** @type {string} */ key, /** @type {boolean} */ isFolder) =>
    ({ key, name: key.slice(folder.length), depth, isFolder });
  return [
    ...folders.flatMap((name) => [row(name, true), ...(known.has(name) ? rowsOf(name, known, depth + 1) : [])]),
    ...keys.map((name) => row(name, false)),
  ];
}

/**
 * Says why an open folder shows no entries.
 *
 * @param {string} folder
 * @param {import('./reads.js').Read<string[]>} read
 */
function folderState(folder, { data, error }) {
  if (error) return h('span.critical', say.folderFailed);
  return data?.every((name) => name === folder) ? say.emptyFolder : '';
}
