/** Texts of the start page. */

import { number, plural, texts } from '../i18n.js';
import { say as common } from './shell.js';

/** @typedef {import('../pages/overview/problems.js').Problem} Problem */
/** @typedef {import('../pages/overview/changes.js').Change} Change */
/** @typedef {import('../pages/overview/changes.js').Entry} Entry */

export const say = texts({
  title: { en: 'Overview', zh: '概览' },

  // Numbers
  services: { en: 'Services', zh: '服务' },
  instances: { en: 'Instances', zh: '实例' },
  nodes: { en: 'Nodes', zh: '节点' },
  checks: { en: 'Health checks', zh: '健康检查' },
  allHealthy: { en: 'All healthy', zh: '全部正常' },
  healthyHere: { en: 'Healthy here', zh: '此处正常' },
  wereHealthy: { en: 'Last seen healthy', zh: '最后已知正常' },
  count: (/** @type {number} */ count, /** @type {string} */ health) => ({
    en: `${number(count)} ${health.toLowerCase()}`,
    zh: `${number(count)} 个${health}`,
  }),

  // Problems
  attention: { en: 'Needs attention', zh: '需要关注' },
  drafts: { en: 'Drafts', zh: '草稿' },
  noDrafts: { en: 'No file has a draft', zh: '没有文件有草稿' },
  unpublished: { en: 'not published', zh: '未发布' },
  latestReleases: { en: 'Latest releases', zh: '最新发布' },
  noTeamServices: { en: 'There are no services yet.', zh: '暂无服务。' },
  chooseSection: { en: 'The navigation has the pages that you can use.', zh: '请从导航中选择您可以使用的页面。' },
  allWell: { en: 'All services and nodes are healthy.', zh: '所有服务和节点均正常。' },
  wellOnlyIn: (/** @type {string} */ namespace) => ({
    en: `No problem in the namespace ${namespace}. For the others, see below.`,
    zh: `命名空间 ${namespace} 中没有问题。其他命名空间见下文。`,
  }),
  emptyNamespace: (/** @type {string} */ namespace) => ({
    en: `The namespace ${namespace} has no services or nodes.`,
    zh: `命名空间 ${namespace} 中没有服务或节点。`,
  }),
  noKnownProblem: {
    en: 'The last known data shows no problem. Newer failures are not known.',
    zh: '最后已知的数据中没有问题，此后的故障无法得知。',
  },
  serviceProblem: (/** @type {Problem} */ { health, isDown, instances, of }) => ({
    en: isDown && health === 'critical' ? 'no healthy instance' : `${number(instances)} of ${plural(of, '# instance', '# instances')} ${{ passing: 'healthy', warning: 'with a warning', critical: 'failing', maintenance: 'in maintenance' }[health]}`,
    zh: isDown && health === 'critical' ? '没有正常的实例' : `${number(of)} 个实例中有 ${number(instances)} 个${{ passing: '正常', warning: '有警告', critical: '故障', maintenance: '在维护' }[health]}`,
  }),
  nodeProblem: (/** @type {number} */ instances) => ({
    en: instances > 0 ? `node with ${plural(instances, '# instance', '# instances')}` : 'node',
    zh: instances > 0 ? `节点，含 ${number(instances)} 个实例` : '节点',
  }),
  becauseOf: (/** @type {string} */ node, /** @type {string} */ reason) => ({
    en: `Node ${node}: ${reason}`,
    zh: `节点 ${node}：${reason}`,
  }),
  moreProblems: (/** @type {number} */ count) => ({ en: `${number(count)} more:`, zh: `另有 ${number(count)} 项：` }),
  list: (/** @type {'services' | 'nodes'} */ section) => ({
    en: { services: 'all services', nodes: 'all nodes' }[section],
    zh: { services: '全部服务', nodes: '全部节点' }[section],
  }),

  // Servers
  servers: { en: 'Servers', zh: 'Server' },
  serverRole: (/** @type {'leader' | 'voter' | 'non-voter'} */ role) => ({
    en: { leader: 'Leader', voter: 'Voter', 'non-voter': 'Does not vote' }[role],
    zh: { leader: 'Leader', voter: '投票成员', 'non-voter': '不参与投票' }[role],
  }),
  notAlive: { en: 'Does not respond', zh: '无响应' },
  noContact: { en: 'no contact with the leader', zh: '与 Leader 无联系' },
  contact: (/** @type {string} */ time) => ({ en: `heard from the leader ${time} ago`, zh: `${time} 前收到 Leader 消息` }),
  upToDate: { en: 'Up to date', zh: '已同步' },
  behind: (/** @type {number} */ entries) => ({ en: plural(entries, '# change behind', '# changes behind'), zh: `落后 ${number(entries)} 条变更` }),
  tolerance: (/** @type {number} */ failures, /** @type {number} */ voters) => ({
    en: failures > 0
      ? `The cluster continues to work if ${plural(failures, 'one server fails', '# servers fail')}.`
      : voters === 1 ? 'There is only one voting server. If it fails, nothing can be changed.' : 'If another server fails, nothing can be changed.',
    zh: failures > 0
      ? `即使 ${number(failures)} 个 Server 发生故障，集群仍可正常工作。`
      : voters === 1 ? '只有一个投票的 Server。如果它发生故障，将无法进行任何更改。' : '如果再有一个 Server 发生故障，将无法进行任何更改。',
  }),
  noLeader: {
    en: 'The cluster has no leader. To elect one, more than half of the voting servers must run.',
    zh: '集群当前没有 Leader。需要超过半数的投票 Server 正常运行。',
  },
  moreWith: { en: 'The progress of the servers is not shown.', zh: '未显示其同步进度。' },

  // Syncs
  syncs: { en: 'Syncs', zh: '同步任务' },
  lastSuccess: { en: 'Last success', zh: '上次成功' },
  neverSynced: { en: 'No success yet', zh: '尚未成功' },
  syncStopped: { en: 'No process runs this sync.', zh: '没有进程在运行此同步任务。' },

  // Changes
  changes: { en: 'Recent changes', zh: '最近的变更' },
  change: (/** @type {Change} */ { what, section, health = 'passing', count = 0, before = 0 }) => ({
    en: {
      new: section === 'nodes' ? 'is a new node' : 'is a new service',
      gone: 'was deregistered',
      health: { passing: 'is healthy again', warning: 'has a warning', critical: 'is critical', maintenance: 'is in maintenance' }[health],
      count: `has ${plural(count, '# instance', '# instances')} instead of ${number(before)}`,
      leader: 'is the new leader',
      alive: 'joined',
      leaving: 'is leaving',
      left: 'left the cluster',
      failed: 'stopped responding',
    }[what],
    zh: {
      new: section === 'nodes' ? '为新节点' : '为新服务',
      gone: '已注销',
      health: { passing: '已恢复正常', warning: '出现警告', critical: '出现异常', maintenance: '进入维护' }[health],
      count: `的实例数由 ${number(before)} 变为 ${number(count)}`,
      leader: '成为新的 Leader',
      alive: '已加入',
      leaving: '正在离开',
      left: '已离开集群',
      failed: '停止响应',
    }[what],
  }),
  orEarlier: { en: 'or earlier', zh: '或更早' },
  noChanges: { en: 'Nothing since this page was opened.', zh: '打开此页面以来没有变更。' },
  newestEntries: { en: 'Earlier changes, newest first', zh: '此前的最近变更（最新的在前）' },
  entry: (/** @type {Entry} */ { node, isNew, check }) => ({
    en: `on ${node} ${check ? `has a new result of ${check.Name || check.CheckID}: ${common[check.Status].toLowerCase()}` : isNew ? 'was registered' : 'was changed'}`,
    zh: `（${node}）${check ? `的 ${check.Name || check.CheckID} 有新结果：${common[check.Status]}` : isNew ? '已注册' : '已更改'}`,
  }),
  noMembers: { en: 'The times when nodes joined or failed are not shown.', zh: '未显示节点加入或故障的时间。' },
  noTimes: {
    en: 'Changes appear here while this tab is open.',
    zh: '此标签页打开期间的变更会显示在此处。',
  },
  instanceOn: (/** @type {string} */ id, /** @type {string} */ node) => ({ en: `${id} on ${node}`, zh: `${node} 上的 ${id}` }),
  moreInstances: (/** @type {number} */ count) => ({
    en: plural(count, 'and # more instance', 'and # more instances'),
    zh: `还有 ${number(count)} 个实例`,
  }),
});
