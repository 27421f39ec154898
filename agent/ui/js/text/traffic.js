/** Texts of the page about the traffic of a service. */

import { h } from '../dom.js';
import { texts } from '../i18n.js';

export const say = texts({
  title: { en: 'Traffic', zh: '流量' },
  noRules: { en: 'This service has no traffic rules.', zh: '该服务没有流量规则。' },
  noRulesText: (/** @type {string} */ name) => ({
    en: ['Its healthy instances share the calls by weight. Add rules with ', h('code', `muster traffic write ${name} rules.hcl`), '.'],
    zh: ['健康实例按权重分担调用。可使用 ', h('code', `muster traffic write ${name} rules.hcl`), ' 添加规则。'],
  }),
  labels: { en: 'Labels of the caller', zh: '调用方的标签' },
  callerText: {
    en: 'The caller is on the node of this agent, and also has its metadata as labels. Each agent has its own circuit breakers.',
    zh: '调用方位于此 Agent 的节点上，节点的元数据也作为其标签。每个 Agent 有各自的熔断器。',
  },
  usedLabels: { en: 'Labels that count', zh: '生效的标签' },
  route: { en: 'Route', zh: '路由' },
  limits: { en: 'Rate limits', zh: '限流规则' },
  rules: { en: 'Rules', zh: '规则' },
  share: { en: 'Share of the calls', zh: '调用占比' },
  reason: { en: 'Reason', zh: '原因' },

  // The steps that leave out an instance
  health: { en: 'Unhealthy', zh: '不健康' },
  weight: { en: 'No weight', zh: '权重为 0' },
  breaker: { en: 'Breaker open', zh: '已熔断' },
  notRouted: { en: 'Not routed', zh: '未被路由选中' },
  nearby: { en: 'Not nearby', zh: '不在就近范围' },
});
