/** Texts of the page about the traffic of a service. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';
import { shellWord } from '../quoting.js';

export const say = texts({
  title: { en: 'Traffic', zh: '流量' },
  noRules: { en: 'This service has no traffic rules.', zh: '该服务没有流量规则。' },
  noOwnRules: { en: 'This service has no traffic rules of its own.', zh: '该服务没有自己的流量规则。' },
  noRulesText: (/** @type {string} */ name) => ({
    en: ['Its healthy instances share the calls by weight. Add rules with ', h('code', `muster traffic write ${shellWord(name)} rules.hcl`), '.'],
    zh: ['健康实例按权重分担调用。可使用 ', h('code', `muster traffic write ${shellWord(name)} rules.hcl`), ' 添加规则。'],
  }),
  labels: { en: 'Labels of the caller', zh: '调用方的标签' },
  callerText: {
    en: 'The caller is on the node of this agent, and also has its metadata as labels. Each agent has its own circuit breakers.',
    zh: '调用方位于此 Agent 的节点上，节点的元数据也作为其标签。每个 Agent 有各自的熔断器。',
  },
  ignoredLabels: (/** @type {string} */ words) => ({
    en: ['Left out, because labels have the form name=value: ', h('code', words)],
    zh: ['标签的格式应为 name=value，已忽略：', h('code', words)],
  }),
  usedLabels: { en: 'Labels that count', zh: '生效的标签' },
  route: { en: 'Route', zh: '路由' },
  limits: { en: 'Rate limits', zh: '限流规则' },
  rules: { en: 'Rules', zh: '规则' },
  share: { en: 'Share of the calls', zh: '调用占比' },
  reason: { en: 'Reason', zh: '原因' },

  // Other datacenters
  datacenter: { en: 'Datacenter', zh: '数据中心' },
  failover: { en: 'Failover', zh: '故障转移' },
  nearest: (/** @type {number} */ count) => ({ en: `${count} nearest`, zh: `最近的 ${count} 个` }),
  failsOver: (/** @type {number} */ count, /** @type {string} */ share) => ({
    en: `Added in this order while ${count > 1 ? `fewer than ${count} instances are` : 'no instance is'} usable${share && `, or less than ${share} of the local ones`}.`,
    zh: `${count > 1 ? `可用实例少于 ${count} 个` : '没有可用实例'}${share && `，或可用实例少于本地实例的 ${share} `}时，按此顺序加入。`,
  }),
  namespaceDefault: {
    en: 'The default of the namespace. It applies while no local instance is usable.',
    zh: '命名空间的默认设置，在没有可用的本地实例时生效。',
  },
  remoteGroups: { en: 'Groups in other datacenters', zh: '其他数据中心的分组' },
  remoteGroup: (/** @type {string} */ group, /** @type {number} */ weight) => ({ en: `${group}, weight ${weight}`, zh: `${group}，权重 ${weight}` }),
  targets: { en: 'Targets', zh: '目标数据中心' },
  ofCalls: (/** @type {string} */ share) => ({ en: `${share} of the calls`, zh: `${share} 的调用` }),
  noCalls: { en: 'No calls', zh: '没有调用' },
  drainedHere: {
    en: 'This datacenter is drained. Calls leave it if the targets have enough instances.',
    zh: '此数据中心处于维护状态。目标数据中心的实例足够时，调用会转移过去。',
  },

  // The states of a target
  open: { en: 'Available', zh: '可用' },
  drained: { en: 'Drained', zh: '维护中' },
  silent: { en: 'No answer', zh: '无响应' },
  unknown: { en: 'No such datacenter', zh: '数据中心不存在' },
  refused: { en: 'Token refused', zh: '令牌被拒绝' },
  unread: { en: 'Not read yet', zh: '尚未读取' },

  // The steps that leave out an instance
  health: { en: 'Unhealthy', zh: '不健康' },
  weight: { en: 'No weight', zh: '权重为 0' },
  breaker: { en: 'Breaker open', zh: '已熔断' },
  notRouted: { en: 'Not routed', zh: '未被路由选中' },
  nearby: { en: 'Not nearby', zh: '不在就近范围' },
});
