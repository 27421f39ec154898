/** Says in words what rules allow. */

import { say } from '../../../text/rules.js';
import { PLAIN } from './read.js';

/**
 * The summary says "everything" only if there are rules for all these resources. The other
 * resources follow the rule for `operator` if they have no rules.
 */
const ALL = ['acl', 'keyring', 'operator', 'agent', 'event', 'key', 'node', 'query', 'service', 'session'];
/** Order in which the levels are described. */
const ORDER = /** @type {const} */ (['write', 'list', 'read', 'deny']);
/** Number of names that a phrase mentions. */
const NAMES_MAX = 5;

/**
 * Returns phrases such as `Change keys app/*`; none if the rules allow nothing.
 *
 * @param {PolicyRule[]} rules
 * @param {string[]} [homes] the namespaces that the rules mark with `home = true`
 * @returns {string[]}
 */
export function summary(rules, homes = []) {
  const outside = rules.filter(({ Namespace }) => Namespace === undefined);
  const level = ['write', 'read'].find((wanted) => ALL.every((resource) =>
    outside.some((rule) => rule.Resource === resource && rule.Level === wanted && isWhole(rule))));
  // "Everything" includes the rules of its level for all namespaces, but not those for some.
  const rest = rules.filter((rule) => rule.Level !== level || (rule.Namespace ?? '') !== '');
  const blocks = Map.groupBy(rest, ({ Namespace, NamespacePrefix }) => (Namespace ?? '') + (NamespacePrefix ? '*' : ''));
  return [
    ...level ? [level === 'write' ? say.everything : say.readEverything] : [],
    ...[...blocks].flatMap(([names, inside]) => phrases(inside).map((text) => (names ? say.inNamespace(text, names) : text))),
    ...homes.map((name) => say.home(name)),
  ];
}

/** @param {PolicyRule[]} rules */
function phrases(rules) {
  return ORDER.flatMap((level) => {
    const groups = Map.groupBy(rules.filter((rule) => rule.Level === level), ({ Resource }) => Resource);
    return [...groups].map(([resource, group]) => phrase(`${resource} ${level}`, group));
  });
}

/**
 * @param {string} name
 * @param {PolicyRule[]} rules rules with the same resource and level
 */
function phrase(name, rules) {
  const words = say[/** @type {keyof typeof say} */ (name)];
  const [forAll = '', forSome = forAll, forOne = forSome] = Array.isArray(words) ? words : [name];
  if (rules.some(isWhole)) return forAll;
  const [first] = rules;
  if (first && rules.length === 1 && !first.Prefix) return `${forOne} ${first.Name}`;
  const names = rules.slice(0, NAMES_MAX).map((rule) => `${rule.Name}${rule.Prefix ? '*' : ''}`);
  return `${forSome} ${names.join(', ')}${rules.length > NAMES_MAX ? ` +${rules.length - NAMES_MAX}` : ''}`;
}

/**
 * Whether a rule is for all objects of its resource.
 *
 * @param {PolicyRule} rule
 */
function isWhole({ Resource, Prefix, Name }) {
  return Name === '' && (Prefix || PLAIN.includes(Resource));
}
