/** The rules of policies. The API returns them as the text that a user has written, so the agent reads it for us. */

import { post } from '../../../api.js';

/** What a rule allows, from the weakest to the strongest. `list` only exists for keys. */
const LEVELS = ['read', 'list', 'write', 'deny'];

/** Resources without names, with rules such as `operator = "read"`. */
export const PLAIN = ['acl', 'keyring', 'mesh', 'operator', 'peering'];

/**
 * A policy with its rules, and the namespaces that it marks with `home = true`. `rules` is `undefined` if they cannot be read.
 *
 * @typedef {{ policy: AclPolicy, rules: PolicyRule[] | undefined, homes?: string[] }} ReadPolicy
 */

/**
 * @param {string} text
 * @param {true} [stored] whether the text is that of an existing policy, for which the rules are less strict
 */
export async function checkRules(text, stored) {
  return (await post('/v1/internal/acl/check', { query: { stored }, body: text })).data;
}

/**
 * @param {AclPolicy} policy
 * @returns {Promise<ReadPolicy>}
 */
export async function readPolicy(policy) {
  const { Problems, Rules, Homes } = await checkRules(policy.Rules, true);
  return { policy, rules: Problems.length > 0 ? undefined : Rules, homes: Homes };
}

/**
 * Returns the rules that count, because no policy has a stronger one for the same objects.
 *
 * @param {ReadPolicy[]} policies
 */
export function strongestRules(policies) {
  const all = policies.flatMap(({ policy, rules = [] }) => rules.map((rule) => ({ policy, rule })));
  return [...Map.groupBy(all, ({ rule }) => ruleText({ ...rule, Level: 'read' })).values()].map((same) =>
    same.reduce((a, b) => (LEVELS.indexOf(b.rule.Level) > LEVELS.indexOf(a.rule.Level) ? b : a)));
}

/**
 * Writes a rule in HCL.
 *
 * @param {PolicyRule} rule
 * @returns {string}
 */
export function ruleText({ Namespace, NamespacePrefix, ...rule }) {
  const { Resource, Prefix, Name, Level } = rule;
  if (Namespace !== undefined) return `namespace${NamespacePrefix ? '_prefix' : ''} ${JSON.stringify(Namespace)} { ${ruleText(rule)} }`;
  if (PLAIN.includes(Resource)) return `${Resource} = "${Level}"`;
  const [block, setting] = Resource === 'intention' ? ['service', 'intentions'] : [Resource, 'policy'];
  return `${block}${Prefix ? '_prefix' : ''} ${JSON.stringify(Name)} { ${setting} = "${Level}" }`;
}
