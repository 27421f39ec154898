/** Texts that can be copied with a click. */

import { h, redraw } from '../dom.js';
import { say } from '../text/shell.js';
import { icon } from './icon.js';

/** How long a button says that its text was copied, in milliseconds. */
const SHOWN = 2_000;

/** The text that was copied a moment ago. */
let copied = '';

/**
 * A text for machines, such as an id or a command, with a button that copies it.
 *
 * @param {string} text
 */
export function copyable(text) {
  return h('span.copyable', h('code', text), copyButton(text));
}

/** @param {string} text */
export function copyButton(text) {
  const isCopied = text === copied;
  const label = isCopied ? say.copied : say.copy;
  return h('button.quiet.square.small', {
    type: 'button',
    'aria-label': label,
    title: label,
    onclick: async (event) => {
      await copy(text, event.currentTarget);
      copied = text;
      setTimeout(() => {
        copied = '';
        redraw();
      }, SHOWN);
    },
  }, icon(isCopied ? 'check' : 'copy'));
}

/**
 * Copies a text. Agents are often reached with plain HTTP, where browsers do not have the clipboard
 * API.
 *
 * @param {string} text
 * @param {HTMLElement} near an element next to which a hidden field can be placed
 */
export async function copy(text, near) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const field = document.createElement('textarea');
  field.value = text;
  field.className = 'offscreen';
  // While a dialog is open, only elements inside the dialog can be selected.
  near.after(field);
  field.select();
  document.execCommand('copy');
  field.remove();
  near.focus();
}
