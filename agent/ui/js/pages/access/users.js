/** The list of users. A user's permissions are shown on the page of its token. */

import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { matcher, search } from '../../components/search.js';
import { empty, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { parts, say as access } from '../../text/access.js';
import { say } from '../../text/users.js';
import { createUser, deleteUser, editUser } from './forms/user-form.js';
import { accessList, accessPage } from './frame.js';
import { accessCell } from './grants/grant-list.js';
import { grantsOf } from './grants/grants.js';
import { policyWords } from './grants/policy-words.js';
import { isOwn } from './known-tokens.js';

export default accessPage((page) => {
  const list = page.watch('/v1/acl/users');
  const wordsOf = policyWords(page, page.watch('/v1/acl/policies'));

  const rows = table(page, {
    label: () => parts.users,
    key: (/** @type {AclUser} */ user) => user.AccessorID,
    href: (user) => page.link('acls', 'tokens', user.AccessorID),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.user, width: 'minmax(0, 1fr)', cell: (user) => h('span', { title: user.Name }, user.Name), compare: (a, b) => compareNames(a.Name, b.Name) },
      { name: 'allows', title: () => access.allows, width: 'minmax(0, 2fr)', cell: (user) => accessCell(user, wordsOf, access.nothing), narrow: 'below' },
      { name: 'description', title: () => access.description, width: 'minmax(0, 1fr)', cell: (user) => h('span.muted', { title: user.Description }, user.Description), narrow: 'hidden' },
    ],
    actions: (user) => page.may('acl') && menu({ name: user.AccessorID, label: say.actionsFor(user.Name), class: 'quiet square', button: icon('more') }, [
      action(`${access.edit}…`, () => editUser(page, user)),
      // The servers refuse to delete the user who sends the request.
      !isOwn(user) && action(`${access.remove}…`, () => deleteUser(page, user), { isDangerous: true }),
    ]),
  });

  const found = cached((/** @type {AclUser[]} */ users, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return users.filter((user) => matches(user.Name, user.Description, ...grantsOf(user).map((grant) => grant.name)));
  });

  /** @param {AclUser[]} users */
  function view(users) {
    const shown = found(users, page.state('q'));
    return users.length === 0
      ? empty(say.none, say.noneText)
      : [h('div.filters', search(page, say.search)), shown.length > 0 ? rows(shown) : empty(access.noMatches)];
  }

  return () => accessList(page, {
    part: 'users',
    list,
    actions: h('button.primary', { type: 'button', onclick: () => createUser(page) }, icon('plus'), say.create),
  }, loaded(list, view));
});
