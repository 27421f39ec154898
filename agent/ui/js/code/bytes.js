/** Values as bytes, as text, and in the base64 of the API. */

/** Characters that texts do not contain. A value with such a character is shown as bytes. */
const BINARY = /[\0-\x08\x0e-\x1a\x1c-\x1f]/;

/** @param {string | null} base64 */
export function decode(base64) {
  const characters = atob(base64 ?? '');
  const bytes = new Uint8Array(characters.length);
  for (let i = 0; i < bytes.length; i += 1) bytes[i] = characters.charCodeAt(i);
  return bytes;
}

/** @param {Uint8Array} bytes */
export function encode(bytes) {
  return btoa(latinOf(bytes));
}

/**
 * Returns bytes as a text in ISO-8859-1. `TextDecoder` would read them as Windows-1252.
 *
 * @param {Uint8Array} bytes
 */
export function latinOf(bytes) {
  let characters = '';
  // A call has a limited number of arguments.
  for (let i = 0; i < bytes.length; i += 8_192) {
    characters += String.fromCharCode(...bytes.subarray(i, i + 8_192));
  }
  return characters;
}

/** @param {string} characters */
export function isText(characters) {
  return !BINARY.test(characters);
}

/**
 * Returns a value as text; `undefined` if it does not have this encoding, or has characters that a
 * text field would lose.
 *
 * @param {Uint8Array} bytes
 * @param {string} [encoding]
 */
export function textOf(bytes, encoding = 'utf-8') {
  try {
    const text = new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
    return isText(text) ? text : undefined;
  } catch {
    return undefined;
  }
}
