/**
 * Reads the rules of a policy, in HCL or as the equivalent JSON, as the servers do
 * (`lib/model/src/acl/rules.rs`).
 *
 * The API returns rules only as the text that a user has written. With this parser, pages can say in
 * words what a policy allows, and which rule decides.
 */

import { scan, unquote } from './scan.js';

/** What a rule allows, from the weakest to the strongest. `list` only exists for keys. */
export const LEVELS = /** @type {const} */ (['read', 'list', 'write', 'deny']);

/** Resources without names, with rules such as `operator = "read"`. */
export const PLAIN = /** @type {const} */ (['acl', 'keyring', 'mesh', 'operator', 'peering']);
/** Resources with names, with rules such as `key "a" { policy = "read" }`. */
export const NAMED = /** @type {const} */ (['agent', 'event', 'key', 'node', 'query', 'service', 'session']);

/** Maximum nesting depth of objects and lists, as on the servers. */
const DEPTH_MAX = 64;

/** @typedef {typeof LEVELS[number]} Level */
/** @typedef {typeof PLAIN[number] | typeof NAMED[number] | 'intention'} Resource */

/**
 * @typedef {object} Rule
 * @property {Resource} resource
 * @property {boolean} isPrefix whether the rule is for all names that begin with `name`
 * @property {string} name empty if the resource has no names
 * @property {Level} level
 */

/**
 * @typedef {object} Parsed
 * @property {Rule[]} rules
 * @property {{ name: string, at: number }[]} unknown rules that the servers ignore, such as misspelled
 *   ones, with their positions in the text
 */

/** @typedef {{ key: string, at: number, value: Value }} Member */
/** @typedef {string | boolean | null | Value[] | { members: Member[] }} Value */

/** The text is not valid. */
export class RulesProblem extends Error {
  /** @param {number} at position of the problem in the text */
  constructor(at) {
    super(`invalid rules at position ${at}`);
    this.at = at;
  }
}

/**
 * Positions in the result are those in the text with `\n` at the end of each line.
 *
 * @param {string} text
 * @returns {Parsed}
 */
export function parseRules(text) {
  /** @type {Parsed} */
  const parsed = { rules: [], unknown: [] };
  for (const member of new Reader(text.replaceAll('\r\n', '\n')).all()) add(parsed, member);
  return parsed;
}

/** Reads the structure of the text. Repeated keys are kept, so that no `deny` gets lost. */
class Reader {
  /** @param {string} text */
  constructor(text) {
    this.isJson = text.trimStart().startsWith('{');
    this.tokens = scan(text);
    /** @type {import('./scan.js').Token} */
    this.end = { kind: 'wrong', text: '', at: text.length };
    this.next = this.end;
    this.take();
  }

  /** Returns the next token, and moves on. */
  take() {
    const taken = this.next;
    do this.next = this.tokens.next().value ?? this.end;
    while (this.next.kind === 'comment');
    return taken;
  }

  /** @param {string} sign */
  takeSign(sign) {
    const isNext = this.next.kind === 'sign' && this.next.text === sign;
    if (isNext) this.take();
    return isNext;
  }

  /** @returns {Member[]} */
  all() {
    if (this.isJson) this.take();
    const members = this.members(0);
    if (this.isJson && !this.takeSign('}')) throw new RulesProblem(this.next.at);
    if (this.next !== this.end) throw new RulesProblem(this.next.at);
    return members;
  }

  /** @param {number} depth */
  members(depth) {
    if (depth > DEPTH_MAX) throw new RulesProblem(this.next.at);
    const members = [];
    while (this.next.kind === 'word' || this.next.kind === 'text') {
      members.push(this.member(depth));
      this.takeSign(',');
    }
    return members;
  }

  /**
   * @param {number} depth
   * @returns {Member}
   */
  member(depth) {
    const { at } = this.next;
    const key = this.name();
    if (this.takeSign(this.isJson ? ':' : '=')) return { key, at, value: this.value(depth + 1) };
    // A block with a label, such as `key "a" { … }`, is the same as `key { "a" { … } }`.
    const value = this.next.kind === 'sign' ? this.value(depth + 1) : { members: [this.member(depth + 1)] };
    if (typeof value !== 'object' || value === null || Array.isArray(value)) throw new RulesProblem(at);
    return { key, at, value };
  }

  name() {
    const { kind, text, at } = this.take();
    if (kind !== 'word' && kind !== 'text') throw new RulesProblem(at);
    return kind === 'text' ? unquote(text) : text;
  }

  /**
   * @param {number} depth
   * @returns {Value}
   */
  value(depth) {
    const { kind, text, at } = this.take();
    if (kind === 'text') return unquote(text);
    if (kind === 'number' || kind === 'heredoc') return text;
    if (kind === 'word' && (text === 'true' || text === 'false')) return text === 'true';
    if (kind === 'word' && text === 'null' && this.isJson) return null;
    if (kind === 'sign' && text === '{') {
      const members = this.members(depth);
      if (this.takeSign('}')) return { members };
    } else if (kind === 'sign' && text === '[') {
      return this.list(depth);
    }
    throw new RulesProblem(kind === 'sign' && text === '{' ? this.next.at : at);
  }

  /** @param {number} depth */
  list(depth) {
    if (depth > DEPTH_MAX) throw new RulesProblem(this.next.at);
    const items = [];
    while (!this.takeSign(']')) {
      if (!this.takeSign(',')) items.push(this.value(depth + 1));
    }
    return items;
  }
}

/**
 * @param {Parsed} parsed
 * @param {Member} member
 */
function add({ rules, unknown }, { key, at, value }) {
  const rule = key.toLowerCase();
  const plain = PLAIN.find((resource) => resource === rule);
  if (plain) {
    // If a setting is given twice, the last value counts. An empty value is the same as no rule.
    const earlier = rules.findIndex((known) => known.resource === plain);
    if (earlier >= 0) rules.splice(earlier, 1);
    if (value === '' || value === null) return;
    rules.push({ resource: plain, isPrefix: false, name: '', level: levelOf(value, at) });
    return;
  }
  const resource = NAMED.find((name) => name === rule.replace(/_prefix$/, ''));
  if (!resource) {
    unknown.push({ name: key, at });
    return;
  }
  if (value === null) return;
  const isPrefix = rule.endsWith('_prefix');
  for (const { key: name, at: place, value: blocks } of objects(value, at)) {
    // Tools that convert HCL to JSON also write single blocks as a list.
    for (const block of Array.isArray(blocks) ? blocks : [blocks]) {
      const settings = objects(block, place);
      const setting = (/** @type {string} */ wanted) => settings.findLast((one) => one.key.toLowerCase() === wanted);
      const { value: policy = '', at: line = place } = setting('policy') ?? {};
      rules.push({ resource, isPrefix, name, level: levelOf(policy, line, resource === 'key') });
      const intentions = setting('intentions');
      if (resource === 'service' && intentions?.value) {
        rules.push({ resource: 'intention', isPrefix, name, level: levelOf(intentions.value, intentions.at) });
      }
    }
  }
}

/**
 * Returns the members of an object, or of all objects of a list.
 *
 * @param {Value} value
 * @param {number} at
 * @returns {Member[]}
 */
function objects(value, at) {
  if (Array.isArray(value)) return value.flatMap((item) => objects(item, at));
  if (typeof value !== 'object' || value === null) throw new RulesProblem(at);
  return value.members;
}

/**
 * @param {Value} value
 * @param {number} at
 * @param {boolean} [mayList]
 * @returns {Level}
 */
function levelOf(value, at, mayList = false) {
  const level = LEVELS.find((word) => typeof value === 'string' && word === value.toLowerCase());
  if (!level || (level === 'list' && !mayList)) throw new RulesProblem(at);
  return level;
}
