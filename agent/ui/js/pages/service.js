/** One service: its instances, the details of the selected one, and its history. */

import { heading } from '../components/heading.js';
import { URGENCY, healthFilter, healthOf } from '../components/health.js';
import { icon } from '../components/icon.js';
import { permitted } from '../components/permitted.js';
import { matcher, search } from '../components/search.js';
import { shortcuts } from '../components/shortcuts.js';
import { splitView } from '../components/split.js';
import { INSTANCE_RULES, empty, emptyList, loaded, notice } from '../components/state.js';
import { ADDRESS_WIDTH, table } from '../components/table.js';
import { tags } from '../components/tags.js';
import { timeline } from '../components/timeline.js';
import { cached, h } from '../dom.js';
import { compareNames } from '../i18n.js';
import { say as sayDatacenters } from '../text/datacenters.js';
import { say } from '../text/services.js';
import { say as sayTimeline } from '../text/timeline.js';
import { healthByDatacenter } from './service/datacenters.js';
import { instanceDetails } from './service/instance.js';
import { serviceMetadata } from './service/metadata.js';
import { addressOf } from './service/names.js';
import { origins } from './service/origin.js';
import { registerService } from './service/register.js';
import { instanceBadge, registrations, weightOf } from './service/registration.js';
import { serviceThreshold } from './service/threshold.js';

/** Minimum number of instances for which the search field and the filter are shown. */
const MANY = 6;

/** Number of tags that the row of an instance shows. */
const TAGS_SHOWN = 2;

/** @param {import('../page.js').Page} page */
export default function service(page) {
  const { name = '' } = page.params;
  const instances = page.watch('/v1/health/service/', { name });
  const registrationOf = registrations(page, name, instances);
  const originOf = origins(page);
  const metadata = serviceMetadata(page, name);
  const threshold = serviceThreshold(page, name);
  const events = timeline(page, { service: name });
  const datacenters = healthByDatacenter(page, name, instances);
  const isOfNacos = (/** @type {ServiceInstance} */ instance) => registrationOf(instance)?.Protocol === 'nacos';

  /** The node of an instance of Nacos only repeats its address. @param {ServiceInstance} instance */
  const placeOf = (instance) => (isOfNacos(instance) ? clusterOf(instance) : instance.Node.Node);
  function placeTitle() {
    const all = instances.answer?.data ?? [];
    if (!all.some(isOfNacos)) return say.node;
    return all.every(isOfNacos) ? say.cluster : `${say.node} / ${say.cluster}`;
  }

  // Consul's addresses of an instance continue with `instances/<node>/<id>`.
  const [part, node, id] = page.rest;
  const linked = part === 'instances' && node && id ? `${node}/${id}` : '';
  const split = splitView(keyOf, byHealth);

  const rows = table(page, {
    label: () => say.instances,
    key: keyOf,
    href: (instance) => page.linkTo({ instance: keyOf(instance) }),
    sort: 'health',
    columns: [
      { name: 'instance', title: () => say.instance, width: `minmax(${ADDRESS_WIDTH}, 3fr)`, cell: (instance) => (isOfNacos(instance) ? nacosCell : instanceCell)(instance), compare: byId },
      { name: 'node', title: placeTitle, width: 'minmax(0, 3fr)', cell: (instance) => [h('span', { title: placeOf(instance) }, placeOf(instance)), tagsOf(instance, isOfNacos(instance))], compare: (a, b) => compareNames(placeOf(a), placeOf(b)) || byId(a, b), narrow: 'below' },
      { name: 'weight', title: () => say.weight, width: '3.5rem', cell: (instance) => String(weightOf(instance, registrationOf(instance)) ?? ''), narrow: 'hidden' },
      { name: 'health', title: () => say.health, width: '7rem', cell: (instance) => instanceBadge(instance, registrationOf(instance)), compare: byHealth, narrow: 'side' },
    ],
  });

  const found = cached((/** @type {ServiceInstance[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((instance) =>
      matches(instance.Service.ID, addressOf(instance), instance.Node.Node, instance.Service.Meta?.version, ...instance.Service.Tags));
  });

  const filtered = healthFilter(page, (/** @type {ServiceInstance} */ { Checks }) => healthOf(Checks));

  /** @param {ServiceInstance[]} all */
  function view(all) {
    const { filter, shown } = filtered(found(all, page.state('q')));
    const chosen = page.state('instance') || linked;
    const hasNacos = all.some(isOfNacos);
    const isFiltered = page.state('q') !== '' || page.state('health') !== '';
    const parts = [
      { title: say.details, isWide: true },
      hasNacos && { title: say.serviceMetadata },
      datacenters.hasSeveral() && { title: sayDatacenters.everywhere },
      { title: sayTimeline.title },
    ];
    return split({
      all,
      shown,
      chosen,
      label: say.instances,
      list: (selected) => [
        chosen && !all.some((instance) => keyOf(instance) === chosen) && notice(say.instanceGone(chosen)),
        shortcuts(all.length, parts),
        (all.length >= MANY || isFiltered) && h('div.filters', search(page, say.searchInstances), filter),
        shown.length > 0 ? rows(shown, selected) : empty(say.noMatches),
        hasNacos && [metadata(), threshold()],
      ],
      details: (instance) => instanceDetails(page, instance, instances, registrationOf(instance), originOf),
      back: { href: linked ? page.link('services', name) : page.linkTo({ instance: '' }), title: say.allInstances },
    });
  }

  return () => [
    heading(page, {
      title: name,
      parents: [{ title: say.title, href: page.link('services') }],
      actions: [
        h('a.button', { href: page.link('services', name, 'traffic') }, say.traffic),
        permitted(page.may('service', name), 'service:write',
          h('button', { type: 'button', onclick: () => registerService(page, name) }, icon('plus'), say.registerInstance)),
      ],
    }),
    loaded(instances, (all) => (all.length > 0
      ? view(all)
      : emptyList(instances, INSTANCE_RULES, empty(say.noInstances, say.noInstancesText(name)), { service: name }))),
    datacenters.view(),
    instances.answer && events(),
  ];
}

/**
 * Ids are unique only on their node.
 *
 * @param {ServiceInstance} instance
 */
function keyOf(instance) {
  return `${instance.Node.Node}/${instance.Service.ID}`;
}

/** @param {ServiceInstance} instance */
function nacosCell(instance) {
  const version = instance.Service.Meta?.version;
  return [h('span.address', addressOf(instance)), version && h('small', say.version(version))];
}

/** @param {ServiceInstance} instance of Nacos */
function clusterOf({ Service }) {
  return Service.Tags.find((tag) => tag.startsWith('cluster='))?.replace('cluster=', '') ?? 'DEFAULT';
}

/**
 * Returns the tags of an instance, without the cluster of Nacos, which the row shows already.
 *
 * @param {ServiceInstance} instance
 * @param {boolean} isOfNacos
 */
function tagsOf({ Service }, isOfNacos) {
  const shown = Service.Tags.filter((tag) => !isOfNacos || !tag.startsWith('cluster='));
  return shown.length > 0 && tags(shown, TAGS_SHOWN);
}

/** @param {ServiceInstance} instance */
function instanceCell(instance) {
  return [h('span', { title: instance.Service.ID }, instance.Service.ID), h('small.address', addressOf(instance))];
}

/**
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byId(a, b) {
  return compareNames(a.Service.ID, b.Service.ID);
}

/**
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byNode(a, b) {
  return compareNames(a.Node.Node, b.Node.Node) || byId(a, b);
}

/**
 * The most urgent first.
 *
 * @param {ServiceInstance} a
 * @param {ServiceInstance} b
 */
function byHealth(a, b) {
  return URGENCY.indexOf(healthOf(a.Checks)) - URGENCY.indexOf(healthOf(b.Checks)) || byNode(a, b);
}
