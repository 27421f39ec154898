/** Texts of the dialog to sign in. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';

export const say = texts({
  withToken: { en: 'Use a token', zh: '使用令牌登录' },

  // Users
  withPassword: { en: 'Use a name and password', zh: '使用用户名和密码登录' },
  user: { en: 'User name', zh: '用户名' },
  password: { en: 'Password', zh: '密码' },
  wrongPassword: { en: 'The name or the password is wrong.', zh: '用户名或密码错误。' },
  tooManyAttempts: { en: 'There were too many attempts. Wait a moment, and try again.', zh: '尝试次数过多，请稍后重试。' },

  // Auth methods
  withMethod: { en: 'Use an auth method', zh: '使用认证方法登录' },
  methodText: {
    en: 'An auth method accepts credentials of another system, such as a JSON Web Token (JWT), and creates a token for you. Signing out deletes this token.',
    zh: '认证方法接受其他系统的凭据（例如 JSON Web Token，简称 JWT），并为您创建令牌。退出登录时会删除该令牌。',
  },
  method: { en: 'Auth method', zh: '认证方法' },
  methodHint: { en: 'The name that your administrator has configured', zh: '由管理员配置的名称' },
  bearer: { en: 'JWT', zh: 'JWT' },
  bearerFile: { en: 'Or choose a file that contains it', zh: '或选择包含 JWT 的文件' },
  unknownMethod: { en: 'There is no auth method with this name.', zh: '没有使用此名称的认证方法。' },
  noBinding: {
    en: 'The credentials are valid, but no binding rule of this auth method gives you any permission.',
    zh: '凭据有效，但该认证方法没有任何绑定规则授予您权限。',
  },

  // OpenID Connect providers
  directoryText: (/** @type {string} */ name) => ({ en: `Use your account of ${name}.`, zh: `请使用您的 ${name} 账号。` }),
  withProvider: (/** @type {string} */ name) => ({ en: `Continue with ${name}`, zh: `使用 ${name} 登录` }),
  providerRefused: (/** @type {string} */ why) => ({ en: `The provider refused the login: ${why}`, zh: `身份提供商拒绝了登录：${why}` }),
  unknownLogin: {
    en: 'This login has ended, or it was begun in another tab. Sign in again.',
    zh: '此次登录已结束，或者是在其他标签页中发起的。请重新登录。',
  },

  // The first token
  first: { en: 'New cluster? Create the first token', zh: '新集群？创建第一个令牌' },
  firstText: {
    en: [
      'A new cluster has no token that you could use. This creates the first one, which may do everything, and signs you in with it.',
      'It works only once. Until you do it, everyone who can reach this agent can create this token. So do not wait.',
    ],
    zh: [
      '新集群还没有可用的令牌。此操作将创建第一个令牌，它拥有全部权限，并使用它登录。',
      '此操作只能执行一次。在此之前，任何能访问此 Agent 的人都可以执行，因此请尽快完成。',
    ],
  },
  firstExists: (/** @type {string} */ index) => ({
    en: `This cluster has its first token already. If it is lost, write ${index} into the file acl-bootstrap-reset in the data directory of the leader, and try again.`,
    zh: `该集群已创建过第一个令牌。如果已丢失，请将 ${index} 写入 Leader 数据目录中的 acl-bootstrap-reset 文件，然后重试。`,
  }),
  firstCreated: { en: 'Store this secret now', zh: '请立即保存此密钥' },
  firstStore: {
    en: ['This is the ', h('strong', 'only'), ' token that may manage access control. Without it, nobody can create others. It is not shown again after you sign out, so keep it in a safe place, such as a password manager.'],
    zh: ['这是', h('strong', '唯一'), '可以管理访问控制的令牌。没有它，任何人都无法创建其他令牌。退出登录后将不再显示，请保存在安全的地方，例如密码管理器。'],
  },
  stored: { en: 'I have stored it', zh: '我已保存' },
});
