/** Lists that users type. Chinese input methods write separators in their full-width forms. */

/** @type {Record<string, string>} */
const PLAIN = { '，': ',', '、': ',', '；': ',', '＝': '=', '｜': '|', '：': ':' };

/**
 * Returns a text with the separators of ASCII.
 *
 * @param {string} text
 */
export function withPlainSeparators(text) {
  return text.replace(/[，、；＝｜：]/g, (separator) => PLAIN[separator] ?? separator);
}

/**
 * Returns the items of a list.
 *
 * @param {string} text
 * @param {string | RegExp} [separator]
 */
export function itemsOf(text, separator = ',') {
  return withPlainSeparators(text).split(separator).map((item) => item.trim()).filter(Boolean);
}

/**
 * Returns the items of a list of IP addresses, which spaces and semicolons can separate too.
 *
 * @param {string} text
 */
export function addressesOf(text) {
  return itemsOf(text.normalize('NFKC').replaceAll('。', '.'), /[\s,;]/);
}
