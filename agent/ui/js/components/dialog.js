/**
 * Dialogs: windows above the page, which the user must close before going on. While an element in a dialog has the
 * attribute `data-unsaved`, Escape and the button in the corner ask before they close it.
 */

import { drawNow, focusNear, h, redraw } from '../dom.js';
import { say as sayEdit } from '../text/edits.js';
import { say } from '../text/shell.js';
import { icon } from './icon.js';

/**
 * @typedef {object} Dialog
 * @property {number} id
 * @property {string} title
 * @property {string} namespace
 * @property {AbortSignal | undefined} end of its page
 * @property {() => Child} view
 * @property {HTMLDialogElement | undefined} element
 * @property {() => void} cancel
 * @property {() => void} closed called after it was closed
 */

/** @type {Dialog[]} */
let open = [];
let lastId = 0;

// The focus can be outside of the dialog, and browsers do not let a page cancel each Escape in another way.
document.addEventListener('keydown', (event) => {
  const top = open.at(-1);
  if (!top || event.key !== 'Escape' || event.defaultPrevented || event.isComposing) return;
  event.preventDefault();
  dismiss(top);
});

/**
 * Closes a dialog, unless the user wants to keep what is typed in it.
 *
 * @param {Dialog} dialog
 */
async function dismiss(dialog) {
  drawNow();
  const isSure = !dialog.element?.querySelector('[data-unsaved]') || await showDialog(sayEdit.discardTitle, (close) => [
    h('p', sayEdit.discardText),
    h('footer.dialog-foot',
      h('button', { type: 'button', onclick: () => close() }, say.cancel),
      h('button.danger', { type: 'button', onclick: () => close(true) }, sayEdit.discard)),
  ], dialog.end);
  if (isSure) dialog.cancel();
}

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
    const opener = document.activeElement;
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
      end,
      view: () => view(close),
      element: undefined,
      cancel: () => close(),
      closed: () => {
        open = open.filter((other) => other !== dialog);
        // The browser cannot return the focus to an entry of a menu, or to a button that is gone.
        if (document.activeElement === document.body || dialog.element?.contains(document.activeElement)) focusNear(opener);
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
  return open.some(({ end }) => end);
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
    // Phones send this for their back button.
    oncancel: (event) => {
      if (event.target !== event.currentTarget || !event.cancelable) return undefined;
      event.preventDefault();
      return dismiss(dialog);
    },
    onclose: dialog.closed,
  },
  h('header.dialog-head',
    h('h2', { id: `dialog-${dialog.id}` }, dialog.title),
    dialog.namespace && h('span.tag', { title: dialog.namespace }, `${say.namespace} ${dialog.namespace}`),
    h('button.quiet.square', { type: 'button', 'aria-label': say.close, onclick: () => dismiss(dialog) }, icon('close'))),
  cover && dialog.end && h('div.dialog-body', cover),
  h('div.dialog-body', { hidden: Boolean(cover && dialog.end) }, dialog.view())));
}
