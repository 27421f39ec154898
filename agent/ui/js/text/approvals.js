/** Texts about the approvals of configuration files. */

import { number, texts } from '../i18n.js';

export const say = texts({
  title: { en: 'Approvals', zh: '审批' },
  nothing: { en: 'Nothing waits for approval', zh: '没有待审批的变更' },
  nothingText: {
    en: 'If this namespace or the settings of an app require approvals, drafts appear here.',
    zh: '如果此命名空间或应用的设置要求审批，草稿会显示在此处。',
  },
  allApps: { en: 'All apps of this namespace', zh: '此命名空间的所有应用' },
  allAppsText: {
    en: 'This also covers new apps, shared files and public files. The settings of an app can require more.',
    zh: '此设置同样适用于新应用、共享文件和公共文件。单个应用的设置可以要求更多批准。',
  },
  more: (/** @type {number} */ count) => ({ en: `Show more (${number(count)})`, zh: `显示更多（${number(count)}）` }),
  waiting: (/** @type {number} */ found, /** @type {number} */ required) => ({
    en: `Waiting: ${found} of ${required}`,
    zh: `待审批：${found} / ${required}`,
  }),
  approved: { en: 'Approved', zh: '已批准' },
  rejected: { en: 'Rejected', zh: '已驳回' },
  outdated: { en: 'Outdated', zh: '已过时' },
  outdatedText: {
    en: 'The file has had a release since this draft was saved. Open the file, and request approval again.',
    zh: '此草稿保存后，文件已有新的发布。请打开文件并重新申请审批。',
  },
  deletes: { en: 'Deletes the file', zh: '删除此文件' },
  changesFormat: (/** @type {string} */ from, /** @type {string} */ to) => ({
    en: `The format changes from ${from} to ${to}.`,
    zh: `格式将从 ${from} 改为 ${to}。`,
  }),
  reason: { en: 'Reason', zh: '变更原因' },
  votes: { en: 'Reviews', zh: '审批意见' },
  approve: { en: 'Approve', zh: '批准' },
  reject: { en: 'Reject', zh: '驳回' },
  voteText: { en: 'This counts until the draft is edited again.', zh: '草稿再次修改后，此意见即失效。' },
  ownDraft: { en: 'You have edited this draft, so another person must review it.', zh: '您编辑过此草稿，须由其他人审批。' },
  request: { en: 'Request approval', zh: '申请审批' },
  requestText: {
    en: 'Clients get this change after another person has approved it and it is published. Earlier approvals of the draft end.',
    zh: '经他人批准并发布后，客户端才会获得此变更。草稿此前的批准将失效。',
  },
  requested: { en: 'The change waits for approval', zh: '变更正在等待审批' },
  showReview: { en: 'Show the review', zh: '查看审批' },
  replacesDraft: { en: 'This replaces the draft of the file.', zh: '此操作将替换该文件的草稿。' },
  required: { en: 'Approvals for each change', zh: '每次变更所需的批准数' },
  requiredHint: { en: '0 turns them off. They need ACLs, and exclude a prefix of keys.', zh: '0 表示关闭。需要启用 ACL，且不能绑定键前缀。' },
  appHint: {
    en: 'To protect all apps of the namespace, use the page "Approvals". Approvals need ACLs, and exclude a prefix of keys.',
    zh: '如需保护命名空间内的所有应用，请使用“审批”页面。审批需要启用 ACL，且不能绑定键前缀。',
  },
  proposedBy: { en: 'Proposed by', zh: '申请人' },
  approvedBy: { en: 'Approved by', zh: '批准人' },
  overriddenBy: { en: 'Approval overridden by', zh: '跳过审批的操作人' },
  belowNamespace: (/** @type {number} */ least) => ({ en: `The namespace requires ${least} for all apps`, zh: `命名空间要求所有应用至少 ${least} 个批准` }),
  deletionProposed: { en: 'The deletion of this file is proposed', zh: '已申请删除此文件' },
  endsDeletion: { en: 'Saving your changes withdraws the proposal to delete this file.', zh: '保存您的更改将撤回删除此文件的申请。' },
  endsApprovals: { en: 'Saving your changes ends the approvals that the draft has.', zh: '保存您的更改后，草稿已获得的批准将失效。' },
});
