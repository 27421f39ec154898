/**
 * What rules allow, in words. For resources with names, the first text is for all objects. The second
 * one is followed by names, and the third one by a single name, if that makes a difference.
 */

import { texts } from '../i18n.js';

export const say = texts({
  // Resources with names
  'agent read': { en: ['See the state of all agents', 'See the state of agents', 'See the state of agent'], zh: ['查看所有 Agent 的状态', '查看 Agent 的状态：'] },
  'agent write': { en: ['Control all agents', 'Control agents', 'Control agent'], zh: ['控制所有 Agent', '控制 Agent'] },
  'agent deny': { en: ['No access to agents', 'No access to agents', 'No access to agent'], zh: ['禁止访问所有 Agent', '禁止访问 Agent'] },
  'appconfig read': { en: ['Read all configuration files', 'Read files', 'Read file'], zh: ['读取所有配置文件', '读取配置文件'] },
  'appconfig write': { en: ['Publish all configuration files', 'Publish files', 'Publish file'], zh: ['发布所有配置文件', '发布配置文件'] },
  'appconfig deny': { en: ['No access to configuration files', 'No access to files', 'No access to file'], zh: ['禁止访问所有配置文件', '禁止访问配置文件'] },
  'appconfig_draft read': { en: ['Read all drafts', 'Read drafts of'], zh: ['读取所有草稿', '读取草稿'] },
  'appconfig_draft write': { en: ['Edit all drafts', 'Edit drafts of'], zh: ['编辑所有草稿', '编辑草稿'] },
  'appconfig_draft deny': { en: ['No access to drafts', 'No access to drafts of'], zh: ['禁止访问所有草稿', '禁止访问草稿'] },
  'appconfig_metadata read': { en: ["No writing of Dubbo's metadata", "No writing of Dubbo's metadata in"], zh: ['不可写入 Dubbo 元数据', '不可写入 Dubbo 元数据'] },
  'appconfig_metadata write': { en: ["Write Dubbo's metadata", "Write Dubbo's metadata in"], zh: ['写入所有 Dubbo 元数据', '写入 Dubbo 元数据'] },
  'appconfig_metadata deny': { en: ["No writing of Dubbo's metadata", "No writing of Dubbo's metadata in"], zh: ['禁止写入所有 Dubbo 元数据', '禁止写入 Dubbo 元数据'] },
  'appconfig_secret read': { en: ['Read all secrets', 'Read secrets in'], zh: ['读取所有加密内容', '读取加密内容'] },
  'appconfig_secret write': { en: ['Read all secrets', 'Read secrets in'], zh: ['读取所有加密内容', '读取加密内容'] },
  'appconfig_secret deny': { en: ['No access to secrets', 'No access to secrets in'], zh: ['禁止访问所有加密内容', '禁止访问加密内容'] },
  'event read': { en: ['See all events', 'See events', 'See event'], zh: ['查看所有事件', '查看事件'] },
  'event write': { en: ['Fire all events', 'Fire events', 'Fire event'], zh: ['触发所有事件', '触发事件'] },
  'event deny': { en: ['No access to events', 'No access to events', 'No access to event'], zh: ['禁止访问所有事件', '禁止访问事件'] },
  'intention read': { en: ['See all intentions', 'See intentions for'], zh: ['查看所有 Intention', '查看 Intention'] },
  'intention write': { en: ['Change all intentions', 'Change intentions for'], zh: ['更改所有 Intention', '更改 Intention'] },
  'intention deny': { en: ['No access to intentions', 'No access to intentions for'], zh: ['禁止访问所有 Intention', '禁止访问 Intention'] },
  'key read': { en: ['Read all keys', 'Read keys', 'Read key'], zh: ['读取所有键', '读取键'] },
  'key list': { en: ['Read and list all keys', 'Read and list keys', 'Read and list key'], zh: ['读取并列出所有键', '读取并列出键'] },
  'key write': { en: ['Change all keys', 'Change keys', 'Change key'], zh: ['更改所有键', '更改键'] },
  'key deny': { en: ['No access to keys', 'No access to keys', 'No access to key'], zh: ['禁止访问所有键', '禁止访问键'] },
  'node read': { en: ['See all nodes', 'See nodes', 'See node'], zh: ['查看所有节点', '查看节点'] },
  'node write': { en: ['Register all nodes', 'Register nodes', 'Register node'], zh: ['注册所有节点', '注册节点'] },
  'node deny': { en: ['No access to nodes', 'No access to nodes', 'No access to node'], zh: ['禁止访问所有节点', '禁止访问节点'] },
  'query read': { en: ['See all prepared queries', 'See prepared queries', 'See prepared query'], zh: ['查看所有预定义查询', '查看预定义查询'] },
  'query write': { en: ['Change all prepared queries', 'Change prepared queries', 'Change prepared query'], zh: ['更改所有预定义查询', '更改预定义查询'] },
  'query deny': { en: ['No access to prepared queries', 'No access to prepared queries', 'No access to prepared query'], zh: ['禁止访问所有预定义查询', '禁止访问预定义查询'] },
  'service read': { en: ['Find all services', 'Find services', 'Find service'], zh: ['发现所有服务', '发现服务'] },
  'service write': { en: ['Register all services', 'Register services', 'Register service'], zh: ['注册所有服务', '注册服务'] },
  'service deny': { en: ['No access to services', 'No access to services', 'No access to service'], zh: ['禁止访问所有服务', '禁止访问服务'] },
  'session read': { en: ['See all sessions', 'See sessions of nodes', 'See sessions of node'], zh: ['查看所有会话', '查看会话，节点：'] },
  'session write': { en: ['Create and end all sessions', 'Create and end sessions of nodes', 'Create and end sessions of node'], zh: ['创建和结束所有会话', '创建和结束会话，节点：'] },
  'session deny': { en: ['No access to sessions', 'No access to sessions of nodes', 'No access to sessions of node'], zh: ['禁止访问所有会话', '禁止访问会话，节点：'] },
  'znode read': { en: ['Read all znodes', 'Read znodes', 'Read znode'], zh: ['读取所有 Znode', '读取 Znode'] },
  'znode write': { en: ['Change all znodes', 'Change znodes', 'Change znode'], zh: ['修改所有 Znode', '修改 Znode'] },
  'znode deny': { en: ['No access to znodes', 'No access to znodes', 'No access to znode'], zh: ['禁止访问所有 Znode', '禁止访问 Znode'] },

  // Resources without names
  'acl read': { en: ['See tokens and policies'], zh: ['查看令牌和策略'] },
  'acl write': { en: ['Manage tokens and policies'], zh: ['管理令牌和策略'] },
  'acl deny': { en: ['No access to tokens and policies'], zh: ['禁止访问令牌和策略'] },
  'keyring read': { en: ['See gossip keys'], zh: ['查看 Gossip 密钥'] },
  'keyring write': { en: ['Replace gossip keys'], zh: ['更换 Gossip 密钥'] },
  'keyring deny': { en: ['No access to gossip keys'], zh: ['禁止访问 Gossip 密钥'] },
  'mesh read': { en: ['See the settings of the service mesh'], zh: ['查看服务网格设置'] },
  'mesh write': { en: ['Change the settings of the service mesh'], zh: ['更改服务网格设置'] },
  'mesh deny': { en: ['No access to the service mesh'], zh: ['禁止访问服务网格设置'] },
  'operator read': { en: ['See the state of the servers'], zh: ['查看服务器状态'] },
  'operator write': { en: ['Manage the servers'], zh: ['管理服务器'] },
  'operator deny': { en: ['No access to the servers'], zh: ['禁止管理服务器'] },
  'peering read': { en: ['See peerings'], zh: ['查看集群对等连接'] },
  'peering write': { en: ['Change peerings'], zh: ['更改集群对等连接'] },
  'peering deny': { en: ['No access to peerings'], zh: ['禁止访问集群对等连接'] },

  inNamespace: (/** @type {string} */ text, /** @type {string} */ names) => (names === '*'
    ? { en: `${text} in all namespaces`, zh: `${text}（所有命名空间）` }
    : { en: `${text} in namespace ${names}`, zh: `${text}（命名空间 ${names}）` }),
  home: (/** @type {string} */ name) => ({
    en: `Requests without a namespace go to ${name}`,
    zh: `未指定命名空间的请求进入 ${name}`,
  }),
  everything: { en: 'Everything', zh: '全部权限' },
  readEverything: { en: 'Read everything', zh: '读取全部内容' },
  nothing: { en: 'Nothing', zh: '无权限' },
});
