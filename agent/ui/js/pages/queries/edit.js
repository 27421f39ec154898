/** The form that creates and changes prepared queries. */

import { askEdit, versionOf } from '../../components/edit.js';
import { FieldError, askForm, choice, field } from '../../components/form.js';
import { toast } from '../../components/toast.js';
import { h, redraw } from '../../dom.js';
import { createOnce } from '../../once.js';
import { say } from '../../text/queries.js';
import { HIDDEN, metaText, newQuery, readDefinition } from './definition.js';
import { datacentersOf, titleOf } from './explained.js';

/** @typedef {import('../../page.js').Page} Page */
/** @typedef {import('../../components/form.js').Form} Form */

/**
 * Creates a query, and opens its page.
 *
 * @param {Page} page
 */
export async function createQuery(page) {
  const fields = queryFields();
  let id = '';
  const isDone = await askForm(page, {
    title: say.create,
    action: say.create,
    fields: (form) => fields(form, newQuery),
    submit: async (values) => {
      const body = await checkedDefinition(page, values, newQuery);
      id = (await createOnce(() => page.get('/v1/query'), body, () => page.post('/v1/query', { body }))).ID;
    },
  });
  if (!isDone) return;
  await page.open('queries', id);
  redraw();
}

/**
 * @param {Page} page
 * @param {PreparedQuery} opened
 * @returns {Promise<boolean>} whether it was changed
 */
export async function editQuery(page, opened) {
  const { ID: name } = opened;
  const isDone = await askEdit(page, versionOf(page, '/v1/query/', { name }, (found) => /** @type {PreparedQuery[]} */ (found)[0]), {
    title: say.editTitle(titleOf(opened)),
    fields: queryFields(),
    submit: async (values, write, known) => {
      const body = await checkedDefinition(page, values, known);
      await write((_, query) => page.put('/v1/query/', { name, query, body }));
    },
  });
  if (isDone) toast(say.saved(titleOf(opened)));
  return isDone;
}

/**
 * Reads the form. The servers would accept the query's own datacenter, or one that does not exist, and never try it.
 *
 * @param {Page} page
 * @param {Record<string, string>} values
 * @param {QueryDefinition} before
 */
async function checkedDefinition(page, values, before) {
  const definition = readDefinition(values, before);
  const added = datacentersOf(definition.Service.Failover).filter((name) => !datacentersOf(before.Service.Failover).includes(name));
  if (added.some((name) => name.toLowerCase() === page.datacenter)) throw new FieldError('datacenters', say.ownDatacenter(page.datacenter));

  const known = added.length > 0 ? await page.get('/v1/catalog/datacenters') : [];
  // A template can fill in the name.
  const unknown = added.find((name) => !known.includes(name.toLowerCase()) && !name.includes('$'));
  if (unknown) throw new FieldError('datacenters', say.unknownDatacenter(unknown, known.join(', ')));
  return definition;
}

/**
 * Prepares the fields of a definition.
 *
 * @returns {(form: Form, query: QueryDefinition) => Child}
 */
function queryFields() {
  /** What the user has chosen. Other fields depend on it. @type {Choices} */
  const chosen = {};
  return (form, query) => definitionFields(form, query, chosen);
}

/** @typedef {{ kind?: string, near?: string, hasMore?: boolean }} Choices */

/**
 * @param {Form} form
 * @param {QueryDefinition} query
 * @param {Choices} chosen
 */
function definitionFields(form, query, chosen) {
  const { Name, Template, Service, DNS } = query;
  const { Near, Failover } = Service;
  const { kind = Template.Type, near = ['', '_agent', '_ip'].includes(Near) ? Near : 'node' } = chosen;
  // If the token is hidden, show its field, because the query cannot be saved without a token.
  const hasMore = chosen.hasMore || query.Token === HIDDEN;

  return [
    choice(form, {
      name: 'kind',
      label: say.kind,
      value: kind,
      choices: { '': say.oneName, name_prefix_match: say.manyNames },
      onchange: (value) => (chosen.kind = value),
    }),
    kind === ''
      ? field(form, { name: 'name', label: say.name, value: Name, hint: say.nameHint, isCode: true, class: 'half' })
      : field(form, { name: 'name', label: say.prefix, value: Name, hint: say.prefixHint, isCode: true, class: 'half' }),
    kind !== '' && field(form, { name: 'regexp', label: say.regexp, value: Template.Regexp, hint: say.regexpHint, isCode: true, class: 'half' }),
    field(form, { name: 'service', label: say.service, value: Service.Service, hint: kind !== '' && say.expressionsHint, required: true, isCode: true, class: kind === '' ? 'half' : undefined }),
    field(form, { name: 'tags', label: say.tags, type: 'textarea', value: (Service.Tags ?? []).join('\n'), hint: say.tagsHint, isCode: true }),
    kind !== '' && checkbox('removeEmptyTags', say.removeEmptyTags, Template.RemoveEmptyTags),
    checkbox('onlyPassing', say.leaveOut, Service.OnlyPassing),
    choice(form, {
      name: 'near',
      label: say.order,
      value: near,
      choices: { '': say.random, _agent: say.nearAgent, _ip: say.nearClient, node: say.nearNode },
      onchange: (value) => (chosen.near = value),
      class: near === 'node' ? 'half' : undefined,
    }),
    near === 'node' && field(form, { name: 'node', label: say.node, value: Near.startsWith('_') ? '' : Near, required: true, isCode: true, class: 'half' }),
    field(form, { name: 'nearest', label: say.nearest, type: 'number', value: Failover.NearestN, hint: say.nearestHint, class: 'half' }),
    field(form, { name: 'datacenters', label: say.datacenters, type: 'textarea', value: datacentersOf(Failover).join('\n'), hint: say.datacentersHint, isCode: true, class: 'half' }),
    field(form, { name: 'ttl', label: say.ttl, value: DNS.TTL, hint: say.ttlHint, isCode: true }),
    hasMore
      ? rareFields(form, query)
      : h('button.quiet.more-settings', { type: 'button', onclick: () => (chosen.hasMore = true) }, say.more),
  ];
}

/**
 * Describes the fields that few queries use.
 *
 * @param {Form} form
 * @param {QueryDefinition} query
 */
function rareFields(form, { Service, Session, Token }) {
  const isHidden = Token === HIDDEN;
  return [
    field(form, { name: 'nodeMeta', label: say.nodeMeta, type: 'textarea', value: metaText(Service.NodeMeta), hint: say.pairsHint, isCode: true, class: 'half' }),
    field(form, { name: 'serviceMeta', label: say.serviceMeta, type: 'textarea', value: metaText(Service.ServiceMeta), hint: say.pairsHint, isCode: true, class: 'half' }),
    field(form, { name: 'ignored', label: say.ignoredChecks, type: 'textarea', value: (Service.IgnoreCheckIDs ?? []).join('\n'), hint: say.ignoredHint, isCode: true }),
    checkbox('connect', say.onlyMesh, Service.Connect),
    field(form, { name: 'session', label: say.session, value: Session, hint: say.sessionHint, isCode: true }),
    field(form, { name: 'token', label: say.token, type: 'password', value: isHidden ? '' : Token, hint: isHidden ? say.hiddenToken : say.tokenHint, required: isHidden, isCode: true }),
  ];
}

/**
 * @param {string} name
 * @param {string} label
 * @param {boolean} checked
 */
function checkbox(name, label, checked) {
  return h('label.check', { key: name }, h('input', { type: 'checkbox', name, checked }), h('span', label));
}
