/** Changes the tags, weights and metadata of an instance. */

import { unless } from '../../api.js';
import { askEdit, versionOf } from '../../components/edit.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { managerOf } from './actions.js';
import { labelFields, readLabels } from './fields.js';
import { nameOf } from './names.js';

/**
 * Registers the instance again, without changes to its other settings. The checks stay, because the
 * registration does not mention them.
 *
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 */
export async function editInstance(page, instance, watch) {
  const { Node: { Node }, Service: { ID } } = instance;
  const isInCatalog = managerOf(page, instance) === 'catalog';
  const isDone = await askEdit(page, isInCatalog ? catalogVersion(page, Node, ID) : agentVersion(page, ID), {
    title: say.editTitle(nameOf(instance)),
    shownPart: ({ Tags, Meta, Weights }) => ({ Tags, Meta, Weights }),
    fields: (form, known) => [labelFields(form, known), h('p.hint', say.editLasts)],
    submit: (values, write, known) => write(async (current, query) => {
      const changed = { ...current, ...readLabels(values, current) };
      if (isInCatalog) return page.put('/v1/catalog/register', { query, body: { Node, SkipNodeUpdate: true, Service: changed } });
      const { Service: Name, ...settings } = changed;
      return page.put('/v1/agent/service/register', { query, body: { ...settings, Name } });
    }, readLabels(values, known)),
  });
  if (isDone) {
    toast(common.saved(nameOf(instance)));
    watch.refresh();
  }
}

/**
 * Returns the function that reads an instance without an agent.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} node
 * @param {string} id
 */
export function catalogVersion(page, node, id) {
  return versionOf(page, '/v1/internal/ui/node/', { name: node }, (found) => found?.Services.find(({ ID }) => ID.toLowerCase() === id.toLowerCase()));
}

/**
 * Returns the function that reads an instance from our agent, because the catalog can be out of date.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} id
 * @returns {() => Promise<import('../../components/edit.js').Version<NodeService>>}
 */
export function agentVersion(page, id) {
  return async () => {
    const found = await unless([404], page.get('/v1/agent/service/', { name: id }));
    if (!found) return { value: undefined, condition: { 'if-hash': '' } };
    const { ContentHash, Datacenter: _, ...value } = found;
    return { value, condition: { 'if-hash': ContentHash } };
  };
}
