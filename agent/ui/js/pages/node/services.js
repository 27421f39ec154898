/** The services on a node. */

import { URGENCY, badge, healthFilter, healthOf } from '../../components/health.js';
import { matcher, search } from '../../components/search.js';
import { empty, emptyList } from '../../components/state.js';
import { ADDRESS_WIDTH, table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say } from '../../text/nodes.js';
import { addressOf } from '../service/names.js';

/** Minimum number of services for which the search field and the filter are shown. */
const MANY = 6;

/**
 * Returns a function that describes the services of a node.
 *
 * @param {import('../../page.js').Page} page
 * @param {import('../../watch.js').Watch<unknown>} watch reads the node
 */
export function nodeServices(page, watch) {
  const rows = table(page, {
    label: () => say.services,
    key: ({ Service }) => Service.ID,
    href: ({ Node, Service }) => page.link('services', Service.Service, 'instances', Node.Node, Service.ID),
    sort: 'health',
    columns: [
      { name: 'service', title: () => say.service, width: 'minmax(0, 3fr)', cell: nameCell, compare: byName },
      { name: 'address', title: () => say.address, width: `minmax(${ADDRESS_WIDTH}, 2fr)`, cell: addressCell, narrow: 'below' },
      { name: 'health', title: () => say.health, width: '7rem', cell: ({ Checks }) => badge(healthOf(Checks)), compare: byHealth, narrow: 'side' },
    ],
  });
  const instances = cached((/** @type {FullNode} */ full) => instancesOf(full, page.datacenter));
  const found = cached((/** @type {ServiceInstance[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((instance) => matches(instance.Service.Service, instance.Service.ID, addressOf(instance), ...instance.Service.Tags));
  });
  const filtered = healthFilter(page, (/** @type {ServiceInstance} */ { Checks }) => healthOf(Checks));

  return (/** @type {FullNode} */ full) => {
    const all = instances(full);
    if (all.length === 0) return emptyList(watch, 'service:read', empty(say.noServices, say.noServicesText));
    const { filter, shown } = filtered(found(all, page.state('q')));
    return [
      (all.length >= MANY || page.state('q') !== '' || page.state('health') !== '') && h('div.filters', search(page, say.searchServices), filter),
      shown.length > 0 ? rows(shown) : empty(say.noMatches),
    ];
  };
}

/**
 * Returns the services of a node, each with the checks of the node and its own.
 *
 * @param {FullNode} full
 * @param {string} Datacenter
 * @returns {ServiceInstance[]}
 */
function instancesOf(full, Datacenter) {
  const checks = Map.groupBy(full.Checks, ({ ServiceID }) => ServiceID);
  const ofNode = checks.get('') ?? [];
  return full.Services.map((Service) => (
    { Node: { ...full, Datacenter }, Service, Checks: [...ofNode, ...(checks.get(Service.ID) ?? [])] }));
}

/** @param {ServiceInstance} instance */
function nameCell({ Service: { Service, ID } }) {
  return [h('span', { title: Service }, Service), ID !== Service && h('small', ID)];
}

/** @param {ServiceInstance} instance */
function addressCell(instance) {
  return h('code.address', addressOf(instance));
}

/**
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byName(a, b) {
  return compareNames(a.Service.Service, b.Service.Service) || compareNames(a.Service.ID, b.Service.ID);
}

/**
 * The most urgent first.
 *
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byHealth(a, b) {
  return URGENCY.indexOf(healthOf(a.Checks)) - URGENCY.indexOf(healthOf(b.Checks)) || byName(a, b);
}
