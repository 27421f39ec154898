/** Texts around the manual. */

import { texts } from '../i18n.js';

export const say = texts({
  search: { en: 'Search the manual', zh: '搜索手册' },
  contents: { en: 'Contents', zh: '目录' },
  nothing: { en: 'No section fits these words', zh: '没有找到相关章节' },
  inEnglish: { en: 'Try other words.', zh: '请尝试其他关键词。手册的大部分页面为英文。' },
});
