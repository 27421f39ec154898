/** Texts of the pages about tokens, policies and roles. */

import { h } from '../dom.js';
import { number, plural, texts } from '../i18n.js';

export const parts = texts({
  tokens: { en: 'Tokens', zh: '令牌' },
  users: { en: 'Users', zh: '用户' },
  policies: { en: 'Policies', zh: '策略' },
  roles: { en: 'Roles', zh: '角色' },
  'auth-methods': { en: 'Auth methods', zh: '认证方法' },
});

/** Filters of the list of tokens. */
export const tokenKinds = texts({
  everything: { en: 'May do everything', zh: '拥有全部权限' },
  logins: { en: 'From logins', zh: '通过登录创建' },
  expiring: { en: 'Expiring', zh: '会过期' },
});

/** What can be given to a token or role. */
export const grantKinds = texts({
  policy: { en: 'Policy', zh: '策略' },
  role: { en: 'Role', zh: '角色' },
  service: { en: 'Run a service', zh: '运行服务' },
  node: { en: 'Run the agent of a node', zh: '运行节点的 Agent' },
  'builtin/dns': { en: 'Answer DNS queries', zh: '应答 DNS 查询' },
  'builtin/nomad-server': { en: 'Run a Nomad server', zh: '运行 Nomad 服务器' },
  'builtin/nomad-client': { en: 'Run a Nomad client', zh: '运行 Nomad 客户端' },
  'builtin/api-gateway': { en: 'Run an API gateway', zh: '运行 API 网关' },
});

export const grantHints = texts({
  policy: { en: 'Everything that the rules of this policy allow', zh: '该策略的规则所允许的全部操作' },
  role: { en: 'Everything that this role allows. Later changes of the role apply, too.', zh: '该角色拥有的全部权限，角色变更后同样生效' },
  service: { en: 'Register the service with this name, and find all others', zh: '注册使用此名称的服务，并发现其他所有服务' },
  node: { en: 'Register the node with this name, and find services', zh: '注册使用此名称的节点，并发现服务' },
  'builtin/dns': { en: 'Read all services, nodes and prepared queries', zh: '读取所有服务、节点和预定义查询' },
  'builtin/nomad-server': { en: 'Register all services, and manage tokens', zh: '注册所有服务，并管理令牌' },
  'builtin/nomad-client': { en: 'Register all services, and read all keys', zh: '注册所有服务，并读取所有键' },
  'builtin/api-gateway': { en: 'Register the gateway with this name, and find services', zh: '注册使用此名称的网关，并发现服务' },
});

export const lifetimes = texts({
  '': { en: 'Until it is deleted', zh: '直到被删除' },
  '1h': { en: '1 hour', zh: '1 小时' },
  '24h': { en: '1 day', zh: '1 天' },
  '168h': { en: '1 week', zh: '1 周' },
  '720h': { en: '30 days', zh: '30 天' },
  '8760h': { en: '1 year', zh: '1 年' },
});

/** @type {Record<string, (name: string) => { en: string, zh: string }>} */
const grants = {
  role: (name) => ({ en: `Role ${name}`, zh: `角色 ${name}` }),
  service: (name) => ({ en: `Run service ${name}`, zh: `运行服务 ${name}` }),
  node: (name) => ({ en: `Run the agent of node ${name}`, zh: `运行节点 ${name} 的 Agent` }),
  'builtin/dns': () => ({ en: 'Answer DNS queries', zh: '应答 DNS 查询' }),
  'builtin/nomad-server': () => ({ en: 'Run a Nomad server', zh: '运行 Nomad 服务器' }),
  'builtin/nomad-client': () => ({ en: 'Run a Nomad client', zh: '运行 Nomad 客户端' }),
  'builtin/api-gateway': (name) => ({ en: `Run API gateway ${name}`, zh: `运行 API 网关 ${name}` }),
};

export const say = texts({
  // Lists
  access: { en: 'Access', zh: '访问控制' },
  ownAccess: { en: 'See what you may do', zh: '查看您的权限' },
  allowsByDefault: {
    en: ['The default policy is ', h('code', 'allow'), '. So everyone may do everything that no rule denies, even without a token. Only access control always needs a permission.'],
    zh: ['默认策略为 ', h('code', 'allow'), '。除管理访问控制外，未被规则禁止的操作任何人都可以执行，即使没有令牌。'],
  },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  description: { en: 'Description', zh: '描述' },
  name: { en: 'Name', zh: '名称' },
  id: { en: 'ID', zh: 'ID' },
  allows: { en: 'Allows', zh: '允许的操作' },
  nothing: { en: 'Nothing', zh: '无权限' },

  // Tokens
  token: { en: 'Token', zh: '令牌' },
  searchTokens: { en: 'Search by description, ID or policy', zh: '按描述、ID 或策略搜索' },
  filterTokens: { en: 'Filter tokens', zh: '筛选令牌' },
  expires: { en: 'Expires', zh: '过期时间' },
  created: { en: 'Created', zh: '创建时间' },
  never: { en: 'Never', zh: '永不' },
  own: { en: 'yours', zh: '当前使用' },
  anonymous: { en: 'for requests without a token', zh: '用于未携带令牌的请求' },
  onlyDefault: { en: 'Only what the default policy allows', zh: '仅默认策略允许的操作' },
  anonymousText: {
    en: 'This token applies to all requests without a token. So everyone who can reach an agent has these permissions.',
    zh: '此令牌适用于所有未携带令牌的请求，因此任何能访问 Agent 的人都拥有这些权限。',
  },
  unreadable: (/** @type {string} */ names) => ({
    en: `This page cannot read the rules of ${names}, so it does not show what they allow.`,
    zh: `此页面无法解析 ${names} 的规则，因此未显示其允许的操作。`,
  }),
  signedOut: {
    en: 'You are not signed in, so you have the same permissions as everyone who can reach this agent.',
    zh: '您尚未登录，因此仅拥有任何能访问此 Agent 的人都拥有的权限。',
  },
  noGrants: { en: 'No policies, roles or identities', zh: '没有策略、角色或身份' },
  defaultToo: {
    en: 'In addition, the default policy allows everything that no rule mentions, except managing access control.',
    zh: '此外，默认策略允许规则未提及的所有操作，但不包括管理访问控制。',
  },
  resultingRules: { en: 'Resulting rules', zh: '生效的规则' },
  noRules: { en: 'None', zh: '无' },
  through: { en: 'through role', zh: '来自角色' },
  details: { en: 'Details', zh: '详细信息' },
  secret: { en: 'Secret ID', zh: 'Secret ID' },
  show: { en: 'Show', zh: '显示' },
  hide: { en: 'Hide', zh: '隐藏' },
  hiddenSecret: { en: ['Only visible with ', h('code', 'acl:write')], zh: ['需要 ', h('code', 'acl:write'), ' 才能查看'] },
  validIn: { en: 'Valid in', zh: '有效范围' },
  everywhere: { en: 'All datacenters', zh: '所有数据中心' },
  onlyValidIn: (/** @type {string} */ datacenters) => ({ en: `Only valid in ${datacenters}`, zh: `仅在 ${datacenters} 有效` }),
  onlyIn: (/** @type {string} */ datacenter) => ({ en: `Only ${datacenter}`, zh: `仅 ${datacenter}` }),
  loginWith: { en: 'Login with', zh: '登录方式' },
  grant: (/** @type {string} */ kind, /** @type {string} */ name) =>
    (grants[kind.replace(/^builtin\/(service|node)$/, '$1')]?.(name) ?? { en: `${kind} ${name}`, zh: `${kind} ${name}` }),

  // Actions
  more: { en: 'More actions', zh: '更多操作' },
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ name) => ({ en: `Edit ${name}`, zh: `编辑 ${name}` }),
  save: { en: 'Save', zh: '保存' },
  moveTitle: { en: 'Move tokens to another namespace?', zh: '将令牌移到另一个命名空间？' },
  moveText: (/** @type {string} */ from, /** @type {string} */ to, /** @type {string} */ tokens) => ({
    en: `Requests that name no namespace move from ${from} to ${to} for: ${tokens}.`,
    zh: `以下令牌未指定命名空间的请求将从 ${from} 移到 ${to}：${tokens}。`,
  }),
  moveRisk: {
    en: 'Their services, keys and locks stay behind, so a lock can get a second holder. Stop their programs first.',
    zh: '它们的服务、键和锁会留在原处，因此一把锁可能出现第二个持有者。请先停止使用这些令牌的程序。',
  },
  move: { en: 'Move tokens', zh: '移动令牌' },
  notMoved: { en: 'The tokens stay in their namespace.', zh: '令牌仍留在原来的命名空间。' },
  createToken: { en: 'Create token', zh: '创建令牌' },
  tokenDescriptionHint: { en: 'The program or person that uses this token', zh: '使用此令牌的程序或人员' },
  lifetime: { en: 'Valid for', zh: '有效期' },
  permissions: { en: 'Permissions', zh: '权限' },
  kind: { en: 'Kind of permission', zh: '权限类型' },
  take: (/** @type {string} */ name) => ({ en: `Take away ${name}`, zh: `移除 ${name}` }),
  add: { en: 'Add', zh: '添加' },
  policyNamed: (/** @type {string} */ name) => ({ en: `Policy ${name}`, zh: `策略 ${name}` }),
  clone: { en: 'Clone', zh: '克隆' },
  cloneTitle: (/** @type {string} */ name) => ({ en: `Clone ${name}`, zh: `克隆 ${name}` }),
  cloneText: { en: 'Creates a token with the same permissions and another secret.', zh: '创建一个权限相同、密钥不同的令牌。' },
  remove: { en: 'Delete', zh: '删除' },
  removeTitle: (/** @type {string} */ name) => ({ en: `Delete ${name}`, zh: `删除 ${name}` }),
  tokenCreated: (/** @type {string} */ name) => ({
    en: `Token created: ${name}. Copy its secret from this page.`,
    zh: `令牌 ${name} 已创建，可在此页面复制其 Secret ID。`,
  }),
  removed: (/** @type {string} */ name) => ({ en: `${name} is deleted`, zh: `${name} 已删除` }),
  removeTokenText: {
    en: 'Programs that use this token lose their access at once. The token cannot be restored.',
    zh: '使用此令牌的程序将立即失去访问权限。令牌删除后无法恢复。',
  },

  // Roles
  role: { en: 'Role', zh: '角色' },
  createRole: { en: 'Create role', zh: '创建角色' },
  roleNameHint: { en: 'Letters, digits, - and _', zh: '字母、数字、- 和 _' },
  searchRoles: { en: 'Search by name, description or policy', zh: '按名称、描述或策略搜索' },
  noRoles: { en: 'No roles yet', zh: '暂无角色' },
  noRolesText: {
    en: 'A role gives the same permissions to several tokens, such as those of a team.',
    zh: '角色可为多个令牌授予相同的权限，例如同一团队的令牌。',
  },

  // Where a policy or role is used
  usedBy: { en: 'Used by', zh: '使用者' },
  unused: { en: 'No token, role or login uses it.', zh: '没有令牌、角色或登录使用它。' },
  loginsWith: { en: 'Logins with', zh: '登录方式' },
  moreTokens: (/** @type {number} */ count) => ({ en: plural(count, '# more token', '# more tokens'), zh: `另外 ${number(count)} 个令牌` }),
  users: (/** @type {number} */ tokens, /** @type {number} */ roles, /** @type {number} */ bindings) => ({
    en: new Intl.ListFormat('en').format([
      tokens > 0 ? plural(tokens, '# token', '# tokens') : '',
      roles > 0 ? plural(roles, '# role', '# roles') : '',
      bindings > 0 ? plural(bindings, '# binding rule', '# binding rules') : '',
    ].filter(Boolean)),
    zh: [
      tokens > 0 ? `${number(tokens)} 个令牌` : '',
      roles > 0 ? `${number(roles)} 个角色` : '',
      bindings > 0 ? `${number(bindings)} 条绑定规则` : '',
    ].filter(Boolean).join('、'),
  }),
  removeUsed: (/** @type {string} */ users) => ({
    en: `It is used by ${users}. They lose these permissions at once.`,
    zh: `正在使用它的有 ${users}，删除后将立即失去这些权限。`,
  }),
  removeUnused: { en: 'Nothing uses it. It cannot be restored.', zh: '没有对象使用它。删除后无法恢复。' },

  // While access control is off
  off: { en: 'Access control is off', zh: '访问控制未启用' },
  offText: {
    en: 'Everyone who can reach this agent may read and change everything.',
    zh: '任何能访问此 Agent 的人都可以读取和更改全部内容。',
  },
  switchOn: { en: 'Switch it on in a new cluster', zh: '在新集群中启用' },
  switchOnSettings: { en: 'Add this to the configuration of all agents:', zh: '在所有 Agent 的配置中添加：' },
  switchOnRestart: { en: 'Restart the servers, then the other agents.', zh: '先重启服务器，再重启其他 Agent。' },
  switchOnToken: {
    en: 'Load this page again, choose “Sign in”, and create the first token. Or use the command',
    zh: '重新加载此页面，点击“登录”并创建第一个令牌，或使用命令',
  },
  switchOnRunning: { en: 'Switch it on in a running cluster', zh: '在运行中的集群中启用' },
  switchOnRunningText: {
    en: ['Begin with ', h('code', 'default_policy = "allow"'), ', so that programs without a token continue to work. Restart the servers one by one, then the other agents. Create tokens and give them to your programs. Then set ', h('code', 'default_policy = "deny"'), ', and restart all of them again.'],
    zh: ['先使用 ', h('code', 'default_policy = "allow"'), '，使没有令牌的程序继续工作。逐一重启服务器，再重启其他 Agent。创建令牌并分发给程序，然后设置 ', h('code', 'default_policy = "deny"'), '，并再次全部重启。'],
  },
  moveEffect: {
    en: 'Their programs then no longer find the keys, files and services of the old namespace.',
    zh: '此后，使用这些令牌的程序将找不到原命名空间中的键、文件和服务。',
  },
  ofTeam: (/** @type {string} */ team) => ({
    en: `This belongs to the team ${team}. Once it is changed or deleted, the team's Members page no longer works, and its owners cannot choose members.`,
    zh: `此对象属于团队 ${team}。更改或删除后，该团队的成员页面将无法使用，其负责人也无法再管理成员。`,
  }),
  signIn: { en: 'Sign-in to the web UI', zh: 'Web 界面登录' },
  likeUser: { en: 'Those of its user', zh: '与其用户相同' },
  removeSignIn: {
    en: 'The user is signed out of this browser. The user and the password stay.',
    zh: '该用户将从对应的浏览器退出登录，用户及其密码保持不变。',
  },
});
