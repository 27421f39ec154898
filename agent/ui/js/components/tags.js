/** Short labels, such as the tags of a service. */

import { h } from '../dom.js';

/**
 * @param {string[]} tags
 * @param {number} [most] number of labels; the last one counts the tags that have no room
 */
export function tags(tags, most = Infinity) {
  const shown = tags.length > most ? tags.slice(0, most - 1) : tags;
  return h('span.tags', { title: tags.join(', ') },
    shown.map((tag) => h('span.tag', tag)),
    shown.length < tags.length && h('span.tag.more', `+${tags.length - shown.length}`));
}
