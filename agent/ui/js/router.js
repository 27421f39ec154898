/** Shows the page that belongs to the address. A new page is only created if the path changes. */

import { navigate, pathOf } from './address.js';
import { agent } from './agent.js';
import { drawNow } from './dom.js';
import { DEFAULT_NAMESPACE, loadNamespaces } from './namespaces.js';
import { Page } from './page.js';
import { loadRights } from './rights.js';
import { routes, sections } from './routes.js';

/**
 * The page that is shown. `error` says why it could not be opened. `visit` is a new object after each link and each
 * step in the browser's history, with the scroll position at which the user has left that entry.
 *
 * @type {{ path: string, page: Page | undefined, view: () => Child, error: unknown, visit: { position?: number | undefined } }}
 */
export const current = { path: '', page: undefined, view: () => '', error: undefined, visit: {} };

/** The error for an address without a page. */
export const UNKNOWN = Symbol('unknown page');

/** Ends the current page. */
let end = new AbortController();

/**
 * Scroll position of each entry of the browser's history. The browser itself would restore it
 * before the page has its content.
 *
 * @type {Map<unknown, number>}
 */
const positions = new Map();
let isOpening = false;

/** Opens the page of the address. Afterwards, follows links and the buttons back and forward. */
export function startRouter() {
  history.scrollRestoration = 'manual';
  addEventListener('popstate', open);
  addEventListener('scroll', () => {
    if (!isOpening) positions.set(history.state, scrollY);
  }, { passive: true });
  document.addEventListener('click', followLink);
  return open();
}

/** @param {MouseEvent} event */
function followLink(event) {
  const link = event.target instanceof Element && event.target.closest('a');
  const isPlain = event.button === 0 && !event.ctrlKey && !event.metaKey && !event.shiftKey
    && !event.altKey && !event.defaultPrevented;
  if (!link || !isPlain || link.target || link.hasAttribute('download')) return;
  if (link.origin !== location.origin || !link.pathname.startsWith(agent.path)) return;
  event.preventDefault();
  navigate(link.href);
}

/** Creates the current page anew, for example because the user has signed in. */
export function reopen() {
  current.path = '';
  return open();
}

async function open() {
  isOpening = true;
  const { namespace, datacenter, parts: [section] } = placeOf(location.pathname);
  const [home] = sections;
  if (!section && home) {
    history.replaceState(history.state, '', pathOf(datacenter, [home.path], namespace));
  }
  const path = location.pathname;
  const isNew = path !== current.path;
  const focused = document.activeElement;
  if (isNew) {
    const opened = await load(path);
    // The user has opened another page in the meantime.
    if (opened.page?.signal.aborted) return;
    Object.assign(current, opened, { path });
  }
  current.visit = { position: positions.get(history.state) };
  drawNow();
  // The user may have moved on with the keyboard while the page was loading.
  const hasMovedOn = ![focused, document.body].includes(document.activeElement);
  if (isNew && !hasMovedOn) document.querySelector('main')?.focus({ preventScroll: true });
  scrollTo(0, current.visit.position ?? (isNew ? 0 : scrollY));
  isOpening = false;
}

/**
 * @param {string} path
 * @returns {Promise<Omit<typeof current, 'path' | 'visit'>>}
 */
async function load(path) {
  const place = placeOf(path);
  const found = match(place.parts);
  end.abort();
  end = new AbortController();
  const page = new Page(place, found?.params ?? {}, found?.rest ?? [], end.signal);
  loadNamespaces(place.datacenter, end.signal);
  loadRights(page);
  if (!found) return { page, view: () => '', error: UNKNOWN };
  try {
    const { default: start } = await found.route.load();
    return { page, view: page.signal.aborted ? () => '' : start(page), error: undefined };
  } catch (error) {
    return { page, view: () => '', error };
  }
}

/** Returns the topic of the manual about the current page. */
export function currentTopic() {
  return match(placeOf(current.path).parts)?.route.manual ?? 'index';
}

/** @param {string} path */
export function placeOf(path) {
  const all = partsOf(path);
  const namespace = (all[0]?.startsWith('~') && all.shift()?.slice(1).toLowerCase()) || DEFAULT_NAMESPACE;
  const [datacenter = agent.datacenter, ...parts] = all;
  return { namespace, datacenter, parts };
}

/** @param {string} path */
function partsOf(path) {
  const parts = path.slice(agent.path.length).split('/').filter((part) => part !== '');
  return parts.map((part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  });
}

/** @param {string[]} parts */
function match(parts) {
  for (const route of routes) {
    const pattern = route.path.split('/');
    const isOpen = pattern.at(-1) === '*';
    if (isOpen) pattern.pop();
    if (parts.length < pattern.length || (parts.length > pattern.length && !isOpen)) continue;
    /** @type {Record<string, string>} */
    const params = {};
    const fits = pattern.every((part, i) => {
      if (part.startsWith(':')) params[part.slice(1)] = parts[i] ?? '';
      return part.startsWith(':') || part === parts[i];
    });
    if (fits) return { route, params, rest: parts.slice(pattern.length) };
  }
  return undefined;
}
