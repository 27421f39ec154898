/** Texts for the time in which the servers do not work. */

import { number, texts } from '../i18n.js';

export const say = texts({
  unreachable: (/** @type {string} */ datacenter) => ({
    en: `No server of ${datacenter} can be reached`,
    zh: `无法连接 ${datacenter} 的任何 Server`,
  }),
  leaderless: (/** @type {string} */ datacenter) => ({
    en: `The servers of ${datacenter} have no leader`,
    zh: `${datacenter} 的 Server 当前没有 Leader`,
  }),
  failed: (/** @type {Child} */ name, /** @type {Child} */ since) => ({
    en: since ? [name, ' stopped responding ', since, '.'] : [name, ' does not respond.'],
    zh: since ? [name, ' 于', since, '停止响应。'] : [name, ' 无响应。'],
  }),
  discoveryContinues: {
    en: 'Discovery continues: DNS and the API answer with the last known data.',
    zh: '服务发现仍在继续：DNS 和 API 使用最后已知的数据应答。',
  },
  discoveryThroughPeers: {
    en: 'Discovery continues: the agents tell each other about their instances, and keep all others as last known.',
    zh: '服务发现仍在继续：各 Agent 相互通告自己的实例，其余实例保持最后已知的状态。',
  },
  discoveryFails: {
    en: 'Discovery can fail, because the settings of this agent do not let it keep the last known data.',
    zh: '服务发现可能失败，因为此 Agent 的设置不允许保留最后已知的数据。',
  },
  changesFail: { en: 'Changes fail if they need a server.', zh: '需要 Server 的更改目前无法进行。' },
  dataAge: (/** @type {Child} */ time) => ({
    en: ['The data on this page was last confirmed ', time, '.'],
    zh: ['此页面数据的最后确认时间：', time, '。'],
  }),
  onlySomeCurrent: (/** @type {number} */ count, /** @type {number} */ all) => ({
    en: `Only the first ${number(count)} of ${number(all)} services have their current health here. For any other, open its page.`,
    zh: `此处仅前 ${number(count)} 个服务（共 ${number(all)} 个）显示当前健康状态。其他服务请打开其页面查看。`,
  }),
  unavailable: { en: 'This needs a server', zh: '此内容需要 Server' },
  unavailableText: {
    en: 'The agent has no last known data for it. It appears when the servers are back.',
    zh: 'Agent 没有相关的最后已知数据。Server 恢复后将自动显示。',
  },
});
