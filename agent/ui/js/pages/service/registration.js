/** How an instance of Nacos or Eureka has registered, and the override that outlasts its registrations. */

import { asked } from '../../asked.js';
import { askEdit, versionOf } from '../../components/edit.js';
import { FieldError, field } from '../../components/form.js';
import { badge, healthOf } from '../../components/health.js';
import { icon } from '../../components/icon.js';
import { pairs } from '../../components/pairs.js';
import { relativeTime } from '../../components/time.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { metaText, readMeta } from './fields.js';
import { hasGeneratedNode } from './names.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {import('../../watch.js').Watch<ServiceInstance[]>} InstanceWatch */

const WEIGHT_MAX = 65_535;

/** The names of the protocols, which are the same in all languages. */
const PROTOCOLS = { consul: 'Consul', nacos: 'Nacos', eureka: 'Eureka', zookeeper: 'ZooKeeper', polaris: 'Polaris' };

/**
 * Returns a function that finds the registration of an instance. It returns `null` for an instance
 * of Consul's API, and `undefined` until the agent has answered.
 *
 * @param {Page} page
 * @param {string} name of the service
 * @param {InstanceWatch} watch
 */
export function registrations(page, name, watch) {
  const ask = asked(page, async (/** @type {number | undefined} */ _index) => {
    const all = await page.get('/v1/catalog/instances/', { name, query: { stale: true } });
    return new Map(all.map((instance) => [`${instance.Node}/${instance.ServiceID}`, instance]));
  });
  return (/** @type {ServiceInstance} */ instance) => {
    if (!hasGeneratedNode(instance)) return null;
    // Each change of a registration or an override raises the index of the service.
    const { data, latest, error } = ask(watch.answer?.index);
    const found = latest?.get(`${instance.Node.Node}/${instance.Service.ID}`);
    if (found?.Registration) return found;
    return data || error ? null : undefined;
  };
}

/**
 * Returns the weight that callers use for an instance; `undefined` while that is unknown.
 *
 * @param {ServiceInstance} instance
 * @param {RegisteredInstance | null | undefined} registered
 */
export function weightOf({ Service: { Weights }, Checks }, registered) {
  if (registered !== null) return registered?.Weight;
  return healthOf(Checks) === 'warning' ? Weights.Warning : Weights.Passing;
}

/**
 * Shows the health of an instance, or that it is healthy and still gets no calls.
 *
 * @param {ServiceInstance} instance
 * @param {RegisteredInstance | null | undefined} registered
 */
export function instanceBadge(instance, registered) {
  const health = healthOf(instance.Checks);
  return health === 'passing' && weightOf(instance, registered) === 0
    ? h('span.badge.maintenance', { title: say.drainedText }, icon('maintenance'), say.drained)
    : badge(health);
}

/** @param {RegisteredInstance} instance */
export function registrationDetails({ Protocol, Registration, Override }) {
  return Registration && [
    h('h3', say.registration),
    pairs([
      [say.protocol, PROTOCOLS[Protocol]],
      [say.firstRegistered, relativeTime(new Date(Registration.Time))],
      [say.lease, Registration.Lease || say.noLease],
      [say.clientStatus, Registration.Status],
      [say.operatorStatus, Override?.Status],
      [say.clientWeight, Override?.Weight !== undefined && String(Registration.Weight)],
    ]),
    Protocol === 'zookeeper' && h('p.muted', say.znodesIgnoreOverrides),
    Protocol === 'eureka' && h('p.muted', say.eurekaIgnoresWeights),
  ];
}

/**
 * @param {Page} page
 * @param {RegisteredInstance} instance
 * @param {string} name of the instance
 * @param {InstanceWatch} watch
 */
export async function changeWeight(page, instance, name, watch) {
  const { Node, ServiceID, Protocol } = instance;
  const hint = Protocol === 'eureka' ? `${say.overrideHint} ${say.eurekaIgnoresWeights}` : say.overrideHint;
  const isDone = await askEdit(page, registeredVersion(page, instance), {
    title: common.actionOn(say.changeWeight, name),
    shownPart: ({ Override }) => ({ Weight: Override?.Weight }),
    fields: (form, { Override }) => field(form, { name: 'weight', label: say.weight, value: String(Override?.Weight ?? ''), hint }),
    submit: ({ weight = '' }, write) => {
      const Weight = weight.trim() === '' ? null : Number(weight);
      if (Weight !== null && !(Weight >= 0 && Weight <= WEIGHT_MAX)) throw new FieldError('weight', say.portRange);
      return write((_, query) => page.put('/v1/catalog/override', { query, body: { Node, ServiceID, Weight } }));
    },
  });
  if (isDone) {
    toast(common.saved(name));
    watch.refresh();
  }
}

/**
 * Edits the metadata as callers see it. Only what differs becomes part of the override, so the client
 * can still change its other pairs.
 *
 * @param {Page} page
 * @param {RegisteredInstance} instance
 * @param {string} name of the instance
 * @param {InstanceWatch} watch
 */
export async function changeMetadata(page, instance, name, watch) {
  const { Node, ServiceID } = instance;
  // Pairs that one line cannot show exactly stay as they are.
  const fits = (/** @type {[string, string]} */ [key, value]) => /^[^\s=]+$/.test(key) && value === value.trim() && !/[\r\n]/.test(value);
  const shownPart = (/** @type {RegisteredInstance} */ { Meta }) => ({ Meta: Object.fromEntries(Object.entries(Meta).filter(fits)) });
  const isDone = await askEdit(page, registeredVersion(page, instance), {
    title: common.actionOn(say.editMetadata, name),
    shownPart,
    fields: (form, known) => [
      h('p', say.overrideMetadataText),
      field(form, { name: 'meta', label: say.metadata, type: 'textarea', value: metaText(shownPart(known)), hint: say.metadataHint, isCode: true, class: 'tall' }),
    ],
    submit: ({ meta = '' }, write, known) => write((current, query) => {
      const { Meta, Override } = current;
      const isOverridden = (/** @type {string} */ key) => Object.hasOwn(Override?.Meta ?? {}, key);
      const shown = shownPart(current);
      const typed = readMeta(meta, shown) ?? {};
      const removed = Object.keys(shown.Meta).find((key) => !Object.hasOwn(typed, key) && !isOverridden(key));
      if (removed) throw new FieldError('meta', say.keyOfClient(removed));

      const kept = Object.entries(Meta).filter((pair) => !fits(pair));
      const changed = [...kept, ...Object.entries(typed)].filter(([key, value]) => isOverridden(key) || Meta[key] !== value);
      return page.put('/v1/catalog/override', { query, body: { Node, ServiceID, Meta: Object.fromEntries(changed) } });
    }, { Meta: readMeta(meta, shownPart(known)) }),
  });
  if (isDone) {
    toast(common.saved(name));
    watch.refresh();
  }
}

/**
 * @param {Page} page that of the service
 * @param {RegisteredInstance} instance
 */
function registeredVersion(page, { Node, ServiceID }) {
  return versionOf(page, '/v1/catalog/instances/', { name: page.params.name ?? '' }, (all) => all.find((one) => one.Node === Node && one.ServiceID === ServiceID));
}
