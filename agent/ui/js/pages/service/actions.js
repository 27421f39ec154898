/**
 * What an operator can do with an instance. The way depends on who manages the instance:
 *
 * - An instance of our agent is changed with the agent's own API, which needs no server.
 * - All other instances are changed through the catalog. Their agents follow a drain there, and a
 *   deregistration with `?everywhere`.
 */

import { agent } from '../../agent.js';
import { askForm, confirm, field } from '../../components/form.js';
import { healthOf } from '../../components/health.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/services.js';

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
 */
export async function startMaintenance(page, instance, watch) {
  const isDone = await askForm(page, {
    title: `${say.startMaintenance}: ${instance.Service.ID}`,
    action: say.startMaintenance,
    fields: (form) => [
      h('p', say.maintenanceText),
      field(form, { name: 'reason', label: say.reason, hint: say.reasonHint }),
    ],
    submit: ({ reason = '' }) => setMaintenance(page, instance, true, reason),
  });
  if (isDone) {
    toast(say.maintenanceStarted);
    watch.refresh();
  }
}

/**
 * Starts the maintenance without asking for a reason.
 *
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {InstanceWatch} watch
 */
export async function takeOut(page, instance, watch) {
  await setMaintenance(page, instance, true, '');
  toast(say.maintenanceStarted);
  watch.refresh();
}

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {InstanceWatch} watch
 */
export async function endMaintenance(page, instance, watch) {
  await setMaintenance(page, instance, false, '');
  toast(say.maintenanceEnded);
  watch.refresh();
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
  // The page also shows an instance as in maintenance if its own client has taken it out.
  return page.put('/v1/catalog/drain', { body: { Node, ServiceID: ID, Enable: enable, Reason: reason, OverruleClient: !enable } });
}

/**
 * @param {Page} page
 * @param {ServiceInstance} instance
 * @param {InstanceWatch} watch
 */
export async function deregister(page, instance, watch) {
  const { Node: { Node }, Service: { ID }, Checks } = instance;
  const isDone = await confirm(page, {
    title: say.deregisterTitle(ID),
    text: say.deregisterText(Node),
    action: say.deregister,
    // Ask for the name of a healthy instance, because clients may be using it right now.
    typed: healthOf(Checks) === 'passing' ? ID : undefined,
    run: () => page.put('/v1/catalog/deregister', { query: { everywhere: true }, body: { Node, ServiceID: ID } }),
  });
  if (isDone) {
    toast(say.deregistered(ID));
    watch.refresh();
  }
}
