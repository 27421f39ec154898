/** The status that an operator sets against that of a client of Nacos, Eureka or Polaris. It stays until it is removed. */

import { askForm } from '../../components/form.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { nameOf } from './names.js';

const OUT = 'OUT_OF_SERVICE';

/**
 * Whether the client has taken its instance out, whatever an operator has set.
 *
 * @param {RegisteredInstance | null | undefined} registered
 */
export function isClientOut(registered) {
  return registered?.Registration?.Status === OUT;
}

/**
 * Whether only the client keeps its instance out, so that there is no maintenance to end.
 *
 * @param {RegisteredInstance | null | undefined} registered
 */
export function isOnlyClientOut(registered) {
  return isClientOut(registered) && !registered?.Override?.Status;
}

/**
 * Returns the status that an operator has set, unless that is an ordinary maintenance.
 *
 * @param {RegisteredInstance | null | undefined} registered
 */
export function forcedStatus(registered) {
  const status = registered?.Override?.Status;
  return status === OUT ? undefined : status;
}

/**
 * Puts an instance into use against the will of its client, or lets the client decide again.
 *
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 * @param {boolean} overrules
 */
export async function askOverride(page, instance, watch, overrules) {
  const name = nameOf(instance);
  const action = overrules ? say.overrule : say.followClient;
  const body = { Node: instance.Node.Node, ServiceID: instance.Service.ID, TakenOut: overrules ? false : null };
  const isDone = await askForm(page, {
    title: common.actionOn(action, name),
    action,
    fields: () => h('p', overrules ? say.overruleText : say.followClientText),
    submit: () => page.put('/v1/catalog/override', { body }),
  });
  if (!isDone) return;

  toast(overrules ? say.overruled(name) : say.followsClient(name));
  watch.refresh();
}
