/** What needs attention, the most urgent first. */

import { URGENCY, healthOf as healthOfChecks } from '../../components/health.js';
import { icon } from '../../components/icon.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say } from '../../text/overview.js';
import { byUrgency, causeOf, reasonOf, summaryOf } from '../node/reason.js';
import { countsOf, healthOf } from '../services.js';

/** Number of problems that are shown. The lists of services and nodes contain all problems. */
const SHOWN = 10;
/** Number of instances that the problem of a service names. */
const INSTANCES_SHOWN = 3;

/**
 * @typedef {object} Problem
 * @property {'services' | 'nodes'} section
 * @property {string} name
 * @property {Health} health
 * @property {boolean} isDown whether no instance of the service can be used
 * @property {number} instances number of instances with this health; for a node, number of
 *   all its instances
 * @property {number} of number of all instances of the service
 * @property {(HealthCheck & Indexes)[]} checks explain the problem
 */

/**
 * Finds all problems. If only the checks of a node fail, its services are left out. But a service
 * is included if clients cannot use any of its instances.
 *
 * @param {ServiceHealth[]} services
 * @param {HealthSummary['Nodes']} nodes
 * @param {(HealthCheck & Indexes)[]} failing all checks that are not passing
 * @returns {Problem[]}
 */
export function problemsOf(services, nodes, failing) {
  const ofNodes = Map.groupBy(failing.filter(({ ServiceID }) => ServiceID === ''), ({ Node }) => Node);
  const ofServices = Map.groupBy(failing.filter(({ ServiceID }) => ServiceID !== ''), ({ ServiceName }) => ServiceName);
  const instances = new Map(nodes.map(({ Node, InstanceCount }) => [Node, InstanceCount]));
  /** @type {Problem[]} */
  const problems = [];
  for (const service of services) {
    const health = healthOf(service);
    if (health === 'passing') continue;
    const counts = countsOf(service);
    const isDown = counts.passing + counts.warning === 0;
    const own = ofServices.get(service.Name) ?? [];
    const isOfNode = own.length === 0 && service.Nodes?.some((node) => ofNodes.has(node));
    if (isOfNode && !(isDown && health === 'critical')) continue;
    const explaining = own.filter((check) => healthOfChecks([check]) === health);
    const checks = explaining.length > 0 ? explaining : (service.Nodes ?? []).flatMap((node) => ofNodes.get(node) ?? []);
    problems.push({ section: 'services', name: service.Name, health, isDown, instances: counts[health], of: service.InstanceCount, checks });
  }
  for (const [name, checks] of ofNodes) {
    problems.push({ section: 'nodes', name, health: healthOfChecks(checks), isDown: false, instances: instances.get(name) ?? 0, of: 0, checks });
  }
  return problems.sort(byImportance);
}

/**
 * Services that nobody can use come first, then nodes, because they often explain the rest. Of equal
 * problems, the newest comes first.
 *
 * @param {Problem} a
 * @param {Problem} b
 */
function byImportance(a, b) {
  return URGENCY.indexOf(a.health) - URGENCY.indexOf(b.health)
    || Number(b.isDown) - Number(a.isDown)
    || a.section.localeCompare(b.section)
    || newest(b) - newest(a)
    || compareNames(a.name, b.name);
}

/** @param {Problem} problem */
function newest({ checks }) {
  return checks.reduce((last, { ModifyIndex }) => Math.max(last, ModifyIndex), 0);
}

/**
 * @param {import('../../page.js').Page} page
 * @param {Problem[]} problems
 * @param {Map<string, import('../node/members.js').KnownMember>} members
 * @param {boolean} isOutdated whether anything may have failed since the data was read
 * @param {string} only the namespace, unless all others are known to be healthy
 */
export function problemList(page, problems, members, isOutdated, only) {
  if (problems.length === 0 && isOutdated) return h('p.muted', say.noKnownProblem);
  if (problems.length === 0 && only) return h('p.muted', say.wellOnlyIn(only));
  if (problems.length === 0) {
    return h('p.all-well', h('span.passing', icon('passing')), say.allWell);
  }
  const rest = problems.slice(SHOWN);
  return [
    h('ul.problems', problems.slice(0, SHOWN).map((problem) => {
      const { section, name, health } = problem;
      const reason = section === 'nodes' ? reasonOf(problem.checks, members.get(name)) : whyOf(problem);
      return h('li', { key: `${section}/${name}` },
        h(`span.${health}`, icon(health)),
        h('div.problem-title',
          h('a', { href: page.link(section, name) }, name),
          h('span.extent', section === 'nodes' ? say.nodeProblem(problem.instances) : say.serviceProblem(problem))),
        section === 'services' && problem.checks.some(({ ServiceID }) => ServiceID !== '') ? instanceLines(page, problem) : h('p.muted', reason));
    })),
    rest.length > 0 && h('p.more', say.moreProblems(rest.length),
      /** @type {const} */ (['services', 'nodes']).map((section) => rest.some((problem) => problem.section === section)
        && h('a', { href: `${page.link(section)}?sort=health` }, say.list(section)))),
  ];
}

/** @param {Problem} problem */
function whyOf({ checks }) {
  const [first] = checks;
  return first ? say.becauseOf(first.Node, reasonOf(checks.filter(({ Node }) => Node === first.Node))) : '';
}

/**
 * Names the instances of a service that have the problem, each with its reason.
 *
 * @param {import('../../page.js').Page} page
 * @param {Problem} problem
 */
function instanceLines(page, { name, checks, health }) {
  const instances = [...Map.groupBy(checks.toSorted(byUrgency), ({ Node, ServiceID }) => `${Node}/${ServiceID}`)];
  return [
    instances.slice(0, INSTANCES_SHOWN).map(([instance, [check]]) => check && h('p.muted.instance', { key: instance },
      h('a', { href: `${page.link('services', name)}?${new URLSearchParams({ instance })}` }, say.instanceOn(check.ServiceID, check.Node)),
      ' · ', health === 'maintenance' ? check.Notes : causeOf(summaryOf(check)))),
    instances.length > INSTANCES_SHOWN && h('p.muted', say.moreInstances(instances.length - INSTANCES_SHOWN)),
  ];
}
