/** The list of all nodes, with what is wrong with them. */

import { URGENCY, badge, healthFilter, healthOf } from '../components/health.js';
import { heading } from '../components/heading.js';
import { matcher, search } from '../components/search.js';
import { empty, emptyList, notice } from '../components/state.js';
import { ADDRESS_WIDTH, table } from '../components/table.js';
import { tabs } from '../components/tabs.js';
import { loadedTogether } from '../components/together.js';
import { cached, h } from '../dom.js';
import { compareNames, number } from '../i18n.js';
import { outage } from '../outage.js';
import { say } from '../text/nodes.js';
import { FAILED, LEFT, MemberHistory, releaseNotice, releaseOf } from './node/members.js';
import { AGENT_CHECK, causeOf, reasonOf } from './node/reason.js';
import { SERVERS } from './service/instance.js';

/** What runs on a node: a server, another agent, or no agent. */
const ROLES = /** @type {const} */ (['server', 'client', 'none']);

/**
 * @typedef {object} NodeRow
 * @property {CatalogNode} node
 * @property {string} name
 * @property {Health} health
 * @property {HealthCheck[]} checks those of the node itself that are not passing
 * @property {boolean} isDead whether its agent does not respond
 * @property {number} services number of instances on the node
 * @property {typeof ROLES[number]} role
 * @property {string} release
 */

/** @param {import('../page.js').Page} page */
export default function nodes(page) {
  // The status of a node changes more often than the list, so it comes first.
  const summary = page.watch('/v1/internal/ui/health-summary');
  const list = page.watch('/v1/catalog/nodes');
  const members = page.hasOwnAgent ? page.watch('/v1/agent/members') : undefined;
  const history = new MemberHistory(page);
  /** Names of the nodes whose agents do not respond. */
  let dead = '';

  /** @type {import('../components/table.js').Column<NodeRow>} */
  const release = { name: 'release', title: () => say.release, width: '6rem', cell: (row) => row.release, compare: byRelease, narrow: 'hidden' };
  const rows = table(page, {
    label: () => say.title,
    key: ({ name }) => name,
    href: ({ name }) => page.link('nodes', name),
    sort: 'health',
    columns: [
      { name: 'name', title: () => say.node, width: `minmax(${ADDRESS_WIDTH}, 4fr)`, cell: nodeCell, compare: byName },
      { name: 'health', title: () => say.health, width: '7rem', cell: ({ health }) => badge(health), compare: byHealth, narrow: 'side' },
      { name: 'reason', title: () => say.reason, width: 'minmax(0, 4fr)', cell: reasonCell, narrow: 'below' },
      { name: 'services', title: () => say.services, width: '6rem', cell: (row) => summary.answer && number(row.services), compare: byServices, narrow: 'hidden' },
      { name: 'role', title: () => say.role, width: '6rem', cell: ({ role }) => say[role], compare: byRole, narrow: 'hidden' },
      ...(page.hasOwnAgent ? [release] : []),
    ],
  });

  const described = cached(describe);
  const found = cached((/** @type {NodeRow[]} */ all, /** @type {string} */ searched, /** @type {string} */ role) => {
    const matches = matcher(searched);
    return all.filter((row) => (role === '' || row.role === role)
      && matches(row.name, row.node.Address, row.release, ...Object.values(row.node.Meta ?? {})));
  });
  const filtered = healthFilter(page, (/** @type {NodeRow} */ { health }) => health);

  /** @param {NodeRow} row */
  function reasonCell({ name, health, checks }) {
    if (health === 'passing') return '';
    const reason = reasonOf(checks, dead ? history.members(dead).get(name) : undefined);
    return h('span.muted', { title: reason }, causeOf(reason));
  }

  /**
   * @param {CatalogNode[]} nodes
   * @param {HealthSummary} health
   */
  function view(nodes, health) {
    if (nodes.length === 0) return emptyList(list, 'node:read', empty(say.noNodes, say.noNodesText));
    const all = described(nodes, health, members?.answer?.data);
    dead = all.filter(({ isDead }) => isDead).map(({ name }) => name).join();
    const { filter, shown } = filtered(found(all, page.state('q'), page.state('role')));
    const reset = h('a.button', { href: page.linkTo({ q: '', health: '', role: '' }) }, say.showAll);
    return [
      releaseNotice(page, members?.answer?.data ?? []),
      summary.answer?.isFiltered && !list.answer?.isFiltered && notice(say.someServices),
      h('div.filters', search(page, say.search), filter, roleFilter(page, all)),
      shown.length > 0 ? h('div.node-list', rows(shown)) : empty(say.noMatches, '', reset),
    ];
  }

  const asNodes = cached((/** @type {Member[]} */ all) => all.filter(({ Status }) => Status !== LEFT).map(nodeOf));

  function content() {
    const known = members?.answer?.data;
    if (!outage() || !known?.length || (list.answer && summary.answer)) return loadedTogether([list, summary], view);
    return [notice(say.onlyMembers), view(asNodes(known), NO_HEALTH)];
  }

  return () => [heading(page, { title: say.title }), content()];
}

/** @type {HealthSummary} */
const NO_HEALTH = { Services: [], Nodes: [], Checks: [] };

/**
 * Describes a member like a node of the catalog.
 *
 * @param {Member} member
 * @returns {CatalogNode}
 */
function nodeOf({ Name, Addr, Tags }) {
  return { ID: Tags.id ?? '', Node: Name, Address: Addr, Datacenter: Tags.dc ?? '', TaggedAddresses: null, Meta: null };
}

/**
 * @param {CatalogNode[]} nodes
 * @param {HealthSummary} summary
 * @param {Member[]} [members]
 * @returns {NodeRow[]}
 */
function describe(nodes, { Services, Nodes, Checks }, members = []) {
  const checks = Map.groupBy(Checks.filter(({ ServiceID }) => ServiceID === ''), ({ Node }) => Node);
  const byName = new Map(members.map((member) => [member.Name, member]));
  const servers = new Set(Services.find(({ Name }) => Name === SERVERS)?.Nodes);
  const instances = new Map(Nodes.map(({ Node, InstanceCount }) => [Node, InstanceCount]));
  return nodes.map((node) => {
    const name = node.Node;
    const member = byName.get(name);
    const own = checks.get(name) ?? [];
    const health = healthOf(own);
    // Without a leader, the catalog does not learn that a member has failed.
    const isDead = member?.Status === FAILED || own.some(({ CheckID }) => CheckID === AGENT_CHECK);
    const isServer = servers.has(name) || member?.Tags.role === 'consul';
    // Every agent adds its version to the metadata.
    const hasAgent = member || node.Meta?.['consul-version'];
    return {
      node,
      name,
      health: health === 'passing' && isDead ? 'critical' : health,
      checks: own,
      isDead,
      services: instances.get(name) ?? 0,
      role: isServer ? 'server' : hasAgent ? 'client' : 'none',
      release: releaseOf(member),
    };
  });
}

/**
 * @param {import('../page.js').Page} page
 * @param {NodeRow[]} rows
 */
function roleFilter(page, rows) {
  const groups = Map.groupBy(rows, ({ role }) => role);
  if (groups.size < 2) return '';
  return tabs(page, 'role', say.filterByRole, [
    { value: '', title: say.anyRole },
    ...ROLES.map((role) => ({ value: role, title: say.roles(role), count: groups.get(role)?.length ?? 0 })),
  ]);
}

/** @param {NodeRow} row */
function nodeCell({ name, node }) {
  return [h('span', { title: name }, name), h('small.address', node.Address)];
}

/**
 * @param {NodeRow} a
 * @param {NodeRow} b
 */
function byName(a, b) {
  return compareNames(a.name, b.name);
}

/**
 * The most urgent first.
 *
 * @param {NodeRow} a
 * @param {NodeRow} b
 */
function byHealth(a, b) {
  return URGENCY.indexOf(a.health) - URGENCY.indexOf(b.health) || byName(a, b);
}

/**
 * Most services first.
 *
 * @param {NodeRow} a
 * @param {NodeRow} b
 */
function byServices(a, b) {
  return b.services - a.services || byName(a, b);
}

/**
 * @param {NodeRow} a
 * @param {NodeRow} b
 */
function byRole(a, b) {
  return ROLES.indexOf(a.role) - ROLES.indexOf(b.role) || byName(a, b);
}

/**
 * @param {NodeRow} a
 * @param {NodeRow} b
 */
function byRelease(a, b) {
  return compareNames(a.release, b.release) || byName(a, b);
}
