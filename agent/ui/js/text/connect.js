/** Texts of the page "Connect an application". */

import { texts } from '../i18n.js';
import { shellWord } from '../quoting.js';

export const say = texts({
  about: (/** @type {string} */ node, /** @type {string} */ namespace) => ({
    en: `These settings use the ports of the agent ${node}, and the namespace ${namespace}.`,
    zh: `以下配置使用 Agent ${node} 的端口和命名空间 ${namespace}。`,
  }),
  token: {
    en: 'Access control is on: give the application the secret of its token in the environment variable MUSTER_TOKEN.',
    zh: '访问控制已开启：请通过环境变量 MUSTER_TOKEN 向应用提供其令牌的密钥。',
  },
  noToken: { en: 'Access control is off, so no token is needed.', zh: '访问控制未开启，无需令牌。' },
  otherDatacenter: (/** @type {string} */ own) => ({
    en: `This agent belongs to ${own}. For another datacenter, open this page on one of its agents.`,
    zh: `此 Agent 属于 ${own}。如需其他数据中心的配置，请在该数据中心的 Agent 上打开此页面。`,
  }),
  kind: { en: 'Kind of application', zh: '应用类型' },
  app: { en: 'Name of the application', zh: '应用名称' },
  appForm: { en: 'Use letters, digits and _ - .', zh: '只能使用字母、数字和 _ - .' },
  install: { en: 'Install the library: ', zh: '安装依赖库：' },
  registers: (/** @type {string} */ app, /** @type {string} */ address) => ({
    en: `The program registers ${app} at port 9000 of ${address}, the agent's machine, and prints the healthy instances of web.`,
    zh: `此程序将 ${app} 注册到 Agent 所在机器 ${address} 的 9000 端口，并输出 web 的健康实例。`,
  }),
  criticalUntil: {
    en: 'The instance is critical until your application listens at that address and port.',
    zh: '在您的应用监听该地址和端口之前，实例将处于异常状态。',
  },
  teamToken: (/** @type {string} */ namespace) => ({
    en: `This client cannot name a namespace, so its token must have permissions only in ${namespace}.`,
    zh: `此客户端无法指定命名空间，因此其令牌只能拥有 ${namespace} 中的权限。`,
  }),
  loopback: (/** @type {string} */ address, /** @type {string} */ protocol) => ({
    en: `Only programs on the agent's machine reach ${address}. The setting addresses.${protocol} or client_addr changes that.`,
    zh: `只有 Agent 所在机器上的程序能访问 ${address}。可通过 addresses.${protocol} 或 client_addr 修改。`,
  }),
  tls: (/** @type {string} */ address) => ({
    en: `${address} needs TLS, so these settings use the client agent on the application's machine. muster init opens the port there without TLS.`,
    zh: `${address} 需要 TLS，因此以下配置使用应用所在机器上的 Client Agent。muster init 会在其上开放不带 TLS 的端口。`,
  }),
  tlsOptions: {
    en: "On a machine without an agent, copy the cluster's consul-agent-ca.pem into the working directory, and start the application with java @tls.options.",
    zh: '在没有 Agent 的机器上，请将集群的 consul-agent-ca.pem 复制到工作目录，并用 java @tls.options 启动应用。',
  },
  truststore: { en: 'Before that, run make-truststore.sh there once.', zh: '在此之前，请先在该目录中运行一次 make-truststore.sh。' },
  balancer: { en: 'Load balancer, if any', zh: '负载均衡器（可选）' },
  hostForm: { en: 'Write a host name or an IP address, without a port.', zh: '请填写主机名或 IP 地址，不带端口。' },
  inCertificates: (/** @type {string} */ host) => ({
    en: `The servers' certificates must have this name: muster init -update -extra-name=${shellWord(host)}`,
    zh: `Server 的证书必须包含此名称：muster init -update -extra-name=${shellWord(host)}`,
  }),
  tlsOfProgram: {
    en: "This port needs TLS. Set MUSTER_CACERT to the file of the cluster's CA. With verify_incoming, the client also needs a certificate.",
    zh: '此端口需要 TLS。请将 MUSTER_CACERT 设为集群 CA 证书文件；若设置了 verify_incoming，还需要客户端证书。',
  },
  alsoPort: (/** @type {number} */ port) => ({ en: `The client also uses port ${port}.`, zh: `客户端还会使用 ${port} 端口。` }),
  accessKey: (/** @type {string} */ app) => ({ en: `The token needs the description access-key:${app}.`, zh: `令牌的描述必须为 access-key:${app}。` }),
  unavailable: { en: 'Not available yet', zh: '暂不可用' },
  off: { en: "Its port is off. Add this to the agent's settings, and restart the agent:", zh: '端口未开启。请在 Agent 的配置中添加以下内容并重启：' },
  otherNamespace: {
    en: "Its ports serve other namespaces. Add this to the agent's settings, and restart the agent:",
    zh: '现有端口服务于其他命名空间。请在 Agent 的配置中添加以下内容并重启：',
  },
  onlyDefault: { en: 'Without access control, this client works only in the namespace default.', zh: '未开启访问控制时，此客户端只能用于 default 命名空间。' },
});
