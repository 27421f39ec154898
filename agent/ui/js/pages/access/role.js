/** One role: what it allows, and who has it. */

import { copyable } from '../../components/copy.js';
import { heading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { loaded } from '../../components/state.js';
import { h } from '../../dom.js';
import { parts, say } from '../../text/access.js';
import { card, columns } from './cards.js';
import { deleteRole, editRole } from './forms/role-form.js';
import { accessPage, changes } from './frame.js';
import { grantList } from './grants/grant-list.js';
import { policyWords } from './grants/policy-words.js';
import { watchUsage } from './grants/usage.js';

export default accessPage((page) => {
  const { id = '' } = page.params;
  const watch = page.watch('/v1/acl/role/', { name: id });
  const usage = watchUsage(page, 'role', id);
  const wordsOf = policyWords(page, page.watch('/v1/acl/policies'));

  /** @param {AclRole} role */
  const actions = (role) => [
    h('button', { type: 'button', onclick: () => editRole(page, role, watch) }, say.edit),
    menu({ name: 'role', label: say.more, class: 'square', button: icon('more') }, [
      action(`${say.remove}…`, () => deleteRole(page, role, usage), { isDangerous: true }),
    ]),
  ];

  return () => {
    const role = watch.answer?.data;
    return [
      heading(page, {
        title: role?.Name ?? say.role,
        parents: [{ title: parts.roles, href: page.link('acls', 'roles') }],
        actions: role && !watch.error && changes(page, actions(role)),
      }),
      loaded(watch, (current) => columns([
        current.Description && h('p.lead', current.Description),
        card(say.allows, grantList(page, current, wordsOf)),
      ], [
        card(say.usedBy, usage.isKnown() && usage.view(current.Name)),
        card(say.details, pairs([[say.id, copyable(current.ID)]])),
      ])),
    ];
  };
});
