/** Texts of the editor and of differences. */

import { number, plural, texts } from '../i18n.js';
import { translated } from './reported.js';

const KIB = 1_024;

/**
 * @param {number} bytes
 * @param {string} unit the word for bytes
 */
export function size(bytes, unit) {
  return bytes < KIB ? `${number(bytes)} ${unit}` : `${number(Math.round(bytes / KIB * 10) / 10)} KiB`;
}

export const say = texts({
  format: { en: 'Format', zh: '格式' },
  formatName: (/** @type {string} */ format) => {
    const name = format === 'properties' ? 'Properties' : format.toUpperCase();
    return format === 'text' ? { en: 'Text', zh: '文本' } : { en: name, zh: name };
  },
  bytes: (/** @type {number} */ bytes) => ({ en: bytes === 1 ? '1 byte' : size(bytes, 'bytes'), zh: size(bytes, '字节') }),

  // Editor
  noEditor: { en: 'The editor could not be loaded.', zh: '无法加载编辑器。' },
  loadFile: { en: 'Load a file', zh: '从文件加载' },
  fileTooLarge: { en: 'This file is too large.', zh: '文件过大。' },
  indent: { en: 'Indent', zh: '格式化' },
  secretMark: { en: 'secret', zh: '加密' },
  onlyShown: { en: 'This encoding can be shown here, but not edited.', zh: '此编码的内容可以查看，但不能在此编辑。' },
  formKept: { en: 'Saving keeps this encoding and these line ends', zh: '保存时将保留此编码和换行符' },
  noProblem: { en: 'No mistakes found', zh: '未发现语法错误' },
  notChecked: { en: 'The agent could not check this text', zh: 'Agent 无法检查此文本' },
  problem: (/** @type {Problem} */ { Line, Column, Text }) => (Line === 0 ? { en: Text, zh: translated(Text) } : {
    en: `Line ${number(Line)}${Column > 0 ? `, column ${number(Column)}` : ''}: ${Text}`,
    zh: `第 ${number(Line)} 行${Column > 0 ? `第 ${number(Column)} 列` : ''}：${translated(Text)}`,
  }),
  moreProblems: (/** @type {number} */ count) => (count === 0 ? { en: '', zh: '' } : {
    en: plural(count, ' (and # more mistake)', ' (and # more mistakes)'),
    zh: `（另有 ${number(count)} 处错误）`,
  }),

  // Differences
  changes: { en: 'Changes', zh: '更改' },
  sameContent: { en: 'The contents are equal.', zh: '内容相同。' },
  sameText: { en: 'Only the encoding or the line ends differ.', zh: '仅编码或换行符不同。' },
  formChanges: (/** @type {string} */ before, /** @type {string} */ after) => ({
    en: `Encoding and line ends: ${before} → ${after}`,
    zh: `编码和换行符：${before} → ${after}`,
  }),
  sizes: (/** @type {number} */ before, /** @type {number} */ after) => ({
    en: `The content changes from ${size(before, 'bytes')} to ${size(after, 'bytes')}. Binary contents cannot be compared here.`,
    zh: `内容从 ${size(before, '字节')} 变为 ${size(after, '字节')}。此处无法比较二进制内容。`,
  }),
});

/** CodeMirror's own texts, by their English form. */
export const phrases = {
  en: {},
  zh: {
    '$ unchanged lines': '$ 行未更改',
    '$ more lines': '另有 $ 行',
    'Control character': '控制字符',
    'Go to line': '跳转到行',
    go: '跳转',
    Find: '查找',
    Replace: '替换为',
    next: '下一个',
    previous: '上一个',
    all: '全部',
    'match case': '区分大小写',
    regexp: '正则表达式',
    'by word': '全词匹配',
    replace: '替换',
    'replace all': '全部替换',
    close: '关闭',
  },
};
