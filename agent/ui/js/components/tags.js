/** Short labels, such as the tags of a service. */

import { h } from '../dom.js';

/**
 * @param {string[]} tags
 * @param {number} [most] further ones are only counted
 */
export function tags(tags, most = Infinity) {
  return h('span.tags', { title: tags.join(', ') },
    tags.slice(0, most).map((tag) => h('span.tag', tag)),
    tags.length > most && h('span.tag.more', `+${tags.length - most}`));
}
