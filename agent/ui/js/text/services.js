/** Texts of the pages about services. */

import { h } from '../dom.js';
import { number, texts } from '../i18n.js';

export const say = texts({
  // List of services
  title: { en: 'Services', zh: '服务' },
  search: { en: 'Search by name, tag, node or address', zh: '按名称、标签、节点或地址搜索' },
  service: { en: 'Service', zh: '服务' },
  instances: { en: 'Instances', zh: '实例' },
  tags: { en: 'Tags', zh: '标签' },
  noServices: { en: 'No services yet', zh: '暂无服务' },
  noServicesText: {
    en: 'Register a service here, or let its program or agent do it.',
    zh: '可在此处注册服务，也可由程序或其 Agent 注册。',
  },
  moreByAddress: (/** @type {number} */ count) => ({
    en: `The search by address stops after ${number(count)} services, and more match. Type more of the address.`,
    zh: `按地址搜索最多返回 ${number(count)} 个服务，还有更多匹配项。请输入更完整的地址。`,
  }),
  addressesNotSearched: { en: 'The servers have not searched all addresses, so services may be missing.', zh: 'Server 未能搜索全部地址，结果可能不完整。' },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },
  counts: (/** @type {number} */ count, /** @type {string} */ health) => ({
    en: `${number(count)} ${health.toLowerCase()}`,
    zh: `${number(count)} 个${health}`,
  }),

  // One service
  traffic: { en: 'Traffic', zh: '流量' },
  searchInstances: { en: 'Search by id, address, node or tag', zh: '按 ID、地址、节点或标签搜索' },
  allInstances: { en: 'All instances', zh: '全部实例' },
  instance: { en: 'Instance', zh: '实例' },
  instanceOn: (/** @type {string} */ id, /** @type {string} */ node) => ({ en: `${id} on ${node}`, zh: `${node} 上的 ${id}` }),
  instanceAt: (/** @type {string} */ id, /** @type {string} */ address) => ({ en: `${id} at ${address}`, zh: `${id}（${address}）` }),
  node: { en: 'Node', zh: '节点' },
  health: { en: 'Health', zh: '健康状态' },
  noInstances: { en: 'This service has no instances', zh: '该服务没有实例' },
  noInstancesText: (/** @type {string} */ name) => ({
    en: ['Nothing is registered as ', h('code', name), ' at the moment. This page shows instances as soon as there are any.'],
    zh: ['目前没有以 ', h('code', name), ' 注册的实例。有实例注册后，将立即显示在此页面。'],
  }),
  checks: { en: 'Health checks', zh: '健康检查' },
  noChecks: { en: 'This instance has no checks, so it always counts as healthy.', zh: '该实例没有健康检查，因此始终视为正常。' },
  noOutput: { en: 'No output', zh: '无输出' },
  ofNode: { en: 'node', zh: '节点' },
  every: (/** @type {string} */ interval) => ({ en: `every ${interval}`, zh: `每 ${interval} 一次` }),
  details: { en: 'Details', zh: '详细信息' },
  address: { en: 'Address', zh: '地址' },
  kind: { en: 'Kind', zh: '类型' },
  weight: { en: 'Weight', zh: '权重' },
  weights: (/** @type {Weights} */ { Passing, Warning }) => ({
    en: number(Passing) + (Passing === Warning ? '' : `; ${number(Warning)} with a warning`),
    zh: number(Passing) + (Passing === Warning ? '' : `；警告时为 ${number(Warning)}`),
  }),
  metadata: { en: 'Metadata', zh: '元数据' },
  serviceMetadata: { en: 'Metadata of the service', zh: '服务元数据' },
  noMetadata: { en: 'None', zh: '无' },
  editMetadata: { en: 'Edit metadata', zh: '编辑元数据' },
  overrideMetadataText: {
    en: "Your changes stay when the client registers again. Remove a changed line to return to the client's value.",
    zh: '客户端重新注册后，您的修改仍然保留。删除修改过的行即可恢复客户端的值。',
  },
  keyOfClient: (/** @type {string} */ key) => ({
    en: `The client has registered ${key}. You can change its value, but not remove it.`,
    zh: `${key} 由客户端注册，只能修改其值，不能删除。`,
  }),
  threshold: { en: 'Protection threshold', zh: '保护阈值' },
  thresholdText: {
    en: 'If the share of healthy instances falls below this, callers also get the unhealthy ones.',
    zh: '健康实例的占比低于此值时，调用方也会获得不健康的实例。',
  },
  thresholdHint: { en: 'A number from 0 to 1, such as 0.5, or empty for the default', zh: '0 到 1 之间的数字，例如 0.5；留空则使用默认值' },
  noThreshold: { en: 'Not set', zh: '未设置' },
  group: { en: 'Group', zh: '分组' },
  cluster: { en: 'Cluster', zh: '集群' },
  version: (/** @type {string} */ version) => ({ en: `version ${version}`, zh: `版本 ${version}` }),
  drained: { en: 'No calls', zh: '无流量' },
  drainedText: { en: 'It is healthy, but its weight is 0. It gets calls only if all healthy instances have that weight.', zh: '实例健康，但权重为 0。仅当所有健康实例的权重都为 0 时才会被调用。' },

  // Instances of Nacos and Eureka
  registration: { en: 'Registration', zh: '注册信息' },
  protocol: { en: 'Protocol', zh: '协议' },
  firstRegistered: { en: 'Registered', zh: '注册时间' },
  lease: { en: 'Lease', zh: '租约' },
  noLease: { en: 'None: it stays until it is deregistered', zh: '无：在注销之前一直保持注册' },
  clientStatus: { en: 'Status from the client', zh: '客户端上报的状态' },
  operatorStatus: { en: 'Status from an operator', zh: '运维人员设置的状态' },
  clientWeight: { en: 'Weight from the client', zh: '客户端上报的权重' },
  changeWeight: { en: 'Change weight', zh: '修改权重' },
  znodesIgnoreOverrides: {
    en: 'Clients of ZooKeeper, such as Dubbo, ignore maintenance and weights that are set here, and keep calling this instance.',
    zh: 'ZooKeeper 的客户端（如 Dubbo）会忽略此处设置的维护状态和权重，并继续调用此实例。',
  },
  eurekaIgnoresWeights: {
    en: 'Clients of Eureka ignore weights, and keep calling an instance with the weight 0. Use maintenance to take it out.',
    zh: 'Eureka 的客户端会忽略权重，并继续调用权重为 0 的实例。如需摘除实例，请使用维护状态。',
  },
  overrideHint: {
    en: 'Stays when the client registers again. Leave it empty to use the weight from the client.',
    zh: '客户端重新注册后仍然有效。留空则使用客户端上报的权重。',
  },

  // Maintenance
  maintenanceText: {
    en: 'Clients stop finding this instance until you end the maintenance. The program continues to run.',
    zh: '在结束维护之前，客户端将无法发现此实例。程序会继续运行。',
  },
  endMaintenanceText: { en: 'Clients find this instance again while it is healthy.', zh: '只要实例健康，客户端就能重新发现它。' },
  staysOut: {
    en: 'Its own client has also taken this instance out. It stays out until that client enables it.',
    zh: '该实例的客户端也已将其下线。在客户端将其上线之前，实例仍保持下线。',
  },
  outByClient: {
    en: 'Its own client has taken this instance out. It returns when that client enables it.',
    zh: '该实例已被其客户端下线。客户端将其上线后即可恢复。',
  },
  overrule: { en: 'Overrule the client', zh: '强制上线' },
  overruleText: {
    en: 'Callers find this instance again. Its client can no longer take it out, also after a restart, until you choose “Let the client decide”.',
    zh: '调用方将重新发现此实例。在您选择“交由客户端决定”之前，其客户端即使重启也无法再将其下线。',
  },
  overruled: (/** @type {string} */ name) => ({ en: `${name} is in use, whatever its client reports`, zh: `${name} 已强制上线` }),
  forced: (/** @type {string} */ status) => ({
    en: `An operator has set the status ${status}. The status from the client has no effect.`,
    zh: `运维人员已将状态设为 ${status}，客户端上报的状态不起作用。`,
  }),
  followClient: { en: 'Let the client decide', zh: '交由客户端决定' },
  followClientText: {
    en: 'The status from the client counts again. Changes of the weight and the metadata stay.',
    zh: '客户端上报的状态将重新生效。对权重和元数据的修改保持不变。',
  },
  followsClient: (/** @type {string} */ name) => ({ en: `${name} has the status from its client again`, zh: `${name} 已恢复为客户端上报的状态` }),
  nodeMaintenance: (/** @type {string} */ node) => ({
    en: `The whole node ${node} is in maintenance.`,
    zh: `整个节点 ${node} 处于维护中。`,
  }),

  // Registration
  register: { en: 'Register service', zh: '注册服务' },
  registerInstance: { en: 'Register instance', zh: '注册实例' },
  registered: (/** @type {string} */ id) => ({ en: `${id} is registered`, zh: `${id} 已注册` }),
  edit: { en: 'Edit', zh: '编辑' },
  editTitle: (/** @type {string} */ id) => ({ en: `Edit ${id}`, zh: `编辑 ${id}` }),
  save: { en: 'Save', zh: '保存' },
  place: { en: 'Runs on', zh: '运行位置' },
  thisNode: (/** @type {string} */ node) => ({ en: `${node}, the node of this agent`, zh: `${node}（此 Agent 所在节点）` }),
  otherMachine: { en: 'a machine without an agent', zh: '没有 Agent 的机器' },
  thisNodeHint: { en: 'This agent runs the health check.', zh: '由此 Agent 执行健康检查。' },
  otherMachineHint: {
    en: 'No agent checks the health of this instance. It stays registered until it is deregistered.',
    zh: '不会执行健康检查。在注销之前一直保持注册。',
  },
  nodeName: { en: 'Node name', zh: '节点名称' },
  nodeAddress: { en: 'Node address', zh: '节点地址' },
  hasAgent: {
    en: 'This node has an agent. Register the service there.',
    zh: '该节点有 Agent，请在该节点上注册服务。',
  },
  name: { en: 'Service name', zh: '服务名称' },
  id: { en: 'Instance ID', zh: '实例 ID' },
  idHint: { en: 'Unique on the node', zh: '在节点上唯一' },
  port: { en: 'Port', zh: '端口' },
  portRange: { en: 'A number from 0 to 65535', zh: '0 到 65535 之间的数字' },
  weightRange: { en: 'A number from 0 to 65535, for healthy instances from 1', zh: '0 到 65535 之间的数字，正常时至少为 1' },
  addressHint: { en: 'By default, the address of the node', zh: '默认使用节点地址' },
  tagsHint: { en: 'One per line', zh: '每行一个' },
  metadataHint: { en: 'One key=value per line', zh: '每行一个 key=value' },
  weightHint: { en: 'Share of requests, compared to other instances', zh: '相对于其他实例的请求比例' },
  metadataWrong: (/** @type {string} */ line) => ({ en: `No = in this line: ${line}`, zh: `此行缺少 =：${line}` }),
  weightPassing: { en: 'Weight', zh: '权重' },
  weightWarning: { en: 'Weight with warnings', zh: '警告时权重' },
  check: { en: 'Health check', zh: '健康检查' },
  target: { en: 'Target', zh: '目标' },
  interval: { en: 'Interval', zh: '间隔' },
  ttl: { en: 'TTL', zh: 'TTL' },
  ttlHint: { en: 'The program must report its status within this time.', zh: '程序必须在此时间内上报状态。' },
  aboveZero: { en: 'A duration above 0, such as 10s', zh: '大于 0 的时长，例如 10s' },
  ttlKind: { en: 'TTL: the program reports its status', zh: 'TTL：由程序上报状态' },
  tokenHint: {
    en: 'The agent keeps using your token for this instance. When the token is deleted or expires, the agent can report only the health of the instance.',
    zh: 'Agent 会继续使用您的令牌来更新此实例。令牌失效后，Agent 只能继续上报其健康状态。',
  },

  // Where an instance is edited
  whereToEdit: { en: 'Where to edit', zh: '修改位置' },
  editInFile: (/** @type {string} */ node) => ({
    en: [`In the configuration files of the agent ${node}. Then run `, h('code', 'muster reload'), ' there.'],
    zh: [`在 Agent ${node} 的配置文件中修改，然后在该节点上运行 `, h('code', 'muster reload'), '。'],
  }),
  editInContainer: {
    en: 'In the labels or environment of its container. The agent registers it from there.',
    zh: '在其容器的标签或环境变量中修改，Agent 据此注册该实例。',
  },
  editAtAgent: (/** @type {string} */ node, /** @type {string} */ address) => ({
    en: `At the agent ${node} (${address}): in its configuration files, its web UI, or the program that registers there.`,
    zh: `在 Agent ${node}（${address}）上修改：通过其配置文件、Web 界面，或在该处注册的程序。`,
  }),
  editAtSource: (/** @type {string} */ tool) => ({
    en: ['At its source. ', h('code', tool), ' keeps this copy equal to that.'],
    zh: ['在其来源处修改。', h('code', tool), ' 会使此副本与来源保持一致。'],
  }),
  editLasts: {
    en: 'If a program registers this instance again, its values replace yours.',
    zh: '如果程序重新注册此实例，其提交的值将覆盖您的修改。',
  },

  // Deregistration
  deregister: { en: 'Deregister', zh: '注销' },
  deregisterTitle: (/** @type {string} */ id) => ({ en: `Deregister ${id}`, zh: `注销 ${id}` }),
  deregisterText: {
    en: 'Clients stop finding this instance. The program continues to run, and can register again. If a configuration file defines the instance, remove it there, too.',
    zh: '客户端将无法再发现此实例。程序会继续运行，并且可以重新注册。如果该实例在配置文件中定义，请同时将其从文件中删除。',
  },
  deregistered: (/** @type {string} */ id) => ({ en: `${id} is deregistered`, zh: `${id} 已注销` }),
  more: { en: 'More actions', zh: '更多操作' },
  idInUse: (/** @type {string} */ id) => ({
    en: `The ID ${id} is in use on this node. Choose another one.`,
    zh: `该节点上已有 ID 为 ${id} 的实例，请换一个 ID。`,
  }),
  otherAddress: (/** @type {string} */ address) => ({
    en: `This node exists, and has the address ${address}. Use that, or another name for the node.`,
    zh: `该节点已存在，地址为 ${address}。请使用该地址，或换一个节点名称。`,
  }),
  instanceGone: (/** @type {string} */ key) => ({ en: `The instance ${key} is not registered any more.`, zh: `实例 ${key} 已不存在。` }),
});
