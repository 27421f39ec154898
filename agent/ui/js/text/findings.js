/** Texts of the findings of `muster doctor`. The agent sends the English ones. */

import { texts } from '../i18n.js';
import { shellWord } from '../quoting.js';
import { CHINESE_TASKS } from './tasks.js';

/**
 * Message and advice in Chinese, by the codes in `agent/src/doctor/kinds.rs`.
 *
 * @type {Record<string, [string, string]>}
 */
const CHINESE = {
  'no-servers': ['没有 Server 响应：{error}', '如果此 Agent 无法加入集群，请先排除该原因。否则请启动 Server，并用 `muster members` 检查网络。在此之前只检查本 Agent。'],
  'cluster-unknown': ['未检查 Server、备份和服务：{reason}', '请排除该原因后重试。'],
  'no-leader': ['集群没有 Leader，无法进行任何更改。', '超过半数的投票 Server 必须带着各自的数据运行，且能互相连接。其日志会指出缺少哪些 Server。'],
  'servers-hidden': ['未检查 Server 及其安全设置和备份。', '请使用具有 operator:read 权限的令牌。'],
  'server-down': ['Server {server} 已故障或已离开。', '请启动它。如果它不再恢复，请运行 `muster force-leave {server}`。'],
  'server-unknown': ['未检查 {server} 的磁盘、设置、密钥和快照：{reason}', '请在该 Server 上运行 `muster doctor` 并查看其日志。'],
  'server-behind': ['Server {server} 跟不上 Leader。', '请查看 `muster operator autopilot state`，并检查其磁盘和网络。'],
  'quorum-at-risk': ['{voters} 个投票 Server 中只有 {alive} 个在运行。再有一个故障将无法进行任何更改。', '请立即启动或替换缺少的 Server。'],
  'few-servers': ['投票 Server 只有 {voters} 个，不能容忍任何故障。', '请运行三个或五个 Server。'],
  'gossip-blocked': ['Agent {node} 能连接 Server，但 Gossip 无法通过 {address} 访问它。', '请为 UDP 和 TCP 开放该端口。在此之前，只有 Leader 能连接的实例会收到调用。如果该地址不通向那台机器，请更正 advertise_addr。'],
  'members-failed': ['有 {count} 个 Client Agent 故障：{nodes}', '请启动它们。不再恢复的可用 `muster force-leave` 移除。'],
  'servers-outside': ['{datacenter} 的以下 Server 正在运行，但不在其 Raft 集群中：{servers}', '如果它们有自己的 Leader，说明两个集群已在 Gossip 中合并。请保留两个集群的数据，并将它们分开。其他原因见 Leader 的日志。'],
  'servers-removed': ['以下 Server 已故障或已离开，不再属于 Raft 集群：{servers}', '请启动或替换它们。不再恢复的可用 `muster force-leave -prune` 彻底移除。'],
  'datacenter-down': ['数据中心 {datacenter} 没有 Server 响应：{servers}', '请启动它们，并检查 8300 和 8302 端口。不再恢复的可用 `muster force-leave -wan` 移除。'],
  'remote-servers-down': ['数据中心 {datacenter} 的以下 Server 已故障：{servers}', '请运行 `muster doctor -datacenter={datacenter}`。'],
  'datacenter-silent': ['数据中心 {datacenter} 的 Leader 没有响应：{error}', '请检查其 Server 的 8300 端口，并在该数据中心运行 `muster doctor`。'],
  'primary-disputed': ['各数据中心对主数据中心的认定不一致，已吊销的令牌可能仍然有效：{values}', '如果持续如此，请为所有 Server 设置相同的 primary_datacenter 并重启。'],
  'primary-setting-old': ['{primary} 已被提升，但 {datacenter} 的设置仍以 {configured} 为主数据中心。', '以提升结果为准。请在 Server 下次启动前将 primary_datacenter 设为 {primary}，或运行 `muster init -update`。'],
  'handover-unfinished': ['{datacenter} 正在将主数据中心的角色移交给 {next}，期间无法更改令牌和配置条目。', '请在应担任该角色的数据中心运行 `muster operator primary promote`。'],
  'replication-token-missing': ['原主数据中心 {datacenter} 没有可用于从新的主数据中心复制的令牌。', '请对其目录运行 `muster init -finish`。也可以用 `muster acl token create -policy-name=global-management` 创建令牌，再在其 Server 上运行 `muster acl set-agent-token replication SECRET`。'],
  'differences-held': ['{datacenter} 暂缓了与主数据中心的 {count} 处差异：{objects}', '请用 `muster operator primary -datacenter={datacenter}` 列出它们，并选择以哪一方为准。'],
  'auth-methods-differ': ['{datacenter} 缺少其他数据中心已有的认证方式，认证方式不会被复制：{names}', ''],
  'namespaces-differ': ['{datacenter} 缺少其他数据中心已有的命名空间，命名空间不会被复制：{names}', ''],
  'datacenter-drained': ['数据中心 {datacenter} 已处于维护状态 {age}。原因：{reason}', '可运行 `muster maint -disable -whole-datacenter -datacenter={datacenter}` 结束维护。'],
  'wrong-gossip-key': ['最近一分钟内，有使用其他 Gossip 密钥的 Agent 尝试加入，来自：{addresses}', '请在 encrypt 中为它们配置当前密钥，然后重启。若已配置，请先删除其数据目录中的 serf/local.keyring。'],
  'clock-differs': ['{node} 的时钟与 {other} 相差 {seconds} 秒。', '请同步时钟。证书和令牌的生效与过期都依赖时钟。'],
  'token-unknown': ['此 Agent 的 acl.tokens.{token} 中的令牌不存在。', '请重新创建该令牌；由 init 创建的集群可运行 `muster init -finish`。也可以为 Agent 配置其他令牌。'],
  'dns-denied': ['此 Agent 的 DNS 令牌无权读取服务或节点，调用方会得到 NXDOMAIN。', '请将 acl.tokens.dns 设为带有模板策略 builtin/dns 的令牌。若不使用 DNS，请设置 ports.dns = -1。'],
  'dns-failing': ['对此 Agent 的 DNS 查询失败：{error}', '请检查 acl.tokens.dns 和端口，并查看 Agent 的日志。'],
  'catalog-behind': ['此 Agent 无法将其节点、服务或检查写入目录：{error}', '详情见其日志。节点需要 acl.tokens.agent，服务需要注册时所用的令牌。'],
  'servers-blocked': ['此 Agent 只能通过其他 Agent 连接以下 Server：{addresses}', '请检查它们之间的路由和防火墙。'],
  'servers-emptied': ['Server 已是一个新集群，没有此 Agent 先前所知的数据。', '请用 `muster snapshot restore` 恢复快照，否则 Agent 会在一小时内丢弃这些数据。'],
  'join-failing': ['此 Agent 无法加入集群：{error}', '请检查 retry_join、Gossip 密钥、节点名称是否唯一，以及 8301 端口的 UDP 和 TCP。'],
  'task-failing': ['{node} 自 {since} 起无法{action}：{error}', '{remedy}'],
  'task-retrying': ['{node} 自 {since} 起无法{action}：{error}', '{remedy}'],
  'agents-failing': ['Agent 无法{action}。节点（{count}）：{nodes}', '{remedy}具体错误见该节点的日志，或在该节点上运行 `muster doctor`。'],
  'agents-retrying': ['Agent 无法{action}。节点（{count}）：{nodes}', '{remedy}具体错误见该节点的日志，或在该节点上运行 `muster doctor`。'],
  'agents-unknown': ['未检查其他 Agent 的问题：{reason}', '请排除该原因，或在这些机器上运行 `muster doctor`。'],
  'agents-pending': ['Leader 刚刚选出，Agent 的问题列表尚不完整。', '请在 20 秒后重试；节点超过 1,000 个时需要更久。'],
  'agents-truncated': ['Agent 的问题多于 Leader 能列出的数量。', '请先解决已列出的问题，然后重试。'],
  'disk-full': ['{server} 的磁盘仅剩 {free} MiB。空间如此少的 Server 若是 Leader，会拒绝写入。', '请释放其数据目录所在磁盘的空间。'],
  'disk-low': ['{server} 的磁盘仅剩 {free} MiB。', '请释放空间。低于 {reserve} MiB 时将拒绝写入。'],
  'disk-unknown': ['未检查 {server} 的磁盘：{reason}', '请检查其数据目录。'],
  'versions-differ': ['正在运行不同的版本：{values}', '请完成升级。'],
  'setting-differs': ['设置 {setting} 不一致：{values}', '请在这些节点上使用相同的值，并重启修改过的节点。'],
  'dev-mode': ['{nodes} 以 -dev 模式运行：没有加密，数据仅保存在内存中。', '生产环境请用 `muster init` 创建集群。'],
  'acls-off': ['{nodes} 未启用访问控制：任何客户端都可以读取和更改所有内容。', '请设置 acl.enabled，并使用 default_policy = "deny"。'],
  'acls-allow': ['{nodes} 的访问控制默认允许所有未被规则禁止的操作。', '请先为客户端分配令牌，再设置 acl.default_policy = "deny"。'],
  'tls-incomplete': ['{nodes} 的 RPC 未完整校验证书，任何成员都可以冒充 Server。以下设置未开启：{settings}', '请像 `muster init` 那样在 tls.internal_rpc 中开启。`muster tls` 可创建证书。'],
  'http-exposed': ['{nodes} 接受来自其他机器的明文 HTTP，令牌可能被窃听。', '请使用 HTTPS，并让 HTTP 只监听 127.0.0.1。'],
  'gossip-plain': ['{nodes} 的 Gossip 会发送或接受未加密的消息。', '请将 encrypt 设为 `muster keygen` 生成的密钥，并保持 encrypt_verify_incoming 和 encrypt_verify_outgoing 开启。'],
  'gossip-rotation': ['{nodes} 的 Gossip 密钥更换尚未完成。', '请查看 `muster keyring -list`，统一使用一个密钥并删除其余密钥。'],
  'audit-off': ['{nodes} 未记录审计日志。', '请在所有 Server 上设置 audit.enabled。'],
  'certificate-invalid': ['{nodes} 的证书 {place} 仅在 {begins} 至 {ends} 期间有效。', '请检查时钟；否则请更换证书并重新加载 Agent。'],
  'certificate-expires': ['{nodes} 的证书 {place} 将于 {ends} 过期。', '请在此之前更换证书并重新加载 Agent。'],
  'services-root-ends': ['服务的根证书仅在 {ends} 之前有效。', '请在主数据中心用 `muster connect ca set-config` 提供新的根证书，或运行 `muster connect ca rotate`。'],
  'first-root-ends': ['签发 Agent 证书的根证书仅在 {ends} 之前有效。', '请在主数据中心用 `muster connect ca set-config` 提供密钥和名称都相同的新证书，或改用证书文件代替 auto_encrypt。'],
  'root-renewed': ['签发 Agent 证书的根证书已续期。信任其副本的程序必须在 {ends} 之前重新获取。', '请参阅 `muster docs operating/tls#certificates-from-the-servers`。'],
  'master-key-missing': ['{nodes} 缺少主密钥 {key}，无法在其上读取机密文件。', '请将该密钥加入 appconfig.master_key_file 指定的文件，并重新加载这些 Server。'],
  'backups-off': ['未配置定时快照。', '除非已有其他程序运行 `muster snapshot save`，否则请在所有 Server 上设置 snapshot_schedule。'],
  'backup-failing': ['{server} 无法保存定时快照：{error}', '请确保 snapshot_schedule.path 是可写且有空间的目录。使用 systemd 时请检查 ReadWritePaths。'],
  'backup-awaits-restore': ['{server} 的目录中有先前集群的快照，因此不保存新快照。', '请用 `muster snapshot restore` 恢复其中之一，或将它们移到其他目录。'],
  'backup-old': ['上次定时快照已是 {age} 之前，而间隔应为 {interval}。', '请在 Leader 的日志中查找 "scheduled snapshot failed"。'],
  'backup-none': ['未找到定时快照。', '如果持续如此，请在 Leader 的日志中查找 "scheduled snapshot failed"。'],
  'open-files-high': ['{node} 已打开 {used} 个文件，达到 {max} 时将拒绝新的 HTTP 连接。', '请调高其服务的 LimitNOFILE。'],
  'budget-high': ['命名空间 {namespace} 的配置文件已使用 {used} / {max} 字节。', '请用 `muster appconfig prune` 删除旧版本，或用 `muster namespace update` 调高上限。'],
  'limit-high': ['即将达到上限 {limit}：{used} / {max}。', '该上限无法调高，请删除不再需要的内容。'],
  'services-down': ['命名空间 {namespace} 中有 {count} 个服务没有正常的实例：{services}', '请运行 `muster doctor -namespace={namespace} SERVICE`。'],
  'services-degraded': ['命名空间 {namespace} 中有 {count} 个服务存在不正常的实例，或大部分实例处于维护状态：{services}', '请运行 `muster doctor -namespace={namespace} SERVICE`。'],
  'services-outdated': ['没有持有最新数据的 Server 响应，服务的健康状态可能已过时。', '请在集群选出 Leader 后重试。'],
  'services-hidden': ['未检查该令牌无权读取的服务和同步任务。', '请使用在所有命名空间具有 service:read 和 node:read 权限的令牌。'],
  'sync-failing': ['同步任务 {sync} 失败或已停止。', '原因见 `muster sync status`。'],
  'sync-incomplete': ['同步任务 {sync} 未完全成功。', '原因见 `muster sync status`。'],
  'agent-unknown': ['未检查本 Agent 的模板、设置和证书：{reason}', '需要具有 agent:read 权限的令牌，以及能验证该令牌的 Server。'],
  'template-failing': ['{node} 上 {file} 的模板不是最新的：{error}', '请修正模板、其命令或其数据。'],
};

/**
 * @param {string | undefined} text has `{name}` in place of each argument
 * @param {Finding} finding
 */
function filled(text, { Arguments }) {
  const [action, remedy] = CHINESE_TASKS[Arguments.task ?? ''] ?? [];
  /** @type {Record<string, string | undefined>} */
  const translated = { action, remedy };
  return text?.replace(/\{(\w+)\}/g, (_, name, at) => {
    const value = translated[name] ?? Arguments[name] ?? '';
    const isInCommand = text.slice(0, at).split('`').length % 2 === 0;
    return isInCommand ? shellWord(value) : value;
  });
}

export const say = texts({
  title: { en: 'Health and safety of the cluster', zh: '集群健康与安全' },
  failures: { en: 'Failures of the cluster', zh: '集群故障' },
  drained: (/** @type {string} */ datacenter) => ({ en: `The datacenter ${datacenter} is drained`, zh: `数据中心 ${datacenter} 处于维护状态` }),
  drainEffect: {
    en: 'Services and prepared queries with a failover send their callers to other datacenters.',
    zh: '配置了故障转移的服务和预定义查询会将调用方转移到其他数据中心。',
  },
  drainDetails: (/** @type {Child} */ time, /** @type {string} */ reason) => ({
    en: ['Began ', time, '. Reason: ', reason],
    zh: ['开始于 ', time, '。原因：', reason],
  }),
  message: (/** @type {Finding} */ finding) => ({
    en: finding.Message,
    zh: filled(CHINESE[finding.Code]?.[0], finding) ?? finding.Message,
  }),
  advice: (/** @type {Finding} */ finding) => ({
    en: finding.Advice,
    zh: filled(CHINESE[finding.Code]?.[1], finding) ?? finding.Advice,
  }),
  level: (/** @type {Finding['Level']} */ level) => ({
    en: { ok: 'OK', unknown: 'Unknown', warning: 'Warning', failure: 'Failure' }[level],
    zh: { ok: '正常', unknown: '未知', warning: '警告', failure: '故障' }[level],
  }),
  also: (/** @type {string} */ servers) => ({ en: `(also on ${servers})`, zh: `（${servers} 同样如此）` }),
  open: (/** @type {string} */ namespace) => ({ en: `Open ${namespace}`, zh: `打开 ${namespace}` }),
  none: { en: 'No further problem was found.', zh: '未发现其他问题。' },
  notChecked: (/** @type {string} */ reason) => ({ en: `The cluster was not checked: ${reason}`, zh: `未检查集群：${reason}` }),
});
