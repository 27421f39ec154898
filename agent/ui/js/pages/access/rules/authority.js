/**
 * Combines the policies of a token and decides what they allow, as the servers do
 * (`lib/model/src/acl/authority.rs`). The browser tests compare the decisions with those of an agent.
 */

import { LEVELS, PLAIN } from './parse.js';

/** @typedef {import('./parse.js').Rule} Rule */
/** @typedef {import('./parse.js').Resource} Resource */

/**
 * What a request does with an object. `write-prefix` changes all keys that begin with a name.
 *
 * @typedef {'read' | 'list' | 'write' | 'write-prefix'} Access
 */

/**
 * A rule that counts, because no policy of the token has a stronger one for the same names.
 *
 * @template Policy
 * @typedef {object} Effective
 * @property {Rule} rule
 * @property {Policy} policy the one that contains the rule
 * @property {Rule} written the rule in the policy. It differs from `rule` only if `rule` is for
 *   intentions and follows from a rule for services
 */

/** @template Policy */
export class Authority {
  /**
   * @param {{ policy: Policy, rules: Rule[] }[]} policies
   * @param {boolean} allowsByDefault whether everything without a rule is allowed
   */
  constructor(policies, allowsByDefault) {
    this.allowsByDefault = allowsByDefault;
    /** @type {Map<string, Effective<Policy>>} */
    const merged = new Map();
    for (const { policy, rules } of policies) {
      for (const rule of rules) {
        const known = merged.get(keyOf(rule));
        const isStronger = !known || LEVELS.indexOf(rule.level) > LEVELS.indexOf(known.rule.level);
        if (isStronger) merged.set(keyOf(rule), { rule, policy, written: rule });
      }
    }
    /** The rules that policies contain. */
    this.written = [...merged.values()];
    // A token that may read a service may also read its intentions.
    for (const { rule, policy, written } of this.written) {
      if (rule.resource !== 'service') continue;
      /** @type {Rule} */
      const derived = { ...rule, resource: 'intention', level: rule.level === 'deny' ? 'deny' : 'read' };
      if (!merged.has(keyOf(derived))) merged.set(keyOf(derived), { rule: derived, policy, written });
    }
    this.all = [...merged.values()];
  }

  /**
   * Whether an access is allowed, and which rule decides. If there is no rule, the default policy
   * decides.
   *
   * @param {Resource} resource
   * @param {Access} access
   * @param {string} name empty if the resource has no names
   * @returns {{ isAllowed: boolean, by: Effective<Policy> | undefined }}
   */
  decide(resource, access, name) {
    const by = this.#rule(resource, access, name);
    // The default policy never allows to manage tokens.
    return { by, isAllowed: by ? allows(by, access) : this.allowsByDefault && resource !== 'acl' };
  }

  /**
   * @param {Resource} resource
   * @param {Access} access
   * @param {string} name
   */
  #rule(resource, access, name) {
    if (access === 'write-prefix') return this.#below(resource, access, name);
    if (resource === 'mesh' || resource === 'peering') return this.#find(resource, '') ?? this.#find('operator', '');
    if (resource === 'intention' && name === '*') {
      if (access !== 'read') return this.#below(resource, access, '');
      const rules = this.#sorted(resource, '');
      return rules.find((found) => allows(found, access)) ?? rules[0];
    }
    return this.#find(resource, name);
  }

  /**
   * Returns the rule for this name, or else the one with the longest prefix of it.
   *
   * @param {Resource} resource
   * @param {string} name
   */
  #find(resource, name) {
    const exact = this.all.find(({ rule }) => rule.resource === resource && !rule.isPrefix && rule.name === name);
    return exact ?? this.#covering(resource, name);
  }

  /**
   * @param {Resource} resource
   * @param {string} name
   */
  #covering(resource, name) {
    /** @type {Effective<Policy> | undefined} */
    let longest;
    for (const found of this.all) {
      const { rule } = found;
      const covers = rule.resource === resource && rule.isPrefix && name.startsWith(rule.name);
      if (covers && (!longest || rule.name.length > longest.rule.name.length)) longest = found;
    }
    return longest;
  }

  /**
   * Returns the rule that decides about all names that begin with a prefix: the first one that denies
   * the access to some of them, or else the one for the prefix.
   *
   * @param {Resource} resource
   * @param {Access} access
   * @param {string} prefix
   */
  #below(resource, access, prefix) {
    return this.#sorted(resource, prefix).find((found) => !allows(found, access)) ?? this.#covering(resource, prefix);
  }

  /**
   * Returns the rules whose name begins with a prefix.
   *
   * @param {Resource} resource
   * @param {string} prefix
   */
  #sorted(resource, prefix) {
    const rules = this.all.filter(({ rule }) => rule.resource === resource && rule.name.startsWith(prefix));
    return rules.toSorted((a, b) => compare(a.rule.name, b.rule.name) || Number(a.rule.isPrefix) - Number(b.rule.isPrefix));
  }
}

/** @param {Rule} rule */
function keyOf({ resource, isPrefix, name }) {
  return `${resource} ${isPrefix} ${name}`;
}

/**
 * @param {{ rule: Rule }} found
 * @param {Access} access
 */
function allows({ rule: { level } }, access) {
  if (level === 'write' || level === 'deny') return level === 'write';
  return access === 'read' || (access === 'list' && level === 'list');
}

/**
 * @param {string} a
 * @param {string} b
 */
function compare(a, b) {
  return a < b ? -1 : Number(a > b);
}

/**
 * Writes a rule in HCL.
 *
 * @param {Rule} rule
 */
export function ruleText({ resource, isPrefix, name, level }) {
  if (PLAIN.some((plain) => plain === resource)) return `${resource} = "${level}"`;
  const [block, setting] = resource === 'intention' ? ['service', 'intentions'] : [resource, 'policy'];
  return `${block}${isPrefix ? '_prefix' : ''} ${JSON.stringify(name)} { ${setting} = "${level}" }`;
}
