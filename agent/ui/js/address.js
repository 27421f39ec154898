/**
 * The address of the current page, such as `/ui/dc1/services/web?q=v2`. As in Consul, a namespace other
 * than `default` comes first: `/ui/~dev/dc1/services`.
 *
 * The path names the page. The query belongs to the page: it holds what the user searches, sorts and
 * selects, so that a link or the back button restores it.
 */

import { agent } from './agent.js';
import { redraw } from './dom.js';
import { DEFAULT_NAMESPACE } from './namespaces.js';

/** Time until a changed query appears in the address, in ms. Browsers limit the number of changes. */
const QUERY_DELAY = 300;

let query = new URLSearchParams(location.search);
/** @type {ReturnType<typeof setTimeout> | undefined} */
let queryTimer;
/** Number of the newest entry in the browser's history. Each entry has its number as its state. */
let lastEntry = Number(history.state ?? 0);

addEventListener('popstate', () => {
  query = new URLSearchParams(location.search);
});

/**
 * Returns the path of a page.
 *
 * @param {string} datacenter
 * @param {string[]} parts
 * @param {string} [namespace]
 */
export function pathOf(datacenter, parts, namespace = DEFAULT_NAMESPACE) {
  const start = namespace === DEFAULT_NAMESPACE ? [] : [`~${namespace}`];
  return agent.path + [...start, datacenter, ...parts].map(encodeURIComponent).join('/');
}

/**
 * Opens an address of the interface.
 *
 * @param {string} href
 */
export function navigate(href) {
  push(href);
  // The router opens the page, as after the back button.
  dispatchEvent(new PopStateEvent('popstate'));
}

/** @param {string} href */
function push(href) {
  writeQuery();
  lastEntry += 1;
  history.pushState(lastEntry, '', href);
}

/**
 * Replaces the address of the current page, without a new entry in the browser's history.
 *
 * @param {string} href
 */
export function replaceAddress(href) {
  clearTimeout(queryTimer);
  queryTimer = undefined;
  history.replaceState(history.state, '', href);
  query = new URLSearchParams(location.search);
}

/**
 * Returns a value from the query; empty if it is missing.
 *
 * @param {string} name
 */
export function queryValue(name) {
  return query.get(name) ?? '';
}

/**
 * Changes values in the query, and removes empty ones.
 *
 * @param {Record<string, string>} changes
 */
export function changeQuery(changes) {
  query = changed(changes);
  queryTimer ??= setTimeout(writeQuery, QUERY_DELAY);
  redraw();
}

/**
 * Returns the address of the current page with these changes of the query.
 *
 * @param {Record<string, string>} changes
 */
export function here(changes) {
  return withQuery(changed(changes));
}

/** @param {Record<string, string>} changes */
function changed(changes) {
  const next = new URLSearchParams(query);
  for (const [name, value] of Object.entries(changes)) {
    if (value === '') next.delete(name);
    else next.set(name, value);
  }
  return next;
}

/** Writes a changed query to the address, unless that has happened already. */
function writeQuery() {
  if (queryTimer === undefined) return;
  clearTimeout(queryTimer);
  queryTimer = undefined;
  history.replaceState(history.state, '', withQuery(query));
}

/** @param {URLSearchParams} values */
function withQuery(values) {
  return values.size > 0 ? `${location.pathname}?${values}` : location.pathname;
}
