/** The settings and programs for each kind of client. They follow the shop in `docs/examples/` and the manual. */

/**
 * @typedef {object} Target
 * @property {string} app
 * @property {string} namespace
 * @property {AgentPort} port
 * @property {boolean} needsToken
 * @property {string | undefined} [address] of the agent's node, at which other machines reach a program there
 * @property {string[]} [hosts] all servers, or their load balancer, for an application without an agent
 */

/**
 * @typedef {object} Sample
 * @property {string} title
 * @property {string} protocol
 * @property {'any' | 'token' | 'port'} namespaces which ones the client can use: any, that of a team's token, or that of its port
 * @property {string} [install] the command that installs the library of a program
 * @property {(target: Target) => Record<string, (string | false)[]>} files the lines of each file
 * @property {(target: Target, ports: AgentPort[]) => Record<string, string[]>} [withTls] further files with which the client uses these ports with TLS
 */

const TOKEN = '${MUSTER_TOKEN}';

/** @param {{ Host: string }} port */
const hostOf = ({ Host }) => (Host.includes(':') ? `[${Host}]` : Host);
/** @param {AgentPort} port */
export const addressOf = (port) => `${hostOf(port)}:${port.Port}`;
/** @param {AgentPort} port */
const urlOf = (port, login = '') => `${port.TLS ? 'https' : 'http'}://${login}${addressOf(port)}`;

/**
 * @param {string} app
 * @param {...(string | false)} lines
 */
const properties = (app, ...lines) => ({ 'application.properties': [`spring.application.name=${app}`, ...lines] });

/** @param {AgentPort[]} ports */
const urlsOf = (ports) => ports.map((port) => urlOf(port)).join(',');

const NACOS_TLS = [
  '-Dtls.enable=true',
  '-Dtls.client.authServer=true',
  '-Dtls.client.trustCertPath=consul-agent-ca.pem',
  '-Dnacos.remote.client.rpc.tls.enable=true',
  '-Dnacos.remote.client.rpc.tls.trustAll=false',
  '-Dnacos.remote.client.rpc.tls.trustCollectionChainPath=file:consul-agent-ca.pem',
];

/**
 * @param {Target} target
 * @param {...string} more further parameters
 */
function dubboAddress({ app, namespace, port, needsToken }, ...more) {
  const query = [!port.InNamespace && `namespace=${namespace}`, needsToken && `username=${app}&password=${TOKEN}`, ...more].filter(Boolean).join('&');
  return `dubbo.registry.address=nacos://${addressOf(port)}${query && `?${query}`}`;
}

/** @type {Sample[]} */
const SPRING = [
  {
    title: 'Spring Cloud Alibaba (Nacos)',
    protocol: 'nacos',
    namespaces: 'any',
    files: ({ app, namespace, port, needsToken }) => properties(app,
      `spring.config.import=nacos:${app}.properties?group=${app}`,
      `spring.cloud.nacos.server-addr=${addressOf(port)}`,
      !port.InNamespace && `spring.cloud.nacos.config.namespace=${namespace}`,
      !port.InNamespace && `spring.cloud.nacos.discovery.namespace=${namespace}`,
      needsToken && `spring.cloud.nacos.username=${app}`,
      needsToken && `spring.cloud.nacos.password=${TOKEN}`),
    // `spring.config.import` fails with several URLs in `server-addr`, and an address without a scheme gets the
    // password in plain text. So Nacos's client takes the full list from an option of its own.
    withTls: (_, ports) => ({
      'tls.options': [
        `-Dspring.cloud.nacos.server-addr=${urlsOf(ports.slice(0, 1))}`,
        ...(ports.length > 1 ? ['-Dnacos.env.first=JVM', `-DserverAddr=${urlsOf(ports)}`] : []),
        ...NACOS_TLS,
      ],
    }),
  },
  {
    title: 'Eureka',
    protocol: 'eureka',
    namespaces: 'port',
    files: ({ app, port, needsToken }) => properties(app,
      `eureka.client.service-url.defaultZone=${urlOf(port, needsToken ? `${app}:${TOKEN}@` : '')}/eureka/`,
      'eureka.client.refresh.enable=false',
      'eureka.client.healthcheck.enabled=true',
      'eureka.instance.prefer-ip-address=true'),
  },
  {
    title: 'Spring Cloud Config',
    protocol: 'spring_config',
    namespaces: 'port',
    files: ({ app, port, needsToken }) => properties(app,
      `spring.config.import=configserver:${urlOf(port)}`,
      needsToken && `spring.cloud.config.token=${TOKEN}`),
  },
  {
    title: 'Apollo',
    protocol: 'apollo',
    namespaces: 'port',
    files: ({ app, port, needsToken }) => properties(app,
      `app.id=${app}`,
      `apollo.meta=${urlOf(port)}`,
      needsToken && `apollo.access-key.secret=${TOKEN}`,
      'apollo.bootstrap.enabled=true'),
    // The client trusts only the store of its JVM, which must keep the public authorities for other requests.
    withTls: (_, ports) => ({
      'tls.options': [`-Dapollo.meta=${urlsOf(ports)}`, '-Djavax.net.ssl.trustStore=truststore', '-Djavax.net.ssl.trustStorePassword=changeit'],
      'make-truststore.sh': [
        'cat "$JAVA_HOME/lib/security/cacerts" >truststore',
        'keytool -importcert -noprompt -alias muster -file consul-agent-ca.pem -keystore truststore -storepass changeit',
      ],
    }),
  },
  {
    title: 'Spring Cloud Tencent (Polaris)',
    protocol: 'polaris',
    namespaces: 'port',
    files: ({ app, port, needsToken }) => ({
      ...properties(app,
        'spring.config.import=polaris',
        `spring.cloud.polaris.address=grpc://${addressOf(port)}`,
        // Clients do not derive the port for configuration from that for discovery.
        port.Port !== 8091 && `spring.cloud.polaris.config.port=${port.Port + 2}`,
        needsToken && `spring.cloud.polaris.config.token=${TOKEN}`),
      ...needsToken && { 'polaris.yml': ['global:', '  serverConnector:', `    token: ${TOKEN}`] },
    }),
  },
  {
    title: 'Spring Cloud Consul',
    protocol: 'http',
    namespaces: 'token',
    files: ({ app, port, needsToken }) => properties(app,
      'spring.config.import=consul:',
      `spring.cloud.consul.host=${hostOf(port)}`,
      `spring.cloud.consul.port=${port.Port}`,
      needsToken && `spring.cloud.consul.config.acl-token=${TOKEN}`,
      needsToken && `spring.cloud.consul.discovery.acl-token=${TOKEN}`,
      'spring.cloud.consul.discovery.prefer-ip-address=true',
      'spring.cloud.consul.discovery.query-passing=true'),
  },
];

/** @type {Sample} */
const DUBBO = {
  title: 'Dubbo (Nacos)',
  protocol: 'nacos',
  namespaces: 'any',
  files: (target) => properties(target.app, dubboAddress(target)),
  // Only `serverAddr` can name a scheme. Without it, the login uses plain HTTP.
  withTls: (target, ports) => ({
    'tls.options': [`-D${dubboAddress({ ...target, port: ports[0] ?? target.port }, `serverAddr=${urlsOf(ports)}`)}`, ...NACOS_TLS],
  }),
};

/** @type {Sample} */
const GO = {
  title: 'github.com/hashicorp/consul/api',
  protocol: 'http',
  namespaces: 'any',
  install: 'go get github.com/hashicorp/consul/api',
  files: ({ app, namespace, port, needsToken, address = port.Host }) => ({
    'main.go': [
      'package main', '',
      'import (', '\t"cmp"', '\t"fmt"', '\t"log"', (needsToken || port.TLS) && '\t"os"', '', '\t"github.com/hashicorp/consul/api"', ')', '',
      'func main() {',
      '\tconfig := api.DefaultConfig()',
      `\tconfig.Address = "${urlOf(port)}"`,
      port.TLS && '\tconfig.TLSConfig.CAFile = os.Getenv("MUSTER_CACERT")',
      needsToken && '\tconfig.Token = os.Getenv("MUSTER_TOKEN")',
      !port.InNamespace && `\tconfig.Namespace = "${namespace}"`,
      '\tclient, err := api.NewClient(config)',
      '\tif err != nil {', '\t\tlog.Fatal(err)', '\t}',
      `\tcheck := &api.AgentServiceCheck{TCP: "${hostOf({ Host: address })}:9000", Interval: "10s"}`,
      `\tservice := &api.AgentServiceRegistration{Name: "${app}", Address: "${address}", Port: 9000, Check: check}`,
      '\tif err := client.Agent().ServiceRegister(service); err != nil {', '\t\tlog.Fatal(err)', '\t}',
      '\tfound, _, err := client.Health().Service("web", "", true, nil)',
      '\tif err != nil {', '\t\tlog.Fatal(err)', '\t}',
      '\tfor _, entry := range found {',
      '\t\tfmt.Println(cmp.Or(entry.Service.Address, entry.Node.Address), entry.Service.Port)',
      '\t}',
      '}',
    ],
  }),
};

/** @type {Sample} */
const PYTHON = {
  title: 'py-consul',
  protocol: 'http',
  namespaces: 'any',
  install: 'pip install py-consul',
  files: ({ app, namespace, port, needsToken, address = port.Host }) => ({
    'main.py': [
      ...needsToken || port.TLS ? ['import os', ''] : [],
      'import consul', '',
      'client = consul.Consul(',
      `    host="${hostOf(port)}",`,
      `    port=${port.Port},`,
      ...port.TLS ? ['    scheme="https",', '    verify=os.environ["MUSTER_CACERT"],'] : [],
      needsToken && '    token=os.environ["MUSTER_TOKEN"],',
      ')',
      !port.InNamespace && `client.http.session.headers["X-Consul-Namespace"] = "${namespace}"`,
      `check = consul.Check.tcp("${hostOf({ Host: address })}", 9000, "10s")`,
      `client.agent.service.register("${app}", address="${address}", port=9000, check=check)`,
      '',
      '_, found = client.health.service("web", passing=True)',
      'for entry in found:',
      '    print(entry["Service"]["Address"] or entry["Node"]["Address"], entry["Service"]["Port"])',
    ],
  }),
};

/** The tabs of the page, by their value in the address. */
export const KINDS = [
  { value: '', title: 'Spring Boot', samples: SPRING },
  { value: 'dubbo', title: 'Dubbo', samples: [DUBBO] },
  { value: 'go', title: 'Go', samples: [GO] },
  { value: 'python', title: 'Python', samples: [PYTHON] },
];

/** The ports at which the clients of each adapter expect their server. @type {Record<string, number>} */
export const USUAL_PORTS = { nacos: 8848, eureka: 8761, spring_config: 8888, apollo: 8080, polaris: 8091, http: 8500 };

/** @param {AgentPort} port */
export const isLoopback = ({ Host }) => Host.startsWith('127.') || Host === '::1';

/** Whether a sample is a program, which sets up TLS itself, rather than settings. @param {Sample} sample */
export const isProgram = ({ protocol, namespaces }) => protocol === 'http' && namespaces === 'any';

/**
 * Returns the best port for a sample: one in the namespace, that other machines reach, without TLS.
 *
 * @param {Sample} sample
 * @param {AgentPort[]} all
 * @param {boolean} hasTokens whether access control is on
 */
export function portFor({ protocol, namespaces }, all, hasTokens) {
  const choosesNamespace = namespaces === 'any' || (namespaces === 'token' && hasTokens);
  const rank = (/** @type {AgentPort} */ port) => 4 * Number(!port.InNamespace) + 2 * Number(isLoopback(port)) + Number(port.TLS);
  const usable = all.filter((port) => port.Protocol === protocol && (port.InNamespace || port.ServesTeams || choosesNamespace));
  return usable.sort((a, b) => rank(a) - rank(b))[0];
}

/**
 * Returns the hosts of all servers if the port is at one of them, and otherwise its own.
 *
 * @param {AgentPort} port
 * @param {string[]} peers the addresses from `/v1/status/peers`
 */
export function serverHosts({ Host }, peers) {
  const hosts = peers.map((peer) => peer.replace(/^\[|\]?:\d+$/g, '')).sort();
  return hosts.includes(Host) ? hosts : [Host];
}

/**
 * Returns the name and the text of each file. Settings cannot make a client trust the cluster's CA. So for a
 * port with TLS, they name the same port of the client agent on the application's machine, which has none.
 *
 * @param {Sample} sample
 * @param {Target} target
 * @returns {[string, string][]}
 */
export function textsOf(sample, target) {
  const local = { ...target.port, Host: '127.0.0.1', TLS: false, Port: (sample.protocol === 'http' && USUAL_PORTS.http) || target.port.Port };
  const files = sample.files({ ...target, port: target.port.TLS && !isProgram(sample) ? local : target.port });
  const ports = (target.hosts ?? [target.port.Host]).map((Host) => ({ ...target.port, Host }));
  if (target.port.TLS) Object.assign(files, sample.withTls?.(target, ports));
  return Object.entries(files).map(([name, lines]) => [name, `${lines.filter((line) => line !== false).join('\n')}\n`]);
}
