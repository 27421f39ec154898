/** The parts that all pages about access control share. */

import { agent } from '../../agent.js';
import { copyable } from '../../components/copy.js';
import { heading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { permitted } from '../../components/permitted.js';
import { notice } from '../../components/state.js';
import { h } from '../../dom.js';
import { parts, say } from '../../text/access.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {keyof typeof parts} Part */

/**
 * Makes a page about access control. If access control is off, the page says how to switch it on.
 *
 * @param {(page: Page) => () => Child} start
 * @returns {(page: Page) => () => Child}
 */
export function accessPage(start) {
  return (page) => (agent.hasAcl ? start(page) : () => switchedOff(page));
}

/**
 * Describes a list, with links to the other lists.
 *
 * @param {Page} page
 * @param {object} options
 * @param {Part} options.part
 * @param {import('../../watch.js').Watch<unknown>} options.list
 * @param {Child} options.actions
 * @param {Child} content
 */
export function accessList(page, { part, list, actions }, content) {
  const isDenied = list.error?.status === 403;
  return [
    heading(page, { title: parts[part], actions: !isDenied && changes(page, actions) }),
    h('nav.tabs.parts', { 'aria-label': say.access }, /** @type {Part[]} */ (Object.keys(parts)).map((name) => h('a', {
      href: page.link('acls', name),
      'aria-current': name === part ? 'page' : undefined,
    }, parts[name]))),
    list.answer && !list.answer.deniesByDefault && notice(say.allowsByDefault),
    content,
    isDenied && h('p.own-access', h('a', { href: page.link('acls', 'tokens', 'self') }, say.ownAccess, icon('right'))),
  ];
}

/**
 * Returns the actions that change something, or says why there are none.
 *
 * @param {Page} page
 * @param {Child} actions
 */
export function changes(page, actions) {
  return permitted(page.may('acl'), 'acl:write', actions);
}

const SETTINGS = `acl {
  enabled        = true
  default_policy = "deny"
}`;

/** @param {Page} page */
function switchedOff(page) {
  return [
    heading(page, { title: say.access }),
    h('div.problem.off', icon('warning'), h('div',
      h('strong', say.off),
      h('p', say.offText))),
    h('section.steps',
      h('h2', say.switchOn),
      h('ol',
        h('li', h('p', say.switchOnSettings), h('pre.code-block', SETTINGS)),
        h('li', say.switchOnRestart),
        h('li', say.switchOnToken, ' ', copyable('muster acl bootstrap'))),
      h('h2', say.switchOnRunning),
      h('p', say.switchOnRunningText)),
  ];
}
