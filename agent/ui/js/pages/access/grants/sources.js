/** Explains which policies, roles and identities give a token its permissions. */

import { h } from '../../../dom.js';
import { say } from '../../../text/access.js';
import { grantText, grantsOf } from './grants.js';

/** Templates of the policies that the servers make for identities. */
const TEMPLATES = new Map([['service', 'builtin/service'], ['node', 'builtin/node']]);

/** @typedef {import('../../../page.js').Page} Page */

/**
 * Whether a policy is valid in a datacenter.
 *
 * @param {AclPolicy} policy
 * @param {string} datacenter
 */
export function isValidIn({ Datacenters }, datacenter) {
  return !Datacenters || Datacenters.length === 0 || Datacenters.some((name) => name.toLowerCase() === datacenter.toLowerCase());
}

/**
 * Names a policy of a token and the roles that give it to the token, each as an element.
 *
 * @param {Page} page
 * @param {ExpandedToken} token
 * @param {AclPolicy} policy
 * @returns {Child}
 */
export function sourceOf(page, token, policy) {
  const own = grantsOf(token).find((grant) => gives(grant, policy));
  const roles = (token.ExpandedRoles ?? []).filter((role) => grantsOf(role).some((grant) => gives(grant, policy)));
  const grant = own ?? roles.flatMap(grantsOf).find((one) => gives(one, policy));
  const name = grant?.kind === 'policy' || !grant
    ? h('a', { href: page.link('acls', 'policies', policy.ID) }, policy.Name)
    : h('span', grantText(grant));
  return [
    name,
    !own && roles.length > 0 && [' ', h('span.muted', say.through), roles.map(({ ID, Name }) =>
      [' ', h('a', { href: page.link('acls', 'roles', ID) }, Name)])],
  ];
}

/**
 * Whether a token has a policy because of this grant. The servers create policies for identities
 * and templates. The description of such a policy ends with the name of the template, and its rules
 * contain the name of the service or node.
 *
 * @param {import('./grants.js').Grant} grant
 * @param {AclPolicy} policy
 */
function gives({ kind, id, name }, policy) {
  if (kind === 'policy') return id === policy.ID;
  return policy.Description.endsWith(`: ${TEMPLATES.get(kind) ?? kind}`)
    && (name === '' || policy.Rules.includes(JSON.stringify(name)));
}
