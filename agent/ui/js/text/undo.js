/** Texts about taking back changes, and about the history of a key. */

import { number, plural, texts } from '../i18n.js';

/** @type {Record<string, [string, string]>} */
const KINDS = {
  namespace: ['Namespaces', '命名空间'],
  key: ['Keys', '键'],
  file: ['Files', '配置文件'],
  draft: ['Drafts', '草稿'],
  tag: ['Tags', '标签'],
  policy: ['Policies', '策略'],
  znode: ['Znodes', 'Znode'],
  node: ['Nodes', '节点'],
  instance: ['Instances', '实例'],
  rule: ['Rules of services', '服务规则'],
  query: ['Prepared queries', '预备查询'],
  'etcd-logins': ['Lists of etcd’s users and roles', 'etcd 用户和角色列表'],
  token: ['Tokens', '令牌'],
  user: ['Users', '用户'],
  role: ['Roles', '角色'],
};

/** @type {Record<string, [string, string]>} */
const EFFECTS = {
  restored: ['to restore', '将恢复'],
  replaced: ['to overwrite', '将覆盖'],
  deleted: ['to delete', '将删除'],
  'changed-since': ['was changed since then', '此后已被更改'],
  held: ['belongs to a lock, a session or a lease', '属于锁、会话或租约'],
  'of-agent': ['returns only if its agent still has it', '仅当其 Agent 仍保留它时才会恢复'],
  conflict: ['does not fit what the namespace has now', '与命名空间的现有内容冲突'],
  erased: ['was erased', '已被清除'],
  ended: ['was a sign-in, or has expired', '是一次登录，或已过期'],
  'name-taken': ['stays away, because the namespace or a name of the team was created again', '不会恢复，因为该命名空间或团队的某个名称已被重新创建'],
  'not-primary': ['stays away, because this is no longer the primary datacenter', '不会恢复，因为这里已不再是主数据中心'],
};

/**
 * Describes what an event has done.
 *
 * @param {UndoEvent} event
 */
function describeEvent({ Kind, Namespace, Prefix, DeletedKeys, WrittenKeys, DeletedACLObjects }) {
  const keys = (/** @type {number} */ count) => plural(count, '# key', '# keys');
  if (Kind === 'restore') return { en: 'A snapshot replaced all data', zh: '快照替换了所有数据' };
  if (Kind === 'namespace') {
    const [what, zhWhat] = DeletedACLObjects > 0 ? ['team', '团队'] : ['namespace', '命名空间'];
    return {
      en: `Deleted the ${what} ${Namespace} with ${keys(DeletedKeys)}`,
      zh: `删除了${zhWhat} ${Namespace} 及其 ${number(DeletedKeys)} 个键`,
    };
  }

  const count = DeletedKeys + WrittenKeys;
  const [verb, zhVerb] = WrittenKeys > 0 ? ['Changed', '更改'] : ['Deleted', '删除'];
  if (count === 1) return { en: `${verb} the key ${Prefix} in ${Namespace}`, zh: `${zhVerb}了 ${Namespace} 中的键 ${Prefix}` };
  return {
    en: `${verb} ${keys(count)}${Prefix && ` with the prefix ${Prefix}`} in ${Namespace}`,
    zh: `${zhVerb}了 ${Namespace} 中${Prefix && `前缀为 ${Prefix} `}的 ${number(count)} 个键`,
  };
}

export const say = texts({
  undo: { en: 'Undo', zh: '撤销' },
  undoTitle: { en: 'Undo this change', zh: '撤销此更改' },
  event: describeEvent,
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

  // Dialogs for deleting
  wayBack: { en: 'You can take this back on the page Undo.', zh: '可在“撤销”页面撤销此操作。' },
  wayBackForKey: { en: 'You can restore it from the key’s History.', zh: '可在此键的“历史”中恢复。' },
  lacksRoom: { en: 'The servers may have no room to keep this for undo.', zh: '服务器可能没有空间保留这些数据，届时将无法撤销。' },
  noUndo: { en: 'There is no undo, because the servers have no room for it.', zh: '服务器空间不足，此操作无法撤销。' },

  // The page
  about: {
    en: 'Deleted folders and namespaces, and restored snapshots. To bring back a single key, open its History.',
    zh: '这里列出已删除的文件夹和命名空间，以及快照恢复操作。要恢复单个键，请打开其“历史”。',
  },
  nothing: { en: 'There is nothing to take back', zh: '没有可撤销的更改' },
  noFile: { en: 'no server has its undo file', zh: '没有服务器保存其撤销文件' },
  unreachable: (/** @type {string} */ names) => ({
    en: `These servers did not answer, and may have more: ${names}`,
    zh: `以下服务器未响应，它们可能保存了更多内容：${names}`,
  }),
  reach: { en: 'What is kept', zh: '保留范围' },
  keysSince: (/** @type {string} */ time) => ({ en: `Keys and small folders: since ${time}`, zh: `键和小文件夹：自 ${time} 起` }),
  namespaceSince: (/** @type {string} */ name, /** @type {string} */ time) => ({
    en: `Keys in ${name}: since ${time}`,
    zh: `${name} 中的键：自 ${time} 起`,
  }),
  keySince: (/** @type {string} */ key, /** @type {string} */ name, /** @type {string} */ time) => ({
    en: `The key ${key} in ${name}: since ${time}`,
    zh: `${name} 中的键 ${key}：自 ${time} 起`,
  }),
  filesSince: (/** @type {string} */ time) => ({
    en: `Large folders, namespaces and restores: since ${time}`,
    zh: `大文件夹、命名空间和快照恢复：自 ${time} 起`,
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
  showChange: { en: 'Show change', zh: '查看更改' },
  restoreTitle: (/** @type {string} */ key, /** @type {number} */ index) => ({
    en: `Restore ${key} to its value of index ${index}`,
    zh: `将 ${key} 恢复为索引 ${index} 的值`,
  }),
});
