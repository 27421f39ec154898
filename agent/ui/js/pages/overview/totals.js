/** Numbers of services, instances, nodes and checks, by health. */

import { URGENCY, healthOf as healthOfChecks, isMaintenance } from '../../components/health.js';
import { icon } from '../../components/icon.js';
import { h } from '../../dom.js';
import { number } from '../../i18n.js';
import { say as common } from '../../text/shell.js';
import { say } from '../../text/overview.js';
import { countsOf, healthOf } from '../services.js';

/** @typedef {Record<Health, number>} Counts */

/**
 * Returns the health of each node.
 *
 * @param {HealthSummary['Nodes']} nodes
 * @param {HealthCheck[]} failing all checks that are not passing
 * @returns {Map<string, Health>} by name
 */
export function nodeHealth(nodes, failing) {
  const checks = Map.groupBy(failing.filter(({ ServiceID }) => ServiceID === ''), ({ Node }) => Node);
  return new Map(nodes.map(({ Node }) => [Node, healthOfChecks(checks.get(Node) ?? [])]));
}

/**
 * Counts everything by health. Healthy checks are left out, because there is no list of them.
 *
 * @param {ServiceHealth[]} services
 * @param {Map<string, Health>} nodes
 * @param {HealthCheck[]} failing all checks that are not passing
 */
export function countAll(services, nodes, failing) {
  const instances = none();
  for (const service of services) {
    const counts = countsOf(service);
    for (const health of URGENCY) instances[health] += counts[health];
  }
  return {
    services: count(services, healthOf),
    instances,
    nodes: count([...nodes.values()], (health) => health),
    checks: count(failing, (check) => (isMaintenance(check) ? 'maintenance' : check.Status)),
  };
}

/**
 * @param {import('../../page.js').Page} page
 * @param {ReturnType<typeof countAll>} counts
 * @param {import('../../watch.js').Watch<CatalogOverview>} checks
 * @param {boolean} isOutdated whether anything may have failed since the data was read
 * @param {string} only the namespace, unless all others are known to be healthy
 */
export function totals(page, counts, { answer, error }, isOutdated, only) {
  const healthy = isOutdated ? () => [icon('waiting'), say.wereHealthy] : () => [icon('passing'), only ? say.healthyHere : say.allHealthy];
  const needs = error?.permission;
  const all = answer?.data.Checks.reduce((sum, { Total }) => sum + Total, 0) ?? 0;
  const failing = URGENCY.reduce((sum, health) => sum + counts.checks[health], 0);
  // The two numbers come from answers of different times, so the difference could be negative.
  const ofChecks = { ...counts.checks, passing: Math.max(0, all - failing) };
  return h('div.totals', { class: isOutdated && 'is-outdated' },
    total(say.services, counts.services, healthy, (health) => link(page, 'services', health)),
    total(say.instances, counts.instances, healthy),
    total(say.nodes, counts.nodes, healthy, (health) => link(page, 'nodes', health)),
    needs
      ? total(say.checks, counts.checks, healthy, undefined, [icon('lock'), h('code', needs.rule)])
      : total(say.checks, ofChecks, healthy, undefined, answer ? undefined : ''));
}

/** @returns {Counts} */
function none() {
  return { critical: 0, warning: 0, maintenance: 0, passing: 0 };
}

/**
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => Health} healthOfItem
 */
function count(items, healthOfItem) {
  const counts = none();
  for (const item of items) counts[healthOfItem(item)] += 1;
  return counts;
}

/**
 * @param {import('../../page.js').Page} page
 * @param {string} section
 * @param {Health | ''} health
 */
function link(page, section, health) {
  return page.link(section) + (health && `?health=${health}`);
}

/**
 * @param {string} title
 * @param {Counts} counts
 * @param {() => Child} healthy describes that all are healthy
 * @param {(health: Health | '') => string} [linkTo] returns the address of the list
 * @param {Child} [missing] shown instead of the sum if the sum is not known: the missing
 *   permission, or an empty text while the page loads
 */
function total(title, counts, healthy, linkTo, missing) {
  const sum = URGENCY.reduce((all, health) => all + counts[health], 0);
  const shown = URGENCY.filter((health) => counts[health] > 0 && (health !== 'passing' || sum === counts.passing));
  return h('section.panel.total',
    h('h2', linkTo ? h('a', { href: linkTo('') }, title) : title),
    h('strong', missing === undefined ? number(sum) : h('span.missing', missing)),
    h('div.shares', { 'aria-hidden': 'true' }, URGENCY.map((health) =>
      missing === undefined && counts[health] > 0 && h(`span.${health}`, { style: { 'flex-grow': String(counts[health]) } }))),
    h('div.total-counts', shown.map((health) => {
      const text = health === 'passing' ? healthy() : [icon(health), say.count(counts[health], common[health])];
      return linkTo && health !== 'passing'
        ? h(`a.${health}`, { key: health, href: linkTo(health) }, text)
        : h(`span.${health}`, { key: health }, text);
    })));
}
