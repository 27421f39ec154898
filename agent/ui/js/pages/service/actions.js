/**
 * What an operator can do with an instance. The way depends on who manages the instance:
 *
 * - An instance of our agent is changed with the agent's own API, which needs no server.
 * - All other instances are changed through the catalog. Their agents follow a drain there, and a
 *   deregistration with `?everywhere`.
 */

import { agent } from '../../agent.js';
import { confirm } from '../../components/form.js';
import { healthOf } from '../../components/health.js';
import { maintenanceButton } from '../../components/maintenance.js';
import { toast } from '../../components/toast.js';
import { say } from '../../text/services.js';
import { nameOf, shortNameOf } from './names.js';
import { isClientOut } from './override.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {import('../../watch.js').Watch<ServiceInstance[]>} InstanceWatch */

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @returns {'our agent' | 'other agent' | 'catalog'}
 */
export function managerOf(page, { Node, Checks }) {
  const hasAgent = Checks.some(({ CheckID }) => CheckID === 'serfHealth');
  // Outside `default`, a team can have a node of its own with the name of our agent.
  if (Node.Node === agent.node && (page.hasOwnAgent || (page.isLocal && hasAgent))) return 'our agent';
  return hasAgent ? 'other agent' : 'catalog';
}

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {InstanceWatch} watch
 * @param {boolean} inMaintenance
 * @param {RegisteredInstance | null} registered
 */
export function instanceMaintenance(page, instance, watch, inMaintenance, registered) {
  return maintenanceButton(page, {
    name: nameOf(instance),
    inMaintenance,
    startText: say.maintenanceText,
    endText: isClientOut(registered) ? say.staysOut : say.endMaintenanceText,
    set: (enable, reason) => setMaintenance(page, instance, enable, reason),
    watch,
  });
}

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {boolean} enable
 * @param {string} reason
 */
function setMaintenance(page, instance, enable, reason) {
  const { Node: { Node }, Service: { ID } } = instance;
  if (managerOf(page, instance) === 'our agent') {
    return page.put('/v1/agent/service/maintenance/', { name: ID, query: { enable, reason: reason || undefined } });
  }
  return page.put('/v1/catalog/drain', { body: { Node, ServiceID: ID, Enable: enable, Reason: reason } });
}

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {InstanceWatch} watch
 */
export async function deregister(page, instance, watch) {
  const { Node: { Node }, Service: { ID }, Checks } = instance;
  const isDone = await confirm(page, {
    title: say.deregisterTitle(nameOf(instance)),
    text: say.deregisterText,
    action: say.deregister,
    // Ask for the name of a healthy instance, because clients may be using it right now.
    typed: healthOf(Checks) === 'passing' ? shortNameOf(instance) : undefined,
    run: () => page.put('/v1/catalog/deregister', { query: { everywhere: true }, body: { Node, ServiceID: ID } }),
  });
  if (isDone) {
    toast(say.deregistered(nameOf(instance)));
    watch.refresh();
  }
}
