/** All datacenters: whether they can be reached, their servers, and the distances between them. */

import { pathOf } from '../address.js';
import { agent } from '../agent.js';
import { heading } from '../components/heading.js';
import { healthOf } from '../components/health.js';
import { icon } from '../components/icon.js';
import { INSTANCE_RULES, emptyList, loaded } from '../components/state.js';
import { relativeTime } from '../components/time.js';
import { milliseconds, roundTripBetween } from '../coordinates.js';
import { cached, h } from '../dom.js';
import { compareNames } from '../i18n.js';
import { outage } from '../outage.js';
import { say } from '../text/datacenters.js';
import { releaseOf } from './node/members.js';
import { SERVERS } from './service/instance.js';

/** @typedef {import('../watch.js').Watch<ServiceInstance[]>} ServerWatch */

/** @param {import('../page.js').Page} page */
export default function datacenters(page) {
  // The list begins with the datacenter of our agent. The others follow, the nearest first.
  const names = page.watch('/v1/catalog/datacenters');
  const coordinates = page.watch('/v1/coordinate/datacenters');
  // Only servers know the members of other datacenters. Other agents return `null`.
  const members = page.watch('/v1/agent/members', { query: { wan: 1 } });
  /** Servers of each datacenter. Reading them also shows whether the datacenter can be reached. */
  const servers = /** @type {Map<string, ServerWatch>} */ (new Map());

  const leaders = /** @type {Map<string, import('../watch.js').Watch<string>>} */ (new Map());
  const releasesOf = cached((/** @type {Member[] | null} */ list) => new Map(list?.map((member) => [member.Name, releaseOf(member)])));

  /** @param {string} name */
  function serversOf(name) {
    const watch = servers.get(name) ?? page.watch('/v1/health/service/', { name: SERVERS, query: { dc: name } });
    servers.set(name, watch);
    return watch;
  }

  /** The agent has last known answers for the servers, so only this read shows whether they respond. @param {string} dc */
  function leaderOf(dc) {
    const watch = leaders.get(dc) ?? page.watch('/v1/status/leader', { query: { dc } });
    leaders.set(dc, watch);
    return watch;
  }

  const timesOf = cached((/** @type {DatacenterCoordinates[]} */ list) => {
    const byName = new Map(list.map(({ Datacenter, Coordinates }) => [Datacenter, Coordinates]));
    return (/** @type {string} */ from, /** @type {string} */ to) => roundTripBetween(byName.get(from) ?? [], byName.get(to) ?? []);
  });

  return () => [
    heading(page, { title: say.title }),
    loaded(names, (all) => {
      const time = timesOf(coordinates.answer?.data ?? NONE);
      const releases = releasesOf(members.answer?.data ?? null);
      return [
        h('ul.datacenters', all.map((name) => datacenter(name, serversOf(name), stateOf(name, leaderOf(name)), time(agent.datacenter, name), releases))),
        all.length === 1 && h('p.muted', say.onlyOne),
        all.length > 2 && distances(all, time),
      ];
    }),
  ];
}

/** @type {DatacenterCoordinates[]} */
const NONE = [];

/**
 * @param {string} name
 * @param {ServerWatch} watch
 * @param {ReturnType<typeof stateOf>} state
 * @param {number | undefined} time round-trip time from our datacenter in milliseconds
 * @param {Map<string, string>} releases by server and datacenter, as in `s1.dc1`
 */
function datacenter(name, watch, state, time, releases) {
  const { answer } = watch;
  const isSilent = state !== 'reachable' && state !== 'noLeader';
  const isOwn = name === agent.datacenter;
  return h('li.panel', { key: name },
    h('header.title-line',
      h('h2', h('a', { href: pathOf(name, ['overview']) }, name)),
      state === 'reachable' ? h('span.badge.passing', icon('passing'), say.reachable)
        : state === 'unreachable' || state === 'noLeader' ? h('span.badge.critical', icon('critical'), say[state]) : h('span.muted', say[state])),
    h('p.muted', isOwn ? say.own : !isSilent && time !== undefined && say.away(milliseconds(time))),
    isSilent && state !== 'asking' && answer && h('p', say.lastAnswer, ' ', relativeTime(answer.confirmed)),
    answer?.data.length === 0 && emptyList(watch, INSTANCE_RULES, h('p.muted', say.noServers), { service: 'consul' }),
    h('ul.servers', answer?.data.toSorted(byName).map(({ Node, Checks }) => {
      const health = state !== 'reachable' || watch.isOutdated ? undefined : healthOf(Checks);
      return h('li', { key: Node.Node },
        health && h(`span.${health}`, icon(health)),
        h('a', { href: pathOf(name, ['nodes', Node.Node]) }, Node.Node),
        h('code.muted', Node.Address),
        h('small', releases.get(`${Node.Node}.${name}`)));
    })));
}

/**
 * @param {string} name
 * @param {import('../watch.js').Watch<string>} leader
 */
function stateOf(name, { answer, error }) {
  // Requests for other datacenters pass through our agent and its servers.
  const own = outage()?.datacenter === agent.datacenter ? outage()?.kind : undefined;
  if (error?.status === 0 || (own === 'unreachable' && name !== agent.datacenter)) return 'unknown';
  if (error || own === 'unreachable') return 'unreachable';
  if (!answer) return 'asking';
  return answer.data === '' ? 'noLeader' : 'reachable';
}

/**
 * A table with the round-trip times between all datacenters.
 *
 * @param {string[]} names
 * @param {(from: string, to: string) => number | undefined} time
 */
function distances(names, time) {
  return h('section.panel.matrix',
    h('h2', say.distances),
    h('div.matrix-scroll', { tabindex: 0, role: 'group', 'aria-label': say.distances }, h('table',
      h('thead', h('tr', h('td'), names.map((to) => h('th', { scope: 'col' }, to)))),
      h('tbody', names.map((from) => h('tr', h('th', { scope: 'row' }, from), names.map((to) => {
        const between = from === to ? undefined : time(from, to);
        return h('td', between === undefined ? h('span.muted', from === to ? '' : '–') : milliseconds(between));
      })))))));
}

/**
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byName(a, b) {
  return compareNames(a.Node.Node, b.Node.Node);
}
