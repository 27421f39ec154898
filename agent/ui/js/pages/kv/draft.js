/**
 * What the user has typed and not saved yet. See `unsaved.js`.
 */

import { decode } from '../../code/bytes.js';
import { contentOf } from '../../code/content.js';
import { formatOf } from '../../code/format.js';
import { unsavedMap } from '../../unsaved.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {import('../../code/content.js').Content} Content */

/**
 * @typedef {object} Draft
 * @property {string} id
 * @property {string} key empty if it is a new one
 * @property {string} folder where a new key will be
 * @property {string} name of a new key, without the folder
 * @property {KeyEntry | undefined} known the key that the user has seen; `undefined` if there was none
 * @property {Content} content
 * @property {Content} first the content at the beginning
 * @property {import('../../code/format.js').Format} format
 * @property {boolean} hasFormat whether the format stays when the text changes
 * @property {string} flags
 */

/** @type {Map<string, Draft>} */
const drafts = unsavedMap(isChanged);

/**
 * @param {Page} page
 * @param {string} key
 */
export function draftOf(page, key) {
  return drafts.get(idOf(page, key, ''));
}

/**
 * @param {Page} page
 * @param {string} key
 */
export function hasDraft(page, key) {
  const draft = draftOf(page, key);
  return draft !== undefined && isChanged(draft);
}

/**
 * @param {Page} page
 * @param {string} key
 * @param {string} folder of a new key
 */
function idOf(page, key, folder) {
  return JSON.stringify([page.scope, key, folder]);
}

/**
 * Begins to edit a key.
 *
 * @param {Page} page
 * @param {KeyEntry} known
 */
export function editKey(page, known) {
  return begin({ id: idOf(page, known.Key, ''), key: known.Key, folder: '', known });
}

/**
 * Returns the draft of a new key in this folder.
 *
 * @param {Page} page
 * @param {string} folder
 */
export function newKey(page, folder) {
  const id = idOf(page, '', folder);
  return drafts.get(id) ?? begin({ id, key: '', folder, known: undefined });
}

/** @param {Pick<Draft, 'id' | 'key' | 'folder' | 'known'>} options */
function begin(options) {
  const content = contentOf(decode(options.known?.Value ?? null));
  const flags = String(options.known?.Flags ?? 0);
  /** @type {Draft} */
  const draft = {
    ...options,
    name: '',
    content,
    first: content,
    format: formatOf(options.key, content.text ?? ''),
    // Keep the format of an existing value. A mistake could make the text look like another format.
    hasFormat: content.bytes.length > 0,
    flags,
  };
  drafts.set(draft.id, draft);
  return draft;
}

/** @param {Draft} draft */
export function dropDraft(draft) {
  drafts.delete(draft.id);
}

/**
 * Replaces the content of a draft by that of a file.
 *
 * @param {Draft} draft
 * @param {File} file
 */
export async function loadFile(draft, file) {
  draft.content = contentOf(new Uint8Array(await file.arrayBuffer()));
  if (draft.key === '' && draft.name === '') draft.name = file.name;
  recognizeFormat(draft);
}

/** @param {Draft} draft */
export function recognizeFormat(draft) {
  draft.format = formatOf(draft.key || draft.name, draft.content.text ?? '');
}

/** @param {Draft} draft */
export function isChanged({ content, first, known, flags, name }) {
  return content.bytes !== first.bytes || content.text !== first.text || flags !== String(known?.Flags ?? 0) || name !== '';
}
