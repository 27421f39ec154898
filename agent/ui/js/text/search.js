/** Texts of the search. */

import { texts } from '../i18n.js';

export const say = texts({
  field: { en: 'Service, address, file or text in a file', zh: '服务、地址、文件名或文件内容' },
  start: { en: 'Search this namespace', zh: '搜索此命名空间' },
  scope: {
    en: 'Finds services, addresses of instances, and the files that you may read. The contents of secret files and drafts are not searched.',
    zh: '可查找服务、实例地址以及您有权读取的文件。不会搜索加密文件和草稿的内容。',
  },
  noMatches: { en: 'Nothing found in this namespace', zh: '此命名空间中没有匹配的结果' },
  files: { en: 'Files', zh: '文件' },
  onlyPublic: { en: 'Only public files', zh: '仅公共文件' },
  withLabel: (/** @type {string} */ label) => ({ en: `Label: ${label}`, zh: `标签：${label}` }),
  publicMark: { en: 'public', zh: '公共' },
  notSearched: { en: 'secret: content not searched', zh: '已加密，未搜索内容' },
  line: (/** @type {number} */ line) => ({ en: `Line ${line}`, zh: `第 ${line} 行` }),
  moreLines: { en: 'More lines match. Open the file to see them.', zh: '还有更多匹配的行，请打开文件查看。' },
  moreInstances: { en: 'More instances match. Open the service to see them.', zh: '还有更多匹配的实例，请打开服务查看。' },
  truncated: { en: 'There are more results. Type more to narrow them down.', zh: '还有更多结果，请输入更精确的内容。' },
  timedOut: { en: 'The search took too long, so results may be missing.', zh: '搜索超时，结果可能不完整。' },
});
