/**
 * The content of a file or the value of a key. Editors know only texts whose lines end with `\n`. So a
 * content remembers its encoding, byte order mark and line ends, and an edited text gets them back.
 */

import { isText, latinOf, textOf } from './bytes.js';

/**
 * @typedef {object} Content
 * @property {Uint8Array<ArrayBuffer>} bytes as they were before the user typed anything
 * @property {string | undefined} text what the user sees and types; `undefined` if the bytes are no text
 * @property {string} original the text of `bytes` with its own line ends, without the byte order mark
 * @property {'UTF-8' | 'UTF-16LE' | 'UTF-16BE' | 'ISO-8859-1' | 'GBK'} encoding
 * @property {boolean} hasMark whether it begins with a byte order mark
 * @property {boolean} [isSecret] whether it is a secret, or is made from one. Whatever stores it must encrypt it
 */

const MARK = '\ufeff';

/**
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @returns {Content}
 */
export function contentOf(bytes) {
  const [first, second] = bytes;
  const encoding = first === 0xff && second === 0xfe ? 'UTF-16LE' : first === 0xfe && second === 0xff ? 'UTF-16BE' : 'UTF-8';
  const decoded = textOf(bytes, encoding);
  const hasMark = decoded?.startsWith(MARK) ?? false;
  const original = decoded?.slice(Number(hasMark)) ?? '';
  return { bytes, text: decoded === undefined ? undefined : withoutReturns(original), original, encoding, hasMark };
}

/**
 * Like `contentOf`, and also reads the encodings of older configuration files. Java reads properties as
 * ISO-8859-1. Chinese words in GBK are longer runs of high bytes than the accents of that encoding are.
 *
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @returns {Content}
 */
export function fileContentOf(bytes) {
  const content = contentOf(bytes);
  if (content.text !== undefined || content.encoding !== 'UTF-8') return content;

  const latin = latinOf(bytes);
  const chinese = /[\xa1-\xfe]{4}/.test(latin) ? textOf(bytes, 'gbk') : undefined;
  const original = chinese ?? (isText(latin) ? latin : undefined);
  return original === undefined ? content : { ...content, text: withoutReturns(original), original, encoding: chinese ? 'GBK' : 'ISO-8859-1' };
}

/**
 * Whether typed text can be written in the encoding of a content. Only properties have escapes for the
 * characters that ISO-8859-1 lacks.
 *
 * @param {Content} content
 * @param {string} format
 */
export function isEditable({ encoding }, format) {
  return encoding.startsWith('UTF') || (encoding === 'ISO-8859-1' && format === 'properties');
}

/** A content without any bytes. */
export const EMPTY = contentOf(new Uint8Array());

/**
 * Returns the bytes to save.
 *
 * @param {Content} content
 */
export function bytesOf({ bytes, text, original, encoding, hasMark }) {
  if (text === undefined || text === withoutReturns(original)) return bytes;
  const whole = (hasMark ? MARK : '') + withLineEnds(text, original);
  if (encoding === 'UTF-8') return new TextEncoder().encode(whole);
  if (encoding === 'ISO-8859-1') {
    const escaped = whole.replace(/[\u0100-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
    return Uint8Array.from(escaped, (character) => character.charCodeAt(0));
  }
  const units = new DataView(new ArrayBuffer(2 * whole.length));
  for (let i = 0; i < whole.length; i += 1) units.setUint16(2 * i, whole.charCodeAt(i), encoding === 'UTF-16LE');
  return new Uint8Array(units.buffer);
}

/**
 * Returns the bytes from which the agent reads the same text as the user does. It would take GBK for ISO-8859-1.
 *
 * @param {Content} content
 */
export function readableBytes(content) {
  return content.encoding === 'GBK' ? new TextEncoder().encode(content.text) : bytesOf(content);
}

/**
 * Gives each line the end that it has in the original. New and changed lines get the most common end.
 *
 * @param {string} text
 * @param {string} original
 */
function withLineEnds(text, original) {
  if (!original.includes('\r')) return text;
  const parts = original.split(/(\r\n?|\n)/);
  /** The ends of the lines with each text, the last one first. @type {Map<string, string[]>} */
  const ends = new Map();
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (let i = parts.length - 3; i >= 0; i -= 2) {
    const [line = '', end = ''] = parts.slice(i, i + 2);
    if (!ends.get(line)?.push(end)) ends.set(line, [end]);
    counts.set(end, (counts.get(end) ?? 0) + 1);
  }
  const [commonest] = [...counts].reduce((a, b) => (b[1] > a[1] ? b : a));
  return text.split('\n').map((line, i, all) => (i === all.length - 1 ? line : line + (ends.get(line)?.pop() ?? commonest))).join('');
}

/**
 * Names the encoding and the line ends, such as `UTF-8 BOM, CRLF`.
 *
 * @param {Content} content
 */
export function formOf({ original, encoding, hasMark }) {
  const ends = Object.entries({ CRLF: /\r\n/, LF: /(?<!\r)\n/, CR: /\r(?!\n)/ }).filter(([, end]) => end.test(original));
  return `${encoding}${hasMark ? ' BOM' : ''}, ${ends.map(([name]) => name).join(' + ') || 'LF'}`;
}

/** The form of most texts. Pages mention only the others. */
export const USUAL_FORM = formOf(EMPTY);

/**
 * @param {Uint8Array} a
 * @param {Uint8Array} b
 */
export function isEqual(a, b) {
  return a === b || (a.length === b.length && a.every((byte, i) => byte === b[i]));
}

/** @param {string} text */
export function withoutReturns(text) {
  return text.replace(/\r\n?/g, '\n');
}
