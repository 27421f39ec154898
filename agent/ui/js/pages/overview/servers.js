/** The servers of the datacenter: who leads, who votes, and how far each one is. */

import { pathOf } from '../../address.js';
import { icon } from '../../components/icon.js';
import { skeleton } from '../../components/state.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { outage } from '../../outage.js';
import { explain } from '../../text/errors.js';
import { say } from '../../text/overview.js';
import { say as common } from '../../text/shell.js';
import { ALIVE, releaseOf } from '../node/members.js';

/** Order of the servers. */
const ROLES = ['leader', 'voter', 'non-voter'];

/**
 * Only the leader knows the details of all servers, and they need the permission `operator:read`.
 * Without it, the list shows only which servers exist.
 *
 * @param {import('../../page.js').Page} page
 * @param {import('../../watch.js').Watch<Member[]>} [members]
 */
export function serverList(page, members) {
  const watch = page.watch('/v1/operator/autopilot/state');
  const leaderAddress = cached(() => page.watch('/v1/status/leader'));
  const peers = cached(() => page.watch('/v1/status/peers'));

  // The nodes of servers are in the namespace `default`.
  const link = (/** @type {string} */ name) => pathOf(page.datacenter, ['nodes', name]);

  /** @param {AutopilotState} state */
  function details({ Servers, FailureTolerance }) {
    const all = Object.values(Servers).sort((a, b) => ROLES.indexOf(a.Status) - ROLES.indexOf(b.Status) || compareNames(a.Name, b.Name));
    const last = all.find(({ Status }) => Status === 'leader')?.LastIndex ?? 0;
    const voters = all.filter(({ Status }) => Status !== 'non-voter').length;
    return [
      h('ul.servers', all.map((server) => {
        const health = server.Healthy ? 'passing' : server.NodeStatus === 'alive' ? 'warning' : 'critical';
        const release = releaseOf(members?.answer?.data.find(({ Tags }) => Tags.id === server.ID));
        return h('li', { key: server.ID },
          h(`span.${health}`, { title: common[health] }, icon(health)),
          h('a', { href: link(server.Name) }, server.Name),
          server.Status !== 'voter' && h('span.tag', say.serverRole(server.Status)),
          h('small', { title: server.Address }, release),
          h('p.muted', server.Status === 'leader' ? '' : progress(server, last - server.LastIndex)));
      })),
      h('p', { class: FailureTolerance === 0 && voters > 1 ? 'warning' : 'muted' }, say.tolerance(FailureTolerance, voters)),
    ];
  }

  /** @param {import('../../api.js').ApiError} [error] why there are no details; missing in an outage */
  function addresses(error) {
    const servers = members?.answer?.data.filter(({ Tags }) => Tags.role === 'consul') ?? [];
    const known = new Map(servers.map((member) => [`${member.Addr}:${member.Tags.port}`, member]));
    // In an outage, only gossip is certain to answer.
    const leader = error && leaderAddress().answer?.data;
    const isLeaderless = error ? leader === '' : outage()?.kind === 'leaderless';
    const all = error ? peers().answer?.data ?? [] : [...known.keys()];
    return [
      h('ul.servers', all.toSorted(compareNames).map((address) => {
        const member = known.get(address);
        const health = member?.Status === ALIVE ? 'passing' : 'critical';
        return h('li', { key: address },
          member && h(`span.${health}`, { title: common[health] }, icon(health)),
          member ? h('a', { href: link(member.Name) }, member.Name) : h('code', address),
          address === leader && h('span.tag', say.serverRole('leader')),
          h('small', releaseOf(member)),
          h('p.muted', health === 'critical' && member && say.notAlive));
      })),
      isLeaderless ? h('p.critical', say.noLeader)
        : error && h('p.muted', error.permission ? [say.moreWith, ' ', common.needs(error.permission.rule, '')] : explain(error).text),
    ];
  }

  return {
    /** Returns the name of the leader; `undefined` if it is not known. */
    leader: () => Object.values(watch.answer?.data.Servers ?? {}).find(({ Status }) => Status === 'leader')?.Name,
    view() {
      const { answer, error } = watch;
      if (outage() && members) return addresses();
      // While our agent cannot be reached, show the last known state.
      if (error && error.status !== 0) return addresses(error);
      return answer ? details(answer.data) : skeleton();
    },
  };
}

/**
 * Says what a server lacks.
 *
 * @param {RaftServer} server
 * @param {number} missing number of log entries
 */
function progress({ LastContact, NodeStatus }, missing) {
  if (NodeStatus !== 'alive') return say.notAlive;
  const contact = LastContact.startsWith('-') ? say.noContact : say.contact(LastContact);
  return [missing > 0 ? say.behind(missing) : say.upToDate, ' · ', contact];
}
