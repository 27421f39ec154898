/** One token: what it may do, why, and what can be done with it. The id `self` stands for our own. */

import { asked } from '../../asked.js';
import { signIn } from '../../components/account.js';
import { copy, copyable } from '../../components/copy.js';
import { heading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { loaded, notice } from '../../components/state.js';
import { relativeTime } from '../../components/time.js';
import { toast } from '../../components/toast.js';
import { titleOf } from '../../components/token-title.js';
import { cached, h } from '../../dom.js';
import { parts, say } from '../../text/access.js';
import { say as policies } from '../../text/policies.js';
import { say as common } from '../../text/shell.js';
import { say as saySignIn } from '../../text/sign-in.js';
import { say as sayUsers } from '../../text/users.js';
import { secret as ownSecret } from '../../token.js';
import { card, columns } from './cards.js';
import { permissionCheck } from './check.js';
import { cloneToken, deleteToken, editToken } from './forms/token-form.js';
import { deleteUser } from './forms/user-form.js';
import { accessPage, changes } from './frame.js';
import { grantList } from './grants/grant-list.js';
import { ruleList } from './grants/rule-list.js';
import { isValidIn, sourceOf } from './grants/sources.js';
import { isAnonymous, isOwn, isSignIn } from './known-tokens.js';
import { readPolicy, strongestRules } from './rules/read.js';
import { summary } from './rules/summary.js';

/** What the agent returns instead of a secret that we may not see. */
const HIDDEN = '<hidden>';

export default accessPage((page) => {
  const { id = '' } = page.params;
  const isSelf = id === 'self';
  const watch = page.watch('/v1/acl/token/', { name: id, query: { expanded: true } });
  const users = cached(() => page.watch('/v1/acl/users'));
  const userOf = (/** @type {AclToken} */ token) => page.may('acl', '', 'read') ? users().answer?.data.find(({ AccessorID }) => AccessorID === token.AccessorID) : undefined;
  const check = permissionCheck(page);
  const rules = ruleList();
  let isSecretShown = false;

  const examined = asked(page, async (/** @type {ExpandedToken} */ token) => {
    const all = await Promise.all((token.ExpandedPolicies ?? []).map(readPolicy));
    const valid = all.filter(({ policy, rules: found }) => found && isValidIn(policy, page.datacenter));
    return { all, valid: valid.map(({ policy }) => policy), strongest: strongestRules(valid) };
  });

  /**
   * Says what a policy of the token allows.
   *
   * @param {import('./rules/read.js').ReadPolicy} [read]
   */
  function wordsOf(read) {
    if (!read?.rules) return undefined;
    const { Datacenters } = read.policy;
    return isValidIn(read.policy, page.datacenter) ? summary(read.rules, read.homes) : [say.onlyValidIn((Datacenters ?? []).join(', '))];
  }

  /** @param {ExpandedToken} token */
  function actions(token) {
    // Until the users are known, a deletion could take a user for a mere token.
    if (!users().answer && !users().error) return '';
    const user = userOf(token);
    const remove = async () => (user ? await deleteUser(page, user) && page.open('acls', 'users') : deleteToken(page, token));
    return [
      (user || !isSignIn(token)) && h('button', { type: 'button', onclick: () => editToken(page, token, watch) }, say.edit),
      menu({ name: 'token', label: say.more, class: 'square', button: icon('more') }, [
        !token.AuthMethod && action(`${say.clone}…`, () => cloneToken(page, token)),
        // The servers refuse to delete the anonymous token, and the token that sends the request.
        !isOwn(token) && !isAnonymous(token) && action(`${say.remove}…`, remove, { isDangerous: true }),
      ]),
    ];
  }

  /** @param {string} secret */
  function secretView(secret) {
    if (secret === HIDDEN) return h('span.muted', say.hiddenSecret);
    return h('span.secret',
      h('code', isSecretShown ? secret : `••••••••${secret.slice(-4)}`),
      h('button.quiet', { type: 'button', onclick: () => (isSecretShown = !isSecretShown) }, isSecretShown ? say.hide : say.show),
      h('button.quiet', {
        type: 'button',
        onclick: async (event) => {
          await copy(secret, event.currentTarget);
          toast(common.copied);
        },
      }, common.copy));
  }

  /** @param {ExpandedToken} token */
  function view(token) {
    const { latest } = examined(token);
    const all = latest?.all ?? [];
    const allowsByDefault = token.AgentACLDefaultPolicy === 'allow';
    const words = (/** @type {string} */ policyId) => wordsOf(all.find(({ policy }) => policy.ID === policyId));
    const unreadable = all.filter(({ rules: found }) => !found).map(({ policy }) => policy.Name);
    const source = (/** @type {AclPolicy} */ policy) => sourceOf(page, token, policy);
    const secret = token.SecretID === HIDDEN ? undefined : token.SecretID;
    return [
      isAnonymous(token) && h('p.lead', say.anonymousText),
      userOf(token) && token.Description !== `User ${userOf(token)?.Name}` && h('p.lead', token.Description),
      unreadable.length > 0 && notice(say.unreadable(unreadable.join(', '))),
      columns([
        card(say.permissions, isSignIn(token) && !isSelf ? h('p', say.likeUser) : grantList(page, token, words, token.ExpandedRoles ?? []), allowsByDefault && h('p.hint', say.defaultToo)),
        h('div.last', card(say.resultingRules, latest && rules(latest.strongest, source))),
      ], [
        card(say.details, pairs([
          [common.accessor, copyable(token.AccessorID)],
          [say.secret, !isAnonymous(token) && secretView(token.SecretID)],
          [say.created, relativeTime(new Date(token.CreateTime))],
          [say.expires, token.ExpirationTime ? relativeTime(new Date(token.ExpirationTime)) : say.never],
          [say.validIn, token.Local ? page.datacenter : say.everywhere],
          [say.loginWith, isSignIn(token) ? saySignIn.password : token.AuthMethod && h('a', { href: page.link('acls', 'auth-methods', token.AuthMethod) }, token.AuthMethod)],
        ])),
        card(isSelf ? policies.checkOwn : policies.checkToken, check({ policies: latest?.valid, allowsByDefault, secret, source })),
      ]),
    ];
  }

  return () => {
    const token = watch.answer?.data;
    const user = token && userOf(token);
    return [
      heading(page, {
        title: user ? sayUsers.named(user.Name) : token ? titleOf(token) : isSelf ? common.ownAccess : say.token,
        note: token && isOwn(token) && h('span.tag', say.own),
        parents: [user ? { title: parts.users, href: page.link('acls', 'users') } : { title: parts.tokens, href: page.link('acls', 'tokens') }],
        actions: token && !watch.error && changes(page, actions(token)),
      }),
      isSelf && !ownSecret() && watch.error?.status === 403 ? signedOut() : loaded(watch, view),
    ];
  };

  /** Without a token, the agent can still say what is allowed, but not why. */
  function signedOut() {
    return columns([
      h('p.lead', say.signedOut),
      h('div', h('button.primary', { type: 'button', onclick: signIn }, common.signIn)),
    ], card(policies.checkOwn, check({ policies: undefined, secret: '' })));
  }
});
