/**
 * One node: what is wrong with it, its checks, and what is on it.
 *
 * Wide screens show the services, the sessions or the round-trip times next to the checks. Narrow
 * ones show the checks first.
 */

import { pathOf } from '../address.js';
import { agent } from '../agent.js';
import { copyable } from '../components/copy.js';
import { badge, healthOf, isMaintenance } from '../components/health.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { pairs } from '../components/pairs.js';
import { shortcuts } from '../components/shortcuts.js';
import { absent, empty, loaded, notice } from '../components/state.js';
import { tabs } from '../components/tabs.js';
import { relativeTime } from '../components/time.js';
import { timeline } from '../components/timeline.js';
import { cached, h } from '../dom.js';
import { DEFAULT_NAMESPACE } from '../namespaces.js';
import { mayUse } from '../rights.js';
import { say } from '../text/nodes.js';
import { say as common } from '../text/shell.js';
import { say as sayTimeline } from '../text/timeline.js';
import { nodeActions } from './node/actions.js';
import { nodeChecks } from './node/checks.js';
import { distances } from './node/distances.js';
import { FAILED, MemberHistory, releaseOf } from './node/members.js';
import { AGENT_CHECK, reasonOf } from './node/reason.js';
import { nodeServices } from './node/services.js';
import { nodeSessions } from './node/sessions.js';
import { SERVERS } from './service/instance.js';

/** @param {import('../page.js').Page} page */
export default function node(page) {
  const { name = '' } = page.params;
  const watch = page.watch('/v1/internal/ui/node/', { name });
  const sessions = page.watch('/v1/session/node/', { name });
  const watchMember = cached((/** @type {string} */ id) => (
    page.hasOwnAgent && id ? page.watch('/v1/agent/members', { query: { filter: `Tags.id == "${id}"` } }) : undefined));
  const memberOf = (/** @type {FullNode} */ { ID }) => watchMember(ID)?.answer?.data[0];
  const history = new MemberHistory(page);

  const events = timeline(page, { node: name });
  const checks = nodeChecks();
  const parts = {
    services: nodeServices(page, watch),
    sessions: nodeSessions(page, name, sessions),
    // Only the nodes of `default` have coordinates.
    distances: page.namespace === DEFAULT_NAMESPACE ? distances(page, name) : undefined,
  };

  /**
   * Whether the agent of the node does not respond. Without a leader, only gossip knows it.
   *
   * @param {FullNode} full
   */
  function isDead(full) {
    return memberOf(full)?.Status === FAILED || full.Checks.some((check) => isAgentCheck(check) && check.Status === 'critical');
  }

  /** @param {FullNode} full */
  function view(full) {
    const own = full.Checks.filter(({ ServiceID }) => ServiceID === '');
    const hasTabs = parts.distances !== undefined || (mayUse('locks') && Boolean(sessions.answer?.data.length));
    const part = hasTabs && page.state('part');
    return [
      isDead(full) && failureNotice(page, full, history),
      maintenanceNotice(own),
      namespacesNotice(page, full),
      shortcuts(part === 'distances' ? Infinity : Math.max(full.Services.length, sessions.answer?.data.length ?? 0),
        [{ title: say.checks }, { title: say.details }, { title: sayTimeline.title }]),
      h('div.node',
        h('section.node-parts', { 'aria-label': say.onNode },
          hasTabs && tabs(page, 'part', say.onNode, [
            { value: '', title: say.services, count: full.Services.length },
            // If the user lacks a permission, the list is empty. Show the tab anyway, because it
            // explains the missing permission.
            { value: 'sessions', title: say.sessions, count: sessions.answer?.isFiltered ? undefined : sessions.answer?.data.length ?? 0 },
            ...parts.distances ? [{ value: 'distances', title: say.distances }] : [],
          ], { q: '', health: '', sort: '' }),
          part === 'sessions' ? parts.sessions() : part === 'distances' ? parts.distances?.() : parts.services(full)),
        h('aside.node-side',
          h('section.panel.node-checks', { 'aria-label': say.checks }, h('h2', say.checks), checks(full.Checks)),
          h('section.panel', { 'aria-label': say.details }, h('h2', say.details), details(full, releaseOf(memberOf(full)))))),
    ];
  }

  const missing = () => empty(say.noNode, say.noNodeText(name), h('a.button', { href: page.link('nodes') }, say.allNodes));

  return () => {
    const full = watch.answer?.data;
    const health = full && healthOf(full.Checks.filter(({ ServiceID }) => ServiceID === ''));
    return [
      heading(page, {
        title: name,
        note: health && [
          badge(health === 'passing' && isDead(full) ? 'critical' : health),
          full.Services.some(({ Service }) => Service === SERVERS) && h('span.tag', say.server),
        ],
        parents: [{ title: say.title, href: page.link('nodes') }],
        actions: full && nodeActions(page, full, watch),
      }),
      loaded(watch, (data) => (data ? view(data) : absent(page, 'node', name, missing()))),
      watch.answer && events(),
    ];
  };
}

/**
 * Says why an agent does not respond, and what to do.
 *
 * @param {import('../page.js').Page} page
 * @param {FullNode} full
 * @param {MemberHistory} history
 */
function failureNotice(page, full, history) {
  const check = full.Checks.find(isAgentCheck);
  const member = history.members(String(check?.ModifyIndex)).get(full.Node);
  const { since, Why } = member?.Status === 'failed' ? member : {};
  return h('div.problem.node-problem', { role: 'status' }, icon('critical'), h('div',
    h('strong', since ? say.stopped(relativeTime(since)) : say.noResponse),
    Why && h('p', Why),
    history.missing && h('p', say.noReason, ' ', common.needs(history.missing.rule, history.missing.name)),
    check?.Status === 'critical' && page.namespace === DEFAULT_NAMESPACE && h('p.muted', page.isLocal ? say.noResponseText : say.removeElsewhere(page.datacenter))));
}

/** @param {HealthCheck} check */
function isAgentCheck({ CheckID }) {
  return CheckID === AGENT_CHECK;
}

/** @param {HealthCheck[]} checks those of the node itself */
function maintenanceNotice(checks) {
  const maintenance = checks.filter((check) => isMaintenance(check) && check.Status !== 'passing');
  return maintenance.length > 0 && notice(say.inMaintenance(reasonOf(maintenance)));
}

/**
 * Links to the same node in the other namespaces in which it has something.
 *
 * @param {import('../page.js').Page} page
 * @param {FullNode} full
 */
function namespacesNotice(page, { Node, OtherNamespaces = [] }) {
  const links = OtherNamespaces.flatMap((name, position) =>
    [position > 0 ? ', ' : '', h('a', { href: pathOf(page.datacenter, ['nodes', Node], name) }, name)]);
  return links.length > 0 && notice(say.otherNamespaces, ...links);
}

/**
 * @param {FullNode} full
 * @param {string} release
 */
function details({ ID, Address, TaggedAddresses, Meta }, release) {
  const others = Object.entries(TaggedAddresses ?? {}).filter(([, address]) => address !== Address);
  const meta = Object.entries(Meta ?? {}).filter(([, value]) => value !== '');
  return [
    pairs([
      [say.address, copyable(Address)],
      ...others.map(([tag, address]) => /** @type {[string, Child]} */ ([say.taggedAddress(tag), copyable(address)])),
      [say.release, release && release !== agent.version ? say.otherRelease(release, agent.version) : release],
      [say.id, ID && copyable(ID)],
    ]),
    meta.length > 0 && [h('h3', say.metadata), pairs(meta)],
  ];
}
