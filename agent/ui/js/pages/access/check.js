/**
 * Checks whether a token has a permission, and shows which rule decides.
 *
 * The agent answers both. It explains what the texts of policies allow, and it checks a token if the
 * page knows its secret.
 */

import { post } from '../../api.js';
import { asked, followed } from '../../asked.js';
import { copyable } from '../../components/copy.js';
import { icon } from '../../components/icon.js';
import { pairs } from '../../components/pairs.js';
import { h } from '../../dom.js';
import { DEFAULT_NAMESPACE, homeOf, namespaceNames, namespaceTitle } from '../../namespaces.js';
import { accesses as accessTexts, resources, say } from '../../text/policies.js';
import { say as common } from '../../text/shell.js';
import { colored } from './rules/colors.js';
import { PLAIN, ruleText } from './rules/read.js';

/** Pause while typing after which the agent is asked, in milliseconds. */
const PAUSE = 250;

/** @typedef {keyof typeof accessTexts} Access */
/** @typedef {keyof typeof resources} Resource */

/**
 * @template Policy
 * @typedef {object} Examined
 * @property {Policy[] | undefined} policies `undefined` if they are unknown
 * @property {boolean} [allowsByDefault] whether everything without a rule is allowed
 * @property {string | undefined} [secret] of the token that the agent examines; empty for the one of the
 *   user, `undefined` if there is no such token
 * @property {(policy: Policy) => Child} [source] names a policy
 */

/**
 * Prepares the form. Returns the function that describes the form and its answer.
 *
 * @param {import('../../page.js').Page} page
 * @returns {<Policy extends { Rules: string }>(examined: Examined<Policy>) => Child}
 */
export function permissionCheck(page) {
  /** @type {Resource} */
  let resource = 'key';
  /** @type {Access} */
  let access = 'read';
  let name = '';
  /** The namespace that the user has chosen. */
  let chosen = '';
  let namespace = page.selectedNamespace;
  const home = asked(page, async (/** @type {string | undefined} */ secret) => (secret === undefined ? DEFAULT_NAMESPACE : homeOf(page.query({}).dc, secret || undefined)));

  const answerTo = followed(page, async (/** @type {string} */ json) => {
    /** @type {{ question: PermissionQuestion, ns: string | undefined, secret?: string, Policies?: string[], DefaultAllow: boolean }} */
    const { question, ns, secret, Policies, DefaultAllow } = JSON.parse(json);
    const [explained, checked] = await Promise.all([
      Policies && post('/v1/internal/acl/explain', { body: { ...question, Namespace: ns, Policies, DefaultAllow }, query: { ns: DEFAULT_NAMESPACE } }),
      // If this fails, the explanation is the answer.
      secret === undefined ? undefined
        : post('/v1/internal/acl/authorize', { body: [question], query: page.query({ query: { ns: ns ?? DEFAULT_NAMESPACE } }), token: secret || undefined }).catch(() => undefined),
    ]);
    const isAllowed = checked?.data[0]?.Allow ?? explained?.data.Allow;
    // If the token has other permissions, it has other rules. Then ours do not explain the decision.
    return { isAllowed, why: explained?.data.Allow === isAllowed ? explained?.data : undefined };
  }, PAUSE);

  /** Returns the namespace of the question; `undefined` for rules outside a block `namespace`. */
  const block = () => (namespace !== DEFAULT_NAMESPACE && isInNamespaces(resource) ? namespace : undefined);

  /**
   * @template {{ Rules: string }} Policy
   * @param {Examined<Policy>} examined
   */
  function result({ policies, allowsByDefault = false, secret, source }) {
    const hasName = hasNames(resource);
    if (hasName && name === '' && access !== 'write-prefix') return h('p.hint', say.checkHint);
    const question = { Resource: resource, Access: access, Segment: hasName ? name : '' };
    const Policies = policies?.map(({ Rules }) => Rules);
    const { isAllowed, why } = answerTo(JSON.stringify({ question, ns: block(), secret, Policies, DefaultAllow: allowsByDefault })).data ?? {};
    if (isAllowed === undefined) return '';
    const policy = why?.Rule ? policies?.[why.Policy] : undefined;
    return [
      h('p.verdict', { class: isAllowed ? 'passing' : 'critical' }, icon(isAllowed ? 'passing' : 'critical'),
        h('strong', isAllowed ? say.allowed : say.denied)),
      why && pairs([
        [say.rule, why.Rule ? h('code', colored(why.Rule)) : noRule(allowsByDefault)],
        [say.policy, policy && source?.(policy)],
        [say.missingRule, !isAllowed && mayHelp(why.Rule) && copyable(ruleFor())],
      ]),
    ];
  }

  /**
   * Whether one more rule would allow the access. A rule for the exact name takes precedence over a
   * rule for a prefix. But among rules for the same name, `deny` always wins.
   *
   * @param {string} rule the one that decides; empty if there is none
   */
  function mayHelp(rule) {
    return !rule.includes('= "deny"') || (rule.includes(`${resource}_prefix "`) && access !== 'write-prefix');
  }

  /** @param {boolean} allowsByDefault */
  function noRule(allowsByDefault) {
    return allowsByDefault && resource === 'acl' ? say.noAclRule : say.noRule(allowsByDefault);
  }

  function ruleFor() {
    const Level = access === 'write-prefix' ? 'write' : access;
    return ruleText({ Resource: resource, Prefix: access === 'write-prefix', Name: name, Level, Namespace: block() });
  }

  /** @param {{ secret?: string | undefined }} examined */
  function startNamespace({ secret }) {
    return page.selectedNamespace === DEFAULT_NAMESPACE ? home(secret).data ?? DEFAULT_NAMESPACE : page.selectedNamespace;
  }

  /** @type {ReturnType<typeof permissionCheck>} */
  const view = (examined) => h('div.permission-check', { role: 'group', 'aria-label': say.check },
    h('div.question',
      h('select', {
        'aria-label': say.access,
        value: access,
        onchange: (event) => (access = /** @type {Access} */ (event.currentTarget.value)),
      }, accesses(resource).map((value) => h('option', { key: value, value }, accessTexts[value]))),
      h('select', {
        'aria-label': say.resource,
        value: resource,
        onchange: (event) => {
          resource = /** @type {Resource} */ (event.currentTarget.value);
          if (!accesses(resource).includes(access)) access = 'read';
        },
      }, Object.entries(resources).map(([value, title]) => h('option', { value }, title))),
      hasNames(resource) && h('input.code', {
        key: 'name',
        'aria-label': say.name,
        placeholder: resource === 'key' ? 'app/config' : resource === 'znode' ? '/app/locks' : resource.startsWith('appconfig') ? 'shop/db.yml' : say.name,
        value: name,
        spellcheck: 'false',
        autocomplete: 'off',
        autocapitalize: 'off',
        oninput: (event) => (name = event.currentTarget.value),
        // The question may be part of a form, which Enter would submit.
        onkeydown: (event) => event.key === 'Enter' && event.preventDefault(),
      }),
      isInNamespaces(resource) && namespaceNames().length > 1 && h('select', {
        key: 'namespace',
        'aria-label': common.namespace,
        title: common.namespace,
        value: namespace,
        onchange: (event) => (chosen = event.currentTarget.value),
      }, namespaceNames().map((value) => h('option', { key: value, value }, namespaceTitle(value))))),
    h('div.answer', { role: 'status' }, result(examined)));

  return (examined) => {
    namespace = chosen || startNamespace(examined);
    return view(examined);
  };
}

/** @param {Resource} resource */
function hasNames(resource) {
  return !PLAIN.includes(resource);
}

/** @param {Resource} resource */
function isInNamespaces(resource) {
  return /^(?:key|service|node|session|query|znode|appconfig\w*)$/.test(resource);
}

/**
 * @param {Resource} resource
 * @returns {Access[]}
 */
function accesses(resource) {
  return resource === 'key' ? ['read', 'list', 'write', 'write-prefix'] : ['read', 'write'];
}
