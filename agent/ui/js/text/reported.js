/** Translations of the fixed English texts that the API reports, such as the names of Muster's own checks. */

import { currentLanguage } from '../i18n.js';

/** Each pattern matches a whole text. @type {[RegExp, string][]} */
const CHINESE = [
  [/^User (\S+)$/, '用户 $1'],

  // Checks
  [/^Status in (\S+)$/, '$1 中的状态'],
  [/^The status is (\w+)$/, '状态为 $1'],
  [/^Service '(.+)' check$/, '服务 $1 的检查'],
  [/^Serf Health Status$/, 'Agent 存活状态'],
  [/^Agent alive and reachable$/, 'Agent 存活且可达'],
  [/^Agent not live or unreachable$/, 'Agent 已停止或不可达'],
  [/^No heartbeat arrived in time$/, '未按时收到心跳'],
  [/^Heard by: (.+)$/, '接收心跳的 Agent：$1'],
  [/^Taken out by an operator$/, '已被运维人员下线'],
  [/^Taken out by its client$/, '已被其客户端下线'],

  // Mistakes in files
  [/^duplicate key$/, '键重复'],
  [/^duplicate attribute$/, '属性重复'],
  [/^JSON allows no comma after the last item$/, 'JSON 的最后一项之后不能有逗号'],
  [/^the file ends too early.*$/, '文件提前结束：引号或括号未闭合'],
  [/^the file is empty.*$/, '文件为空；空对象请写 {}'],
  [/^nested more than (\d+) levels deep$/, '嵌套超过 $1 层'],
  [/^without a space after the colon.*$/, '冒号后缺少空格，因此这是一段文本，而不是键值对'],
  [/^.*this line or the one before has a no-break space$/, '此行或上一行包含不换行空格'],
  [/^.*u needs four hexadecimal digits.*$/, '\\u 之后需要四位十六进制数字；反斜杠请写 \\\\'],
  [/^& begins no entity.*$/, '& 之后不是实体；该字符请写 &amp;'],
  [/^mapping values are not allowed.*$/, '此处不能出现键值对，请检查缩进和冒号'],
  [/^.*\btabs?\b.*(?:indent|disallowed).*$/, '不能使用制表符缩进'],
  [/^while (?:parsing|scanning) .*$/, '语法错误，请检查缩进、引号和括号'],
  [/^expected (`.+`)$/, '此处应为 $1'],
  [/^expected value$/, '此处应为一个值'],
  [/^key must be a string$/, '键必须是字符串'],
  [/^trailing characters$/, '末尾有多余的字符'],

  // Why an instance does or does not get calls
  [/^healthy$/, '健康'],
  [/^unhealthy, but too few are healthy$/, '不健康，但健康实例过少'],
  [/^it is in maintenance mode$/, '处于维护模式'],
  [/^its checks do not pass$/, '健康检查未通过'],
  [/^its own weight is 0$/, '自身权重为 0'],
  [/^its calls have failed, so its breaker is open$/, '调用失败，已熔断'],
  [/^it is in no group of the route$/, '不属于路由的任何分组'],
  [/^its group has the weight 0$/, '所在分组的权重为 0'],
  [/^a group with a better priority has instances$/, '优先级更高的分组中有实例'],
  [/^it is too far from the caller$/, '距离调用方过远'],
  [/^no group of the route has instances$/, '路由的所有分组均无实例'],
  [/^in the group of all instances$/, '属于包含全部实例的分组'],
  [/^in the group of (.+)$/, '属于 $1 的分组'],
  [/^added by the failover$/, '由故障转移加入'],
  [/^this datacenter is drained$/, '此数据中心处于维护状态'],
  [/^no group needs it, or its datacenter cannot take calls$/, '没有分组需要它，或其数据中心无法接收调用'],
  [/^in the group (.+)$/, '属于分组 $1'],
  [/^in the caller's (.+)$/, '与调用方的 $1 相同'],
  [/^too few instances are nearby$/, '就近的实例过少'],
  [/^its breaker is open, but too many are$/, '已熔断，但熔断的实例过多'],
  [/^on trial with a tenth of its weight$/, '正以十分之一的权重试探'],
];

/**
 * Returns a text of the API in the user's language. An unknown text stays as it is.
 *
 * @param {string} text
 */
export function translated(text) {
  const found = currentLanguage() === 'zh' && CHINESE.find(([pattern]) => pattern.test(text));
  return found ? text.replace(...found) : text;
}
