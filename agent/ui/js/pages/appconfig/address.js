/**
 * Addresses of files: `appconfig/shop/db.yml`, followed by the variant if there is one. Slashes in the
 * name of a file are escaped.
 */

/**
 * @param {import('../../page.js').Page} page
 * @param {FileName} file
 * @param {Record<string, string>} [state]
 */
export function fileLink(page, file, state) {
  return page.link(...partsOf(file)) + (state ? `?${new URLSearchParams(state)}` : '');
}

/** @param {FileName} file */
export function partsOf({ App, Name, Variant }) {
  return ['appconfig', App, Name, ...Variant ? [Variant] : []];
}

/**
 * Returns the name of a file with its variant, which is unique within the app.
 *
 * @param {FileName} file
 */
export function labelOf({ Name, Variant }) {
  return Variant ? `${Name} (${Variant})` : Name;
}

/**
 * Adds the name of a file to a title or a message that is about it.
 *
 * @param {string} text
 * @param {FileName} file
 */
export function withFile(text, file) {
  return `${text} · ${labelOf(file)}`;
}

/** @param {FileName} file */
export function pathOf(file) {
  return `${file.App}/${labelOf(file)}`;
}

/**
 * Returns the address of the drafts that need approval, with a search for a file if one is given.
 *
 * @param {import('../../page.js').Page} page
 * @param {FileName} [file]
 */
export function approvalsLink(page, file) {
  return page.link('appconfig', '~approvals') + (file ? `?${new URLSearchParams({ q: pathOf(file) })}` : '');
}
