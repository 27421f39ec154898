/** The list of roles. */

import { icon } from '../../components/icon.js';
import { matcher, search } from '../../components/search.js';
import { empty, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { parts, say } from '../../text/access.js';
import { createRole } from './forms/role-form.js';
import { accessList, accessPage } from './frame.js';
import { accessCell } from './grants/grant-list.js';
import { grantsOf } from './grants/grants.js';
import { policyWords } from './grants/policy-words.js';

export default accessPage((page) => {
  const list = page.watch('/v1/acl/roles');
  const wordsOf = policyWords(page, page.watch('/v1/acl/policies'));

  const rows = table(page, {
    label: () => parts.roles,
    key: ({ ID }) => ID,
    href: ({ ID }) => page.link('acls', 'roles', ID),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.role, width: 'minmax(0, 2fr)', cell: ({ Name }) => h('span', { title: Name }, Name), compare: (a, b) => compareNames(a.Name, b.Name) },
      { name: 'allows', title: () => say.allows, width: 'minmax(0, 3fr)', cell: (role) => accessCell(role, wordsOf, say.nothing), narrow: 'below' },
      { name: 'description', title: () => say.description, width: 'minmax(0, 2fr)', cell: ({ Description }) => h('span.muted', { title: Description }, Description), narrow: 'hidden' },
    ],
  });

  const found = cached((/** @type {AclRole[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((role) => matches(role.ID, role.Name, role.Description, ...grantsOf(role).map(({ name }) => name)));
  });

  const create = () => h('button.primary', { type: 'button', onclick: () => createRole(page) }, icon('plus'), say.createRole);

  return () => accessList(page, { part: 'roles', list, actions: create() }, loaded(list, (all) => {
    if (all.length === 0) return empty(say.noRoles, say.noRolesText);
    const shown = found(all, page.state('q'));
    return [
      h('div.filters', search(page, say.searchRoles)),
      shown.length > 0 ? rows(shown) : empty(say.noMatches, '', h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll)),
    ];
  }));
});
