/** Asks the servers for the services and files that match a text, and shows them. */

import { followed } from '../asked.js';
import { h } from '../dom.js';
import { fileLink, pathOf } from '../pages/appconfig/address.js';
import { say } from '../text/search.js';
import { say as common } from '../text/shell.js';
import { subheading } from './heading.js';
import { notice } from './state.js';

/** @typedef {import('../page.js').Page} Page */

/** Pause while typing after which the servers are asked, in milliseconds. */
const PAUSE = 200;

/** Number of characters on each side of a match that identify its line. The results have up to 80. */
const AROUND = 60;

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
  return followed(page, async (/** @type {string} */ q, /** @type {string} */ label, /** @type {boolean} */ isPublic) => {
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
function service(page, { Name, Instances, MoreInstances }) {
  return h('li', { key: Name },
    h('div', h('a.match-name', { href: page.link('services', Name) }, Name)),
    Instances.map(({ Node, ID, Address }) => h('a.match', { href: `${page.link('services', Name)}?${new URLSearchParams({ instance: `${Node}/${ID}` })}` },
      h('code', h('mark', Address)), h('small', Node))),
    MoreInstances && h('div', h('a', { href: `${page.link('services', Name)}?${new URLSearchParams({ q: page.state('q') })}` }, say.moreInstances)));
}

/**
 * @param {Page} page
 * @param {FileMatch} match
 */
function file(page, match) {
  return h('li', { key: pathOf(match) },
    h('div', h('a.match-name', { href: fileLink(page, match) }, pathOf(match)),
      match.Public && h('span.tag.passing', say.publicMark), match.Secret && h('span.tag', say.notSearched), labelLinks(page, match.Labels)),
    match.Lines.map(({ Line, Before, Match, After }) =>
      h('a.match', { href: fileLink(page, match, { line: String(Line), match: `${checksum(Before, After)}.${Match}` }) },
        h('small', say.line(Line)), h('code', Before, h('mark', Match), After))),
    match.MoreLines && h('div', h('a', { href: fileLink(page, match) }, say.moreLines)));
}

/**
 * Tells the matching lines of a file apart, without putting their text into the browser's history.
 *
 * @param {string} before the match
 * @param {string} after
 */
function checksum(before, after) {
  const around = before.trimStart().slice(-AROUND) + after.slice(0, AROUND);
  return [...around].reduce((sum, character) => (sum * 31 + character.charCodeAt(0)) % 9_973, 0);
}

/**
 * Returns the number that a line of the results has now; 0 if no line matches any more.
 *
 * @param {string} text of the file
 * @param {number} line as in the results
 * @param {string} match as in the address of the result
 */
export function lineOfHit(text, line, match) {
  const [, sum, found] = /^(\d+)\.(.+)$/s.exec(match) ?? [];
  if (!found) return line;

  const hits = text.split('\n').flatMap((one, i) => {
    const start = one.indexOf(found);
    return start < 0 ? [] : { number: i + 1, isSame: checksum(one.slice(0, start), one.slice(start + found.length)) === Number(sum) };
  });
  hits.sort((a, b) => Number(b.isSame) - Number(a.isSame) || Math.abs(a.number - line) - Math.abs(b.number - line));
  return hits[0]?.number ?? 0;
}
