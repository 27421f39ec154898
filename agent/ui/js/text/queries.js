/** Texts of the pages about prepared queries. */

import { h } from '../dom.js';
import { number, plural, texts } from '../i18n.js';

export const say = texts({
  // List of queries
  title: { en: 'Prepared queries', zh: '预定义查询' },
  search: { en: 'Search by name, service or tag', zh: '按名称、服务或标签搜索' },
  name: { en: 'Name', zh: '名称' },
  service: { en: 'Service', zh: '服务' },
  result: { en: 'Result now', zh: '当前结果' },
  template: { en: 'Template', zh: '模板' },
  noQueries: { en: 'No prepared queries yet', zh: '暂无预定义查询' },
  noQueriesText: {
    en: 'A prepared query is a stored search for healthy instances. Clients run it by its name, over HTTP or DNS. It can also look in other datacenters.',
    zh: '预定义查询为健康实例的搜索命名，客户端可通过 HTTP 和 DNS 使用。它还可以在其他数据中心中查找。',
  },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  noInstance: { en: 'No instance', zh: '无实例' },
  hidden: { en: 'Hidden', zh: '不可见' },
  failed: { en: 'Failed', zh: '失败' },

  // One query
  noQuery: { en: 'This query does not exist', zh: '此查询不存在' },
  noQueryText: { en: 'It may have been deleted, or its session has ended.', zh: '它可能已被删除，或其会话已结束。' },
  definition: { en: 'Definition', zh: '定义' },
  unnamed: (/** @type {string} */ id) => ({ en: `Query ${id}`, zh: `查询 ${id}` }),
  anyName: { en: 'Template for all names', zh: '匹配所有名称的模板' },

  // Its result
  now: { en: 'What clients get now', zh: '客户端当前获得的结果' },
  updated: (/** @type {Child} */ time) => ({ en: ['updated ', time], zh: ['更新时间：', time] }),
  runAgain: { en: 'Run again', zh: '重新执行' },
  run: { en: 'Run', zh: '执行' },
  tryName: { en: 'Try a name', zh: '测试名称' },
  tryText: (/** @type {string} */ prefix) => ({
    en: prefix
      ? ['This template answers all names that begin with ', h('code', prefix), '. Enter one to see what clients get.']
      : 'This template answers all names that no other query does. Enter one to see what clients get.',
    zh: prefix
      ? ['此模板匹配所有以 ', h('code', prefix), ' 开头的名称。输入一个名称，查看客户端获得的结果。']
      : '此模板匹配其他查询未匹配的所有名称。输入一个名称，查看客户端获得的结果。',
  }),
  leadsTo: { en: 'This name leads to', zh: '此名称对应的查询' },
  otherQuery: { en: 'Another query answers this name.', zh: '此名称由另一个查询匹配。' },
  found: (/** @type {number} */ count, /** @type {boolean} */ hasMore, /** @type {string} */ datacenter) => ({
    en: `${hasMore ? `At least ${number(count)} instances` : plural(count, '# instance', '# instances')} in ${datacenter}`,
    zh: `${datacenter} 中${hasMore ? '至少' : ''}有 ${number(count)} 个实例`,
  }),
  noneHere: (/** @type {string} */ datacenter) => ({
    en: `No suitable instance in ${datacenter} itself.`,
    zh: `${datacenter} 本身没有符合条件的实例。`,
  }),
  none: { en: 'No suitable instance', zh: '没有符合条件的实例' },
  noneText: (/** @type {string} */ service) => ({
    en: ['Clients find nothing. Look at the service ', h('code', service), ', or let the query try other datacenters.'],
    zh: ['客户端无法找到任何实例。请检查服务 ', h('code', service), '，或让查询尝试其他数据中心。'],
  }),
  hiddenText: {
    en: ['Your token lacks ', h('code', 'service:read'), ' or ', h('code', 'node:read'), ' for the instances. Other clients may see them.'],
    zh: ['您的令牌缺少这些实例的 ', h('code', 'service:read'), ' 或 ', h('code', 'node:read'), ' 权限。其他客户端可能可以看到它们。'],
  },
  datacenter: { en: 'Answered by', zh: '应答数据中心' },
  failovers: { en: 'Failovers', zh: '故障转移次数' },
  failoverCount: (/** @type {number} */ count) => ({
    en: count === 0 ? '0' : plural(count, '# other datacenter was tried', '# other datacenters were tried'),
    zh: count === 0 ? '0' : `尝试了 ${number(count)} 个其他数据中心`,
  }),
  dnsName: { en: 'DNS name', zh: 'DNS 名称' },
  noDnsName: { en: 'None: this name cannot be used in DNS', zh: '无：此名称不能用于 DNS' },
  httpPath: { en: 'HTTP path', zh: 'HTTP 路径' },
  instances: { en: 'Instances', zh: '实例' },

  // Its fields
  names: { en: 'Names', zh: '名称' },
  namesWith: (/** @type {string} */ prefix) => ({
    en: prefix ? ['All that begin with ', h('code', prefix)] : 'All that no other query answers',
    zh: prefix ? ['所有以 ', h('code', prefix), ' 开头的名称'] : '其他查询未匹配的所有名称',
  }),
  pattern: { en: 'Pattern', zh: '正则表达式' },
  patternHint: {
    en: ['Its first group replaces ', h('code', '${match(1)}'), ', and so on.'],
    zh: ['第一个分组替换 ', h('code', '${match(1)}'), '，依此类推。'],
  },
  tags: { en: 'Tags', zh: '标签' },
  anyTags: { en: 'Any', zh: '不限' },
  without: { en: 'Without', zh: '不含' },
  emptyTags: { en: 'Tags that are empty after the replacement do not count.', zh: '替换后为空的标签将被忽略。' },
  health: { en: 'Health', zh: '健康状态' },
  onlyPassing: { en: 'Only healthy instances', zh: '仅正常的实例' },
  alsoWarning: { en: 'Healthy instances, and those with warnings', zh: '正常和警告的实例' },
  ignoredChecks: { en: 'Ignored checks', zh: '忽略的检查' },
  nodeMeta: { en: 'Node metadata', zh: '节点元数据' },
  serviceMeta: { en: 'Service metadata', zh: '服务元数据' },
  mesh: { en: 'Service mesh', zh: '服务网格' },
  onlyMesh: { en: 'Only instances that take part in the service mesh', zh: '仅加入服务网格的实例' },
  order: { en: 'Order', zh: '顺序' },
  near: (/** @type {string} */ near) => ({
    en: { '': 'Random', _agent: 'By distance from the agent that gets the request', _ip: 'By distance from the client' }[near]
      ?? ['By distance from node ', h('code', near)],
    zh: { '': '随机', _agent: '离所请求的 Agent 最近的优先', _ip: '离客户端最近的优先' }[near]
      ?? ['离节点 ', h('code', near), ' 最近的优先'],
  }),
  failover: { en: 'Without an instance', zh: '没有实例时' },
  failoverTo: (/** @type {number} */ nearest, /** @type {string[]} */ others) => ({
    en: nearest > 0 || others.length > 0
      ? `Try ${[nearest > 0 && plural(nearest, 'the nearest datacenter', 'the # nearest datacenters'), ...others].filter(Boolean).join(', then ')}`
      : 'Clients find nothing',
    zh: nearest > 0 || others.length > 0
      ? `依次尝试${[nearest > 0 && `最近的 ${number(nearest)} 个数据中心`, ...others].filter(Boolean).join('、')}`
      : '客户端找不到任何实例',
  }),
  ttl: { en: 'DNS TTL', zh: 'DNS TTL' },
  defaultTtl: { en: 'As configured at the agent', zh: '使用 Agent 的配置' },
  permissions: { en: 'Permissions', zh: '权限' },
  ofClient: { en: "Those of the client's token", zh: '客户端令牌的权限' },
  ofQuery: { en: 'Those of a token that is stored in the query', zh: '查询中保存的令牌的权限' },
  lifetime: { en: 'Exists', zh: '有效期' },
  untilDeleted: { en: 'Until it is deleted', zh: '直到被删除' },
  untilSession: (/** @type {Child} */ session) => ({
    en: ['Until session ', session, ' ends'],
    zh: ['直到会话 ', session, ' 结束'],
  }),
  id: { en: 'ID', zh: 'ID' },

  // The form
  create: { en: 'Create query', zh: '新建查询' },
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ name) => ({ en: `Edit ${name}`, zh: `编辑 ${name}` }),
  save: { en: 'Save', zh: '保存' },
  saved: (/** @type {string} */ name) => ({ en: `${name} is saved`, zh: `${name} 已保存` }),
  kind: { en: 'Answers', zh: '匹配方式' },
  oneName: { en: 'one name', zh: '单个名称' },
  manyNames: { en: 'all names with a prefix (template)', zh: '具有相同前缀的所有名称（模板）' },
  prefix: { en: 'Prefix of the names', zh: '名称前缀' },
  prefixHint: { en: 'Empty for all names that no other query answers', zh: '留空则匹配其他查询未匹配的所有名称' },
  nameHint: { en: 'Clients use it over HTTP and DNS.', zh: '客户端通过 HTTP 和 DNS 使用此名称。' },
  regexp: { en: 'Regular expression', zh: '正则表达式' },
  regexpHint: {
    en: ['Splits the name into groups. Example: ', h('code', '^find-(.*?)-(.*)$')],
    zh: ['将名称拆分为多个分组，例如 ', h('code', '^find-(.*?)-(.*)$')],
  },
  expressionsHint: {
    en: ['These are replaced, here and below: ', h('code', '${name.full}'), ', ', h('code', '${name.suffix}'), ', ', h('code', '${match(1)}')],
    zh: ['此处及以下的这些表达式会被替换：', h('code', '${name.full}'), '、', h('code', '${name.suffix}'), '、', h('code', '${match(1)}')],
  },
  tagsHint: { en: 'One per line. A tag with ! in front excludes instances that have it.', zh: '每行一个。以 ! 开头表示不得包含' },
  removeEmptyTags: { en: 'Ignore tags that are empty after the replacement', zh: '忽略替换后为空的标签' },
  leaveOut: { en: 'Leave out instances with warnings', zh: '排除处于警告状态的实例' },
  random: { en: 'random', zh: '随机' },
  nearAgent: { en: 'nearest to the agent that gets the request', zh: '离所请求的 Agent 最近的优先' },
  nearClient: { en: 'nearest to the client', zh: '离客户端最近的优先' },
  nearNode: { en: 'nearest to a certain node', zh: '离指定节点最近的优先' },
  node: { en: 'Node', zh: '节点' },
  nearest: { en: 'Nearest datacenters', zh: '最近的数据中心' },
  nearestHint: { en: 'How many to try if no instance is found here', zh: '此处没有实例时尝试的数量' },
  numberWrong: { en: 'A whole number from 0', zh: '不小于 0 的整数' },
  datacenters: { en: 'Then these datacenters', zh: '然后尝试这些数据中心' },
  datacentersHint: { en: 'One per line, in this order', zh: '每行一个，按此顺序' },
  ttlHint: { en: 'How long clients may keep the answer, such as 10s', zh: '客户端可缓存结果的时间，例如 10s' },
  more: { en: 'More settings', zh: '更多设置' },
  pairsHint: { en: 'One key=value per line', zh: '每行一个 key=value' },
  pairWrong: (/** @type {string} */ line) => ({ en: `No = in this line: ${line}`, zh: `此行缺少 =：${line}` }),
  ignoredHint: { en: 'IDs of health checks that do not count, one per line', zh: '不计入健康状态的检查 ID，每行一个' },
  session: { en: 'Session', zh: '会话' },
  sessionHint: { en: 'The query is deleted when this session ends. A query without a name needs a session.', zh: '此会话结束时删除该查询。未命名时必填' },
  token: { en: 'Secret ID of a token', zh: '令牌的 Secret ID' },
  tokenHint: {
    en: "All clients run the query with the permissions of this token. If it is empty, the permissions of the client's own token apply.",
    zh: '所有客户端将以此令牌的权限执行查询。留空则使用客户端自身令牌的权限',
  },
  hiddenToken: {
    en: 'All clients run this query with the permissions of a token that you may not see. Enter it again.',
    zh: '所有客户端都以某个令牌的权限执行此查询，但您无权查看该令牌，请重新输入。',
  },

  // The end of a query
  moreActions: { en: 'More actions', zh: '更多操作' },
  remove: { en: 'Delete', zh: '删除' },
  removeTitle: (/** @type {string} */ name) => ({ en: `Delete ${name}`, zh: `删除 ${name}` }),
  removeText: {
    en: 'Clients that use this query find nothing any more, over HTTP and DNS. This cannot be undone.',
    zh: '通过 HTTP 或 DNS 使用此查询的客户端将找不到任何实例。此操作无法撤销。',
  },
  removed: (/** @type {string} */ name) => ({ en: `${name} is deleted`, zh: `${name} 已删除` }),
  ownDatacenter: (/** @type {string} */ name) => ({
    en: `${name} is the query’s own datacenter, which it always tries first. Name only others.`,
    zh: `${name} 是此查询所在的数据中心，总是最先被查找。请只填写其他数据中心。`,
  }),
  unknownDatacenter: (/** @type {string} */ name, /** @type {string} */ known) => ({
    en: `There is no datacenter ${name}. These are known: ${known}`,
    zh: `数据中心 ${name} 不存在。已知的数据中心：${known}`,
  }),
});
