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
import { deregister, instanceMaintenance } from './actions.js';
import { editInstance } from './edit.js';
import { addressOf, nameOf, shortNameOf } from './names.js';
import { askOverride, forcedStatus, isOnlyClientOut } from './override.js';
import { changeMetadata, changeWeight, instanceBadge, registrationDetails } from './registration.js';

/** The service that the leader registers for each server. It comes back if somebody removes it. */
export const SERVERS = 'consul';

/**
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 * @param {RegisteredInstance | null | undefined} registered for an instance of Nacos or Eureka; `undefined` while that is unknown
 * @param {(instance: ServiceInstance) => import('./origin.js').InstanceOrigin} originOf
 */
export function instanceDetails(page, instance, watch, registered, originOf) {
  const { Node, Service, Checks } = instance;
  const metadata = Object.entries(registered?.Meta ?? Service.Meta ?? {});
  const maintenance = Checks.find((check) => isMaintenance(check) && check.Status !== 'passing');
  const ofNode = maintenance?.ServiceID === '';
  const checks = Checks.filter((check) => !isMaintenance(check));
  const isOfNacos = registered?.Protocol === 'nacos';
  const isChangeable = Service.Service !== SERVERS && registered !== undefined;
  const origin = isChangeable && !registered ? originOf(instance) : { isEditable: false };
  const inMaintenance = maintenance !== undefined && !ofNode;
  const forced = forcedStatus(registered);
  return [
    subheading(shortNameOf(instance), instanceBadge(instance, registered),
      isChangeable && actions(page, instance, watch, { inMaintenance, registered, isEditable: origin.isEditable })),
    maintenance && notice(ofNode && [say.nodeMaintenance(Node.Node), ' '],
      inMaintenance && isOnlyClientOut(registered) ? say.outByClient : translated(maintenance.Notes)),
    forced && notice(say.forced(forced)),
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
      [say.whereToEdit, page.may('service', Service.Service) && origin.elsewhere],
    ]),
    registered && registrationDetails(registered),
    metadata.length > 0 && [h('h3', say.metadata), pairs(metadata)],
  ];
}

/**
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 * @param {{ inMaintenance: boolean, registered: RegisteredInstance | null, isEditable: boolean }} state
 */
function actions(page, instance, watch, { inMaintenance, registered, isEditable }) {
  const name = nameOf(instance);
  const isZnode = registered?.Protocol === 'zookeeper';
  const isOutByClient = isOnlyClientOut(registered);
  const mayWrite = page.may('service', instance.Service.Service);
  // The permission for a node is sufficient to remove anything on it.
  const mayRemove = page.may('node', instance.Node.Node) || mayWrite;
  return [
    mayWrite && (inMaintenance || !isZnode) && !isOutByClient && instanceMaintenance(page, instance, watch, inMaintenance, registered),
    mayRemove && menu({ name: 'instance', label: say.more, class: 'square', button: icon('more') }, [
      mayWrite && isOutByClient && !isZnode && action(`${say.overrule}…`, () => askOverride(page, instance, watch, true)),
      mayWrite && forcedStatus(registered) && action(`${say.followClient}…`, () => askOverride(page, instance, watch, false)),
      mayWrite && registered && action(`${say.changeWeight}…`, () => changeWeight(page, registered, name, watch)),
      mayWrite && registered && !isZnode && action(`${say.editMetadata}…`, () => changeMetadata(page, registered, name, watch)),
      mayWrite && isEditable && action(`${say.edit}…`, () => editInstance(page, instance, watch)),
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
