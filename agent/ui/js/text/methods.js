/** Texts of the pages about auth methods. */

import { h } from '../dom.js';
import { plural, number, texts } from '../i18n.js';

/** What a binding rule gives to a login. */
export const bindTypes = texts({
  role: { en: 'Role', zh: '角色' },
  policy: { en: 'Policy', zh: '策略' },
  service: { en: 'Permissions of service', zh: '服务的权限' },
  node: { en: 'Permissions of node', zh: '节点的权限' },
  'templated-policy': { en: 'Template', zh: '模板' },
});

export const say = texts({
  method: { en: 'Auth method', zh: '认证方法' },
  noMethods: { en: 'No auth methods yet', zh: '暂无认证方法' },
  noMethodsText: {
    en: 'With an auth method, people and programs sign in with credentials of another system, such as GitLab or Kubernetes.',
    zh: '通过认证方法，人员和程序可以使用 GitLab、Kubernetes 等其他系统的凭据登录。',
  },
  createMethod: { en: 'Create auth method', zh: '创建认证方法' },
  type: { en: 'Type', zh: '类型' },
  methodType: (/** @type {string} */ type) => {
    const name = { jwt: 'JWT', kubernetes: 'Kubernetes', ldap: 'LDAP', oidc: 'OpenID Connect', 'aws-iam': 'AWS IAM' }[type] ?? type;
    return { en: name, zh: name };
  },
  displayName: { en: 'Display name', zh: '显示名称' },
  tokensExpire: { en: 'Tokens expire', zh: '令牌过期' },
  after: (/** @type {string} */ duration) => ({ en: `After ${duration}`, zh: `${duration} 后` }),
  tokensExpireAfter: { en: 'Tokens expire after', zh: '令牌有效期' },
  durationHint: { en: 'Such as 30m. Default: 8h for LDAP and OIDC, otherwise never', zh: '例如 30m。默认值：LDAP 和 OIDC 为 8h，其他类型永不过期' },
  methodNameHint: { en: 'Letters, digits, - and _', zh: '字母、数字、- 和 _' },
  config: { en: 'Configuration', zh: '配置' },
  configHint: { en: 'A JSON object that says which credentials are valid', zh: '以 JSON 描述哪些凭据有效' },
  notJson: { en: 'This is not a JSON object.', zh: '不是有效的 JSON 对象。' },
  removeMethod: (/** @type {number} */ tokens) => ({
    en: `Nobody can log in with this method any more. Its binding rules${tokens > 0 ? ` and ${plural(tokens, '# token', '# tokens')} of current logins` : ''} are deleted, too.`,
    zh: `将无法再使用它登录，其绑定规则${tokens > 0 ? `以及当前登录的 ${number(tokens)} 个令牌` : ''}也会被删除。`,
  }),

  // Binding rules
  bindings: { en: 'What logins get', zh: '登录后获得的权限' },
  noBindings: { en: 'Nobody can log in yet, because no binding rule gives any permission.', zh: '没有绑定规则授予权限，因此尚无人可以登录。' },
  createBinding: { en: 'Add binding rule', zh: '添加绑定规则' },
  editBinding: { en: 'Edit binding rule', zh: '编辑绑定规则' },
  allLogins: { en: 'All logins get', zh: '所有登录获得' },
  loginsWhere: (/** @type {string} */ selector) => ({
    en: ['Logins with ', h('code', selector), ' get'],
    zh: ['满足 ', h('code', selector), ' 的登录获得'],
  }),
  selector: { en: 'For logins with', zh: '适用于满足以下条件的登录' },
  selectorHint: { en: 'A condition. If it is empty, the rule applies to all logins.', zh: '筛选条件。留空则适用于所有登录。' },
  gives: { en: 'Gives', zh: '授予' },
  bindNameHint: { en: ['May contain values of the login, such as ', h('code', '${value.project}')], zh: ['可以包含登录信息中的值，例如 ', h('code', '${value.project}')] },
  variable: { en: 'Value of the variable “name”', zh: '变量 name 的值' },
  removeBinding: { en: 'Delete binding rule', zh: '删除绑定规则' },
  removeBindingText: { en: 'New logins no longer get these permissions. Tokens of current logins keep them.', zh: '新的登录将不再获得此权限。当前登录的令牌保持不变。' },
  bindingSaved: (/** @type {string} */ method) => ({ en: `The binding rule of ${method} is saved`, zh: `${method} 的绑定规则已保存` }),
  bindingRemoved: (/** @type {string} */ name) => ({ en: `The binding rule for ${name} is deleted`, zh: `授予 ${name} 的绑定规则已删除` }),
  methodExists: { en: 'An auth method with this name exists', zh: '已存在同名的认证方法' },
});
