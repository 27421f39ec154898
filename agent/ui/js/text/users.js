/** Texts about users, their passwords, and the members of teams. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';
import { shellWord } from '../quoting.js';

export const teamRoles = texts({
  reader: { en: 'Reader', zh: '只读' },
  editor: { en: 'Editor', zh: '编辑' },
  publisher: { en: 'Publisher', zh: '发布' },
  owner: { en: 'Owner', zh: '负责人' },
});

export const teamRights = texts({
  reader: { en: 'Reads services, and configuration files that are not secret', zh: '可查看服务和配置文件，加密文件除外' },
  editor: { en: 'Reads services and configuration files, and writes drafts', zh: '可查看服务和配置文件，并编辑草稿' },
  publisher: { en: 'Edits, publishes and rolls back configuration files', zh: '可编辑、发布和回滚配置文件' },
  owner: { en: 'May do everything in this namespace, and chooses its members', zh: '拥有此命名空间的全部权限，并可管理成员' },
});

export const say = texts({
  user: { en: 'User', zh: '用户' },
  create: { en: 'Create user', zh: '创建用户' },
  nameHint: { en: 'Letters, digits and - _ . @ +', zh: '字母、数字和 - _ . @ +' },
  search: { en: 'Search by name, description or role', zh: '按名称、描述或角色搜索' },
  none: { en: 'No users yet', zh: '暂无用户' },
  noneText: { en: 'A user signs in with a name and a password, here and in the clients of Nacos.', zh: '用户使用用户名和密码登录控制台或 Nacos 客户端。' },
  actionsFor: (/** @type {string} */ name) => ({ en: `Actions for ${name}`, zh: `${name} 的操作` }),
  removeText: { en: 'The user and its token are deleted, and all its logins end at once.', zh: '将删除该用户及其令牌，其所有登录立即失效。' },

  // Passwords
  changePassword: { en: 'Change password', zh: '修改密码' },
  changePasswordText: (/** @type {string} */ name) => ({
    en: `You stay signed in here. All other logins of ${name} end, also those of programs.`,
    zh: `此处将保持登录。${name} 的其他所有登录（包括程序的登录）都将失效。`,
  }),
  oldPassword: { en: 'Old password', zh: '旧密码' },
  newPassword: { en: 'New password', zh: '新密码' },
  repeatPassword: { en: 'Repeat it', zh: '再次输入' },
  keepPassword: { en: 'Leave it empty to keep the password. A new one ends all logins.', zh: '留空则不修改。设置新密码后所有登录失效。' },
  passwordsDiffer: { en: 'The passwords differ.', zh: '两次输入的密码不一致。' },
  samePassword: { en: 'This is the old password.', zh: '新密码不能与旧密码相同。' },
  wrongOldPassword: { en: 'The old password is wrong.', zh: '旧密码错误。' },
  passwordChanged: { en: 'Password changed', zh: '密码已修改' },

  // Members
  membersOf: (/** @type {string} */ namespace) => ({ en: `Members of ${namespace}`, zh: `${namespace} 的成员` }),
  addMember: { en: 'Add member', zh: '添加成员' },
  memberHint: { en: 'The name of an existing user', zh: '已有用户的用户名' },
  unknownMember: {
    en: 'There is no such user, or only an administrator can give this role to that user.',
    zh: '该用户不存在，或者只有管理员才能为其授予此角色。',
  },
  changeRole: { en: 'Change role', zh: '修改角色' },
  changeRoleTitle: (/** @type {string} */ name) => ({ en: `Change the role of ${name}`, zh: `修改 ${name} 的角色` }),
  removeMember: { en: 'Remove', zh: '移除' },
  removeMemberTitle: (/** @type {string} */ name) => ({ en: `Remove ${name}`, zh: `移除 ${name}` }),
  removeMemberText: { en: 'The user loses this role, and keeps all other permissions.', zh: '该用户将失去此角色，其他权限不受影响。' },
  noMembers: { en: 'No members yet', zh: '暂无成员' },
  noTeam: { en: 'This namespace has no team', zh: '此命名空间还没有团队' },
  noTeamText: (/** @type {string} */ name) => ({
    en: ['Create its roles and its owner with ', h('code', `muster team create ${shellWord(name)} -user=USER`), '.'],
    zh: ['请使用 ', h('code', `muster team create ${shellWord(name)} -user=USER`), ' 创建其角色和负责人。'],
  }),
  named: (/** @type {string} */ name) => ({ en: `User ${name}`, zh: `用户 ${name}` }),
  alreadyMember: { en: 'This user is already a member. Change the role in the list.', zh: '该用户已是成员，请在列表中更改其角色。' },
  lastOwner: {
    en: 'This is the only owner. Without one, only administrators can choose the members of this team.',
    zh: '这是唯一的负责人。没有负责人时，只有管理员才能管理该团队的成员。',
  },
  passwordEndsLogins: {
    en: 'A new password ends all sign-ins of this user, and its programs must log in again.',
    zh: '设置新密码后，该用户的所有登录都将失效，其程序需要重新登录。',
  },
});
