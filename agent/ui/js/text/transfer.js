/** Texts about importing, exporting, cloning and deleting several files, and about copying keys. */

import { number, texts } from '../i18n.js';

export const say = texts({
  // Lists
  filter: { en: 'Filter by name', zh: '按名称筛选' },
  selectAll: { en: 'Select all', zh: '全选' },
  selected: (/** @type {number} */ count, /** @type {number} */ all) => ({
    en: `${number(count)} of ${number(all)} selected`,
    zh: `已选 ${number(count)} / ${number(all)}`,
  }),
  further: (/** @type {number} */ count) => ({
    en: `and ${number(count)} more`,
    zh: `另有 ${number(count)} 项`,
  }),
  chooseOne: { en: 'Select at least one entry.', zh: '请至少选择一项。' },
  next: { en: 'Continue', zh: '下一步' },

  // Import and export
  importFiles: { en: 'Import files', zh: '导入文件' },
  importText: {
    en: 'Choose a ZIP archive that Muster, Nacos or Apollo has exported. You see its files before anything changes.',
    zh: '请选择 Muster、Nacos 或 Apollo 导出的 ZIP 压缩包。在做出任何更改之前，会先列出其中的文件。',
  },
  archive: { en: 'Archive or single file', zh: '压缩包或单个文件' },
  importAppHint: {
    en: 'The app for a single file, or for an archive without apps. An export names its own apps.',
    zh: '单个文件或不含应用名的压缩包将导入此应用。导出包自带应用名，不使用此字段。',
  },
  environment: { en: 'Environment of Apollo', zh: 'Apollo 环境' },
  chooseEnvironment: { en: 'The export has several environments. Choose one.', zh: '导出包含有多个环境，请选择一个。' },
  chooseArchive: { en: 'Choose a file.', zh: '请选择文件。' },
  tooLarge: (/** @type {number} */ size) => ({
    en: `The file has more than ${size} MiB. Divide it into smaller archives.`,
    zh: `文件超过 ${size} MiB，请拆分为较小的压缩包。`,
  }),
  needsApp: { en: 'This file is no export. Name the app that gets its content.', zh: '此文件不是导出包，请填写要导入到的应用。' },
  emptyArchive: { en: 'The archive has no files to import.', zh: '压缩包中没有可导入的文件。' },
  skippedNoApp: { en: 'Files outside the folder of an app are left out:', zh: '已跳过不在应用目录中的文件：' },
  skippedHidden: { en: 'Hidden files and backups are left out:', zh: '已跳过隐藏文件和备份文件：' },
  skippedMissing: { en: 'The metadata lists these files, but the archive lacks them:', zh: '元数据中列出了以下文件，但压缩包中没有：' },
  skippedEmpty: { en: 'Empty namespaces of Apollo are left out:', zh: '已跳过 Apollo 的空命名空间：' },
  allPrivate: {
    en: 'The export does not say which files are public, so all become private.',
    zh: '导出包未说明哪些是公共文件，因此全部按私有文件导入。',
  },
  exportFiles: { en: 'Export files', zh: '导出文件' },
  exportText: {
    en: 'The ZIP archive has the current releases, without drafts and grey releases.',
    zh: 'ZIP 压缩包包含当前版本，不含草稿和灰度版本。',
  },
  secretsText: { en: 'Secret files that you select are not encrypted in it.', zh: '所选的加密文件将以明文导出。' },

  // Clone and delete
  cloneFiles: { en: 'Clone files', zh: '克隆文件' },
  toNamespace: { en: 'Target namespace', zh: '目标命名空间' },
  toApp: { en: 'Target app', zh: '目标应用' },
  samePlace: { en: 'Choose another namespace or app.', zh: '请选择其他命名空间或应用。' },
  deleteFiles: { en: 'Delete files', zh: '批量删除文件' },
  deleteText: {
    en: 'Clients lose the selected files at once. You can restore each from its history.',
    zh: '客户端将立即无法获取所选文件。每个文件都可以从历史版本恢复。',
  },
  proposeText: {
    en: 'Another person must approve each deletion. Files that have a draft cannot be selected.',
    zh: '每项删除都须经他人批准。已有草稿的文件不可选择。',
  },
  tooMany: (/** @type {number} */ count) => ({
    en: `Select at most ${count} files.`,
    zh: `最多选择 ${count} 个文件。`,
  }),
  deleted: (/** @type {number} */ count) => ({
    en: `Deleted files: ${count}`,
    zh: `已删除 ${count} 个文件`,
  }),

  // Drafts
  isNew: { en: 'new', zh: '新文件' },
  replaces: { en: 'replaces the current file', zh: '替换现有文件' },
  isEqual: { en: 'the same already', zh: '内容相同' },
  hasDraft: { en: 'has a draft already', zh: '已有草稿' },
  saveDrafts: { en: 'Save drafts', zh: '保存草稿' },
  draftsText: {
    en: 'The selected files become drafts. Clients get them when they are published.',
    zh: '所选文件将保存为草稿，发布后客户端才会获得。',
  },
  reviewedText: {
    en: 'The selected files become drafts. Clients get them when they are approved and published.',
    zh: '所选文件将保存为草稿，经批准并发布后客户端才会获得。',
  },
  attributesText: {
    en: 'A draft has no description or labels, and is not public. If you publish it later, set these then.',
    zh: '草稿不保存描述、标签和公共属性。如果稍后再发布，请在发布时设置。',
  },
  publishAtOnce: { en: 'Also publish the drafts', zh: '同时发布这些草稿' },
  publishHint: { en: 'One after the other, except those that need approval', zh: '逐个发布，需要审批的除外' },

  // Results
  finished: (/** @type {number} */ count, /** @type {number} */ all) => ({
    en: `Done: ${number(count)} of ${number(all)}`,
    zh: `已完成 ${number(count)} / ${number(all)}`,
  }),
  drafted: { en: 'saved as a draft', zh: '已保存为草稿' },
  proposed: { en: 'waits for approval', zh: '等待审批' },
  published: { en: 'published', zh: '已发布' },
  unchanged: { en: 'failed', zh: '失败' },
  notTried: { en: 'The action was stopped before this file.', zh: '操作在处理此文件之前已停止。' },
  noAnswer: {
    en: 'The agent has not answered. Check whether the file has changed.',
    zh: 'Agent 未响应，请检查文件是否已更改。',
  },
  done: { en: 'Done', zh: '完成' },

  // Keys
  copyKeys: { en: 'Copy keys', zh: '同步配置项' },
  copyKeysTo: (/** @type {string} */ namespace) => ({
    en: `Copy keys to ${namespace}`,
    zh: `同步配置项到 ${namespace}`,
  }),
  copyKeysText: (/** @type {string} */ namespace) => ({
    en: `These keys differ. The selected changes become a draft in ${namespace}, and all other lines there stay as they are.`,
    zh: `以下配置项存在差异。所选变更将保存为 ${namespace} 中的草稿，其余各行保持不变。`,
  }),
  sameKeys: { en: 'All keys have the same values', zh: '所有配置项的值均相同' },
  missingKey: { en: 'missing', zh: '不存在' },
  removedKey: { en: 'removed', zh: '删除' },
  becomesSecret: {
    en: 'The keys are from a secret file, so the other file becomes secret too.',
    zh: '这些配置项来自加密文件，因此目标文件也将被加密。',
  },
});
