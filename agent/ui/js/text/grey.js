/** Texts about grey rules. */

import { number, plural, texts } from '../i18n.js';

export const say = texts({
  about: { en: 'A grey rule gives another content to some clients. The first rule that matches decides.', zh: '灰度规则让部分客户端使用另一份内容。以第一条匹配的规则为准。' },
  noRules: { en: 'No grey rules', zh: '暂无灰度规则' },
  noRulesText: { en: 'All clients get the current release.', zh: '所有客户端均使用当前版本。' },
  publishFirst: { en: 'Publish the file first.', zh: '请先发布此文件。' },
  selects: { en: 'Selects', zh: '匹配条件' },
  share: (/** @type {string} */ percent) => ({ en: `${percent} % of the clients`, zh: `${percent}% 的客户端` }),
  and: { en: ' and ', zh: ' 且 ' },
  or: { en: 'or ', zh: '或 ' },
  reaches: (/** @type {number} */ some, /** @type {number} */ all) => ({
    en: `${number(some)} of ${plural(all, '# connected client', '# connected clients')}`,
    zh: `${number(all)} 个在线客户端中的 ${number(some)} 个`,
  }),
  unknownClients: { en: 'The clients could not be read', zh: '无法读取客户端列表' },
  showChanges: { en: 'Show changes', zh: '显示更改' },
  hideChanges: { en: 'Hide changes', zh: '隐藏更改' },
  end: { en: 'End', zh: '结束灰度' },
  endTitle: (/** @type {string} */ rule) => ({ en: `End rule ${rule}`, zh: `结束规则 ${rule}` }),
  endText: { en: 'Its clients return to the current release at once.', zh: '其客户端将立即恢复使用当前版本。' },

  // The form
  create: { en: 'New grey rule', zh: '新建灰度规则' },
  start: { en: 'Start', zh: '开始灰度' },
  change: { en: 'Change', zh: '修改' },
  changeTitle: (/** @type {string} */ rule) => ({ en: `Change rule ${rule}`, zh: `修改规则 ${rule}` }),
  firstCondition: { en: 'Clients that match all of these', zh: '同时满足所填各项的客户端' },
  otherCondition: { en: 'And also clients that match these', zh: '以及满足以下各项的客户端' },
  addCondition: { en: 'Add other clients', zh: '添加其他客户端' },
  removeCondition: { en: 'Remove this condition', zh: '移除此条件' },
  Percent: { en: 'Percent', zh: '百分比' },
  Labels: { en: 'Labels', zh: '标签' },
  Addresses: { en: 'Addresses', zh: 'IP 地址' },
  Apps: { en: 'Apps', zh: '应用' },
  Nodes: { en: 'Nodes', zh: '节点' },
  example: (/** @type {string} */ text) => ({ en: `e.g. ${text}`, zh: `如 ${text}` }),
  content: { en: 'Content for these clients', zh: '这些客户端使用的内容' },
  priority: { en: 'Priority', zh: '优先级' },
  priorityHint: { en: 'Higher ones are tried first', zh: '数值大的优先匹配' },
  emptyCondition: { en: 'Fill in at least one field', zh: '请至少填写一项' },
  percentRange: { en: 'A number from 0 to 100', zh: '0 到 100 之间的数字' },
  labelsForm: { en: 'Write name=value, with commas between labels', zh: '格式为 名称=值，多个标签用逗号分隔' },
});
