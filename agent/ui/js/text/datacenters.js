/** Texts of the page about datacenters. */

import { number, texts } from '../i18n.js';

export const say = texts({
  title: { en: 'Datacenters', zh: '数据中心' },
  own: { en: 'The datacenter of this agent', zh: '此 Agent 所在的数据中心' },
  away: (/** @type {string} */ time) => ({ en: `Round-trip time: ${time}`, zh: `往返时延：${time}` }),
  reachable: { en: 'Reachable', zh: '可访问' },
  unreachable: { en: 'Cannot be reached', zh: '无法访问' },
  noLeader: { en: 'No leader', zh: '没有 Leader' },
  asking: { en: 'Asking…', zh: '正在查询…' },
  lastAnswer: { en: 'Last answer:', zh: '上次响应：' },
  noServers: { en: 'No servers are known.', zh: '没有已知的 Server。' },
  onlyOne: {
    en: 'Another datacenter appears here when one of its servers joins a server of this datacenter.',
    zh: '当其他数据中心的 Server 与本数据中心的 Server 相连后，将显示在此处。',
  },
  distances: { en: 'Round-trip times', zh: '往返时延' },
  unknown: { en: 'Cannot be checked from here', zh: '无法从此处检查' },

  // The health of a service in each datacenter
  everywhere: { en: 'In all datacenters', zh: '各数据中心的情况' },
  thisPage: { en: 'This page', zh: '当前页面' },
  noInstances: { en: 'No instances', zh: '没有实例' },
  refused: { en: 'Your token may not read this service there', zh: '您的令牌无权读取该数据中心的此服务' },
  unknownToken: { en: 'Your token is not valid there', zh: '您的令牌在该数据中心无效' },
  partlyHidden: { en: 'Your token may not see all instances', zh: '您的令牌无法查看全部实例' },
  noNamespace: { en: 'This namespace does not exist there', zh: '该数据中心没有此命名空间' },
  silent: (/** @type {number} */ seconds) => ({ en: `No answer within ${number(seconds)} s`, zh: `${number(seconds)} 秒内没有响应` }),
});
