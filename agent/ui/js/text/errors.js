/**
 * The agent's errors in the user's language. The agent's own texts are English, and many are written for the
 * command line or for the clients of Consul.
 */

import { currentLanguage } from '../i18n.js';

/**
 * A pattern for the agent's text, both texts to show with `$1` for its groups, and the name of the field that
 * is wrong. The first pattern that matches counts.
 *
 * @type {[pattern: RegExp, en: string, zh: string, field?: string][]}
 */
const KNOWN = [
  // Servers
  [/No cluster leader|Not ready to serve/, 'The servers have no leader at the moment.', 'Server 当前没有 Leader。'],
  [/No known Consul servers/, 'No server can be reached.', '无法连接任何 Server。'],
  [/No path to datacenter|Remote DC has no server/, 'No server of this datacenter can be reached.', '无法连接该数据中心的任何 Server。'],
  [/rate limit exceeded/, 'The servers get too many requests. Wait a moment.', 'Server 收到的请求过多，请稍候。'],
  [/needs (?:state )?version|older release, upgrade it/, 'This works once all servers have been upgraded.', '所有 Server 升级后才能使用此功能。'],
  [/^rpc error making call/, 'The connection to the servers has failed. A change may have been made nevertheless.', '与 Server 的连接中断，但更改可能已经生效。'],
  [/^Namespace "(.*)" does not exist/, 'The namespace $1 does not exist.', '命名空间 $1 不存在。'],
  [/^Request body.* too large.*?max size: (\d+)|^Value exceeds (\d+)/, 'This is too large. The limit is $1$2 bytes.', '内容过大，上限为 $1$2 字节。'],
  [/^Value for key (.*) is too large \((\d+) > (\d+)/, 'The value of $1 has $2 bytes. The limit is $3.', '$1 的值有 $2 字节，上限为 $3 字节。'],
  [/^The answer is too large/, 'The answer is too large for a browser.', '响应过大，浏览器无法处理。'],
  [/has changed since it was read/, 'Somebody else has changed this in the meantime.', '其他人在此期间更改了此对象。'],

  // Configuration files
  [/^search for one line of at most (\d+)/, 'The text is too long. It may have $1 bytes, and a Chinese character takes three.', '搜索文本过长：最多 $1 字节，每个汉字占 3 字节。'],
  [/is an export, which names its apps/, 'This file is an export, which names its apps. Leave this field empty.', '该文件是导出包，已包含应用名。请将此字段留空。', 'app'],
  [/^a change of (.*) needs approval/, 'Changes of $1 need approval. Save a draft, and request its approval.', '$1 的更改需要审批。请保存草稿并申请审批。'],
  [/^deleting (.*) needs approval/, 'Deleting $1 needs approval. Choose Delete again to request it.', '删除 $1 需要审批。请再次选择“删除”以申请审批。'],
  [/^the draft of (.*) needs approval and has (\d+) of (\d+)/, 'The draft of $1 has $2 of $3 approvals.', '$1 的草稿需要 $3 个批准，目前只有 $2 个。'],
  [/^the draft of (.*) was rejected/, 'The draft of $1 was rejected. Approvals shows why.', '$1 的草稿已被驳回，原因见审批页面。'],
  [/^this token has edited the draft/, 'You have edited this draft, so another person must review it.', '您编辑过此草稿，必须由他人审批。'],
  [/^approvals need to tell people apart/, 'Approvals need access control, and you must be signed in.', '审批需要启用访问控制，且您必须先登录。'],
  [/^app (.*) needs no approvals/, 'The app $1 no longer needs approvals.', '应用 $1 已不再需要审批。'],
  [/^app (.*) cannot both need approvals and be bound/, 'The app $1 cannot both need approvals and be bound to keys.', '应用 $1 不能既需要审批又绑定到键。'],
  [/^app (.*) cannot both have secret files and be bound/, 'The app $1 cannot both have secret files and be bound to keys.', '应用 $1 不能既有加密文件又绑定到键。'],
  [/^(.*) has a grey rule whose content is not approved/, '$1 has a grey rule. Promote or end it first.', '$1 有灰度规则，请先全量发布或结束该规则。'],
  [/^the prefix overlaps with "(.*)", to which app (.*) is bound/, 'This overlaps with the prefix $1 of the app $2.', '与应用 $2 的前缀 $1 重叠。', 'prefix'],
  [/^the minimum of \d+ releases to keep is above the maximum of (\d+)/, 'At most $1 releases are kept.', '最多保留 $1 个版本。', 'releases'],
  [/^the history of (.*) does not reach back/, 'The history of $1 does not reach back that far.', '$1 的历史记录未覆盖该时间。', 'at'],
  [/^secret files need a master key/, 'The servers have no master key, so they cannot store secret files.', 'Server 未配置主密钥，无法保存加密文件。'],
  [/^(.*) is secret, but has earlier releases that are not encrypted: (\d+)/, '$1 is secret, but has earlier releases that are not encrypted: $2', '$1 已加密，但仍有 $2 个未加密的早期版本。'],
  [/^keys that cannot become files have no history: (\d+)/, 'Keys that cannot become files have no history: $1', '有 $1 个键无法成为文件，因此没有历史记录。'],
  [/^file (.*) has (\d+) bytes, but the namespace allows at most (\d+)/, '$1 has $2 bytes. The limit is $3.', '$1 有 $2 字节，上限为 $3 字节。'],
  [/^file (.*) is bound to a key, and keys have at most (\d+)/, '$1 is also a key, so it may have at most $2 bytes.', '$1 同时是一个键，因此最多只能有 $2 字节。'],
  [/^the request has .* at most (\d+) files and (\d+) bytes/, 'One step can change at most $1 files with $2 bytes.', '一次最多只能更改 $1 个文件，共 $2 字节。'],
  [/^the current and grey contents of (.*) would have more than (\d+)/, 'The current and the grey contents of $1 may have $2 bytes together.', '$1 的当前内容与灰度内容合计不能超过 $2 字节。'],
  [/^\d+ bytes of old releases must be encrypted/, 'These files are too large to be encrypted in one step. Roll them back one by one.', '这些文件过大，无法一次性加密。请逐个回滚。'],
  [/^the (comment|description|prefix) has (\d+) bytes, but at most (\d+)/, 'This has $2 bytes. The limit is $3, and a Chinese character takes three.', '内容有 $2 字节，上限为 $3 字节，每个汉字占 3 字节。', '$1'],
  [/^the conditions have more than (\d+)/, 'The conditions may have $1 bytes together.', '所有条件合计不能超过 $1 字节。'],
  [/^a grey rule needs 1 to (\d+)/, 'A grey rule can have at most $1 conditions.', '一条灰度规则最多只能有 $1 个条件。'],
  [/^the files have more than (\d+) MiB/, 'The files have more than $1 MiB. Choose fewer.', '文件合计超过 $1 MiB，请减少所选文件。'],
  [/^the content is larger than any file/, 'The content is larger than a file can be.', '内容超过了文件大小的上限。'],
  [/^a policy can keep 1 to (\d+)/, 'Use a number from 1 to $1', '请输入 1 到 $1 之间的数字', 'releases'],
  [/^(.*) has changed: expected /, 'Somebody has changed $1 in the meantime, so nothing was done.', '其他人在此期间更改了 $1，因此未执行任何操作。'],
  [/; send the request again$/, 'The encryption of the file has just changed. Try again.', '文件的加密状态刚刚发生变化，请重试。'],
  [/^the draft of (.*) already has (\d+) editors/, 'The draft of $1 already has $2 editors. Publish or drop it.', '$1 的草稿已有 $2 位编辑者，请先发布或丢弃。'],
  [/^app (.*) has no tag (.*)/, 'The tag $2 no longer exists.', '版本标记 $2 已不存在。'],
  [/^the namespace would exceed its budget/, 'The namespace has no room for more files. Delete files, drafts or tags.', '命名空间的文件配额已用完。请删除文件、草稿或标签。'],
  [/already has the maximum of (\d+)/, 'There is no room for another one. The limit is $1.', '数量已达上限 $1。'],
  [/^invalid (app|variant) .*: use 1 to (\d+)/, 'Use up to $2 letters, digits and the characters _ - . : @', '最多 $2 个字符，只能包含字母、数字和 _ - . : @', '$1'],
  [/^invalid tag .*: use 1 to (\d+)/, 'Use up to $1 letters, digits and the characters _ - . : @ /', '最多 $1 个字符，只能包含字母、数字和 _ - . : @ /', 'name'],
  [/^invalid file name/, 'This cannot be the name of a file. It may be too long, or have an empty part between slashes.', '这不是有效的文件名：名称可能过长，或斜杠之间有空的部分。', 'name'],
  [/^file (.*) has no draft/, 'The draft of $1 no longer exists.', '$1 的草稿已不存在。'],
  [/^file (.*) has no grey rule (.*)/, 'The grey rule $2 has ended.', '灰度规则 $2 已结束。'],
  [/^file (.*) has no release (\d+)/, 'Release $2 is no longer kept.', '版本 $2 已不再保留。'],
  [/^file (.*) does not exist/, 'The file $1 does not exist.', '文件 $1 不存在。'],
  [/^app (.*) has no such files/, 'The app $1 has no published files.', '应用 $1 没有已发布的文件。'],

  // Prepared queries
  [/aliases an existing query/, 'Another query has this name.', '已有其他查询使用此名称。', 'name'],
  [/Must be bound to a session/, 'A query needs a name, unless it belongs to a session.', '查询必须有名称，除非它属于某个会话。', 'name'],
  [/Bad Regexp/, 'This is not a valid regular expression.', '这不是有效的正则表达式。', 'regexp'],
  [/invalid session "/, 'There is no such session.', '该会话不存在。', 'session'],

  // Access control and namespaces
  [/^Invalid (?:Policy|Role|User|Auth Method): .* already exists|Namespace.* already exists/, 'This name already exists.', '该名称已存在。', 'name'],
  [/^Invalid (?:Policy|Role|Auth Method): invalid Name\. Only/, 'Use only letters, digits, - and _', '只能包含字母、数字、- 和 _', 'name'],
  [/^Invalid Policy: invalid Name/, 'This name is too long or reserved.', '该名称过长或为保留名称。', 'name'],
  [/^Invalid User: the name must/, 'Begin with a letter or digit, and use only these and - _ . @ +', '必须以字母或数字开头，且只能包含字母、数字和 - _ . @ +', 'name'],
  [/^Invalid Policy: a policy with home/, 'A policy with home = true cannot be limited to datacenters.', '带有 home = true 的策略不能限定数据中心。', 'datacenters'],
  [/No such ACL policy with name "(.*)"/, 'There is no policy $1.', '策略 $1 不存在。'],
  [/No such ACL role with name "(.*)"/, 'There is no role $1.', '角色 $1 不存在。'],
  [/^the role (\S+) is not as/, 'The role $1 has been changed, so the members of this team can only be changed under Access, Users.', '角色 $1 已被修改，因此只能在“访问控制”的“用户”页面更改该团队的成员。'],
  [/the token does not own the namespace/, 'Only the owners of this namespace may do this.', '只有该命名空间的负责人才能执行此操作。'],
  [/^Permission denied$/, 'Your token may not do this.', '您的令牌无权执行此操作。'],

  // Auth methods and their binding rules
  [/MaxTokenTTL \S+ cannot be less than (\S+)/, 'Tokens must be valid for at least $1.', '令牌有效期至少为 $1。', 'lifetime'],
  [/Invalid Auth Method: .*has invalid keys: (.*)/s, 'This type has no setting $1.', '此类型没有 $1 配置项。', 'config'],
  [/Invalid Auth Method: .*it is not a JSON object/, 'This is not a JSON object.', '不是有效的 JSON 对象。', 'config'],
  [/Invalid Auth Method: exactly one of/, 'Set exactly one of JWKSURL, OIDCDiscoveryURL and JWTValidationPubKeys.', '必须且只能设置 JWKSURL、OIDCDiscoveryURL 和 JWTValidationPubKeys 中的一项。', 'config'],
  [/Invalid Auth Method: (?:Config\.(\w+) is required|'(\w+)' must be set)/, '$1$2 needs a value.', '$1$2 不能为空。', 'config'],
  [/Invalid Auth Method: Config\.(\w+) and Config\.(\w+) need each other/, 'Set both $1 and $2, or neither.', '$1 和 $2 必须同时设置或同时留空。', 'config'],
  [/Invalid Auth Method: '(\w+)' must not be set/, 'This type has no setting $1.', '此类型没有 $1 配置项。', 'config'],
  [/Invalid Auth Method: (?:error checking (\w+): |error decoding config: '(\w+)' |Config\.(\w+) )(.*)/s, '$1$2$3 is wrong: $4', '$1$2$3 的值有误：$4', 'config'],
  [/Invalid Auth Method: (?:error decoding config: )?(.*)/s, 'This configuration is not accepted: $1', '配置有误：$1', 'config'],
  [/Binding Rule: Selector is invalid: Selector "(.*)" is not valid/, 'Logins with this method have no value $1.', '此认证方法的登录信息中没有 $1。', 'selector'],
  [/Binding Rule: Selector is invalid/, 'This is not a condition. Write it like value.project == "shop".', '这不是有效的条件。示例：value.project == "shop"。', 'selector'],
  [/Binding Rule: .*error interpreting template/, 'This uses a value that logins with this method do not have, or lacks a closing }.', '使用了此认证方法的登录信息中不存在的值，或缺少 }。', 'name'],
  [/Binding Rule: invalid BindName or BindVars/, 'This is not a valid name for the chosen kind, or its variable is wrong.', '该名称对所选类型无效，或其变量有误。', 'name'],

  [/time: (?:missing unit|invalid duration|unknown unit)/, 'A duration needs a number and a unit, such as 10s.', '时长必须包含数字和单位，例如 10s。'],
  [/^Request decode failed/, 'A field has a value that the agent does not accept.', '某个字段的值不被 Agent 接受。'],
];

/** What other errors say about the path of a request, or about commands and their flags. */
const TECHNICAL = /^(?:(?:raft )?apply failed: |Bad request: )+| \([^()]*muster [^()]*\)|[;,] (?:or )?(?:see|use|omit|run) (?:`?muster |-[a-z]).*$/g;

/**
 * Puts an error into words. An unknown one keeps its English text.
 *
 * @param {unknown} error
 * @returns {{ text: string, isKnown: boolean, field?: string }}
 */
export function explain(error) {
  const original = (error instanceof Error ? error.message : String(error)).trim();
  for (const [pattern, en, zh, field = ''] of KNOWN) {
    const groups = pattern.exec(original);
    if (!groups) continue;
    const filled = (/** @type {string} */ text) => text.replace(/\$(\d)/g, (_, place) => groups[Number(place)] ?? '');
    return { text: filled(currentLanguage() === 'zh' ? zh : en), isKnown: true, field: filled(field) };
  }
  return { text: original.replace(TECHNICAL, ''), isKnown: false };
}
