/**
 * Policies that the user is editing. See `unsaved.js`.
 */

import { unsavedMap } from '../../../unsaved.js';

/**
 * @typedef {object} Draft
 * @property {string} name
 * @property {string} description
 * @property {string} rules
 * @property {string} datacenters separated by commas; empty for all
 * @property {AclPolicy | undefined} known the policy that the user has seen; `undefined` for a new one
 */

/** @type {Map<string, Draft>} */
const drafts = unsavedMap(isChanged);

/**
 * @param {import('../../../page.js').Page} page
 * @param {string} id empty for a new policy
 */
export function draftOf(page, id) {
  return drafts.get(`${page.datacenter} ${id}`);
}

/**
 * Begins to edit a policy, or to create one with the content of another.
 *
 * @param {import('../../../page.js').Page} page
 * @param {string} id empty for a new policy
 * @param {AclPolicy} [from]
 * @returns {Draft}
 */
export function beginDraft(page, id, from) {
  const draft = {
    name: id === '' ? '' : from?.Name ?? '',
    description: from?.Description ?? '',
    rules: (from?.Rules ?? '').replaceAll('\r\n', '\n'),
    datacenters: (from?.Datacenters ?? []).join(', '),
    known: id === '' ? undefined : from,
  };
  drafts.set(`${page.datacenter} ${id}`, draft);
  return draft;
}

/**
 * @param {import('../../../page.js').Page} page
 * @param {string} id
 */
export function dropDraft(page, id) {
  drafts.delete(`${page.datacenter} ${id}`);
}

/** @param {Draft} draft */
export function isChanged({ name, description, rules, datacenters, known }) {
  if (!known) return name !== '' || rules !== '';
  return name !== known.Name || description !== known.Description
    || rules !== known.Rules.replaceAll('\r\n', '\n') || datacenters !== (known.Datacenters ?? []).join(', ');
}
