/** Quotes the arguments of commands that users are meant to paste, as `lib/model/src/text/shell.rs` does. */

const PLAIN = /^[\p{Alphabetic}\p{N}_.,:@/+-]+$/u;
const INVISIBLE = /[\p{C}\p{Zl}\p{Zp}]/u;

/**
 * Returns a text as one word for a POSIX shell.
 *
 * @param {string} text
 */
export function shellWord(text) {
  if (PLAIN.test(text)) return text;
  // A page shows two spaces in a row as one.
  if (!INVISIBLE.test(text)) return `'${text.replaceAll("'", "'\\''").replace(/ (?= )/g, " ''")}'`;

  const octal = (/** @type {number} */ byte) => `\\${byte.toString(8).padStart(3, '0')}`;
  return `$'${text.replace(/[\p{C}\p{Z}'\\]/gu, (found) => Array.from(new TextEncoder().encode(found), octal).join(''))}'`;
}
