/** Texts of the pages about nodes. */

import { h } from '../dom.js';
import { number, plural, texts } from '../i18n.js';

/** @typedef {{ release: string, count: number, href: string }} ReleaseCount */

/** @param {number} count */
function withServices(count) {
  return count === 0 ? '' : plural(count, ' with its service', ' with its # services');
}

export const say = texts({
  // List of nodes
  title: { en: 'Nodes', zh: '节点' },
  search: { en: 'Search by name, address, release or metadata', zh: '按名称、地址、版本或元数据搜索' },
  node: { en: 'Node', zh: '节点' },
  health: { en: 'Health', zh: '健康状态' },
  reason: { en: 'Reason', zh: '原因' },
  services: { en: 'Services', zh: '服务' },
  role: { en: 'Role', zh: '角色' },
  release: { en: 'Release', zh: '版本' },
  server: { en: 'Server', zh: 'Server' },
  client: { en: 'Client', zh: 'Client' },
  none: { en: 'No agent', zh: '无 Agent' },
  roles: (/** @type {'server' | 'client' | 'none'} */ role) => ({
    en: { server: 'Servers', client: 'Clients', none: 'Without agent' }[role],
    zh: { server: 'Server', client: 'Client', none: '无 Agent' }[role],
  }),
  anyRole: { en: 'Any role', zh: '全部角色' },
  filterByRole: { en: 'Filter by role', zh: '按角色筛选' },
  noNodes: { en: 'No nodes yet', zh: '暂无节点' },
  noNodesText: { en: 'Nodes appear when their agents join the cluster.', zh: 'Agent 加入集群后，其节点将显示在此处。' },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  onlyMembers: {
    en: 'The agent has no last known data about nodes. These are the members that it knows from gossip, without their checks.',
    zh: 'Agent 没有节点的最后已知数据。以下是它通过 Gossip 得知的成员，不含其健康检查。',
  },
  someServices: {
    en: 'Your token does not have permission to see all services, so their numbers may be too low.',
    zh: '您的令牌无权查看全部服务，因此服务数量可能偏低。',
  },
  otherReleases: (/** @type {string} */ own, /** @type {ReleaseCount[]} */ others) => ({
    en: [`This agent runs release ${own}. Others differ: `, others.map(({ release, count, href }, i) =>
      [i > 0 && ', ', h('a', { href }, plural(count, '# node', '# nodes')), ` with ${release}`]), '.'],
    zh: [`此 Agent 的版本为 ${own}，其他版本：`, others.map(({ release, count, href }, i) =>
      [i > 0 && '、', `${release}（`, h('a', { href }, `${number(count)} 个节点`), '）']), '。'],
  }),

  // One node
  allNodes: { en: 'All nodes', zh: '全部节点' },
  noNode: { en: 'There is no such node', zh: '节点不存在' },
  noNodeText: (/** @type {string} */ name) => ({
    en: ['The catalog has no node ', h('code', name), '. If it joins, it appears here.'],
    zh: ['目录中没有节点 ', h('code', name), '。节点加入后将显示在此处。'],
  }),
  noResponse: { en: 'The agent does not respond', zh: 'Agent 无响应' },
  stopped: (/** @type {Child} */ time) => ({ en: ['The agent stopped responding ', time], zh: ['Agent 于 ', time, '停止响应'] }),
  noReason: { en: 'The reason is not shown.', zh: '未显示原因。' },
  noResponseText: {
    en: 'Clients no longer find its services. If the node will not come back, remove it.',
    zh: '客户端已无法发现其服务。如果该节点不再恢复，请将其移除。',
  },
  removeElsewhere: (/** @type {string} */ datacenter) => ({
    en: `Clients no longer find its services. To remove the node, open this page at an agent in ${datacenter}.`,
    zh: `客户端已无法发现其服务。如需移除该节点，请在 ${datacenter} 的 Agent 上打开此页面。`,
  }),
  inMaintenance: (/** @type {string} */ reason) => ({
    en: `Clients do not find the services of this node, because it is in maintenance${reason && `: ${reason}`}`,
    zh: `该节点处于维护中，客户端无法发现其服务${reason && `。原因：${reason}`}`,
  }),
  otherNamespaces: { en: 'This node also has services, checks or sessions in: ', zh: '该节点在以下命名空间中还有服务、健康检查或会话：' },
  onNode: { en: 'On this node', zh: '该节点上的内容' },
  otherRelease: (/** @type {string} */ release, /** @type {string} */ own) => ({
    en: `${release}; this agent runs ${own}`,
    zh: `${release}（此 Agent 为 ${own}）`,
  }),
  details: { en: 'Details', zh: '详细信息' },
  address: { en: 'Address', zh: '地址' },
  taggedAddress: (/** @type {string} */ tag) => ({ en: `Address (${tag})`, zh: `地址（${tag}）` }),
  id: { en: 'Node ID', zh: '节点 ID' },
  metadata: { en: 'Metadata', zh: '元数据' },

  // Its checks
  checks: { en: 'Health checks', zh: '健康检查' },
  noChecks: { en: 'This node has no checks, so it always counts as healthy.', zh: '该节点没有健康检查，因此始终视为正常。' },
  otherChecks: (/** @type {number} */ count) => ({
    en: plural(count, '# check of its services is passing.', '# checks of its services are passing.'),
    zh: `该节点上服务的其余 ${number(count)} 项检查正常。`,
  }),

  // Its services
  service: { en: 'Service', zh: '服务' },
  searchServices: { en: 'Search by name, id, address or tag', zh: '按名称、ID、地址或标签搜索' },
  noServices: { en: 'No services on this node', zh: '该节点上没有服务' },
  noServicesText: { en: 'Services appear here when the agent registers them.', zh: 'Agent 注册服务后，将显示在此处。' },

  // Its sessions
  sessions: { en: 'Sessions', zh: '会话' },
  noSessions: { en: 'No sessions on this node', zh: '该节点上没有会话' },
  noSessionsText: { en: 'Programs create sessions to hold locks.', zh: '程序通过创建会话来持有锁。' },
  noName: { en: 'Session without a name', zh: '未命名的会话' },
  sessionEnd: (/** @type {string} */ ttl, /** @type {boolean} */ deletes, /** @type {number} */ delay) => ({
    en: [
      ttl ? `Ends unless it is renewed within ${ttl}.` : 'Does not expire.',
      deletes ? 'Then its locked keys are deleted.' : 'When it ends, its locks are released.',
      delay > 0 && `Others can acquire them ${number(delay)} s later.`,
    ].filter(Boolean).join(' '),
    zh: [
      ttl ? `若未在 ${ttl} 内续期则结束。` : '不会过期。',
      deletes ? '结束时删除其锁定的键。' : '结束时释放其锁。',
      delay > 0 && `${number(delay)} 秒后其他会话才能获取这些锁。`,
    ].filter(Boolean).join(''),
  }),

  // Round-trip times
  distances: { en: 'Round-trip times', zh: '往返时延' },
  time: { en: 'Time', zh: '时延' },
  searchNodes: { en: 'Search by name', zh: '按名称搜索' },
  noDistances: { en: 'No times are known yet', zh: '暂无时延数据' },
  noDistancesText: {
    en: 'Agents measure the times continuously. The first results appear one or two minutes after the start.',
    zh: 'Agent 会持续测量时延。启动后需要一两分钟。',
  },
  turnedOff: { en: 'This agent does not use network coordinates', zh: '此 Agent 未启用网络坐标' },
  turnedOffText: {
    en: ['Its configuration contains ', h('code', 'disable_coordinates'), '.'],
    zh: ['其配置中包含 ', h('code', 'disable_coordinates'), '。'],
  },

  // Maintenance
  endMaintenanceText: { en: 'Clients find the healthy services on this node again.', zh: '客户端将重新发现该节点上健康的服务。' },
  maintenanceText: {
    en: 'Clients stop finding the services on this node until you end the maintenance. All programs continue to run.',
    zh: '在结束维护之前，客户端将无法发现该节点上的服务。所有程序会继续运行。',
  },

  // Removal
  remove: { en: 'Remove node', zh: '移除节点' },
  removeTitle: (/** @type {string} */ name) => ({ en: `Remove node ${name}`, zh: `移除节点 ${name}` }),
  removeDead: (/** @type {number} */ services) => ({
    en: `This removes the node${withServices(services)} from the catalog, and ends its sessions, which releases their locks. If its agent starts again, it registers everything again.`,
    zh: `该节点${services > 0 ? `及其 ${number(services)} 个服务` : ''}将从目录中移除，其会话会结束并释放所持有的锁。如果其 Agent 重新启动，会再次注册全部内容。`,
  }),
  removeExternal: (/** @type {number} */ services) => ({
    en: `Clients stop finding the node${withServices(services)}. It has no agent that could register it again.`,
    zh: `客户端将无法再发现该节点${services > 0 ? `及其 ${number(services)} 个服务` : ''}。该节点没有 Agent，不会自动重新注册。`,
  }),
  removed: (/** @type {string} */ name) => ({ en: `${name} is removed`, zh: `${name} 已移除` }),
});
