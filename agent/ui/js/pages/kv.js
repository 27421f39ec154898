/**
 * A folder of the key/value store, and the selected key next to it.
 *
 * Narrow screens show the key instead of the folder.
 */

import { navigate } from '../address.js';
import { heading, subheading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { permitted } from '../components/permitted.js';
import { search } from '../components/search.js';
import { empty, emptyList, loaded } from '../components/state.js';
import { h } from '../dom.js';
import { say } from '../text/kv.js';
import { folderLink, folderOf, lastPart, placeOf, visible } from './kv/address.js';
import { keyDetails } from './kv/details.js';
import { newKey } from './kv/draft.js';
import { keyEditor } from './kv/editor.js';
import { createFolder, removeFolder, renameFolder } from './kv/folder.js';
import { keyTree } from './kv/tree.js';

/** @param {import('../page.js').Page} page */
export default function kv(page) {
  const place = placeOf(location.pathname);
  const { folder } = place;
  /** Whether the address is that of the folder, so that the selected key is in its query. */
  const isFolder = place.key === '' && !place.isNew;
  const list = page.watch('/v1/kv/', { name: folder, query: { keys: true, separator: '/' } });

  const linkTo = (/** @type {string} */ key) => (isFolder ? page.linkTo({ key, new: '' }) : folderLink(page, folder, key));
  const tree = keyTree(page, folder, list, linkTo);
  const details = keyDetails(page, list, { refresh: tree.refresh, open: openKey });
  const editor = keyEditor(page, (key) => {
    details.refresh(key);
    openKey(key);
  }, () => openKey(''));

  /** @param {string} key empty to show only the folder */
  function openKey(key) {
    const isHere = key === '' || key.startsWith(folder);
    navigate(isHere ? linkTo(key) : folderLink(page, folderOf(key), key));
  }

  /** @param {Promise<string | undefined>} change */
  async function openFolder(change) {
    const changed = await change;
    if (changed !== undefined) navigate(folderLink(page, changed));
  }

  function actions() {
    const mayMove = folder !== '' && page.may('key', folder, 'write-prefix');
    return permitted(page.may('key', folder, 'write-some'), 'key:write', [
      h('button.primary', {
        type: 'button',
        onclick: () => navigate(isFolder ? page.linkTo({ new: '1', key: '' }) : `${folderLink(page, folder)}?new=1`),
      }, icon('plus'), say.newKey),
      menu({ name: 'folder', label: say.more, class: 'square', button: icon('more') }, [
        action(`${say.newFolder}…`, () => openFolder(createFolder(page, folder))),
        mayMove && [
          action(`${say.renameFolder}…`, () => openFolder(renameFolder(page, folder))),
          action(`${say.removeFolder}…`, async () => {
            if (await removeFolder(page, folder)) navigate(folderLink(page, folderOf(folder)));
          }, { isDangerous: true }),
        ],
      ]),
    ]);
  }

  /**
   * @param {string[]} names
   * @param {string} key
   */
  function entries(names, key) {
    const searched = page.state('q');
    const hasEntries = names.some((name) => name !== folder);
    if (!hasEntries) {
      return emptyList(list, 'key:read', folder === '' ? empty(say.noKeys, say.noKeysText) : empty(say.noEntries, say.noEntriesText));
    }
    const reset = h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll);
    return [
      h('div.filters', search(page, folder === '' ? say.search : say.searchIn(visible(folder)))),
      searched.trim() === '' ? tree.entries(names, key) : tree.results(searched, key, empty(say.noMatches, '', reset)),
    ];
  }

  return () => {
    const isNew = page.state('new') !== '' || place.isNew;
    const key = isNew ? '' : page.state('key') || place.key;
    const hasChoice = isNew || key !== '';
    const head = heading(page, {
      title: folder === '' ? say.title : visible(lastPart(folder)),
      parents: parentsOf(page, folder),
      actions: actions(),
    });
    if (key !== '') page.title = visible(key);
    return [
      head,
      h('div', { class: hasChoice && 'split has-choice' },
        h('section.split-list', { 'aria-label': say.title },
          loaded(list, (names) => entries(/** @type {string[] | null} */ (names) ?? [], key))),
        hasChoice && h('section.split-details.key-details', { 'aria-label': say.key, key: isNew ? ' new' : key, oncreate: showTop },
          h('a.back', { href: isFolder ? page.linkTo({ key: '', new: '' }) : folderLink(page, folder) }, icon('back'), say.allKeys),
          isNew ? [subheading(say.newKey), editor(newKey(page, folder), undefined)] : details.describe(key))),
    ];
  };
}

/**
 * Scrolls to the top of the details. On a narrow screen, they replace the list, which the user may
 * have scrolled.
 *
 * @param {HTMLElement} details
 */
function showTop(details) {
  if (details.getBoundingClientRect().top < 0) details.scrollIntoView();
}

/**
 * Returns links to the folders above this one.
 *
 * @param {import('../page.js').Page} page
 * @param {string} folder
 */
function parentsOf(page, folder) {
  const parents = [];
  for (let above = folder; above !== '';) {
    above = folderOf(above);
    parents.unshift({
      title: above === '' ? say.title : visible(lastPart(above)).replace(/\/$/, ''),
      href: above === '' ? page.link('kv') : folderLink(page, above),
    });
  }
  return parents;
}
