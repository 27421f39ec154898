/** The other datacenters in the traffic of a service: its failover, the groups that name one, and their calls. */

import { icon } from '../../components/icon.js';
import { tags } from '../../components/tags.js';
import { h } from '../../dom.js';
import { number } from '../../i18n.js';
import { say } from '../../text/traffic.js';

/** @param {number} share from 0 to 1 */
export function percent(share) {
  return `${number(Math.round(share * 1000) / 10)}%`;
}

/**
 * Describes the failover that applies.
 *
 * @param {TrafficExplanation['Failover']} source
 * @param {TrafficFailover} [failover] missing if the token may not read the default of the namespace
 */
export function failoverSummary(source, failover) {
  if (source !== 'service' && source !== 'namespace') return false;
  const { NearestN = 0, Datacenters = [], MinHealthy = 0, MinInstances = 0 } = failover ?? {};
  const targets = [...(NearestN > 0 ? [say.nearest(NearestN)] : []), ...Datacenters];
  return [
    targets.length > 0 && tags(targets),
    h('p.muted', source === 'namespace' ? say.namespaceDefault : say.failsOver(Math.max(MinInstances, 1), MinHealthy > 0 ? percent(MinHealthy) : '')),
  ];
}

/**
 * Lists the groups of a route that name a datacenter.
 *
 * @param {TrafficRoute} [route]
 */
export function remoteGroups(route) {
  const groups = route?.To.filter(({ Datacenter }) => Datacenter) ?? [];
  return groups.length > 0 && tags(groups.map(({ Datacenter = '', Meta, Weight }) =>
    say.remoteGroup([Datacenter, ...Object.entries(Meta).map(([key, value]) => `${key}=${value}`)].join(' '), Weight)));
}

/**
 * Lists the datacenters at which routing has looked.
 *
 * @param {ExplainedTarget[]} targets
 */
export function targetList(targets) {
  return targets.length > 0 && h('ul.targets', targets.map(({ Datacenter, State, Share, Error: reason }) => {
    const look = State === 'open' ? 'passing' : 'warning';
    return h('li', { key: Datacenter },
      h('strong', Datacenter),
      h(`span.badge.${look}`, icon(look), say[State]),
      h('span', Share > 0 ? say.ofCalls(percent(Share)) : say.noCalls),
      reason && h('span.muted', reason));
  }));
}
