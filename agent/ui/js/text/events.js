/** Texts of the page about events. */

import { h } from '../dom.js';
import { number, texts } from '../i18n.js';

export const say = texts({
  title: { en: 'Events', zh: '事件' },
  search: { en: 'Search by name, payload or filter', zh: '按名称、内容或过滤条件搜索' },
  about: (/** @type {string} */ node) => ({
    en: ['The last events that ', h('strong', node), ', the node of this agent, has received, newest first. They are kept in memory, so the list is empty after a restart.'],
    zh: ['此 Agent 所在节点 ', h('strong', node), ' 最近收到的事件，最新的在前。事件仅保存在内存中，重启后列表会清空。'],
  }),
  noEvents: { en: 'No events', zh: '暂无事件' },
  noEventsText: {
    en: ['An event tells agents that something has happened, such as a new release. Programs react to it with ', h('code', 'muster watch'), '.'],
    zh: ['事件用于通知各 Agent 某件事已发生，例如新版本发布。程序可通过 ', h('code', 'muster watch'), ' 作出响应。'],
  },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  elsewhere: (/** @type {string} */ datacenter) => ({ en: `The events of ${datacenter} are not known here`, zh: `无法在此查看 ${datacenter} 的事件` }),
  elsewhereText: {
    en: 'Events stay within their datacenter. To see them, open this page at an agent of that datacenter. You can still send an event from here.',
    zh: '事件仅在各自的数据中心内传播。请在该数据中心的 Agent 上打开此页面查看。您仍可从此处发送事件。',
  },
  binary: (/** @type {number} */ bytes) => ({ en: `Binary payload of ${number(bytes)} bytes`, zh: `二进制内容，${number(bytes)} 字节` }),
  onlyFor: { en: 'Only for', zh: '仅限' },
  nodes: { en: 'nodes', zh: '节点' },
  services: { en: 'services', zh: '服务' },
  tags: { en: 'tags', zh: '标签' },

  // Sending one
  send: { en: 'Send event', zh: '发送事件' },
  sendAgain: { en: 'Send again', zh: '再次发送' },
  consequence: (/** @type {string} */ datacenter) => ({
    en: `All agents in ${datacenter} receive the event at once, or only the agents that you choose below. You cannot take the event back. Agents that are down may miss it.`,
    zh: `${datacenter} 中的所有 Agent（或您在下方选择的 Agent）会立即收到此事件。事件无法撤回。离线的 Agent 可能会错过。`,
  }),
  name: { en: 'Name', zh: '名称' },
  nameHint: { en: 'Programs select their events by this name.', zh: '程序据此选择要处理的事件' },
  payload: { en: 'Payload', zh: '内容' },
  node: { en: 'Only nodes', zh: '仅限节点' },
  service: { en: 'Only nodes with a service', zh: '仅限具有此服务的节点' },
  tag: { en: 'Only if the service has a tag', zh: '仅限服务具有此标签' },
  filterHint: (/** @type {string} */ example) => ({
    en: ['Regular expression, such as ', h('code', example)],
    zh: ['正则表达式，例如 ', h('code', example)],
  }),
  tagAlone: { en: 'This needs a service, too.', zh: '需要同时填写服务。' },
  size: (/** @type {number} */ bytes, /** @type {number} */ max) => ({
    en: `${number(bytes)} of ${number(max)} bytes for name, payload and filters`,
    zh: `名称、内容和过滤条件共 ${number(bytes)} / ${number(max)} 字节`,
  }),
  tooLarge: (/** @type {number} */ bytes) => ({
    en: `Too large by ${number(bytes)} bytes. Store the content as a key, and send only its name.`,
    zh: `超出 ${number(bytes)} 字节。请将内容保存为键，仅发送其名称。`,
  }),
  sent: (/** @type {string} */ name) => ({ en: `Event ${name} is sent`, zh: `事件 ${name} 已发送` }),
  binaryKept: (/** @type {number} */ count) => ({
    en: `The ${count} bytes of the binary payload are sent again, unless you type another one.`,
    zh: `除非输入新的内容，否则将再次发送原有的 ${count} 字节二进制内容。`,
  }),
});
