/** Texts of the pages about keys and values. */

import { h } from '../dom.js';
import { number, plural, texts } from '../i18n.js';
import { size } from './code.js';

export const say = texts({
  // Folders
  title: { en: 'Key/value', zh: '键值存储' },
  key: { en: 'Key', zh: '键' },
  value: { en: 'Value', zh: '值' },
  search: { en: 'Search all keys', zh: '搜索所有键' },
  searchIn: (/** @type {string} */ folder) => ({ en: `Search all keys in ${folder}`, zh: `在 ${folder} 中搜索` }),
  searching: { en: 'Reading all keys…', zh: '正在读取所有键…' },
  found: (/** @type {number} */ count, /** @type {number} */ all) => ({
    en: `${number(count)} of ${plural(all, '# key', '# keys')}`,
    zh: `共 ${number(all)} 个键，匹配 ${number(count)} 个`,
  }),
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  openFolder: (/** @type {string} */ name) => ({ en: `Entries of ${name}`, zh: `${name} 的内容` }),
  emptyFolder: { en: 'empty', zh: '空' },
  folderFailed: { en: 'could not be read', zh: '读取失败' },
  noKeys: { en: 'No keys yet', zh: '暂无键' },
  noKeysText: {
    en: 'Store settings, flags or small files here. Programs read them over HTTP, and learn of each change at once.',
    zh: '可在此存储配置、开关或小文件。程序通过 HTTP 读取，并能即时获知每次变更。',
  },
  noEntries: { en: 'This folder is empty', zh: '此文件夹为空' },
  noEntriesText: { en: 'A new key appears here as soon as there is one.', zh: '有新的键时，将立即显示在此处。' },
  allKeys: { en: 'All keys', zh: '全部键' },
  unsaved: { en: 'unsaved', zh: '未保存' },
  more: { en: 'More actions', zh: '更多操作' },
  moreForKey: { en: 'More actions for this key', zh: '此键的更多操作' },

  // Changes of folders
  newKey: { en: 'New key', zh: '新建键' },
  newFolder: { en: 'New folder', zh: '新建文件夹' },
  create: { en: 'Create', zh: '创建' },
  name: { en: 'Name', zh: '名称' },
  nameHint: (/** @type {string} */ folder) => ({
    en: [folder !== '' && ['In ', h('code', folder), '. '], 'A slash separates folders.'],
    zh: [folder !== '' && ['位于 ', h('code', folder), '。'], '用斜杠分隔文件夹。'],
  }),
  renameFolder: { en: 'Rename or move folder', zh: '重命名或移动文件夹' },
  renameFolderHint: {
    en: 'Up to 64 keys move in one step. More keys need several steps. Programs that use the old names no longer find the keys.',
    zh: '最多 64 个键一次性移动，超出时分批进行。使用旧名称的程序将无法再找到这些键。',
  },
  moved: (/** @type {number} */ moved, /** @type {number} */ all) => ({
    en: `${number(moved)} of ${plural(all, '# key', '# keys')} moved`,
    zh: `已移动 ${number(moved)} / ${number(all)} 个键`,
  }),
  lockedInside: (/** @type {string} */ key) => ({ en: `Locked, so it cannot move: ${key}`, zh: `键已被锁定，无法移动：${key}` }),
  unreadableInside: (/** @type {string} */ key) => ({
    en: `The name of this key is not UTF-8, so a browser cannot move it: ${key}`,
    zh: `此键的名称不是 UTF-8，浏览器无法移动：${key}`,
  }),
  existsInside: (/** @type {string} */ key) => ({ en: `This key exists already: ${key}`, zh: `键已存在：${key}` }),
  changedInside: (/** @type {string} */ key) => ({
    en: `Somebody changed this key in the meantime: ${key}. Try again to move the rest.`,
    zh: `此键刚刚被他人更改：${key}。请重试以移动其余的键。`,
  }),
  removeFolder: { en: 'Delete folder', zh: '删除文件夹' },
  removeFolderText: (/** @type {number} */ count) => ({
    en: [h('strong', plural(count, '# key', '# keys')), ' will be deleted, with all folders inside.'],
    zh: ['将删除 ', h('strong', `${number(count)} 个键`), '，包括其中的所有文件夹。'],
  }),
  removeKeys: (/** @type {number} */ count) => ({ en: plural(count, 'Delete # key', 'Delete # keys'), zh: `删除 ${number(count)} 个键` }),
  moreKeys: (/** @type {number} */ count) => ({
    en: `${plural(count, '# key was', '# keys were')} added in the meantime. Press the button again to delete them, too.`,
    zh: `在此期间新增了 ${number(count)} 个键。再次点击按钮将一并删除。`,
  }),

  // One key
  locked: { en: 'Locked', zh: '已锁定' },
  lockedBy: (/** @type {string} */ session, /** @type {string} */ node) => ({
    en: ['Locked by ', h('strong', session), ' on node ', h('strong', node)],
    zh: ['由节点 ', h('strong', node), ' 上的 ', h('strong', session), ' 锁定'],
  }),
  binaryValue: { en: 'Binary', zh: '二进制' },
  binary: (/** @type {number} */ bytes) => ({ en: `binary, ${size(bytes, 'bytes')}`, zh: `二进制，${size(bytes, '字节')}` }),
  emptyValue: { en: 'The value is empty.', zh: '值为空。' },
  indented: { en: 'Indented', zh: '缩进显示' },
  flags: { en: 'Flags', zh: '标志' },
  lockedTimes: { en: 'Times locked', zh: '锁定次数' },
  history: { en: 'History', zh: '历史' },
  historyOf: (/** @type {string} */ file) => ({ en: `Releases of ${file}`, zh: `${file} 的发布历史` }),
  changedAt: { en: 'Last change at index', zh: '最近修改索引' },
  createdAt: { en: 'Created at index', zh: '创建索引' },
  noKey: { en: 'This key does not exist', zh: '此键不存在' },
  noKeyText: (/** @type {string} */ key) => ({
    en: [h('code', key), ' may have been deleted. This page shows it as soon as it exists again.'],
    zh: [h('code', key), ' 可能已被删除。重新创建后，将立即显示在此页面。'],
  }),
  unreadable: { en: 'A browser cannot read this key', zh: '浏览器无法读取此键' },
  unreadableText: {
    en: ['Its name contains bytes that are not UTF-8. Use ', h('code', 'muster kv'), ' or the HTTP API.'],
    zh: ['其名称包含非 UTF-8 的字节。请使用 ', h('code', 'muster kv'), ' 或 HTTP API。'],
  },
  changedSince: { en: 'The value has changed while you were looking at it.', zh: '您查看期间，此值已更改。' },
  showChanges: { en: 'Show changes', zh: '显示更改' },
  hideChanges: { en: 'Hide changes', zh: '隐藏更改' },
  download: { en: 'Download', zh: '下载' },
  replace: { en: 'Replace with a file', zh: '用文件替换' },
  rename: { en: 'Rename', zh: '重命名' },
  renameOrMove: { en: 'Rename or move', zh: '重命名或移动' },
  renameTitle: (/** @type {string} */ name) => ({ en: `Rename or move ${name}`, zh: `重命名或移动 ${name}` }),
  newName: { en: 'New name, with all folders', zh: '新名称（含所有文件夹）' },
  renameHint: { en: 'Programs that use the old name no longer find the key.', zh: '使用旧名称的程序将无法再找到此键。' },
  deletesFile: (/** @type {string} */ file) => ({
    en: `This key is also the configuration file ${file}, which is deleted with it.`,
    zh: `此键同时是配置文件 ${file}，该文件也将被删除。`,
  }),
  deletesFiles: (/** @type {string} */ apps) => ({
    en: `Keys in this folder are also configuration files of ${apps}. These files are deleted with them.`,
    zh: `此文件夹中的键同时是 ${apps} 的配置文件，这些文件也将被删除。`,
  }),
  renameDeletesFile: (/** @type {string} */ file) => ({
    en: `This key is also the configuration file ${file}. Renaming the key deletes that file for its clients.`,
    zh: `此键同时是配置文件 ${file}。重命名将删除该文件，其客户端将无法再获取它。`,
  }),
  renameDeletesFiles: (/** @type {string} */ apps) => ({
    en: `Keys in this folder are also configuration files of ${apps}. Renaming the folder deletes these files for their clients.`,
    zh: `此文件夹中的键同时是 ${apps} 的配置文件。重命名将删除这些文件，其客户端将无法再获取它们。`,
  }),
  renameLocked: {
    en: 'This key is locked. The lock does not move with it, so its holder loses it.',
    zh: '此键已被锁定。锁不会随之移动，持有者将失去该锁。',
  },
  sameName: { en: 'This is the old name', zh: '这是原来的名称' },
  nameExists: { en: 'This name exists already', zh: '该名称已存在' },
  notRenamed: {
    en: 'Somebody has changed this key in the meantime. Close this window to see the new value.',
    zh: '此键刚刚被他人更改。请关闭此窗口查看新值。',
  },
  renamed: (/** @type {string} */ name) => ({ en: `The new name is ${name}`, zh: `新名称为 ${name}` }),
  remove: { en: 'Delete', zh: '删除' },
  removeTitle: (/** @type {string} */ name) => ({ en: `Delete ${name}`, zh: `删除 ${name}` }),
  removeText: { en: 'The key and its value will be deleted.', zh: '将删除此键及其值。' },
  removeLocked: {
    en: 'This key is locked, and its holder will lose the lock. The value will be deleted, too.',
    zh: '此键已被锁定，删除后持有者将失去该锁，值也会被删除。',
  },
  removed: (/** @type {string} */ name) => ({ en: `${name} is deleted`, zh: `${name} 已删除` }),
  notDeleted: {
    en: 'Not deleted: somebody has changed this key in the meantime. Look at the new value first.',
    zh: '未删除：此键刚刚被他人更改。请先查看新值。',
  },

  // Editing
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ name) => ({ en: `Edit ${name}`, zh: `编辑 ${name}` }),
  save: { en: 'Save', zh: '保存' },
  saved: (/** @type {string} */ name) => ({ en: `${name} is saved`, zh: `${name} 已保存` }),
  flagsHint: { en: 'A number for your own use', zh: '供自定义使用的数字' },
  flagsRange: { en: 'A whole number from 0 to 2⁶⁴ − 1', zh: '0 到 2⁶⁴ − 1 之间的整数' },
  discard: { en: 'Discard', zh: '放弃' },
  discardTitle: { en: 'Discard your changes?', zh: '放弃更改？' },
  discardText: { en: 'What you have typed will be lost.', zh: '您输入的内容将丢失。' },
  changedWhileEditing: {
    en: 'Somebody has changed this key since you began. You will see both versions before you save.',
    zh: '在您编辑期间，此键已被他人更改。保存前将显示两个版本。',
  },
  deletedWhileEditing: { en: 'Somebody has deleted this key since you began.', zh: '在您编辑期间，此键已被他人删除。' },

  // Comparison before saving
  saveTitle: (/** @type {string} */ name) => ({ en: `Save ${name}`, zh: `保存 ${name}` }),
  seenValue: { en: 'As you first saw it', zh: '您最初看到的值' },
  storedValue: { en: 'As it is stored', zh: '当前存储的值' },
  yourValue: { en: 'Your version', zh: '您的版本' },
  flagsChange: (/** @type {string} */ before, /** @type {string} */ after) => ({
    en: ['Flags: ', h('del', before), ' → ', h('ins', after)],
    zh: ['标志：', h('del', before), ' → ', h('ins', after)],
  }),
  continueEditing: { en: 'Continue editing', zh: '继续编辑' },
  changedMeanwhile: {
    en: 'Somebody has changed this key since you began. Nothing is saved yet.',
    zh: '在您编辑期间，此键已被他人更改。您的更改尚未保存。',
  },
  deletedMeanwhile: {
    en: 'Somebody has deleted this key since you began. Saving creates it again.',
    zh: '在您编辑期间，此键已被他人删除。保存将重新创建。',
  },
  existsAlready: { en: 'This key exists already. Saving replaces its value.', zh: '此键已存在。保存将替换其现有的值。' },
  othersChanges: { en: 'What has changed since you began', zh: '他人所做的更改' },
  yourChanges: { en: 'What saving your version would change', zh: '保存您的版本将产生的更改' },
  useOther: { en: 'Discard mine', zh: '放弃我的版本' },
  saveMine: { en: 'Save mine', zh: '保存我的版本' },
  saveAnyway: { en: '. You can save it anyway.', zh: '。仍可保存。' },
  folderWithValue: {
    en: 'A name that ends with a slash is a folder, which has no value. Add the name of the key.',
    zh: '以斜杠结尾的名称表示文件夹，不能有值。请补上键名。',
  },
  folderNeedsName: { en: 'A folder needs a name besides slashes', zh: '文件夹名称不能只有斜杠' },
  lockedKeys: (/** @type {number} */ count) => ({
    en: plural(count, '# of these keys is locked. Its holder loses the lock.', '# of these keys are locked. Their holders lose the locks.'),
    zh: `其中有 ${number(count)} 个键已被锁定，其持有者将失去锁。`,
  }),
});
