/**
 * Corrects the health of services during an outage.
 *
 * The agent then has only the last known lists of all services. But it gets the current instances of a single
 * service from the other agents. This module reads these, as the page of a service does.
 */

import { get } from '../../api.js';
import { healthOf } from '../../components/health.js';
import { notice } from '../../components/state.js';
import { cached } from '../../dom.js';
import { outage } from '../../outage.js';
import { Slots } from '../../slots.js';
import { say } from '../../text/outage.js';
import { Watch } from '../../watch.js';

/** Number of services that are read. The agent asks its peers for each. */
const SERVICES_MAX = 50;
/** Number of reads at a time. The browser's other connections are for the rest of the page. */
const READS_MAX = 2;

/** @typedef {Map<string, ServiceInstance[]>} InstancesByService */

/** @param {import('../../page.js').Page} page */
export function currentHealth(page) {
  /** @type {ServiceHealth[]} */
  let known = [];
  let end = new AbortController();
  const slots = new Slots(READS_MAX);

  /** @type {import('../../watch.js').Read<InstancesByService>} */
  async function read(_query, { signal }) {
    const query = page.query({ query: { stale: true } });
    const names = known.slice(0, SERVICES_MAX).map(({ Name }) => Name);
    const results = await Promise.allSettled(names.map((name) => slots.run(async () => (
      { name, answer: await get('/v1/health/service/', { name, query, ...signal && { signal } }) }))));

    const answered = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    const [first] = answered;
    if (!first) throw new Error('no service could be read');
    return { ...first.answer, index: 0, data: new Map(answered.map(({ name, answer }) => [name, answer.data])) };
  }

  const watchDuring = cached((/** @type {boolean} */ isOutage) => {
    end.abort();
    end = new AbortController();
    // The key is new for each outage, so that nothing of an earlier one is shown.
    return isOutage ? new Watch(`current health ${Date.now()}`, read, AbortSignal.any([page.signal, end.signal])) : undefined;
  });

  /** @param {ServiceHealth[]} services */
  function instancesOf(services) {
    known = services;
    // Agents have peers only in their own datacenter.
    return watchDuring(outage() !== undefined && page.isLocal)?.answer?.data;
  }

  const correctedSummary = cached(withInstances);
  return {
    /** @param {HealthSummary} summary */
    summary(summary) {
      const instances = instancesOf(summary.Services);
      return instances ? correctedSummary(summary, instances) : summary;
    },

    /** Says if some services have only their last known health. */
    gaps: () => outage() && page.isLocal && known.length > SERVICES_MAX && notice(say.onlySomeCurrent(SERVICES_MAX, known.length)),
  };
}

/**
 * @param {HealthSummary} summary
 * @param {InstancesByService} current
 * @returns {HealthSummary}
 */
function withInstances({ Services, Nodes, Checks }, current) {
  const keyOf = (/** @type {HealthCheck & Indexes} */ { Node, CheckID }) => `${Node}/${CheckID}`;
  const reported = [...current.values()].flat().flatMap(({ Checks: all }) => /** @type {HealthSummary['Checks']} */ (all));
  const kept = Checks.filter(({ ServiceName }) => !current.has(ServiceName));
  const checks = new Map([...kept, ...reported].map((check) => [keyOf(check), check]));
  return {
    Services: Services.map((service) => withCounts(service, current.get(service.Name))),
    Nodes,
    Checks: [...checks.values()].filter(({ Status }) => Status !== 'passing'),
  };
}

/**
 * @param {ServiceHealth} service
 * @param {ServiceInstance[]} [instances]
 * @returns {ServiceHealth}
 */
function withCounts(service, instances) {
  if (!instances) return service;
  const groups = Map.groupBy(instances, ({ Checks }) => healthOf(Checks));
  const count = (/** @type {Health} */ health) => groups.get(health)?.length ?? 0;
  // If all instances are gone, callers find none, as if they had failed.
  const lost = instances.length === 0 ? service.InstanceCount : 0;
  return {
    ...service,
    Nodes: instances.map(({ Node }) => Node.Node),
    InstanceCount: instances.length + lost,
    InstancesPassing: count('passing'),
    InstancesWarning: count('warning'),
    InstancesCritical: count('critical') + lost,
    InstancesInMaintenance: count('maintenance'),
  };
}
