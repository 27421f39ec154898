/** Shows contents without the editor: texts with numbered lines, and all others as bytes. */

import { cached, h } from '../dom.js';

/** With this number of lines or more, long lines do not wrap. Then they can share elements. */
const MANY = 2_000;
/** Number of lines in a block. The browser arranges only the visible blocks. */
const BLOCK = 200;
/** Number of bytes in a line. */
const ROW = 16;

const DIGITS = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'));
const CHARACTERS = DIGITS.map((_, byte) => (byte > 0x1f && byte < 0x7f ? String.fromCharCode(byte) : '·'));

/**
 * Prepares the view of a text.
 *
 * @param {(line: string) => Child} [colored] for texts that are not very long
 * @returns {(text: string, label: string) => Child}
 */
export function textView(colored = (line) => line) {
  return cached((text, label) => {
    const lines = text.split('\n');
    // The line break at the end of a text does not begin another line.
    if (lines.length > 1 && lines.at(-1) === '') lines.pop();
    return lines.length < MANY
      ? content('text', label, h('div.lines', lines.map((line) => h('div', colored(line)))))
      : content('long', label, blocks(lines, true));
  });
}

/**
 * Prepares the view of bytes: their position, their digits, and their characters.
 *
 * @returns {(bytes: Uint8Array, label: string) => Child}
 */
export function byteView() {
  return cached((bytes, label) => {
    const lines = [];
    for (let start = 0; start < bytes.length; start += ROW) {
      const row = Array.from(bytes.subarray(start, start + ROW));
      const digits = row.map((byte) => DIGITS[byte]).join(' ').padEnd(3 * ROW);
      lines.push(`${start.toString(16).padStart(6, '0')}  ${digits} ${row.map((byte) => CHARACTERS[byte]).join('')}`);
    }
    return content('long', label, blocks(lines, false));
  });
}

/**
 * @param {string} kind
 * @param {string} label
 * @param {Child} lines
 */
function content(kind, label, lines) {
  // The user can scroll an element with the keyboard only if the element can have the focus.
  return h('div.content', { class: `is-${kind}`, tabindex: 0, role: 'region', 'aria-label': label }, lines);
}

/**
 * @param {string[]} lines
 * @param {boolean} hasNumbers
 */
function blocks(lines, hasNumbers) {
  return Array.from({ length: Math.ceil(lines.length / BLOCK) }, (_, i) => {
    const some = lines.slice(i * BLOCK, (i + 1) * BLOCK);
    return h('div.block', { style: { '--lines': String(some.length) } },
      hasNumbers && h('div.numbers', { 'aria-hidden': 'true' }, some.map((_line, n) => i * BLOCK + n + 1).join('\n')),
      h('div', some.join('\n')));
  });
}
