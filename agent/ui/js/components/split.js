/**
 * A list, and the details of its selected row.
 *
 * Wide screens show both next to each other, and begin with the most urgent row. Narrow ones show the
 * details instead of the list once a row is chosen. The details, and so their buttons, always belong to
 * a row that the search and the filters have left in the list.
 */

import { h } from '../dom.js';
import { say } from '../text/shell.js';
import { icon } from './icon.js';

/**
 * @template Row
 * @typedef {object} SplitContent
 * @property {Row[]} all
 * @property {Row[]} shown those that match the search and the filters
 * @property {string} chosen key of the row that the address names; empty if it names none
 * @property {boolean} [isSettled] false while the urgency of the rows is not known yet
 * @property {string} label of the list
 * @property {(selected: string | undefined) => Child} list gets the key of the selected row
 * @property {(row: Row) => Child} details
 * @property {(key: string) => Child} [gone] says in place of the details that the chosen row no longer exists
 * @property {{ href: string, title: string }} back the link from the details to the list
 */

/**
 * Returns the function that describes the list and the details.
 *
 * @template Row
 * @param {(row: Row) => string} keyOf
 * @param {(a: Row, b: Row) => number} compare the most urgent first
 * @returns {(content: SplitContent<Row>) => Child}
 */
export function splitView(keyOf, compare) {
  /** Key of the row that is selected while the user has chosen none. It stays when the urgencies change. */
  let first = '';
  let wasSettled = false;

  return ({ all, shown, chosen, isSettled = true, label, list, details, gone, back }) => {
    const find = (/** @type {Row[]} */ rows, /** @type {string} */ key) => rows.find((row) => keyOf(row) === key);
    if (shown.length > 0 && !(wasSettled && find(shown, first))) {
      first = keyOf(shown.reduce((top, row) => (compare(row, top) < 0 ? row : top)));
    }
    wasSettled = isSettled;

    const isGone = chosen !== '' && !find(all, chosen);
    const selected = isGone ? undefined : find(shown, chosen) ?? find(shown, first);
    const key = selected && keyOf(selected);
    const content = selected ? details(selected) : isGone && gone?.(chosen);
    const hasChoice = Boolean(content) && (isGone || key === chosen);
    return h('div.split', { class: hasChoice && 'has-choice' },
      h('section.split-list', { 'aria-label': label }, list(key)),
      content && h('section.split-details', { 'aria-label': say.details, key: `${hasChoice}/${key}`, oncreate: showTop },
        h('a.back', { href: back.href }, icon('back'), back.title),
        content));
  };
}

/**
 * Scrolls up if the details have replaced a list in which the user had scrolled down.
 *
 * @param {HTMLElement} details
 */
function showTop(details) {
  // The router sets the position of the page after it is drawn.
  requestAnimationFrame(() => {
    if (details.previousElementSibling?.checkVisibility() === false) scrollTo(0, 0);
  });
}
