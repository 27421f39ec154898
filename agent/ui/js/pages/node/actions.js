/**
 * What an operator can do with a node. As with services, the way depends on who manages the node:
 *
 * - The node of our agent is changed with the agent's own API, which needs no server.
 * - All other nodes are changed through the catalog, and their agents follow it.
 *
 * Live agents register their nodes themselves, so only other nodes can be removed.
 */

import { agent } from '../../agent.js';
import { confirm } from '../../components/form.js';
import { isMaintenance } from '../../components/health.js';
import { maintenanceButton } from '../../components/maintenance.js';
import { permitted } from '../../components/permitted.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { DEFAULT_NAMESPACE } from '../../namespaces.js';
import { say } from '../../text/nodes.js';
import { AGENT_CHECK } from './reason.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {import('../../watch.js').Watch<FullNode | null>} NodeWatch */

/**
 * Says who manages a node. `dead`: an agent that does not respond any more. `unreachable`: the same in
 * another datacenter, whose gossip our agent does not know.
 *
 * @param {Page} page
 * @param {FullNode} full
 * @returns {'our agent' | 'other agent' | 'dead' | 'unreachable' | 'catalog'}
 */
export function managerOf(page, { Node, Checks }) {
  if (page.hasOwnAgent && Node === agent.node) return 'our agent';
  const check = Checks.find(({ CheckID }) => CheckID === AGENT_CHECK);
  if (!check) return 'catalog';
  if (check.Status !== 'critical') return 'other agent';
  return page.isLocal ? 'dead' : 'unreachable';
}

/**
 * @param {Page} page
 * @param {FullNode} full
 * @param {NodeWatch} watch
 */
export function nodeActions(page, full, watch) {
  const manager = managerOf(page, full);
  // Outside `default`, the node of an agent is a copy that only the leader writes.
  if (page.namespace !== DEFAULT_NAMESPACE && manager !== 'catalog') return '';
  const inMaintenance = full.Checks.some((check) => isMaintenance(check) && check.ServiceID === '' && check.Status !== 'passing');
  const mayWrite = page.may('node', full.Node);
  const maintenance = maintenanceButton(page, {
    name: full.Node,
    inMaintenance,
    startText: say.maintenanceText,
    endText: say.endMaintenanceText,
    set: (enable, reason) => setMaintenance(page, full, enable, reason),
    watch,
  });
  const removal = h('button.danger', { type: 'button', onclick: () => remove(page, full) }, `${say.remove}…`);
  if (manager !== 'dead') return permitted(mayWrite, 'node:write', [maintenance, manager === 'catalog' && removal]);
  return [inMaintenance && mayWrite && maintenance, permitted(page.may('operator'), 'operator:write', removal)];
}

/**
 * @param {Page} page
 * @param {FullNode} full
 * @param {boolean} enable
 * @param {string} reason
 */
function setMaintenance(page, full, enable, reason) {
  if (managerOf(page, full) === 'our agent') {
    return page.put('/v1/agent/maintenance', { query: { enable, reason: reason || undefined } });
  }
  return page.put('/v1/catalog/drain', { body: { Node: full.Node, Enable: enable, Reason: reason } });
}

/**
 * @param {Page} page
 * @param {FullNode} full
 */
async function remove(page, full) {
  const { Node, Services } = full;
  const hasAgent = managerOf(page, full) === 'dead';
  const isDone = await confirm(page, {
    title: say.removeTitle(Node),
    text: hasAgent ? say.removeDead(Services.length) : say.removeExternal(Services.length),
    action: say.remove,
    // Without an agent, nothing registers the node again, and its services may be in use.
    typed: !hasAgent && Services.length > 0 ? Node : undefined,
    run: () => (hasAgent
      ? page.put('/v1/agent/force-leave/', { name: Node, query: { prune: true } })
      : page.put('/v1/catalog/deregister', { body: { Node } })),
  });
  if (isDone) {
    toast(say.removed(Node));
    page.open('nodes');
  }
}
