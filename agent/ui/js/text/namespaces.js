/** Texts of the page about namespaces. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';
import { shellWord } from '../quoting.js';

export const say = texts({
  about: {
    en: 'A namespace is an environment or tenant with its own configuration files, keys, services, locks and prepared queries.',
    zh: '命名空间用于区分环境或租户，各自拥有独立的配置文件、键、服务、锁和预定义查询。',
  },
  selected: { en: 'selected', zh: '当前' },
  create: { en: 'Create namespace', zh: '创建命名空间' },
  name: { en: 'Name', zh: '名称' },
  nameHint: { en: 'Lower-case letters, digits and hyphens, such as staging', zh: '小写字母、数字和连字符，例如 staging' },
  notAName: {
    en: 'Use lower-case letters, digits and hyphens. For another id of Nacos, use the command muster namespace create.',
    zh: '请使用小写字母、数字和连字符。如需其他形式的 Nacos ID，请使用命令 muster namespace create。',
  },
  title: { en: 'Shown as', zh: '显示为' },
  nacosId: { en: 'id in Nacos', zh: 'Nacos ID' },
  members: { en: 'Members', zh: '成员' },
  exists: { en: 'This namespace exists already', zh: '该命名空间已存在' },
  description: { en: 'Description', zh: '描述' },
  more: (/** @type {string} */ name) => ({ en: `Actions for ${name}`, zh: `${name} 的操作` }),
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ name) => ({ en: `Edit ${name}`, zh: `编辑 ${name}` }),
  save: { en: 'Save', zh: '保存' },
  remove: { en: 'Delete', zh: '删除' },
  removeTitle: (/** @type {string} */ name) => ({ en: `Delete namespace ${name}`, zh: `删除命名空间 ${name}` }),
  removeText: {
    en: 'All its files with their history, its keys, znodes and services will be deleted.',
    zh: '将删除其中的所有配置文件及历史、键、Znode 和服务。',
  },
  removed: (/** @type {string} */ name) => ({ en: `${name} is deleted`, zh: `${name} 已删除` }),
  rulesStay: {
    en: 'Policies keep their rules for this name, which then apply to a new namespace of the same name.',
    zh: '策略中针对此名称的规则将保留，并适用于今后的同名命名空间。',
  },
  rolesStay: (/** @type {string} */ name, /** @type {string} */ roles) => ({
    en: [`The team keeps its roles (${roles}), and would own a new namespace of this name. `, h('code', `muster team delete ${shellWord(name)}`), ' removes them too.'],
    zh: [`该团队的角色（${roles}）将保留，今后的同名命名空间仍归其所有。`, h('code', `muster team delete ${shellWord(name)}`), ' 可一并删除这些角色。'],
  }),
  oldTeamTitle: { en: 'This name belongs to a team', zh: '此名称属于一个团队' },
  oldTeam: (/** @type {string} */ name, /** @type {string} */ roles) => ({
    en: [`The roles ${roles} still exist, so their members get their rights in the new namespace. `, h('code', `muster team delete ${shellWord(name)}`), ' removes the old team.'],
    zh: [`角色 ${roles} 仍然存在，其成员将获得新命名空间中的权限。`, h('code', `muster team delete ${shellWord(name)}`), ' 可删除原团队。'],
  }),
  createForTeam: { en: 'Create it for this team', zh: '为该团队创建' },
  chooseOther: { en: 'Choose another name, or delete the old team first', zh: '请换一个名称，或先删除原团队' },
});
