/** The members of a namespace's team, whom its owners choose. */

import { ApiError } from '../api.js';
import { askEdit, createNew, versionOf } from '../components/edit.js';
import { FieldError, askForm, choice, confirm, field } from '../components/form.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { empty, loaded, notice } from '../components/state.js';
import { toast } from '../components/toast.js';
import { h } from '../dom.js';
import { namespaceTitle } from '../namespaces.js';
import { account } from '../session.js';
import { say as access } from '../text/access.js';
import { say as common } from '../text/shell.js';
import { say, teamRights, teamRoles } from '../text/users.js';
import { MOVES_CONFIRMED, confirmMoves } from './access/moves.js';

/** @param {import('../page.js').Page} page */
export default function members(page) {
  const { name = '' } = page.params;
  const list = page.watch('/v1/acl/members/', { name });

  /** Besides owners, only tokens with `acl:read` see the list. */
  const isOwner = () => page.may('acl', '', 'read') === false || account()?.Roles?.some(({ Name }) => Name === `${name}-owner`);
  const mayChange = (/** @type {string} */ role) => page.may('acl') || (role !== 'owner' && isOwner());

  /** @param {string} user */
  const versionOfMember = (user) => versionOf(page, '/v1/acl/members/', { name }, (all) => {
    const Roles = all.filter(({ User }) => User.toLowerCase() === user.toLowerCase()).map(({ Role }) => Role);
    return Roles.length > 0 ? { Roles } : undefined;
  });

  /** @param {string} user */
  function isLastOwner(user) {
    const owners = list.answer?.data.filter(({ Role }) => Role === 'owner') ?? [];
    return owners.length === 1 && owners[0]?.User === user;
  }

  /** Prepares the choice of a role. */
  function roleChoice() {
    const choices = Object.fromEntries(Object.entries(teamRoles).filter(([key]) => mayChange(key)));
    /** @type {TeamMember['Role'] | undefined} */
    let chosen;
    return (/** @type {import('../components/form.js').Form} */ form, /** @type {TeamMember['Role']} */ stored, isOnlyOwner = false) => {
      const role = chosen ?? stored;
      return [
        choice(form, { name: 'role', label: access.role, value: role, choices, hint: teamRights[role], onchange: (value) => (chosen = /** @type {typeof role} */ (value)) }),
        isOnlyOwner && role !== 'owner' && notice(say.lastOwner),
      ];
    };
  }

  /**
   * Asks about the consequences of a role, and returns the function that gives it.
   *
   * @param {string} User
   * @param {string} Role
   * @param {string} blamed the field that shows the error if the user cannot get the role
   */
  async function prepareGrant(User, Role, blamed) {
    // An owner cannot read the rules of others, and can give no role that moves a token to other locks.
    const moves = page.may('acl') ? await confirmMoves(page, { Kind: 'member', ID: User, Object: { Namespace: name, Role } }) : {};
    return (/** @type {import('../components/edit.js').Condition} */ query) => page.put('/v1/acl/members/', { name, query: { ...query, ...moves }, body: { User, Role } }).catch((error) => {
      throw error instanceof ApiError && error.status === 404 ? new FieldError(blamed, say.unknownMember) : error;
    });
  }

  /**
   * @param {boolean} isDone
   * @param {string} user
   */
  function announce(isDone, user) {
    if (isDone) toast(common.saved(user));
    list.refresh();
  }

  async function add() {
    const roles = roleChoice();
    let added = '';
    const isDone = await askForm(page, {
      title: common.actionOn(say.addMember, namespaceTitle(name)),
      action: say.addMember,
      fields: (form) => [field(form, { name: 'user', label: say.user, hint: say.memberHint, required: true, isCode: true }), roles(form, 'reader')],
      submit: async ({ user = '', role = '' }) => {
        added = user;
        const taken = new FieldError('user', say.alreadyMember);
        await createNew(versionOfMember(user), taken, { User: user, Roles: [role] }, async (condition) => (await prepareGrant(user, role, 'user'))(condition));
      },
    });
    announce(isDone, added);
  }

  /** @param {TeamMember} member */
  async function edit({ User, Role }) {
    const roles = roleChoice();
    announce(await askEdit(page, versionOfMember(User), {
      title: say.changeRoleTitle(User),
      fields: (form, { Roles }) => roles(form, Roles.includes(Role) ? Role : Roles.find(mayChange) ?? Role, isLastOwner(User)),
      submit: async ({ role = '' }, write) => {
        const grant = await prepareGrant(User, role, 'role');
        await write((_, condition) => grant(condition), { Roles: [role] });
      },
    }), User);
  }

  /** @param {string} user */
  async function remove(user) {
    const run = () => page.remove('/v1/acl/members/', { name, query: { user, ...MOVES_CONFIRMED } });
    const also = isLastOwner(user) && notice(say.lastOwner);
    if (await confirm(page, { title: say.removeMemberTitle(user), text: say.removeMemberText, also, action: say.removeMember, run })) list.refresh();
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
        && h('button.primary', { type: 'button', onclick: add }, icon('plus'), say.addMember),
    }),
    list.error?.status === 404
      ? empty(say.noTeam, say.noTeamText(name))
      : loaded(list, (all) => (all.length > 0 ? h('ul.entries', all.map(row)) : empty(say.noMembers))),
  ];
}
