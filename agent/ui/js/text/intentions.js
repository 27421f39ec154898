/** Texts of the page about intentions. */

import { texts } from '../i18n.js';

export const say = texts({
  about: {
    en: 'Intentions say which service may connect to which through its proxy.',
    zh: '服务意图规定哪些服务可以通过代理连接哪些服务。',
  },
  allowedByDefault: { en: 'Connections without an intention are allowed.', zh: '没有对应意图的连接将被允许。' },
  deniedByDefault: { en: 'Connections without an intention are denied.', zh: '没有对应意图的连接将被拒绝。' },
  none: { en: 'No intentions', zh: '暂无服务意图' },
  noneText: { en: 'To protect a service, deny all sources, and then allow its callers.', zh: '要保护某个服务，请先拒绝所有来源，再允许其调用方。' },
  search: { en: 'Search intentions', zh: '搜索服务意图' },
  noMatches: { en: 'No intention matches', zh: '没有匹配的服务意图' },
  showAll: { en: 'Show all', zh: '显示全部' },
  source: { en: 'Source', zh: '来源' },
  sourceHint: { en: 'The calling service, or * for all', zh: '发起调用的服务，* 表示全部' },
  destination: { en: 'Destination', zh: '目标' },
  destinationHint: { en: 'The called service, or * for all', zh: '被调用的服务，* 表示全部' },
  action: { en: 'Connections', zh: '连接' },
  description: { en: 'Description', zh: '描述' },
  allowed: { en: 'Allowed', zh: '允许' },
  denied: { en: 'Denied', zh: '拒绝' },
  http: { en: 'Denied: HTTP rules', zh: '拒绝：HTTP 规则' },
  httpText: {
    en: 'The proxy cannot enforce rules about HTTP requests, so it denies the connection.',
    zh: '代理无法执行针对 HTTP 请求的规则，因此会拒绝连接。',
  },
  allServices: { en: 'All services (*)', zh: '所有服务 (*)' },
  allOthers: { en: 'All other services', zh: '其他所有服务' },
  byDefault: { en: 'Default policy', zh: '默认策略' },
  callers: (/** @type {string} */ name) => ({ en: `Who may call ${name}`, zh: `谁可以调用 ${name}` }),
  callees: (/** @type {string} */ name) => ({ en: `Whom ${name} may call`, zh: `${name} 可以调用谁` }),
  create: { en: 'Create intention', zh: '创建服务意图' },
  exists: { en: 'This intention exists already', zh: '该服务意图已存在' },
  more: (/** @type {string} */ from, /** @type {string} */ to) => ({ en: `Actions for ${from} → ${to}`, zh: `${from} → ${to} 的操作` }),
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ from, /** @type {string} */ to) => ({ en: `Edit ${from} → ${to}`, zh: `编辑 ${from} → ${to}` }),
  save: { en: 'Save', zh: '保存' },
  remove: { en: 'Delete', zh: '删除' },
  removeTitle: (/** @type {string} */ from, /** @type {string} */ to) => ({ en: `Delete ${from} → ${to}`, zh: `删除 ${from} → ${to}` }),
  removeText: {
    en: 'An intention with * or the default policy will decide about new connections. Open connections stay open.',
    zh: '此后新连接将由带 * 的意图或默认策略决定。已建立的连接保持不变。',
  },
});
