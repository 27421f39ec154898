/** The details of an instance: its checks with their output, its settings, and what can be done. */

import { copyable } from '../../components/copy.js';
import { isMaintenance } from '../../components/health.js';
import { subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { notice } from '../../components/state.js';
import { tags } from '../../components/tags.js';
import { h } from '../../dom.js';
import { translated } from '../../text/reported.js';
import { say } from '../../text/services.js';
import { deregister, endMaintenance, managerOf, startMaintenance, takeOut } from './actions.js';
import { editInstance } from './edit.js';
import { changeMetadata, changeWeight, instanceBadge, registrationDetails } from './registration.js';

/** The service that the leader registers for each server. It comes back if somebody removes it. */
export const SERVERS = 'consul';

/**
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 * @param {RegisteredInstance | null | undefined} registered for an instance of Nacos or Eureka; `undefined` while that is unknown
 */
export function instanceDetails(page, instance, watch, registered) {
  const { Node, Service, Checks } = instance;
  const metadata = Object.entries(registered?.Meta ?? Service.Meta ?? {});
  const maintenance = Checks.find((check) => isMaintenance(check) && check.Status !== 'passing');
  const ofNode = maintenance?.ServiceID === '';
  const checks = Checks.filter((check) => !isMaintenance(check));
  const isOfNacos = registered?.Protocol === 'nacos';
  return [
    subheading(isOfNacos ? addressOf(instance) : Service.ID, instanceBadge(instance, registered),
      Service.Service !== SERVERS && registered !== undefined
        && actions(page, instance, watch, maintenance !== undefined && !ofNode, registered)),
    maintenance && notice(ofNode && [say.nodeMaintenance(Node.Node), ' '], translated(maintenance.Notes)),
    h('h3', say.checks),
    checks.length > 0 ? h('div.checks', checks.map(checkDetails)) : h('p.muted', say.noChecks),
    h('h3', say.details),
    pairs([
      [say.address, copyable(addressOf(instance))],
      [say.id, isOfNacos && copyable(Service.ID)],
      [say.node, Node.Node],
      [say.tags, Service.Tags.length > 0 && tags(Service.Tags)],
      [say.weight, registered ? String(registered.Weight) : say.weights(Service.Weights)],
      [say.kind, Service.Kind],
    ]),
    registered && registrationDetails(registered),
    metadata.length > 0 && [h('h3', say.metadata), pairs(metadata)],
  ];
}

/**
 * Returns where clients reach an instance: its own address, or that of its node.
 *
 * @param {ServiceInstance} instance
 */
export function addressOf({ Node, Service }) {
  if (Service.SocketPath) return Service.SocketPath;
  const address = Service.Address || Node.Address;
  if (!Service.Port) return address;
  return `${address.includes(':') ? `[${address}]` : address}:${Service.Port}`;
}

/**
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 * @param {boolean} inMaintenance
 * @param {RegisteredInstance | null} registered
 */
function actions(page, instance, watch, inMaintenance, registered) {
  const start = registered ? takeOut : startMaintenance;
  const change = () => (inMaintenance ? endMaintenance : start)(page, instance, watch);
  const mayChange = inMaintenance || registered?.Protocol !== 'zookeeper';
  const mayWrite = page.may('service', instance.Service.Service);
  // The permission for a node is sufficient to remove anything on it.
  const mayRemove = page.may('node', instance.Node.Node) || mayWrite;
  return [
    mayWrite && mayChange && h('button', { type: 'button', onclick: change },
      inMaintenance ? say.endMaintenance : say.startMaintenance),
    mayRemove && menu({ name: 'instance', label: say.more, class: 'square', button: icon('more') }, [
      mayWrite && registered && action(`${say.changeWeight}…`, () => changeWeight(page, registered, watch)),
      mayWrite && registered && registered.Protocol !== 'zookeeper' && action(`${say.editMetadata}…`, () => changeMetadata(page, registered, watch)),
      mayWrite && !registered && managerOf(page, instance) !== 'other agent' && action(`${say.edit}…`, () => editInstance(page, instance, watch)),
      action(`${say.deregister}…`, () => deregister(page, instance, watch), { isDangerous: true }),
    ]),
  ];
}

/**
 * A check, with its output. Failing checks are open at first.
 *
 * @param {HealthCheck} check
 */
export function checkDetails(check) {
  const { CheckID, Name, Status, Type, Interval, Notes, Output, ServiceID } = check;
  const kind = [ServiceID === '' && say.ofNode, Type, Interval && Interval !== '0s' && say.every(Interval)].filter(Boolean);
  return h('details.check-result', { key: CheckID, open: Status !== 'passing' },
    h('summary', h(`span.${Status}`, icon(Status)), h('span.check-name', translated(Name) || CheckID), h('small', kind.join(', '))),
    Notes && h('p', translated(Notes)),
    h('pre', translated(Output.trim()) || say.noOutput));
}
