/**
 * Finds out whether the servers of our agent's datacenter work. Pages cannot tell: they get last
 * known data, or wait for a change that no server reports.
 */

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
 * @property {FailedServer[]} failed empty if the token may not read their nodes
 */

/**
 * @typedef {object} FailedServer
 * @property {string} name
 * @property {Date | undefined} since missing if the token lacks `agent:read`
 */

/** @type {Outage | undefined} */
let current;

/** Returns the outage; `undefined` while there is a leader. */
export function outage() {
  return current;
}

/**
 * Asks for the leader every few seconds while the tab is visible. Never returns.
 *
 * @param {() => void} changed called when an outage begins or ends
 */
export async function followServers(changed) {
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
  const kind = await kindOfOutage();
  current = kind && { kind, failed: before?.failed ?? [] };
  if (kind !== before?.kind) changed();
  if (kind) current = { kind, failed: await failedServers() };
  else failureTimes.clear();
  if (current || before) redraw();
}

/** @returns {Promise<Outage['kind'] | undefined>} */
async function kindOfOutage() {
  try {
    if ((await get('/v1/status/leader')).data !== '') return undefined;
    // Only a server can answer this.
    await get('/v1/status/peers');
    return 'leaderless';
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    // Other errors, such as a lost connection to the agent, say nothing about the servers.
    return error.status === 500 ? 'unreachable' : current?.kind;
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
