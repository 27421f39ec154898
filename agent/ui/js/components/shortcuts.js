/** Buttons that lead to the parts of a page that come after a long list. */

import { h } from '../dom.js';
import { say } from '../text/shell.js';

/** Number of rows from which the end of a list is below the window. */
const LONG = 12;

/**
 * @param {number} rows length of the list
 * @param {({ title: string, isWide?: boolean } | false | undefined)[]} parts each title is the `aria-label` of a
 *   section. `isWide` marks one that narrow screens do not show next to the list
 */
export function shortcuts(rows, parts) {
  return rows >= LONG && h('nav.shortcuts', { 'aria-label': say.goTo },
    h('span.muted', say.goTo),
    parts.map((part) => part && h('button.quiet.link', { type: 'button', class: part.isWide && 'wide', onclick: () => goTo(part.title) }, part.title)));
}

/** @param {string} title */
function goTo(title) {
  const section = document.querySelector(`main section[aria-label="${CSS.escape(title)}"]`);
  if (!(section instanceof HTMLElement)) return;

  // The next Tab continues inside the section.
  section.tabIndex = -1;
  section.focus({ preventScroll: true });
  section.scrollIntoView({ block: 'nearest' });
}
