/** Texts for rules: the pages about policies, and the form that checks a permission. */

import { texts } from '../i18n.js';

/** All resources, the most common ones first. */
export const resources = texts({
  key: { en: 'key', zh: '键' },
  service: { en: 'service', zh: '服务' },
  node: { en: 'node', zh: '节点' },
  appconfig: { en: 'configuration file', zh: '配置文件' },
  appconfig_draft: { en: 'draft of file', zh: '配置文件的草稿' },
  appconfig_secret: { en: 'secret content of file', zh: '配置文件的加密内容' },
  appconfig_metadata: { en: "Dubbo's metadata in file", zh: '配置文件中的 Dubbo 元数据' },
  znode: { en: 'znode', zh: 'Znode' },
  session: { en: 'sessions of node', zh: '节点的会话' },
  query: { en: 'prepared query', zh: '预定义查询' },
  event: { en: 'event', zh: '事件' },
  agent: { en: 'agent of node', zh: '节点的 Agent' },
  intention: { en: 'intentions for service', zh: '服务的 Intention' },
  acl: { en: 'tokens and policies', zh: '令牌和策略' },
  operator: { en: 'servers (operator)', zh: '服务器（operator）' },
  keyring: { en: 'gossip keys', zh: 'Gossip 密钥' },
  mesh: { en: 'service mesh', zh: '服务网格' },
  peering: { en: 'peerings', zh: '集群对等连接' },
});

export const accesses = texts({
  read: { en: 'read', zh: '读取' },
  list: { en: 'list', zh: '列出' },
  write: { en: 'write', zh: '写入' },
  'write-prefix': { en: 'write all below', zh: '写入前缀下全部' },
});

export const say = texts({
  // The form that checks a permission
  check: { en: 'Check a permission', zh: '检查权限' },
  checkToken: { en: 'May this token …?', zh: '测试此令牌的权限' },
  checkOwn: { en: 'May you …?', zh: '测试您的权限' },
  checkPolicy: { en: 'Try these rules', zh: '测试这些规则' },
  access: { en: 'Access', zh: '操作' },
  resource: { en: 'Resource', zh: '资源' },
  name: { en: 'Name', zh: '名称' },
  checkHint: { en: 'Type a name to see whether it is allowed, and why.', zh: '输入名称，即可查看是否允许及其原因。' },
  allowed: { en: 'Allowed', zh: '允许' },
  denied: { en: 'Denied', zh: '拒绝' },
  rule: { en: 'Rule', zh: '规则' },
  policy: { en: 'Policy', zh: '策略' },
  missingRule: { en: 'Rule that would allow it', zh: '可允许此操作' },
  noRule: (/** @type {boolean} */ allows) => ({
    en: `None. The default policy decides: ${allows ? 'allow' : 'deny'}`,
    zh: `无匹配规则，由默认策略决定：${allows ? 'allow' : 'deny'}`,
  }),
  noAclRule: {
    en: 'None, and the default policy does not include access control',
    zh: '无匹配规则，且默认策略不包括访问控制',
  },

  // Policies
  searchPolicies: { en: 'Search by name or description', zh: '按名称或描述搜索' },
  createPolicy: { en: 'Create policy', zh: '创建策略' },
  copyPolicy: { en: 'Use as a template', zh: '以此为模板新建' },
  builtIn: { en: 'built in', zh: '内置' },
  rules: { en: 'Rules', zh: '规则' },
  unreadableRules: {
    en: 'This page cannot read these rules, so it does not say what they allow.',
    zh: '此页面无法解析这些规则，因此未说明其允许的操作。',
  },

  // Editor
  policyNameHint: { en: 'Letters, digits, -, _ and one /', zh: '字母、数字、-、_ 以及一个 /' },
  datacentersHint: { en: 'Names of datacenters, separated by commas', zh: '数据中心名称，以逗号分隔' },
  incomplete: { en: 'The rules are not complete yet.', zh: '规则尚不完整。' },
  discardTitle: { en: 'Discard your changes?', zh: '放弃更改？' },
  discardText: { en: 'What you have typed is lost.', zh: '您输入的内容将丢失。' },
  discard: { en: 'Discard', zh: '放弃' },
  useOther: { en: 'Discard mine', zh: '放弃我的更改' },

  // Rules for common cases
  insert: { en: 'Insert rules for …', zh: '插入常用规则' },
  templateService: { en: 'Register a service', zh: '注册服务' },
  templateFind: { en: 'Find all services', zh: '发现所有服务' },
  templateKeys: { en: 'Deploy keys below a prefix', zh: '写入指定前缀下的键' },
  templateReadKeys: { en: 'Read keys below a prefix', zh: '读取指定前缀下的键' },
  templateReadFiles: { en: 'Read the configuration of an app', zh: '读取应用的配置' },
  templateDrafts: { en: 'Edit the drafts of an app', zh: '编辑应用的配置草稿' },
  templatePublish: { en: 'Publish the configuration of an app', zh: '发布应用的配置' },
  templateNamespace: { en: 'Work in a namespace', zh: '使用指定命名空间' },
  templateLocks: { en: 'Hold locks', zh: '持有锁' },
  templateNode: { en: 'Run the agent of a node', zh: '运行节点的 Agent' },
  templateEvents: { en: 'Fire an event', zh: '触发事件' },
  templateReadAll: { en: 'Read everything', zh: '读取全部内容' },
});
