/** Asks the servers for the services and files that match a text, and shows them. */

import { asked } from '../asked.js';
import { h } from '../dom.js';
import { fileLink, pathOf } from '../pages/appconfig/address.js';
import { say } from '../text/search.js';
import { say as common } from '../text/shell.js';
import { subheading } from './heading.js';
import { notice } from './state.js';

/** @typedef {import('../page.js').Page} Page */

/** Pause while typing after which the servers are asked, in milliseconds. */
const PAUSE = 200;

/** @type {SearchResults} */
const NOTHING = { Services: [], Files: [], Truncated: false, TimedOut: false };

/**
 * Prepares a search. It finds nothing without a text or a filter.
 *
 * @param {Page} page
 * @param {{ kind?: 'services' | 'files', limit?: number }} [options]
 * @returns {(text: string, label: string, isPublic: boolean) => import('../asked.js').Asked<SearchResults>}
 */
export function searcher(page, options) {
  return asked(page, async (/** @type {string} */ q, /** @type {string} */ label, /** @type {boolean} */ isPublic) => {
    if (q.trim() === '' && label === '' && !isPublic) return NOTHING;
    return page.get('/v1/search', { query: { ...options, q, label: label || undefined, public: isPublic || undefined, stale: true } });
  }, PAUSE);
}

/**
 * Returns the address of the search with this text or filter.
 *
 * @param {Page} page
 * @param {Record<string, string>} state
 */
export function searchLink(page, state) {
  return `${page.link('search')}?${new URLSearchParams(state)}`;
}

/**
 * Shows the labels of a file, each as a link to all files that have it.
 *
 * @param {Page} page
 * @param {string[]} [labels]
 */
export function labelLinks(page, labels = []) {
  return labels.map((label) => h('a.tag', { href: searchLink(page, { label }), title: say.withLabel(label) }, label));
}

/**
 * @param {Page} page
 * @param {SearchResults} results
 */
export function matches(page, { Services, Files, Truncated, TimedOut }) {
  return h('div.matches',
    Truncated && notice(say.truncated),
    TimedOut && notice(say.timedOut),
    Services.length > 0 && h('section.part', subheading(common.services), h('ul.entries', Services.map((one) => service(page, one)))),
    Files.length > 0 && h('section.part', subheading(say.files), h('ul.entries', Files.map((one) => file(page, one)))));
}

/**
 * @param {Page} page
 * @param {SearchResults['Services'][number]} match
 */
function service(page, { Name, Instances }) {
  return h('li', { key: Name },
    h('div', h('a.match-name', { href: page.link('services', Name) }, Name)),
    Instances.map(({ Node, ID, Address }) => h('a.match', { href: `${page.link('services', Name)}?${new URLSearchParams({ instance: `${Node}/${ID}` })}` },
      h('code', h('mark', Address)), h('small', Node))));
}

/**
 * @param {Page} page
 * @param {FileMatch} match
 */
function file(page, match) {
  return h('li', { key: pathOf(match) },
    h('div', h('a.match-name', { href: fileLink(page, match) }, pathOf(match)),
      match.Public && h('span.tag.passing', say.publicMark), match.Secret && h('span.tag', say.notSearched), labelLinks(page, match.Labels)),
    match.Lines.map(({ Line, Before, Match, After }) => h('a.match', { href: fileLink(page, match, { line: String(Line) }) },
      h('small', say.line(Line)), h('code', Before, h('mark', Match), After))));
}
