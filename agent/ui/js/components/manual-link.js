/** Links to the manual. A topic is a page or a section, as `muster docs` takes it: `using/dns#names`. */

import { pathOf } from '../address.js';
import { agent } from '../agent.js';
import { h } from '../dom.js';
import { current } from '../router.js';
import { say } from '../text/shell.js';

/**
 * Returns the address of a topic. It keeps the datacenter and the namespace for the user's next page.
 *
 * @param {string} topic
 */
export function manualPath(topic) {
  const [name = '', anchor] = topic.split('#');
  const { datacenter = agent.datacenter, selectedNamespace } = current.page ?? {};
  return pathOf(datacenter, ['manual', ...name.split('/')], selectedNamespace) + (anchor ? `#${anchor}` : '');
}

/**
 * @param {string} topic
 * @param {Child} [text]
 */
export function manualLink(topic, text = say.manual) {
  return h('a.manual-link', { href: manualPath(topic) }, text);
}
