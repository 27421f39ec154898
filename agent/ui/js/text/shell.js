/** Texts of the frame around all pages, and of the components. */

import { h } from '../dom.js';
import { number, texts } from '../i18n.js';

export const say = texts({
  // Navigation
  manual: { en: 'Manual', zh: '手册' },
  navigation: { en: 'Navigation', zh: '导航' },
  skip: { en: 'Skip to the content', zh: '跳到内容' },
  overview: { en: 'Overview', zh: '概览' },
  services: { en: 'Services', zh: '服务' },
  keys: { en: 'Key/value', zh: '键值存储' },
  appconfig: { en: 'Configuration', zh: '配置中心' },
  connect: { en: 'Connect an application', zh: '接入应用' },
  discoveryGroup: { en: 'Discovery', zh: '服务发现' },
  dataGroup: { en: 'Data', zh: '数据' },
  clusterGroup: { en: 'Cluster', zh: '集群' },
  connectShort: { en: 'Connect an app', zh: '接入应用' },
  searchAll: { en: 'Search', zh: '全局搜索' },
  ownAgent: { en: 'This agent', zh: '本机 Agent' },
  intentions: { en: 'Intentions', zh: '服务意图' },
  namespaces: { en: 'Namespaces', zh: '命名空间' },
  namespace: { en: 'Namespace', zh: '命名空间' },
  unprotected: { en: 'No access control', zh: '未启用访问控制' },
  notNamespaced: { en: 'This page is the same in all namespaces', zh: '此页面在所有命名空间中均相同' },
  access: { en: 'Access', zh: '访问控制' },
  nodes: { en: 'Nodes', zh: '节点' },
  datacenters: { en: 'Datacenters', zh: '数据中心' },
  locks: { en: 'Locks', zh: '锁' },
  queries: { en: 'Prepared queries', zh: '预定义查询' },
  events: { en: 'Events', zh: '事件' },
  undo: { en: 'Undo', zh: '撤销' },
  znodes: { en: 'Znodes', zh: 'Znode' },
  datacenter: { en: 'Datacenter', zh: '数据中心' },
  unknownPage: { en: 'There is no such page', zh: '页面不存在' },
  unknownPageText: {
    en: 'The address may be wrong, or belong to a page that Muster does not have.',
    zh: '地址可能有误，或者 Muster 没有该页面。',
  },
  home: { en: 'Go to the start page', zh: '返回首页' },
  cannotOpen: { en: 'This page could not be opened', zh: '无法打开此页面' },
  cannotOpenText: {
    en: 'The agent may have been upgraded. Loading the page again usually helps.',
    zh: 'Agent可能已升级。重新加载页面通常可以解决问题。',
  },
  reload: { en: 'Load again', zh: '重新加载' },

  // Settings and account
  settings: { en: 'Settings', zh: '设置' },
  language: { en: 'Language', zh: '语言' },
  appearance: { en: 'Appearance', zh: '外观' },
  system: { en: 'System', zh: '跟随系统' },
  light: { en: 'Light', zh: '浅色' },
  dark: { en: 'Dark', zh: '深色' },
  signIn: { en: 'Sign in', zh: '登录' },
  signOut: { en: 'Sign out', zh: '退出登录' },
  signInAsOther: { en: 'Sign in as somebody else', zh: '以其他身份登录' },
  signInEnds: { en: 'Ends', zh: '到期时间' },
  signOutUnsaved: {
    en: 'This tab has changes that you have not saved. Signing out discards them.',
    zh: '此标签页中有尚未保存的更改，退出登录将丢弃这些更改。',
  },
  unsavedStays: {
    en: 'What you have not saved stays if you sign in again as the same user.',
    zh: '以同一用户重新登录后，尚未保存的内容将会保留。',
  },
  lastingToken: {
    en: 'No leader could record this sign-in, so it uses your lasting token. Signing out removes that from this browser, but does not end it.',
    zh: '没有 Leader 能记录此次登录，因此使用了您的长期令牌。退出登录只会将其从此浏览器中移除，不会使其失效。',
  },
  notEnded: {
    en: 'This browser has forgotten your token, but no server could end it. It stays valid until it expires.',
    zh: '此浏览器已清除您的令牌，但没有 Server 能使其失效。该令牌在过期前仍然有效。',
  },
  account: { en: 'Account', zh: '账户' },
  defaultToken: { en: "The agent's default token", zh: 'Agent的默认令牌' },
  ownAccess: { en: 'What you may do', zh: '您的权限' },
  accessor: { en: 'Accessor ID', zh: '访问器 ID' },
  policies: { en: 'Policies', zh: '策略' },
  roles: { en: 'Roles', zh: '角色' },
  secret: { en: 'Secret ID of your token', zh: '令牌的 Secret ID' },
  stay: { en: 'Stay signed in on this browser', zh: '在此浏览器上保持登录' },
  stayHint: {
    en: 'Otherwise, you are signed out when this tab closes.',
    zh: '否则，关闭此标签页后将退出登录。',
  },
  unknownToken: { en: 'There is no token with this secret ID.', zh: '没有使用此 Secret ID 的令牌。' },

  // Health
  passing: { en: 'Healthy', zh: '正常' },
  warning: { en: 'Warning', zh: '警告' },
  critical: { en: 'Critical', zh: '异常' },
  maintenance: { en: 'Maintenance', zh: '维护中' },
  filterByHealth: { en: 'Filter by health', zh: '按健康状态筛选' },

  // Maintenance
  startMaintenance: { en: 'Start maintenance', zh: '进入维护' },
  endMaintenance: { en: 'End maintenance', zh: '结束维护' },
  reason: { en: 'Reason', zh: '原因' },
  reasonHint: { en: 'Shown to everyone who opens this page', zh: '对所有打开此页面的人可见' },
  maintenanceStarted: (/** @type {string} */ name) => ({ en: `${name} is in maintenance`, zh: `${name} 已进入维护` }),
  maintenanceEnded: (/** @type {string} */ name) => ({ en: `The maintenance of ${name} has ended`, zh: `${name} 已结束维护` }),

  // Components
  actionOn: (/** @type {string} */ action, /** @type {string} */ name) => ({ en: `${action}: ${name}`, zh: `${action}：${name}` }),
  saved: (/** @type {string} */ name) => ({ en: `Saved: ${name}`, zh: `已保存：${name}` }),
  details: { en: 'Details', zh: '详细信息' },
  goTo: { en: 'Go to', zh: '跳转到' },
  showMore: (/** @type {number} */ count) => ({ en: `Show more (${number(count)} left)`, zh: `显示更多（还有 ${number(count)} 项）` }),
  cutOff: (/** @type {number} */ count) => ({
    en: `This list stops after ${number(count)} entries. There are more.`,
    zh: `此列表只包含前 ${number(count)} 项，还有更多未显示。`,
  }),
  search: { en: 'Search', zh: '搜索' },
  copy: { en: 'Copy', zh: '复制' },
  copied: { en: 'Copied', zh: '已复制' },
  close: { en: 'Close', zh: '关闭' },
  cancel: { en: 'Cancel', zh: '取消' },
  all: { en: 'All', zh: '全部' },
  none: { en: 'None', zh: '无' },
  loading: { en: 'Loading', zh: '加载中' },
  required: { en: 'Required', zh: '必填' },
  typeName: (/** @type {string} */ name) => ({
    en: ['Type ', h('code', name), ' to confirm'],
    zh: ['输入 ', h('code', name), ' 以确认'],
  }),
  orEarlier: { en: 'or earlier', zh: '或更早' },
  notTheName: { en: 'This is another name', zh: '名称不一致' },

  // Errors
  failed: { en: 'The agent reports an error', zh: 'Agent返回错误' },
  refused: { en: 'Nothing was changed', zh: '未做任何更改' },
  missing: { en: 'This does not exist', zh: '该对象不存在' },
  missingText: { en: 'It may have been deleted.', zh: '它可能已被删除。' },
  offline: { en: 'The agent cannot be reached', zh: '无法连接Agent' },
  offlineText: { en: 'Trying again.', zh: '正在重试。' },
  tryAgain: {
    en: 'It is not known whether this has worked. Check the connection, and then do it again.',
    zh: '无法确认操作是否成功。请检查网络连接后重新操作。',
  },
  denied: { en: 'You lack a permission', zh: '权限不足' },
  needs: (/** @type {string} */ rule, /** @type {string} */ name) => ({
    en: ['This needs ', h('code', rule), name && [' for ', h('code', name)], '.'],
    zh: ['需要权限 ', h('code', rule), name && ['，对象为 ', h('code', name)], '。'],
  }),
  askForAccess: {
    en: 'Ask an administrator of this cluster, or the owner of your team’s namespace.',
    zh: '请向此集群的管理员或您所在团队的命名空间负责人申请。',
  },
  readOnly: (/** @type {string} */ rule) => ({
    en: ['Read only: changes need ', h('code', rule)],
    zh: ['只读：更改需要 ', h('code', rule)],
  }),
  unknownSession: { en: 'Your token is no longer valid', zh: '您的令牌已失效' },
  unknownSessionText: { en: 'It was deleted, or it has expired.', zh: '它已被删除或已过期。' },
  lastUpdate: { en: 'Last update:', zh: '上次更新：' },
  leaderless: {
    en: 'No leader confirms this data, so it may be out of date.',
    zh: '没有 Leader 确认这些数据，数据可能已过时。',
  },
  filtered: {
    en: 'Your token does not have permission to see everything here.',
    zh: '您的令牌无权查看此处的全部内容。',
  },
  hidden: { en: 'You may not see anything here', zh: '您无权查看此处的内容' },
});
