/** Texts about the recent events of a service or a node. */

import { number, texts } from '../i18n.js';

/** @type {Record<string, string>} */
const CAUSES = {
  request: '有人向 Server 发出了请求',
  agent: '被其 Agent 移除',
  'agent-request': '有人向其 Agent 发出了请求',
  'critical-too-long': '故障时间超过了 deregister_critical_service_after',
  reload: '其 Agent 的配置文件不再定义它',
  'container-gone': '其容器已停止或已变更',
  'unknown-to-agent': '该节点的 Agent 上没有它',
  'ttl-expired': 'TTL 已过期',
  'client-silent': '其客户端已断开或不再发送心跳',
  'client-request': '有人通过 Nacos、Eureka 或 Polaris 的 API 发出了请求',
  'znode-gone': '其 Znode 已被删除',
  'node-left': '节点已离开集群',
  'node-reaped': '节点发生故障且未恢复',
  'node-failed': '节点发生故障，或其 Agent 已停止',
  'check-failed': '它的某项检查失败或被移除',
};

/** @type {Record<string, string>} */
const STATUSES = { passing: '正常', warning: '警告', critical: '异常' };

/**
 * The agent sends the English text of an event.
 *
 * @param {TimelineEvent} event
 */
function inChinese({ Kind, OfNode, Check, CheckStatus = '', Detail, Port, Cause = '', Key, OtherKeys }) {
  const owner = OfNode ? '节点' : '';
  const cause = CAUSES[Cause] ?? Cause;
  const detail = Detail ? `：${Detail}` : '';
  return {
    registered: `已注册${detail}${Port ? `，端口 ${Port}` : ''}`,
    deregistered: `已注销：${cause}`,
    check: `${owner}检查 ${Check} 变为${STATUSES[CheckStatus]}${detail}`,
    'check-removed': `未通过的${owner}检查 ${Check} 已被移除`,
    'drain-began': `${owner}进入维护${detail}`,
    'drain-ended': `${owner}维护结束`,
    'node-joined': '节点已加入',
    'node-failed': '节点故障：其 Agent 没有响应',
    'node-returned': '节点已恢复',
    'node-removed': `节点已移除：${cause}`,
    'lock-lost': `锁 ${Key}${OtherKeys ? ` 及另外 ${OtherKeys} 个锁` : ''} 已丢失，会话已结束：${cause}`,
    restored: '已恢复快照',
  }[Kind];
}

export const say = texts({
  title: { en: 'History', zh: '历史事件' },
  event: (/** @type {TimelineEvent} */ event) => ({ en: event.Text, zh: inChinese(event) ?? event.Text }),
  by: (/** @type {string} */ name) => ({ en: `by ${name}`, zh: `操作者：${name}` }),
  noneHealthy: { en: 'No healthy instance', zh: '没有健康的实例' },
  hidden: { en: 'You may not see these events.', zh: '您无权查看这些事件。' },
  none: { en: 'Nothing has happened.', zh: '没有事件。' },
  reach: (/** @type {string} */ time) => ({ en: `The history reaches back to ${time}.`, zh: `历史记录始于 ${time}。` }),
  cut: (/** @type {string} */ time) => ({ en: `These are the newest events, since ${time}.`, zh: `这里只显示 ${time} 以来的最新事件。` }),
  chart: (/** @type {number} */ least, /** @type {number} */ most) => ({
    en: `Healthy instances over time: between ${number(least)} and ${number(most)}`,
    zh: `健康实例数的变化：最少 ${number(least)} 个，最多 ${number(most)} 个`,
  }),
  now: { en: 'now', zh: '现在' },
});
