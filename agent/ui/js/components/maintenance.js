/** Starts and ends the maintenance of a node or an instance. Both ask first, and name their target. */

import { h } from '../dom.js';
import { say } from '../text/shell.js';
import { askForm, field } from './form.js';
import { toast } from './toast.js';

/**
 * @typedef {object} MaintenanceTarget
 * @property {string} name
 * @property {boolean} inMaintenance
 * @property {Child} startText what the start does
 * @property {Child} endText what the end does
 * @property {(enable: boolean, reason: string) => Promise<unknown>} set
 * @property {{ refresh: () => void }} watch
 */

/**
 * @param {import('../page.js').Page} page
 * @param {MaintenanceTarget} target
 */
export function maintenanceButton(page, target) {
  const { name, inMaintenance, watch } = target;

  async function change() {
    const isDone = await (inMaintenance ? askEnd : askStart)(page, target);
    if (!isDone) return;

    toast(inMaintenance ? say.maintenanceEnded(name) : say.maintenanceStarted(name));
    watch.refresh();
  }

  return h('button', { type: 'button', onclick: change }, `${inMaintenance ? say.endMaintenance : say.startMaintenance}…`);
}

/**
 * @param {import('../page.js').Page} page
 * @param {MaintenanceTarget} target
 */
function askStart(page, { name, startText, set }) {
  return askForm(page, {
    title: say.actionOn(say.startMaintenance, name),
    action: say.startMaintenance,
    fields: (form) => [h('p', startText), field(form, { name: 'reason', label: say.reason, hint: say.reasonHint })],
    submit: ({ reason = '' }) => set(true, reason),
  });
}

/**
 * @param {import('../page.js').Page} page
 * @param {MaintenanceTarget} target
 */
function askEnd(page, { name, endText, set }) {
  return askForm(page, {
    title: say.actionOn(say.endMaintenance, name),
    action: say.endMaintenance,
    fields: () => h('p', endText),
    submit: () => set(false, ''),
  });
}
