/** The state of each `muster sync`, as its instance of the service `muster-sync` reports it. */

import { icon } from '../../components/icon.js';
import { relativeTime } from '../../components/time.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say as common } from '../../text/shell.js';
import { say } from '../../text/overview.js';
import { AGENT_CHECK } from '../node/reason.js';

const SERVICE = 'muster-sync';

/**
 * Returns the function that describes the panel. Without a sync, it reads and shows nothing.
 *
 * @param {import('../../page.js').Page} page
 */
export function syncPanel(page) {
  const instances = cached(() => page.watch('/v1/health/service/', { name: SERVICE }));
  const exists = cached((/** @type {ServiceHealth[]} */ all) => all.some(({ Name }) => Name === SERVICE));

  /** @param {ServiceInstance} instance */
  function row({ Node, Service, Checks }) {
    const check = Checks.find(({ CheckID }) => CheckID === Service.ID);
    if (!check) return undefined;
    const isStopped = check.Output.startsWith('TTL expired') || check.Notes.startsWith('stopped')
      || Checks.some(({ CheckID, Status }) => CheckID === AGENT_CHECK && Status === 'critical');
    const health = isStopped ? 'critical' : check.Status;
    const time = new Date(check.Output.split('last success: ')[1] ?? NaN);
    return h('li', { key: `${Node.Node} ${Service.ID}` },
      h(`span.${health}`, { title: common[health] }, icon(health)),
      h('a', { href: page.link('services', SERVICE) }, Service.Meta?.name),
      // The catalog gets the time of a working sync only every few minutes.
      h('small', Number.isNaN(time.getTime()) ? say.neverSynced
        : health === 'critical' ? [say.lastSuccess, ' ', relativeTime(time)] : say.upToDate),
      h('p.muted', isStopped ? say.syncStopped : check.Notes.split('\n', 2).join(' · ')));
  }

  return (/** @type {ServiceHealth[]} */ services) => exists(services) && h('section.panel.syncs',
    h('h2', say.syncs),
    h('ul.servers', instances().answer?.data.toSorted((a, b) => compareNames(a.Service.ID, b.Service.ID)).map(row)));
}
