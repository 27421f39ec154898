/** Texts of all forms: conflicts with the changes of others, and input that cannot work. */

import { number, texts } from '../i18n.js';

export const say = texts({
  save: { en: 'Save', zh: '保存' },
  saveMine: { en: 'Save mine', zh: '保存我的版本' },
  changed: (/** @type {string} */ author) => ({
    en: `${author || 'Somebody else'} has changed this in the meantime. Nothing of yours is saved yet.`,
    zh: `${author ? `${author} ` : '其他人'}在此期间更改了此对象。您的更改尚未保存。`,
  }),
  merged: {
    en: 'The form has their changes, except in the fields that you have changed. Saving replaces those.',
    zh: '表单已采用对方的更改，您修改过的字段除外。保存将覆盖这些字段。',
  },
  deleted: {
    en: 'Somebody has deleted this in the meantime, so it cannot be saved. Copy what you still need.',
    zh: '其他人在此期间删除了此对象，因此无法保存。请复制您仍需要的内容。',
  },
  seen: { en: 'As you have seen it', zh: '您看到的版本' },
  stored: { en: 'As it is now', zh: '当前版本' },
  busy: { en: 'This changes too often at the moment. Save again.', zh: '此对象目前变化过于频繁，请再次保存。' },
  alreadyDone: { en: 'Your earlier attempt had worked, so it was not repeated.', zh: '您上一次的操作已经生效，因此没有重复执行。' },
  outdated: {
    en: 'This has changed since it was shown to you, so nothing was done. Look at it again.',
    zh: '内容在显示之后发生了变化，因此未执行任何操作。请重新查看。',
  },
  discardTitle: { en: 'Discard what you have typed?', zh: '放弃已输入的内容？' },
  discardText: { en: 'Nothing in this form is saved.', zh: '此表单中的内容均未保存。' },
  discard: { en: 'Discard', zh: '放弃' },

  wholeNumber: (/** @type {number} */ most) => ({
    en: `Use a whole number from 0 to ${number(most)}`,
    zh: `请输入 0 到 ${number(most)} 之间的整数`,
  }),
  duration: { en: 'Use a number with a unit, such as 10s, 5m or 1h', zh: '请输入带单位的时长，例如 10s、5m 或 1h' },
  host: { en: 'Use an IP address or a host name, without a port', zh: '请输入 IP 地址或主机名，不要包含端口' },
  hostAndPort: { en: 'Use a host and a port, such as 127.0.0.1:8080', zh: '请输入主机和端口，例如 127.0.0.1:8080' },
  url: { en: 'Use an address that begins with http:// or https://', zh: '请输入以 http:// 或 https:// 开头的地址' },
  reservedName: { en: 'This name is reserved', zh: '该名称为保留名称' },
  replacesTheirs: { en: 'Saving replaces their version with yours.', zh: '保存将用您的版本覆盖对方的版本。' },
});
