/** The members of a namespace's team, whom its owners choose. */

import { ApiError } from '../api.js';
import { account } from '../components/account.js';
import { FieldError, askForm, choice, confirm, field } from '../components/form.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { empty, loaded } from '../components/state.js';
import { toast } from '../components/toast.js';
import { h } from '../dom.js';
import { namespaceTitle } from '../namespaces.js';
import { say as access } from '../text/access.js';
import { say as common } from '../text/shell.js';
import { say, teamRights, teamRoles } from '../text/users.js';
import { confirmMoves } from './access/moves.js';

/** @param {import('../page.js').Page} page */
export default function members(page) {
  const { name = '' } = page.params;
  const list = page.watch('/v1/acl/members/', { name });

  /** Besides owners, only tokens with `acl:read` see the list. */
  const isOwner = () => page.may('acl', '', 'read') === false || account()?.Roles?.some(({ Name }) => Name === `${name}-owner`);
  const mayChange = (/** @type {string} */ role) => page.may('acl') || (role !== 'owner' && isOwner());

  /** @param {TeamMember} [member] missing for a new one */
  async function edit(member) {
    let role = member?.Role ?? 'reader';
    const choices = Object.fromEntries(Object.entries(teamRoles).filter(([key]) => mayChange(key)));
    const isDone = await askForm(page, {
      title: member ? say.changeRoleTitle(member.User) : say.addMember,
      action: member ? access.save : say.addMember,
      fields: (form) => [
        !member && field(form, { name: 'user', label: say.user, hint: say.memberHint, required: true, isCode: true }),
        choice(form, {
          name: 'role', label: access.role, value: role, choices, hint: teamRights[role], onchange: (value) => (role = /** @type {typeof role} */ (value)),
        }),
      ],
      submit: async ({ user: User = member?.User ?? '' }) => {
        // An owner cannot read the rules of others, and can give no role that moves a token to other locks.
        if (page.may('acl')) await confirmMoves(page, { Kind: 'member', ID: User, Object: { Namespace: name, Role: role } });
        await page.put('/v1/acl/members/', { name, body: { User, Role: role } }).catch((error) => {
          throw error instanceof ApiError && error.status === 404 ? new FieldError(member ? 'role' : 'user', say.unknownMember) : error;
        });
      },
    });
    if (!isDone) return;
    toast(access.saved);
    list.refresh();
  }

  /** @param {string} user */
  async function remove(user) {
    const run = () => page.remove('/v1/acl/members/', { name, query: { user } });
    if (await confirm(page, { title: say.removeMemberTitle(user), text: say.removeMemberText, action: say.removeMember, run })) list.refresh();
  }

  /**
   * @param {TeamMember} member
   * @param {number} position
   * @param {TeamMember[]} all a user with several roles has a row for each
   */
  function row(member, position, all) {
    const { User, Role } = member;
    // The key does not contain the role, so that the row keeps the focus when the role changes.
    const key = `${all.slice(0, position).filter((other) => other.User === User).length}-${User}`;
    return h('li', { key },
      h('header.title-line',
        h('div.title', h('h2', User), h('span.tag', teamRoles[Role])),
        h('div.actions', mayChange(Role) && menu({ name: key, label: say.actionsFor(User), class: 'quiet square', button: icon('more') }, [
          action(`${say.changeRole}…`, () => edit(member)),
          action(`${say.removeMember}…`, () => remove(User), { isDangerous: true }),
        ]))),
      h('p.muted', teamRights[Role]));
  }

  return () => [
    heading(page, {
      title: say.membersOf(namespaceTitle(name)),
      parents: [{ title: common.namespaces, href: page.link('namespaces') }],
      actions: list.answer && !list.error && mayChange('reader')
        && h('button.primary', { type: 'button', onclick: () => edit() }, icon('plus'), say.addMember),
    }),
    list.error?.status === 404
      ? empty(say.noTeam, say.noTeamText(name))
      : loaded(list, (all) => (all.length > 0 ? h('ul.entries', all.map(row)) : empty(say.noMembers))),
  ];
}
