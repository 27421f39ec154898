/** Dialogs: windows above the page, which the user must close before going on. */

import { h, redraw } from '../dom.js';
import { say } from '../text/shell.js';
import { icon } from './icon.js';

/**
 * @typedef {object} Dialog
 * @property {number} id
 * @property {string} title
 * @property {string} namespace
 * @property {boolean} isOfPage
 * @property {() => Child} view
 * @property {HTMLDialogElement | undefined} element
 * @property {() => void} cancel
 * @property {() => void} closed called after it was closed, also by the browser with Escape
 */

/** @type {Dialog[]} */
let open = [];
let lastId = 0;

/**
 * Opens a dialog, and returns its result. Pages use `page.dialog` instead, which closes it when the
 * page ends.
 *
 * @template Result
 * @param {string} title
 * @param {(close: (result?: Result) => void) => Child} view describes the content
 * @param {AbortSignal} [end] closes the dialog
 * @param {string} [namespace] shown next to the title
 * @returns {Promise<Result | undefined>} `undefined` if the user has cancelled the dialog
 */
export function showDialog(title, view, end, namespace = '') {
  return new Promise((resolve) => {
    /** @type {Result | undefined} */
    let result;
    const close = (/** @type {Result | undefined} */ value = undefined) => {
      result = value;
      if (dialog.element) dialog.element.close();
      else dialog.closed();
    };
    /** @type {Dialog} */
    const dialog = {
      id: (lastId += 1),
      title,
      namespace,
      isOfPage: end !== undefined,
      view: () => view(close),
      element: undefined,
      cancel: () => close(),
      closed: () => {
        open = open.filter((other) => other !== dialog);
        resolve(result);
        redraw();
      },
    };
    // The user may have left the page before the page opens this dialog.
    if (end?.aborted) return resolve(undefined);
    end?.addEventListener('abort', dialog.cancel, { once: true });
    open.push(dialog);
    redraw();
  });
}

/** Takes the place of a page for dialogs that stay when the page ends. @type {import('./form.js').DialogHost} */
export const withoutPage = { dialog: (title, view) => showDialog(title, view) };

export function hasPageDialog() {
  return open.some(({ isOfPage }) => isOfPage);
}

/**
 * Describes all open dialogs, for the frame around the pages.
 *
 * @param {Child} cover hides the dialogs of the page, which keep what the user has typed
 */
export function dialogs(cover) {
  return open.map((dialog) => h('dialog', {
    key: dialog.id,
    'aria-labelledby': `dialog-${dialog.id}`,
    oncreate: (element) => {
      dialog.element = element;
      element.showModal();
      // Without this, the browser would give the focus to the button that closes the dialog.
      const first = element.querySelector('.dialog-body :is(input, select, textarea, button)');
      if (first instanceof HTMLElement) first.focus();
    },
    onclose: dialog.closed,
  },
  h('header.dialog-head',
    h('h2', { id: `dialog-${dialog.id}` }, dialog.title),
    dialog.namespace && h('span.tag', { title: dialog.namespace }, `${say.namespace} ${dialog.namespace}`),
    h('button.quiet.square', { type: 'button', 'aria-label': say.close, onclick: dialog.cancel }, icon('close'))),
  cover && dialog.isOfPage && h('div.dialog-body', cover),
  h('div.dialog-body', { hidden: Boolean(cover) && dialog.isOfPage }, dialog.view())));
}
