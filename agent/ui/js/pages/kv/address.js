/**
 * Addresses of folders and keys. They are the same as in Consul: `kv/app/` is a folder,
 * `kv/app/port/edit` a key, and `kv/app/create` a new key. While the user goes from key to key,
 * only the query changes, so that the tree next to the key stays as it is.
 */

import { agent } from '../../agent.js';

/**
 * @typedef {object} Place
 * @property {string} folder prefix of its keys: empty, or with a slash at the end
 * @property {string} key empty if the address names a folder
 * @property {boolean} isNew whether the address is that of a new key
 */

/**
 * Reads the path of an address.
 *
 * @param {string} path
 * @returns {Place}
 */
export function placeOf(path) {
  const [, , ...parts] = path.slice(agent.path.length).replace(/^(?:~|%7e)[^/]*\//i, '').split('/');
  const name = decoded(parts.join('/'));
  if (name === '' || name.endsWith('/')) return { folder: name, key: '', isNew: false };
  const isNew = /(?:^|\/)create$/.test(name);
  const key = isNew ? '' : name.replace(/(.)\/edit$/s, '$1');
  return { folder: isNew ? name.slice(0, -'create'.length) : folderOf(key), key, isNew };
}

/**
 * Decodes the escapes of a path. Unlike `decodeURIComponent`, accepts bytes that are not text.
 *
 * @param {string} path
 */
function decoded(path) {
  return path.replace(/(?:%[\da-f]{2})+/gi, (escapes) => {
    const bytes = Uint8Array.from(escapes.slice(1).split('%'), (byte) => parseInt(byte, 16));
    return new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes);
  });
}

/**
 * Returns the folder in which a key or a folder is.
 *
 * @param {string} name
 */
export function folderOf(name) {
  return name.slice(0, name.slice(0, -1).lastIndexOf('/') + 1);
}

/**
 * Returns the last part of a name; that of a folder with its slash.
 *
 * @param {string} name
 */
export function lastPart(name) {
  return name.slice(folderOf(name).length);
}

/**
 * Returns the whole name that the user has typed as the new place of a key or folder. The HTTP API and the
 * commands cannot name a key that begins with a slash, so only keys that have one already, as etcd's do, keep it.
 *
 * @param {string} typed
 * @param {string} old
 */
export function movedName(typed, old) {
  return old.startsWith('/') ? typed : typed.replace(/^\/+/, '');
}

/**
 * Returns the address of a folder, with a selected key if there is one.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} folder
 * @param {string} [key]
 */
export function folderLink(page, folder, key) {
  const parts = folder.split('/');
  // Browsers and servers shorten a path with such parts, unless its slashes are escaped.
  const isShortened = parts.slice(0, -1).some((part) => part === '' || part === '.' || part === '..');
  const path = isShortened ? page.link('kv', folder) : page.link('kv', ...parts);
  return key ? `${path}?${new URLSearchParams({ key })}` : path;
}

/**
 * Replaces characters by their codes if they are invisible or change the order of other characters.
 *
 * @param {string} name
 */
export function visible(name) {
  return name.replace(/[^\p{L}\p{M}\p{N}\p{P}\p{S} ]/gu, (character) => `\\u{${character.codePointAt(0)?.toString(16)}}`);
}
