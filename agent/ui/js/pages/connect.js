/** "Connect an application": settings and programs with the ports of this agent. */

import { agent } from '../agent.js';
import { asked } from '../asked.js';
import { copyButton, copyable } from '../components/copy.js';
import { heading } from '../components/heading.js';
import { notice, whenAnswered } from '../components/state.js';
import { tabs } from '../components/tabs.js';
import { h } from '../dom.js';
import { DEFAULT_NAMESPACE } from '../namespaces.js';
import { say } from '../text/connect.js';
import { say as common } from '../text/shell.js';
import { KINDS, USUAL_PORTS, addressOf, isLoopback, isProgram, portFor, serverHosts, textsOf } from './connect/samples.js';

/** @typedef {import('./connect/samples.js').Sample} Sample */

const EXAMPLE_APP = 'shop';

/** @param {import('../page.js').Page} page */
export default function connect(page) {
  const { namespace } = page;
  const ports = asked(page, () => page.get('/v1/internal/ui/ports', { query: { dc: undefined } }));
  const peers = asked(page, () => page.get('/v1/status/peers', { query: { dc: undefined } }));
  const node = asked(page, () => page.get('/v1/internal/ui/node/', { name: agent.node, query: { dc: undefined, ns: DEFAULT_NAMESPACE } }));

  /**
   * @param {Sample} sample
   * @param {AgentPort} port
   * @param {string} app
   * @param {string} balancer empty if there is none
   */
  function ready(sample, port, app, balancer) {
    const { title, protocol } = sample;
    const hosts = balancer ? [balancer] : serverHosts(port, peers().data ?? []);
    const address = node().data?.Address ?? port.Host;
    return h('section.panel', { key: title, 'aria-label': title },
      h('h2', title),
      h('ul.facts',
        sample.install && h('li', say.install, copyable(sample.install)),
        isProgram(sample) && [h('li', say.registers(app, address)), h('li', say.criticalUntil)],
        sample.namespaces === 'token' && !port.InNamespace && h('li', say.teamToken(namespace)),
        isLoopback(port) && !port.TLS && h('li', say.loopback(addressOf(port), protocol)),
        port.TLS && h('li', isProgram(sample) ? say.tlsOfProgram : say.tls(addressOf(port))),
        port.TLS && sample.withTls !== undefined && h('li', say.tlsOptions),
        port.TLS && protocol === 'apollo' && h('li', say.truststore),
        port.TLS && sample.withTls !== undefined && balancer !== '' && h('li', say.inCertificates(balancer)),
        protocol === 'nacos' && h('li', say.alsoPort(port.Port + 1000)),
        protocol === 'polaris' && h('li', say.alsoPort(port.Port + 2)),
        protocol === 'apollo' && agent.hasAcl && h('li', say.accessKey(app))),
      textsOf(sample, { app, namespace, port, needsToken: agent.hasAcl, address, hosts }).map(([name, text]) =>
        h('div.sample', { key: name }, h('header', h('code', name), copyButton(text)), h('pre', { tabindex: 0 }, text))));
  }

  /**
   * Says how a sample can get its port.
   *
   * @param {Sample} sample
   * @param {AgentPort[]} all
   */
  function missing({ title, protocol, namespaces }, all) {
    if (namespaces === 'token' && namespace !== DEFAULT_NAMESPACE) return h('li', { key: title }, h('strong', title), h('p', say.onlyDefault));
    let port = USUAL_PORTS[protocol] ?? 0;
    while (all.some(({ Port }) => Port === port)) port += 10;
    const isOn = all.some(({ Protocol }) => Protocol === protocol);
    const needsListener = isOn || (namespaces === 'port' && namespace !== DEFAULT_NAMESPACE);
    const setting = needsListener ? `${protocol} { listeners = [{ port = ${port}, namespace = "${namespace}" }] }` : `ports { ${protocol} = ${port} }`;
    return h('li', { key: title }, h('strong', title), h('p', isOn ? say.otherNamespace : say.off), h('div', copyable(setting)));
  }

  return () => {
    const typed = page.state('app');
    // The name goes into code and addresses as it is.
    const isValid = /^[\w.-]*$/.test(typed);
    const app = (isValid && typed) || EXAMPLE_APP;
    const samples = (KINDS.find(({ value }) => value === page.state('for')) ?? KINDS[0])?.samples ?? [];
    const balancer = page.state('balancer');
    const isHost = /^[\w.-]*$|^[\da-f]*:[\da-f]*:[\da-f:]*$/i.test(balancer);
    const hasTls = (ports().data ?? []).some((port) => port.TLS && samples.some((sample) => sample.withTls && sample.protocol === port.Protocol));
    return [
      heading(page, { title: common.connect }),
      !page.isLocal && notice(say.otherDatacenter(agent.datacenter)),
      h('p.about', say.about(agent.node, namespace), ' ', agent.hasAcl ? say.token : say.noToken),
      h('div.filters', tabs(page, 'for', say.kind, KINDS),
        h('label.app', say.app, h('input.code', {
          value: typed, placeholder: EXAMPLE_APP, spellcheck: 'false', 'aria-invalid': String(!isValid), oninput: (event) => page.setState({ app: event.currentTarget.value }),
        })),
        !isValid && h('span.error', { role: 'alert' }, say.appForm),
        hasTls && h('label.app', say.balancer, h('input.code', {
          value: balancer, spellcheck: 'false', 'aria-invalid': String(!isHost), oninput: (event) => page.setState({ balancer: event.currentTarget.value }),
        })),
        !isHost && h('span.error', { role: 'alert' }, say.hostForm)),
      whenAnswered(ports(), (all) => {
        const others = samples.filter((sample) => !portFor(sample, all, agent.hasAcl));
        return h('div.samples',
          samples.map((sample) => {
            const port = portFor(sample, all, agent.hasAcl);
            return port && ready(sample, port, app, isHost ? balancer : '');
          }),
          others.length > 0 && h('section.part', { key: 'others' }, h('h2', say.unavailable), h('ul.entries', others.map((sample) => missing(sample, all)))));
      }),
    ];
  };
}
