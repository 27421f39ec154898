/**
 * The health of a service in each datacenter.
 *
 * Each datacenter has a read of its own, so its row appears when it answers. A read that hangs holds one of
 * the browser's few connections. Therefore, these reads have a short time limit, and only some run at once.
 */

import { pathOf } from '../../address.js';
import { agent } from '../../agent.js';
import { ApiError, get } from '../../api.js';
import { URGENCY, healthOf } from '../../components/health.js';
import { icon } from '../../components/icon.js';
import { relativeTime } from '../../components/time.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { DEFAULT_NAMESPACE } from '../../namespaces.js';
import { outage } from '../../outage.js';
import { Slots } from '../../slots.js';
import { say } from '../../text/datacenters.js';
import { explain } from '../../text/errors.js';
import { say as services } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { secret } from '../../token.js';
import { Watch } from '../../watch.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {Watch<ServiceInstance[]>} InstanceWatch */

/** Time limit of a read, in seconds. */
const ANSWER_SECONDS = 5;
/** The status of a read that has exceeded it. */
const TIMED_OUT = 504;
/** Number of reads at a time. The other connections are for the page's stream, its other reads, and clicks. */
const READS_MAX = 3;

/**
 * @param {Page} page
 * @param {string} name of the service
 * @param {InstanceWatch} own the instances in the datacenter of the page
 * @returns {{ hasSeveral: () => boolean, view: () => Child }} `view` describes nothing if there is only one datacenter
 */
export function healthByDatacenter(page, name, own) {
  const names = page.watch('/v1/catalog/datacenters');
  const reads = new Slots(READS_MAX);
  // Datacenters that have failed share one slot, so they never keep the others waiting.
  const retries = new Slots(1);
  /** @type {Map<string, { watch: InstanceWatch, end: AbortController }>} */
  const others = new Map();

  /** @param {string} dc */
  function watchOf(dc) {
    const known = dc === page.datacenter ? own : others.get(dc)?.watch;
    if (known) return known;

    const end = new AbortController();
    /** @type {import('../../watch.js').Read<ServiceInstance[]>} */
    const read = (_query, { signal }) => {
      const send = () => reads.run(() => readInstances(name, dc, page.namespace, signal));
      return others.get(dc)?.watch.isOutdated ? retries.run(send) : send();
    };
    const watch = new Watch(JSON.stringify([name, dc, page.namespace]), read, AbortSignal.any([page.signal, end.signal]));
    others.set(dc, { watch, end });
    return watch;
  }

  function view() {
    const all = names.answer?.data ?? [];
    for (const [dc, { end }] of others) {
      if (all.includes(dc)) continue;
      end.abort();
      others.delete(dc);
    }

    return all.length > 1 && h('section.panel.by-datacenter', { 'aria-label': say.everywhere },
      h('h2', say.everywhere),
      h('ul', all.toSorted(compareNames).map((dc) => h('li', { key: dc },
        h('span', h('a', { href: pathOf(dc, ['services', name], page.namespace) }, dc), dc === page.datacenter && h('small', say.thisPage)),
        h('span', healthIn(page, dc, watchOf(dc)))))));
  }

  return { hasSeveral: () => (names.answer?.data.length ?? 0) > 1, view };
}

/**
 * @param {string} name of the service
 * @param {string} dc
 * @param {string} ns
 * @param {AbortSignal | undefined} signal
 */
async function readInstances(name, dc, ns, signal) {
  const late = AbortSignal.timeout(ANSWER_SECONDS * 1_000);
  try {
    // With `token`, a datacenter that does not know it raises no doubt about the user's sign-in.
    const options = { name, query: { dc, ns, stale: true }, token: secret() };
    return await get('/v1/health/service/', { ...options, signal: AbortSignal.any(signal ? [signal, late] : [late]) });
  } catch (error) {
    throw late.aborted ? new ApiError(TIMED_OUT, '') : error;
  }
}

/**
 * Describes the instances in a datacenter, or why they are unknown.
 *
 * @param {Page} page
 * @param {string} dc
 * @param {InstanceWatch} watch
 * @returns {Child}
 */
function healthIn(page, dc, { answer, error }) {
  const age = answer && h('small', say.lastAnswer, ' ', relativeTime(answer.confirmed));
  // Requests for other datacenters pass through our agent and its servers.
  const isCutOff = outage()?.kind === 'unreachable' && outage()?.datacenter === agent.datacenter;
  if (error?.status === 0 || (isCutOff && dc !== agent.datacenter)) return [state('muted', 'warning', say.unknown), age];

  if (error?.status === 403) return state('warning', 'lock', error.text.includes('ACL not found') ? say.unknownToken : say.refused);
  if (error?.status === 400 && page.namespace !== DEFAULT_NAMESPACE) return state('warning', 'warning', say.noNamespace);
  if (error?.status === TIMED_OUT) return [state('critical', 'critical', say.silent(ANSWER_SECONDS)), age];
  if (error && error.status !== 500) return [state('warning', 'warning', explain(error).text), age];
  // The agent sends its last known data for a datacenter that it cannot reach.
  if (error || answer?.headers.has('x-muster-source')) return [state('critical', 'critical', say.unreachable), age];
  if (!answer) return h('span.muted', say.asking);

  // The agent does not tell an anonymous visitor that it has left something out.
  const mayHide = answer.isFiltered || (answer.deniesByDefault && !secret());
  if (mayHide && answer.data.length === 0) return state('warning', 'lock', say.refused);
  return [
    counts(answer.data, answer.hasLeader),
    answer.isFiltered && state('warning', 'lock', say.partlyHidden),
    !answer.hasLeader && state('critical', 'critical', say.noLeader),
  ];
}

/**
 * @param {ServiceInstance[]} instances
 * @param {boolean} isCurrent
 */
function counts(instances, isCurrent) {
  if (instances.length === 0) return h('span.muted', say.noInstances);

  const groups = Map.groupBy(instances, ({ Checks }) => healthOf(Checks));
  return URGENCY.toReversed().map((health) => {
    const count = groups.get(health)?.length ?? 0;
    return count > 0 && state(isCurrent ? health : 'muted', health, services.counts(count, common[health]));
  });
}

/**
 * @param {Health | 'muted'} colour
 * @param {import('../../components/icon.js').IconName} name
 * @param {string} text
 */
function state(colour, name, text) {
  return h(`span.datacenter-state.${colour}`, icon(name), text);
}
