/** The start page: what is wrong in the namespace and in the datacenter, its servers, and what has changed lately. */

import { heading } from '../components/heading.js';
import { INSTANCE_RULES, emptyList, loaded, skeleton } from '../components/state.js';
import { cached, h } from '../dom.js';
import { DEFAULT_NAMESPACE } from '../namespaces.js';
import { outage } from '../outage.js';
import { areRightsKnown, isMember } from '../rights.js';
import { say } from '../text/overview.js';
import { FAILED, MemberHistory, OTHER_RELEASE, releaseNotice, withFailedMembers } from './node/members.js';
import { AGENT_CHECK } from './node/reason.js';
import { recentChanges } from './overview/changes.js';
import { currentHealth } from './overview/current-health.js';
import { findingPanel } from './overview/findings.js';
import { problemList, problemsOf } from './overview/problems.js';
import { serverList } from './overview/servers.js';
import { syncPanel } from './overview/syncs.js';
import { teamOverview } from './overview/team.js';
import { countAll, nodeHealth, totals } from './overview/totals.js';

/** @param {import('../page.js').Page} page */
export default function overview(page) {
  if (page.namespace === DEFAULT_NAMESPACE) return clusterOverview(page);
  const viewFor = cached((/** @type {boolean} */ isOfTeam) => (isOfTeam ? teamOverview(page) : clusterOverview(page)));
  return () => (areRightsKnown() ? viewFor(isMember())() : [heading(page, { title: say.title }), skeleton()]);
}

/** @param {import('../page.js').Page} page */
function clusterOverview(page) {
  const summary = page.watch('/v1/internal/ui/health-summary');
  const checks = page.watch('/v1/internal/ui/catalog-overview');
  // Read only the servers, the failed agents and those with another release. There may be thousands
  // of other members.
  const members = page.isLocal
    ? page.watch('/v1/agent/members', { query: { ns: DEFAULT_NAMESPACE, filter: `Tags.role == "consul" or Status == ${FAILED} or ${OTHER_RELEASE}` } })
    : undefined;
  const servers = serverList(page, members);
  const findings = findingPanel(page);
  const syncs = syncPanel(page);
  const history = new MemberHistory(page);
  const changes = recentChanges(page);
  const current = currentHealth(page);

  const completed = cached(withFailedMembers);
  const problems = cached(problemsOf);
  const healthOfNodes = cached(nodeHealth);
  const counts = cached(countAll);

  /** @param {HealthSummary} data */
  function view({ Services: all, Nodes: list, Checks: reported }) {
    if (all.length === 0 && list.length === 0) {
      return emptyList(summary, INSTANCE_RULES, [h('p.muted', say.emptyNamespace(page.namespace)), findings.failures(), findings.view()]);
    }
    const isOutdated = outage() !== undefined || summary.isOutdated;
    const bad = isOutdated && page.hasOwnAgent ? completed(reported, members?.answer?.data) : reported;
    const byNode = healthOfNodes(list, bad);
    const dead = bad.filter(({ CheckID }) => CheckID === AGENT_CHECK).map(({ Node }) => Node);
    const known = history.members(dead.join());
    changes.observe(all, byNode, servers.leader(), summary.answer?.time ?? new Date());
    // Say that all is healthy only if this holds for the other namespaces too.
    const only = findings.areOthersHealthy() ? '' : page.namespace;
    return [
      current.gaps(),
      releaseNotice(page, members?.answer?.data ?? []),
      totals(page, counts(all, byNode, bad), checks, isOutdated, only),
      h('div.overview',
        // A failure of the cluster stands first, because it may explain all the rest.
        h('div.attention',
          findings.failures(),
          h('section.panel', { key: 'problems' }, h('h2', say.attention), problemList(page, problems(all, list, bad), known, isOutdated, only))),
        h('div.sidebar-panels', serverPanel(), findings.view(), syncs(all)),
        h('section.panel.changes', h('h2', say.changes), changes.view(known, history.missing))),
    ];
  }

  const serverPanel = () => h('section.panel.server-list', h('h2', say.servers), servers.view());

  return () => [
    heading(page, { title: say.title }),
    findings.drain(),
    loaded(summary, (known) => view(current.summary(known))),
    // Gossip knows the servers even if the agent has no data of the catalog.
    outage() && members && !summary.answer && [serverPanel(), findings.failures(), findings.view()],
  ];
}
