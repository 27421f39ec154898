/** Our agent on its own machine: its release and ports, the templates that it renders, and the containers that it registers. */

import { agent } from '../agent.js';
import { asked } from '../asked.js';
import { heading, subheading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { pairs } from '../components/pairs.js';
import { matcher, search } from '../components/search.js';
import { empty, loaded, notice } from '../components/state.js';
import { tags } from '../components/tags.js';
import { relativeTime } from '../components/time.js';
import { h } from '../dom.js';
import { say } from '../text/agent.js';
import { say as common } from '../text/shell.js';
import { addressOf } from './connect/samples.js';
import { hostAndPort } from './service/names.js';

/** The icon and colour of each state. */
const LOOKS = /** @type {const} */ ({
  current: ['passing', 'passing'],
  registered: ['passing', 'passing'],
  waiting: ['waiting', 'warning'],
  ignored: ['maintenance', 'muted'],
  failed: ['critical', 'critical'],
  refused: ['critical', 'critical'],
});

/** Number of entries from which the page can be searched. */
const SEARCHED_MIN = 10;

/** @param {import('../page.js').Page} page */
export default function ownAgent(page) {
  const head = () => heading(page, { title: common.ownAgent, note: page.isLocal && h('span.tag', agent.node) });
  if (!page.isLocal) return () => [head(), empty(say.elsewhere(agent.datacenter))];
  const ports = asked(page, () => page.get('/v1/internal/ui/ports'));
  const templates = page.watch('/v1/agent/templates');
  const containers = page.watch('/v1/agent/containers');

  /** @param {ContainerStatus} container */
  const containerView = ({ ID, Name, Image, Status, Services, Reasons }) => h('li', { key: ID },
    h('header.title-line', h('div.title', h('strong', Name), h('code.muted', Image)), stateView(Status)),
    Services.map((service) => h('p', h('a', { href: page.link('services', service.Name) }, service.Name), ' ',
      h('code.muted', hostAndPort(service.Address, service.Port)))),
    Reasons.map((reason) => h('p', { class: Status === 'refused' ? 'error' : 'muted' }, reason)));

  return () => {
    const matches = matcher(page.state('q'));
    const count = (templates.answer?.data.length ?? 0) + (containers.answer?.data.Containers.length ?? 0);
    return [
      head(),
      h('section.panel', pairs([[say.release, agent.version], [say.datacenter, agent.datacenter], [say.ports, ports().data?.map(portView)]])),
      count >= SEARCHED_MIN && h('div.filters', search(page, common.search)),
      h('section.part', { 'aria-label': say.templates },
        subheading(say.templates),
        loaded(templates, (all) => (all.length === 0
          ? h('p.muted', say.noTemplates)
          : h('ul.entries', all.filter((one) => matches(one.Destination, one.Source, say[one.State])).map(templateView))))),
      h('section.part', { 'aria-label': say.containers },
        subheading(say.containers),
        loaded(containers, ({ Enabled, Socket, Error, Containers }) => [
          Error && notice(say.noDocker(Socket), Error),
          Containers.length === 0
            ? h('p.muted', Enabled ? !Error && say.noContainers : say.containersOff)
            : h('ul.entries', Containers.filter((one) => matches(one.Name, one.Image, say[one.Status])).map(containerView)),
        ])),
    ];
  };
}

/** @param {AgentPort} port */
function portView(port) {
  return h('p', h('code', addressOf(port)), ' ', h('span.muted', port.TLS ? `${port.Protocol}, TLS` : port.Protocol));
}

/** @param {keyof typeof LOOKS} state */
function stateView(state) {
  const [name, colour] = LOOKS[state];
  return h('span.badge', { class: colour }, icon(name), say[state]);
}

/** @param {TemplateStatus} template */
function templateView({ Destination, Source, Dialect, State, Error, LastKnown, Reads, RenderedAt, ChangedAt, LastCommand }) {
  return h('li', { key: Destination },
    h('header.title-line', h('div.title', h('strong', Destination), h('small', Dialect)), stateView(State)),
    Error && h('pre', { class: State === 'failed' && 'error' }, Error),
    LastKnown && notice(say.lastKnown),
    pairs([
      [say.source, Source && h('code', Source)],
      [say.reads, Reads.length > 0 && tags(Reads)],
      [say.rendered, RenderedAt && relativeTime(new Date(RenderedAt))],
      [say.changed, ChangedAt && relativeTime(new Date(ChangedAt))],
      [LastCommand && say[LastCommand.Kind], LastCommand && [
        h('span', { class: LastCommand.ExitCode !== 0 && 'error' }, say.exitCode(LastCommand.ExitCode)), ', ',
        relativeTime(new Date(LastCommand.EndedAt)),
        LastCommand.Output && h('pre', LastCommand.Output),
      ]],
    ]));
}
