/** Texts of the page about znodes. */

import { number, plural, texts } from '../i18n.js';

export const say = texts({
  about: {
    en: 'The data of ZooKeeper’s clients. Only these clients can change it.',
    zh: 'ZooKeeper 客户端的数据，只能由这些客户端修改。',
  },
  path: { en: 'Path', zh: '路径' },
  name: { en: 'Name', zh: '名称' },
  kind: { en: 'Kind', zh: '类型' },
  persistent: { en: 'persistent', zh: '持久' },
  ephemeral: { en: 'ephemeral', zh: '临时' },
  container: { en: 'container', zh: '容器' },
  ttl: { en: 'with TTL', zh: '带 TTL' },
  session: { en: 'Session', zh: '会话' },
  version: { en: 'Version', zh: '版本' },
  created: { en: 'Created', zh: '创建时间' },
  changed: { en: 'Changed', zh: '修改时间' },
  size: { en: 'Bytes', zh: '字节数' },
  data: { en: 'Data', zh: '数据' },
  hidden: { en: 'Seeing the data needs znode:read for this path.', zh: '查看数据需要该路径的 znode:read 权限。' },
  children: { en: 'Children', zh: '子节点' },
  noChildren: { en: 'No children', zh: '没有子节点' },
  hiddenChildren: (/** @type {number} */ count) => ({
    en: plural(count, '# child is not shown. It needs znode:read.', '# children are not shown. They need znode:read.'),
    zh: `有 ${number(count)} 个子节点未显示，需要 znode:read 权限。`,
  }),
  first: { en: 'First page', zh: '第一页' },
  next: { en: 'Next page', zh: '下一页' },
  missing: { en: 'This znode does not exist', zh: '该 Znode 不存在' },
  missingText: { en: 'It may have been deleted, or its session may have ended.', zh: '它可能已被删除，或其会话已结束。' },
  private: {
    en: "The znode's own ACL does not let everybody read it. Seeing its data here needs acl:write.",
    zh: '该 Znode 自身的 ACL 不允许所有人读取。在此查看其数据需要 acl:write 权限。',
  },
});
