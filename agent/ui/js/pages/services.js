/** The list of all services. */

import { heading } from '../components/heading.js';
import { URGENCY, healthFilter } from '../components/health.js';
import { icon } from '../components/icon.js';
import { searcher } from '../components/matches.js';
import { permitted } from '../components/permitted.js';
import { matcher, search } from '../components/search.js';
import { INSTANCE_RULES, empty, emptyList, loaded, notice } from '../components/state.js';
import { table } from '../components/table.js';
import { tags } from '../components/tags.js';
import { cached, h } from '../dom.js';
import { compareNames, number } from '../i18n.js';
import { outage } from '../outage.js';
import { say as common } from '../text/shell.js';
import { say } from '../text/services.js';
import { registerService } from './service/register.js';

/** Number of characters at the end of a long name that are always shown. */
const KEPT_END = 24;
/** Number of characters from which a name needs the space of the tags. */
const LONG_NAME = 36;

/** @param {import('../page.js').Page} page */
export default function services(page) {
  const list = page.watch('/v1/internal/ui/services');

  const rows = table(page, {
    label: () => say.title,
    key: ({ Name }) => Name,
    href: ({ Name }) => linkOf(Name),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.service, width: 'minmax(0, 1fr)', cell: nameOf, compare: byName },
      { name: 'health', title: () => say.instances, width: 'var(--health)', cell: healthCounts, compare: byHealth, narrow: 'side' },
      { name: 'tags', title: () => say.tags, width: 'var(--tags)', cell: ({ Tags }) => tags(Tags ?? []), narrow: 'below' },
    ],
  });

  // The list has no addresses, so the servers search them.
  const ask = searcher(page, { kind: 'services', limit: 1000 });
  const found = cached((/** @type {ServiceSummary[]} */ all, /** @type {string} */ searched, /** @type {SearchResults | undefined} */ results) => {
    const matches = matcher(searched);
    const names = new Set(results?.Services.map(({ Name }) => Name));
    return all.filter(({ Name, Kind, Tags, Nodes }) => names.has(Name) || matches(Name, Kind, ...(Tags ?? []), ...new Set(Nodes)));
  });
  const searchResults = () => ask(page.state('q'), '', false);
  const foundByAddress = cached((/** @type {SearchResults | undefined} */ results) =>
    new Set(results?.Services.filter(({ Instances }) => Instances.length > 0).map(({ Name }) => Name)));

  /** Passes a search by address on to the instances of a service. @param {string} name */
  function linkOf(name) {
    const q = page.state('q');
    const isByAddress = foundByAddress(searchResults().latest).has(name) && !matcher(q)(name);
    return page.link('services', name) + (isByAddress ? `?${new URLSearchParams({ q })}` : '');
  }

  /** Says whether services may be missing that match by address. */
  function searchGaps() {
    const { latest, error } = searchResults();
    if (error || latest?.TimedOut) return notice(say.addressesNotSearched);
    // The servers also count the names that match, and the page finds all of these itself.
    const isCut = latest?.Truncated && foundByAddress(latest).size > 0;
    return isCut && notice(say.moreByAddress(latest.Services.length));
  }

  const filtered = healthFilter(page, (/** @type {ServiceSummary} */ service) => healthOf(service));
  const byGroup = cached((/** @type {ServiceSummary[]} */ all) => Map.groupBy(all, ({ Name }) => splitName(Name).group || 'DEFAULT_GROUP'));

  /** @param {ServiceSummary[]} all */
  function groupChoice(all) {
    const value = page.state('group');
    const groups = [...new Set(['', value, ...byGroup(all).keys()])].sort(compareNames);
    return (groups.length > 2 || value !== '') && h('label.group-choice', say.group,
      h('select', { value, onchange: (event) => page.setState({ group: event.currentTarget.value }) },
        groups.map((group) => h('option', { key: group, value: group }, group || common.all))));
  }

  /** @param {ServiceSummary[]} all */
  function view(all) {
    if (all.length === 0) return emptyList(list, INSTANCE_RULES, empty(say.noServices, say.noServicesText));
    const inGroup = page.state('group') ? byGroup(all).get(page.state('group')) ?? [] : all;
    const { filter, shown } = filtered(found(inGroup, page.state('q'), searchResults().latest));
    const reset = () => h('a.button', { href: page.linkTo({ q: '', health: '', group: '' }) }, say.showAll);
    return [
      h('div.filters', search(page, say.search), filter, groupChoice(all)),
      searchGaps(),
      shown.length > 0 ? h('div.service-list', { class: shown.some(hasLongName) && 'has-long-names' }, rows(shown)) : empty(say.noMatches, '', reset()),
    ];
  }

  const watchSummary = cached(() => page.watch('/v1/internal/ui/health-summary'));
  const withoutTags = cached((/** @type {HealthSummary} */ { Services }) =>
    Services.map((service) => ({ ...service, Tags: null, ExternalSources: null })));

  /** In an outage, the agent may know only what the start page has read. */
  function content() {
    if (list.answer || !list.error || !outage()) return loaded(list, view);
    return loaded(watchSummary(), (summary) => view(withoutTags(summary)));
  }

  return () => [
    heading(page, {
      title: say.title,
      actions: permitted(page.may('service', '', 'write-some'), 'service:write',
        h('button.primary', { type: 'button', onclick: () => registerService(page) }, icon('plus'), say.register)),
    }),
    content(),
  ];
}

/**
 * Returns the number of instances with each health.
 *
 * @param {ServiceHealth} service
 * @returns {Record<Health, number>}
 */
export function countsOf(service) {
  return {
    passing: service.InstancesPassing,
    warning: service.InstancesWarning,
    critical: service.InstancesCritical,
    maintenance: service.InstancesInMaintenance,
  };
}

/**
 * Returns the most urgent health of the instances.
 *
 * @param {ServiceHealth} service
 * @returns {Health}
 */
export function healthOf(service) {
  const counts = countsOf(service);
  return URGENCY.find((health) => counts[health] > 0) ?? 'passing';
}

/**
 * @param {ServiceSummary} a
 * @param {ServiceSummary} b
 */
function byName(a, b) {
  return compareNames(splitName(a.Name).name, splitName(b.Name).name) || compareNames(a.Name, b.Name);
}

/**
 * @param {ServiceSummary} a
 * @param {ServiceSummary} b
 */
function byHealth(a, b) {
  const [first, second] = [countsOf(a), countsOf(b)];
  const different = URGENCY.find((health) => first[health] !== second[health]);
  return different ? second[different] - first[different] : byName(a, b);
}

/** @param {ServiceSummary} service */
function hasLongName({ Name }) {
  return Name.length >= LONG_NAME;
}

/**
 * Divides `GROUP@@NAME`, which is the name of a service of Nacos outside its default group.
 *
 * @param {string} whole
 */
function splitName(whole) {
  const [, group = '', name = whole] = /^(.+?)@@(.+)$/.exec(whole) ?? [];
  return { group, name };
}

/** @param {ServiceSummary} service */
function nameOf({ Name: whole, Kind }) {
  const { group, name: Name } = splitName(whole);
  // Names of Dubbo differ at their ends, so a name that does not fit loses its middle.
  const [start, end] = [Name.slice(0, -KEPT_END), Name.slice(-KEPT_END)];
  return [Name.length >= LONG_NAME && /^[ -~]*$/.test(Name)
    ? h('span.long-name', { title: Name, role: 'img', 'aria-label': Name }, h('span', start), h('span', end))
    : h('span', { title: Name }, Name), group && [' ', h('small', group)], Kind && h('small', Kind)];
}

/** @param {ServiceSummary} service */
function healthCounts(service) {
  const counts = Object.entries(countsOf(service)).filter(([, count]) => count > 0);
  return h('span.counts', counts.map(([name, count]) => {
    const health = /** @type {Health} */ (name);
    const label = say.counts(count, common[health]);
    return h(`span.${health}`, { role: 'img', 'aria-label': label, title: label }, icon(health), number(count));
  }));
}
