/** The fields of a prepared query, in words. */

import { copyable } from '../../components/copy.js';
import { pairs } from '../../components/pairs.js';
import { tags } from '../../components/tags.js';
import { h } from '../../dom.js';
import { say } from '../../text/queries.js';

/**
 * A field with its meaning.
 *
 * @typedef {object} Field
 * @property {string} label
 * @property {unknown} stored what the definition contains, to compare it
 * @property {Child} view empty if the field has no effect
 */

/** @param {QueryDefinition} query */
export function isTemplate({ Template }) {
  return Template.Type !== '';
}

/** @param {PreparedQuery} query */
export function titleOf(query) {
  if (query.Name) return query.Name;
  return isTemplate(query) ? say.anyName : say.unnamed(query.ID.slice(0, 8));
}

/**
 * Returns the datacenters that are tried after the nearest ones.
 *
 * @param {QueryFailover} failover
 */
export function datacentersOf({ Datacenters, Targets }) {
  return [...Datacenters ?? [], ...(Targets ?? []).map(({ Datacenter, Peer }) => Datacenter || Peer)];
}

/**
 * @param {import('../../page.js').Page} page
 * @param {QueryDefinition} query
 * @returns {Field[]}
 */
function fieldsOf(page, query) {
  const { Name, Template, Service, DNS, Token, Session } = query;
  const { Failover, NodeMeta, ServiceMeta } = Service;
  const code = (/** @type {string} */ text) => text && h('code', text);
  const sessionLink = () => h('a', { href: `${page.link('locks')}?${new URLSearchParams({ view: 'sessions', session: Session })}` }, h('code', Session.slice(0, 8)));
  return [
    isTemplate(query)
      ? { label: say.names, stored: [Name, Template.Type], view: say.namesWith(Name) }
      : { label: say.name, stored: [Name, Template.Type], view: code(Name) },
    { label: say.pattern, stored: Template.Regexp, view: Template.Regexp && [code(Template.Regexp), hint(say.patternHint)] },
    { label: say.service, stored: Service.Service, view: code(Service.Service) },
    { label: say.tags, stored: [Service.Tags ?? [], Template.RemoveEmptyTags], view: tagsView(query) },
    { label: say.health, stored: Service.OnlyPassing, view: Service.OnlyPassing ? say.onlyPassing : say.alsoWarning },
    { label: say.ignoredChecks, stored: Service.IgnoreCheckIDs ?? [], view: (Service.IgnoreCheckIDs ?? []).join(', ') },
    { label: say.nodeMeta, stored: NodeMeta ?? {}, view: metaView(NodeMeta) },
    { label: say.serviceMeta, stored: ServiceMeta ?? {}, view: metaView(ServiceMeta) },
    { label: say.mesh, stored: Service.Connect, view: Service.Connect && say.onlyMesh },
    { label: say.order, stored: Service.Near, view: say.near(Service.Near) },
    { label: say.failover, stored: [Failover.NearestN, datacentersOf(Failover)], view: say.failoverTo(Failover.NearestN, datacentersOf(Failover)) },
    { label: say.ttl, stored: DNS.TTL, view: DNS.TTL || say.defaultTtl },
    { label: say.permissions, stored: Token, view: Token ? say.ofQuery : say.ofClient },
    { label: say.lifetime, stored: Session, view: Session ? say.untilSession(sessionLink()) : say.untilDeleted },
  ];
}

/** @param {Child} text */
function hint(text) {
  return h('p.hint', text);
}

/** @param {QueryDefinition} query */
function tagsView({ Service: { Tags }, Template }) {
  const all = Tags ?? [];
  const excluded = all.filter((tag) => tag.startsWith('!')).map((tag) => tag.slice(1));
  const required = all.filter((tag) => !tag.startsWith('!'));
  if (all.length === 0) return say.anyTags;
  return [
    required.length > 0 && tags(required),
    excluded.length > 0 && h('div.without', say.without, ' ', tags(excluded)),
    Template.RemoveEmptyTags && hint(say.emptyTags),
  ];
}

/** @param {Record<string, string> | null} meta */
function metaView(meta) {
  const entries = Object.entries(meta ?? {});
  return entries.length > 0 && entries.map(([key, value]) => h('div', h('code', `${key}=${value}`)));
}

/**
 * Explains all fields that have an effect.
 *
 * @param {import('../../page.js').Page} page
 * @param {PreparedQuery} query
 */
export function explained(page, query) {
  return pairs([
    ...fieldsOf(page, query).map(({ label, view }) => /** @type {[Child, Child]} */ ([label, view])),
    [say.id, copyable(query.ID)],
  ]);
}
