/** Texts about taking back changes, and about the history of a key. */

import { number, texts } from '../i18n.js';

/** @type {Record<string, [string, string]>} */
const KINDS = {
  namespace: ['Namespaces', '命名空间'],
  key: ['Keys', '键'],
  file: ['Files', '配置文件'],
  draft: ['Drafts', '草稿'],
  tag: ['Tags', '标签'],
  policy: ['Policies of apps', '应用策略'],
  znode: ['Znodes', 'Znode'],
  node: ['Nodes', '节点'],
  instance: ['Instances', '实例'],
  rule: ['Rules of services', '服务规则'],
  query: ['Prepared queries', '预备查询'],
  'etcd-logins': ['Lists of etcd’s users and roles', 'etcd 用户和角色列表'],
};

/** @type {Record<string, [string, string]>} */
const EFFECTS = {
  restored: ['to restore', '将恢复'],
  replaced: ['to overwrite', '将覆盖'],
  deleted: ['to delete', '将删除'],
  'changed-since': ['was changed since then', '此后已被更改'],
  held: ['belongs to a lock, a session or a lease', '属于锁、会话或租约'],
  'of-agent': ['must be registered at its agent again', '须在其 Agent 上重新注册'],
  conflict: ['does not fit what the namespace has now', '与命名空间的现有内容冲突'],
};

export const say = texts({
  undo: { en: 'Undo', zh: '撤销' },
  undoTitle: { en: 'Undo the deletion', zh: '撤销删除' },
  noChange: { en: 'Nothing would change.', zh: '不会有任何更改。' },
  counted: (/** @type {string} */ kind, /** @type {string} */ effect, /** @type {number} */ count) => {
    const names = KINDS[kind] ?? [kind, kind];
    const verbs = EFFECTS[effect] ?? [effect, effect];
    return { en: `${names[0]} ${verbs[0]}: ${number(count)}`, zh: `${verbs[1]}的${names[1]}：${number(count)}` };
  },
  reason: (/** @type {string} */ effect) => ({ en: EFFECTS[effect]?.[0] ?? effect, zh: EFFECTS[effect]?.[1] ?? effect }),
  skipped: (/** @type {number} */ count) => ({ en: `To skip: ${number(count)}`, zh: `将跳过：${number(count)}` }),
  more: (/** @type {number} */ count) => ({ en: `and ${number(count)} more`, zh: `另有 ${number(count)} 项` }),
  done: (/** @type {number} */ changed, /** @type {number} */ skipped) => ({
    en: `Done: ${number(changed)} changed, ${number(skipped)} skipped`,
    zh: `已完成：更改 ${number(changed)} 项，跳过 ${number(skipped)} 项`,
  }),

  // The history of a key
  history: { en: 'History', zh: '历史' },
  historyTitle: (/** @type {string} */ key) => ({ en: `History of ${key}`, zh: `${key} 的历史` }),
  since: (/** @type {string} */ time) => ({ en: `All changes since ${time} are kept.`, zh: `已保留 ${time} 以来的所有更改。` }),
  isOff: { en: 'Undo is turned off, so the servers keep no earlier values.', zh: '撤销功能已关闭，服务器不保留以前的值。' },
  hasOlder: { en: 'Older versions are not shown.', zh: '未显示更早的版本。' },
  earlier: { en: 'Earlier', zh: '更早' },
  index: (/** @type {number} */ index) => ({ en: `index ${index}`, zh: `索引 ${index}` }),
  current: { en: 'current', zh: '当前' },
  deleted: { en: 'The key was deleted.', zh: '此键被删除。' },
  restore: { en: 'Restore', zh: '恢复' },
  restoreTitle: (/** @type {number} */ index) => ({ en: `Restore the value of index ${index}`, zh: `恢复索引 ${index} 的值` }),
});
