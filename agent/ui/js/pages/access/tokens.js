/** The list of tokens, with what each one may do. */

import { icon } from '../../components/icon.js';
import { matcher, search } from '../../components/search.js';
import { empty, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { tabs } from '../../components/tabs.js';
import { relativeTime } from '../../components/time.js';
import { lastDigits, titleOf } from '../../components/token-title.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { parts, say, tokenKinds } from '../../text/access.js';
import { say as common } from '../../text/shell.js';
import { createToken } from './forms/token-form.js';
import { accessList, accessPage } from './frame.js';
import { accessCell } from './grants/grant-list.js';
import { grantsOf } from './grants/grants.js';
import { policyWords } from './grants/policy-words.js';
import { MANAGEMENT, isAnonymous, isOwn, isSignIn } from './known-tokens.js';

/** The choices of the filter, with the tokens that each one shows. */
const KINDS = {
  everything: (/** @type {AclToken} */ { Policies }) => Policies?.some(({ ID }) => ID === MANAGEMENT) ?? false,
  logins: (/** @type {AclToken} */ { AuthMethod }) => Boolean(AuthMethod),
  expiring: (/** @type {AclToken} */ { ExpirationTime }) => Boolean(ExpirationTime),
};

export default accessPage((page) => {
  const list = page.watch('/v1/acl/tokens');
  const wordsOf = policyWords(page, page.watch('/v1/acl/policies'));

  const rows = table(page, {
    label: () => parts.tokens,
    key: ({ AccessorID }) => AccessorID,
    href: ({ AccessorID }) => page.link('acls', 'tokens', AccessorID),
    sort: '-created',
    columns: [
      { name: 'token', title: () => say.token, width: 'minmax(0, 2fr)', cell: nameCell, compare: (a, b) => compareNames(titleOf(a), titleOf(b)) },
      { name: 'access', title: () => say.permissions, width: 'minmax(0, 3fr)', cell: (token) => accessCell(token, wordsOf, isSignIn(token) ? say.likeUser : list.answer?.deniesByDefault ? say.nothing : say.onlyDefault), narrow: 'below' },
      { name: 'expires', title: () => say.expires, width: '8rem', cell: expiryCell, compare: byExpiry, narrow: 'hidden' },
      { name: 'created', title: () => say.created, width: '8rem', cell: ({ CreateTime }) => relativeTime(new Date(CreateTime)), compare: (a, b) => a.CreateIndex - b.CreateIndex, narrow: 'side' },
      { name: 'id', title: () => common.accessor, width: '7rem', cell: ({ AccessorID }) => h('code', { title: AccessorID }, lastDigits(AccessorID)), narrow: 'hidden' },
    ],
  });

  const found = cached((/** @type {AclToken[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((token) => matches(token.Description, token.AccessorID, token.AuthMethod,
      ...grantsOf(token).map(({ name }) => name)));
  });
  const selected = cached((/** @type {AclToken[]} */ all, /** @type {string} */ kind) =>
    (kind in tokenKinds ? all.filter(KINDS[/** @type {keyof typeof KINDS} */ (kind)]) : all));
  const counted = cached((/** @type {AclToken[]} */ all) =>
    /** @type {(keyof typeof KINDS)[]} */ (Object.keys(KINDS)).map((value) => ({ value, count: all.filter(KINDS[value]).length })));

  return () => accessList(page, {
    part: 'tokens',
    list,
    actions: h('button.primary', { type: 'button', onclick: () => createToken(page) }, icon('plus'), say.createToken),
  }, loaded(list, (all) => {
    const matching = found(all, page.state('q'));
    const shown = selected(matching, page.state('kind'));
    return [
      h('div.filters', search(page, say.searchTokens), tabs(page, 'kind', say.filterTokens, [
        { value: '', title: common.all, count: matching.length },
        ...counted(matching).map(({ value, count }) => ({ value, count, title: tokenKinds[value] })),
      ])),
      shown.length > 0 ? rows(shown) : empty(say.noMatches, '', h('a.button', { href: page.linkTo({ q: '', kind: '' }) }, say.showAll)),
    ];
  }));
});

/** @param {AclToken} token */
function nameCell(token) {
  const note = isOwn(token) ? say.own : isAnonymous(token) ? say.anonymous : isSignIn(token) ? say.signIn : token.AuthMethod;
  return [h('span', { title: token.Description }, titleOf(token)), note && h('small', note)];
}

/** @param {AclToken} token */
function expiryCell({ ExpirationTime }) {
  return ExpirationTime ? relativeTime(new Date(ExpirationTime)) : h('span.muted', say.never);
}

/**
 * Tokens that never expire are last.
 *
 * @param {AclToken} a
 * @param {AclToken} b
 */
function byExpiry(a, b) {
  const time = (/** @type {AclToken} */ { ExpirationTime }) => (ExpirationTime ? Date.parse(ExpirationTime) : Infinity);
  return time(a) === time(b) ? 0 : time(a) - time(b);
}
