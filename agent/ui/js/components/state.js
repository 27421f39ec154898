/** What a page shows instead of its data: that it loads, that there is none, or what went wrong. */

import { agent } from '../agent.js';
import { ApiError } from '../api.js';
import { h } from '../dom.js';
import { outage } from '../outage.js';
import { current } from '../router.js';
import { explain } from '../text/errors.js';
import { say as sayOutage } from '../text/outage.js';
import { say } from '../text/shell.js';
import { secret } from '../token.js';
import { signIn } from './account.js';
import { icon } from './icon.js';
import { manualLink } from './manual-link.js';
import { relativeTime } from './time.js';

/** The agent lists an instance only if the token may read both its service and its node. */
export const INSTANCE_RULES = ['service:read', 'node:read'];

/**
 * Shows the data of a watch. Before the first answer, shows that it loads. If the connection is
 * lost later, keeps the old data and says how old it is.
 *
 * @template Data
 * @param {import('../watch.js').Watch<Data>} watch
 * @param {(data: Data) => Child} view
 * @param {{ expectsFiltering?: boolean }} [options] leaves out the notice that the token may not see everything
 * @returns {Child}
 */
export function loaded(watch, view, { expectsFiltering = false } = {}) {
  const { answer, error } = watch;
  // The banner above the page explains an outage, and says how old the data is.
  const isOutage = outage() !== undefined && (!error || error.status === 500);
  if (error && !answer && isOutage) return problem('warning', sayOutage.unavailable, sayOutage.unavailableText);
  if (error && ([403, 404].includes(error.status) || !answer)) return failure(error, { isRetried: true });
  if (!answer) return skeleton();
  const age = [say.lastUpdate, ' ', relativeTime(answer.confirmed)];
  return [
    !isOutage && error && notice(error.status === 0 ? say.offline : [say.failed, ': ', explain(error).text.replace(/[.。]$/, '')], '. ', age),
    !isOutage && !error && !answer.hasLeader && notice(say.leaderless, ' ', age),
    answer.isFiltered && !expectsFiltering && notice(say.filtered),
    answer.isCut && Array.isArray(answer.data) && cutOff(answer.data.length),
    view(answer.data),
  ];
}

/**
 * Like `loaded`, for the result of `asked`.
 *
 * @template Data
 * @param {{ data?: Data | undefined, error?: unknown }} result
 * @param {(data: Data) => Child} view
 * @returns {Child}
 */
export function whenAnswered({ data, error }, view) {
  if (data !== undefined) return view(data);
  if (!error) return skeleton();
  return outage() && error instanceof ApiError && error.status === 500
    ? problem('warning', sayOutage.unavailable, sayOutage.unavailableText)
    : failure(error, { isRetried: true });
}

/** @param {...Child} text */
export function notice(...text) {
  return h('p.notice', { role: 'status' }, icon('warning'), h('span', text));
}

/**
 * Says that the agent has sent only the beginning of a list.
 *
 * @param {number} count number of entries that it has sent
 */
export function cutOff(count) {
  return notice(say.cutOff(count));
}

/** Grey lines in the place of a list. They appear after a moment, so a fast answer does not flicker. */
export function skeleton() {
  return h('div.skeleton', { role: 'status', 'aria-label': say.loading }, Array.from({ length: 6 }, () => h('div')));
}

/**
 * Says that there is nothing to show, why, and what the user can do.
 *
 * @param {string} title
 * @param {Child} [text]
 * @param {Child} [action]
 */
export function empty(title, text, action) {
  return h('div.state', h('h2', title), text ? h('p', text) : '', action ? h('div.actions', action) : '');
}

/**
 * Explains why a list is empty. The agent leaves out what a token may not read, so this may be the
 * reason. In this case, names the permission instead of showing `view`.
 *
 * @param {import('../watch.js').Watch<unknown>} watch
 * @param {string | string[]} rules the permissions that entries of the list need, such as `service:read`
 * @param {Child} view
 * @param {Record<string, string>} [names] the object that the list is about, such as `{ service: 'web' }`
 * @returns {Child}
 */
export function emptyList(watch, rules, view, names = {}) {
  const missing = missingRules(watch, [rules].flat(), names);
  if (!missing) return skeleton();
  return missing.length > 0 ? denied(say.hidden, missing) : view;
}

/**
 * Returns a sentence for each permission whose lack can explain an empty list; `undefined` until that is known.
 *
 * @param {import('../watch.js').Watch<unknown>} watch
 * @param {string[]} rules
 * @param {Record<string, string>} names
 * @returns {Child[] | undefined}
 */
export function missingRules({ answer }, rules, names) {
  if (!agent.hasAcl) return [];
  const needs = rules.map((rule) => {
    const [resource = ''] = rule.split(':');
    const name = names[resource] ?? '';
    return { rule, name, isAllowed: current.page?.may(resource, name, name ? 'read' : 'read-some') };
  });
  if (needs.some(({ isAllowed }) => isAllowed === undefined)) return undefined;

  const lacking = needs.filter(({ isAllowed }) => !isAllowed);
  if (lacking.length > 0) return lacking.map(({ rule, name }) => [say.needs(rule, name), ' ']);

  // The token may read some objects, but perhaps not these. An anonymous visitor is not told about that.
  const mayHide = answer?.isFiltered || (answer?.deniesByDefault && !secret());
  return needs.filter(({ name }) => mayHide && name === '').map(({ rule }) => [say.needs(rule, ''), ' ']);
}

/**
 * Explains why the agent has not returned an object: as a missing permission if that is the reason, and
 * otherwise with `view`.
 *
 * @param {import('../page.js').Page} page
 * @param {string} resource as in a rule
 * @param {string} name
 * @param {Child} view
 * @returns {Child}
 */
export function absent(page, resource, name, view) {
  const mayRead = page.may(resource, name, 'read');
  if (mayRead === undefined) return skeleton();
  return mayRead ? view : denied(say.denied, say.needs(`${resource}:read`, name));
}

/**
 * Explains an error. If the token lacks a permission, names it and offers to sign in.
 *
 * @param {unknown} error
 * @param {{ isRetried?: boolean }} [options] whether the request is repeated without the user
 */
export function failure(error, { isRetried = false } = {}) {
  const { status, text, permission } = error instanceof ApiError ? error : new ApiError(-1, String(error));
  const explained = explain(error);
  if (permission) return denied(say.denied, say.needs(permission.rule, permission.name));
  if (status === 403 && text.includes('ACL not found')) {
    // The frame covers the page if it is our own token that does not exist.
    return empty(say.missing, say.missingText);
  }
  if (status === 403) return denied(say.denied, explained.text);
  if (status === 0) return problem('warning', say.offline, isRetried ? say.offlineText : say.tryAgain);
  if (status === 404 && isRetried) return empty(say.missing, say.missingText);
  if ([400, 404, 409, 413, 422].includes(status) && !isRetried) return problem('warning', say.refused, explained.text);
  return problem('warning', say.failed, explained.isKnown ? explained.text : h('code', explained.text));
}

/**
 * @param {import('./icon.js').IconName} name
 * @param {string} title
 * @param {Child} text
 * @param {Child} [action]
 */
export function problem(name, title, text, action) {
  return h('div.problem', { role: 'alert' }, icon(name), h('div', h('strong', title), h('p', text), action));
}

/**
 * Says which permission is missing, and how to get it.
 *
 * @param {string} title
 * @param {Child} text
 */
export function denied(title, text) {
  return problem('lock', title, text, [
    secret() !== '' && h('p.muted', say.askForAccess),
    h('div',
      h('button', { type: 'button', onclick: () => signIn() }, secret() ? say.signInAsOther : say.signIn),
      manualLink('operating/troubleshooting#a-request-gets-403')),
  ]);
}
