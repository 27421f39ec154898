/** Lists that show only their beginning at first, and say so. */

import { h } from '../dom.js';
import { say } from '../text/shell.js';

/** Each click multiplies the number of entries by this, so that few clicks reach the end of a long list. */
const GROWTH = 10;

/**
 * Returns a function that gives the entries to show, and a button if there are more.
 *
 * @param {number} count number of entries at first
 * @returns {<Item>(all: Item[]) => { shown: Item[], more: Child }}
 */
export function growingList(count) {
  let limit = count;

  function grow() {
    limit *= GROWTH;
  }

  return (all) => ({
    shown: all.slice(0, limit),
    more: all.length > limit && h('button.show-more', { type: 'button', onclick: grow }, say.showMore(all.length - limit)),
  });
}
