/** Short messages about what has just happened. */

import { h, redraw } from '../dom.js';
import { say } from '../text/shell.js';
import { icon } from './icon.js';

/** How long a message is shown, in milliseconds. */
const SHOWN = 5_000;
const SHOWN_ERROR = 15_000;

/** @type {{ id: number, content: Child, isError: boolean }[]} */
let messages = [];
let lastId = 0;

/**
 * @param {Child} content
 * @param {{ isError?: boolean, shown?: number }} [options] `shown` is in milliseconds
 */
export function toast(content, { isError = false, shown = isError ? SHOWN_ERROR : SHOWN } = {}) {
  const id = (lastId += 1);
  messages = [...messages.slice(-2), { id, content, isError }];
  setTimeout(() => remove(id), shown);
  redraw();
}

/** @param {number} id */
function remove(id) {
  messages = messages.filter((message) => message.id !== id);
  redraw();
}

/** Describes the current messages, for the frame around the pages. */
export function toasts() {
  // `alert` is read out at once. The list itself always exists, so that screen readers observe it.
  return h('div.toasts', { 'aria-live': 'polite' }, messages.map(({ id, content, isError }) =>
    h('div.toast', { key: id, class: isError && 'is-error', role: isError ? 'alert' : undefined },
      h('div', content),
      h('button.quiet.square.small', { type: 'button', 'aria-label': say.close, onclick: () => remove(id) }, icon('close')))));
}
