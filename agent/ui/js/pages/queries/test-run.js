/** What clients get from a query at the moment. For a template, the user enters the name to try. */

import { pathOf } from '../../address.js';
import { ApiError } from '../../api.js';
import { copyable } from '../../components/copy.js';
import { subheading } from '../../components/heading.js';
import { badge, healthOf } from '../../components/health.js';
import { icon } from '../../components/icon.js';
import { pairs } from '../../components/pairs.js';
import { failure, skeleton } from '../../components/state.js';
import { tags } from '../../components/tags.js';
import { relativeTime } from '../../components/time.js';
import { h, redraw } from '../../dom.js';
import { DEFAULT_NAMESPACE } from '../../namespaces.js';
import { outage } from '../../outage.js';
import { say } from '../../text/queries.js';
import { addressOf } from '../service/names.js';
import { isTemplate } from './explained.js';
import { Runs, findingOf } from './runs.js';

/** Largest number of instances that are shown. */
const INSTANCES_MAX = 100;
/** Time after which the query runs again, in milliseconds. */
const PAUSE = 3_000;
/** Names that can stand in front of the domain. */
const DNS_NAME = /^(?=.{1,200}$)[\w-]{1,63}(\.[\w-]{1,63})*$/;

/**
 * Returns a function that describes the result of a query.
 *
 * @param {import('../../page.js').Page} page
 * @returns {(query: PreparedQuery) => Child}
 */
export function testRun(page) {
  const runs = new Runs(page, INSTANCES_MAX, PAUSE);
  /** The domain for DNS, once it is known. */
  let domain = '';
  const isDefault = page.namespace === DEFAULT_NAMESPACE;
  const place = [...page.isLocal ? [] : [`dc=${page.datacenter}`], ...isDefault ? [] : [`ns=${page.namespace}`]];

  async function readDomain() {
    try {
      domain = (await page.get('/v1/agent/self', { query: { ns: DEFAULT_NAMESPACE } })).DebugConfig.DNSDomain;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      // The default, for users without the permission `agent:read`.
      domain = 'consul';
    }
    redraw();
  }
  readDomain();

  /** @param {string} name */
  const dnsName = (name) => {
    if (!DNS_NAME.test(name)) return say.noDnsName;
    const namespace = isDefault ? [] : [page.namespace, 'ns'];
    const datacenter = isDefault ? [page.datacenter] : [page.datacenter, 'dc'];
    return domain && copyable([name, 'query', ...namespace, ...page.isLocal ? [] : datacenter, domain].join('.'));
  };

  /** @param {PreparedQuery} query */
  const nameForm = ({ Name }) => h('form.try', {
    onsubmit: (event) => {
      event.preventDefault();
      page.setState({ name: String(new FormData(event.currentTarget).get('name')).trim() });
      runs.refresh();
    },
  },
  h('label', { for: 'try-name' }, say.tryName),
  h('input.code', { id: 'try-name', name: 'name', value: page.state('name') || Name, autocomplete: 'off', spellcheck: 'false' }),
  h('button.primary', { type: 'submit' }, say.run));

  return (query) => {
    const name = isTemplate(query) ? page.state('name') : query.Name || query.ID;
    if (name === '') return [subheading(say.now), h('p', say.tryText(query.Name)), nameForm(query)];
    // Run a query by its id, because a name could lead to another query.
    const run = runs.get(isTemplate(query) ? name : query.ID, query.ModifyIndex, isTemplate(query));
    return [
      subheading(say.now,
        run.answered && run.error === undefined && !outage() && h('small', say.updated(relativeTime(run.answered))),
        !isTemplate(query) && h('button', { type: 'button', onclick: () => runs.refresh() }, say.runAgain)),
      isTemplate(query) && [nameForm(query), run.rendered && target(query, run.rendered)],
      run.error !== undefined ? failure(run.error, { isRetried: true }) : run.outcome ? outcome(run.outcome) : skeleton(),
      pairs([
        [say.datacenter, run.outcome && run.outcome.Nodes.length > 0 && run.outcome.Datacenter],
        [say.failovers, run.outcome && say.failoverCount(run.outcome.Failovers)],
        [say.dnsName, dnsName(name)],
        [say.httpPath, copyable(`/v1/query/${encodeURIComponent(name)}/execute${place.length > 0 ? `?${place.join('&')}` : ''}`)],
      ]),
    ];
  };

  /** @param {QueryOutcome} found */
  function outcome(found) {
    const { Nodes, Datacenter, Service } = found;
    const finding = findingOf(page, found);
    if (finding === 'hidden') return h('p', say.hiddenText);
    if (finding === 'none') return h('div.finding.critical', icon('critical'), h('div', h('strong', say.none), h('p', say.noneText(Service))));
    const isHere = finding === 'here';
    return [
      h('div', { class: `finding ${isHere ? 'passing' : 'warning'}` }, icon(isHere ? 'passing' : 'warning'),
        h('div', h('strong', say.found(Nodes.length, Nodes.length === INSTANCES_MAX, Datacenter)), !isHere && h('p', say.noneHere(page.datacenter)))),
      h('ul.instances', { 'aria-label': say.instances }, Nodes.map((instance) => instanceRow(Datacenter, page.namespace, instance))),
    ];
  }
}

/**
 * Shows the service and the tags that a template searches for a name.
 *
 * @param {PreparedQuery} template
 * @param {PreparedQuery} found
 */
function target(template, { ID, Service: { Service, Tags } }) {
  return h('p.target', say.leadsTo, ' ', h('code', Service), ' ', (Tags ?? []).length > 0 && tags(Tags ?? []), ID !== template.ID && [' ', say.otherQuery]);
}

/**
 * @param {string} datacenter
 * @param {string} namespace
 * @param {ServiceInstance} instance
 */
function instanceRow(datacenter, namespace, instance) {
  const { Node: { Node }, Service: { Service, ID }, Checks } = instance;
  return h('li', { key: `${Node}/${ID}` },
    h('a', { href: pathOf(datacenter, ['services', Service, 'instances', Node, ID], namespace) }, h('code', addressOf(instance))),
    h('span.muted', Node),
    badge(healthOf(Checks)));
}
