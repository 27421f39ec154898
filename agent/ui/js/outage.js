/**
 * Finds out whether the servers work: those of our agent's datacenter, and those of the page's. Pages cannot tell: they get last
 * known data, or wait for a change that no server reports.
 */

import { agent } from './agent.js';
import { ApiError, get } from './api.js';
import { redraw } from './dom.js';
import { sleep } from './watch.js';

/** The status of a member that responds. */
const ALIVE = 1;

/** Pause between two requests for the leader, in milliseconds. */
const PAUSE = 3_000;

/**
 * What is wrong with the servers.
 *
 * @typedef {object} Outage
 * @property {'unreachable' | 'leaderless'} kind no server responds, or those that do have no leader
 * @property {string} datacenter
 * @property {FailedServer[]} failed empty if the token may not read their nodes
 */

/**
 * @typedef {object} FailedServer
 * @property {string} name
 * @property {Date | undefined} since missing if the token lacks `agent:read`
 */

/** @type {Outage | undefined} */
let current;

/** Returns the datacenter of the page. @type {() => string | undefined} */
let shownDatacenter = () => undefined;

/** Returns the outage that concerns the page; `undefined` while there are leaders. */
export function outage() {
  return current && [agent.datacenter, shownDatacenter()].includes(current.datacenter) ? current : undefined;
}

/**
 * Asks for the leader every few seconds while the tab is visible. Never returns.
 *
 * @param {typeof shownDatacenter} datacenter
 * @param {() => void} changed called when an outage begins or ends
 */
export async function followServers(datacenter, changed) {
  shownDatacenter = datacenter;
  for (;;) {
    if (!document.hidden) await look(changed);
    const shown = new AbortController();
    document.addEventListener('visibilitychange', () => shown.abort(), { signal: shown.signal });
    await sleep(PAUSE, shown.signal);
    shown.abort();
  }
}

/** @param {() => void} changed */
async function look(changed) {
  const before = current;
  // Requests for another datacenter pass through the servers of ours.
  const own = await kindOfOutage(agent.datacenter);
  const datacenter = own ? agent.datacenter : shownDatacenter() ?? agent.datacenter;
  const kind = datacenter === agent.datacenter ? own : await kindOfOutage(datacenter);

  current = kind && { kind, datacenter, failed: own ? before?.failed ?? [] : [] };
  if (kind !== before?.kind) changed();
  if (own) current = { kind: own, datacenter, failed: await failedServers() };
  else failureTimes.clear();
  if (current || before) redraw();
}

/**
 * @param {string} datacenter
 * @returns {Promise<Outage['kind'] | undefined>}
 */
async function kindOfOutage(datacenter) {
  const query = { dc: datacenter === agent.datacenter ? undefined : datacenter };
  try {
    if ((await get('/v1/status/leader', { query })).data !== '') return undefined;
    // Only a server can answer this.
    await get('/v1/status/peers', { query });
    return 'leaderless';
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    // Other errors, such as a lost connection to the agent, say nothing about the servers.
    if (error.status === 500) return 'unreachable';
    return current?.datacenter === datacenter ? current.kind : undefined;
  }
}

/**
 * The times at which servers failed, by name. They are kept because the list that contains them is
 * long: it has all members.
 *
 * @type {Map<string, Date | undefined>}
 */
const failureTimes = new Map();

/**
 * Returns the servers that gossip knows as failed or gone.
 *
 * @returns {Promise<FailedServer[]>}
 */
async function failedServers() {
  const servers = await unlessRefused(get('/v1/agent/members', { query: { filter: 'Tags.role == "consul"' } }));
  const names = (servers?.data ?? []).filter(({ Status }) => Status !== ALIVE).map(({ Name }) => Name);
  for (const name of failureTimes.keys()) {
    if (!names.includes(name)) failureTimes.delete(name);
  }
  if (names.some((name) => !failureTimes.has(name))) {
    const details = await unlessRefused(get('/v1/agent/gossip'));
    for (const name of names) {
      const member = details?.data.Members.find(({ Name, Listed }) => Listed && Name === name);
      failureTimes.set(name, member && new Date(Date.now() - member.SinceMs));
    }
  }
  return names.map((name) => ({ name, since: failureTimes.get(name) }));
}

/**
 * @template Result
 * @param {Promise<Result>} request
 */
async function unlessRefused(request) {
  try {
    return await request;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return undefined;
  }
}
