/** What the gossip of our agent knows about the members of its datacenter. */

import { agent } from '../../agent.js';
import { ApiError } from '../../api.js';
import { notice } from '../../components/state.js';
import { cached, redraw } from '../../dom.js';
import { say } from '../../text/nodes.js';
import { AGENT_CHECK } from './reason.js';

/** Values of `Member.Status`. */
export const ALIVE = 1;
export const LEFT = 3;
export const FAILED = 4;

/** Selects members that run another release than our agent. */
export const OTHER_RELEASE = `Tags.build not matches ":${agent.version.replaceAll('.', '[.]')}$"`;

/**
 * Returns the release that a member runs; empty if it is not known.
 *
 * @param {Member} [member]
 */
export function releaseOf(member) {
  // The tag begins with the release of Consul that has the same API.
  return member?.Tags.build?.split(':')[1] ?? '';
}

/**
 * Adds a critical check for each failed member that has none. Without a leader, the catalog does not
 * learn that a member has failed.
 *
 * @param {(HealthCheck & Indexes)[]} failing checks that are not passing
 * @param {Member[]} [members]
 * @returns {(HealthCheck & Indexes)[]}
 */
export function withFailedMembers(failing, members = []) {
  const known = new Set(failing.filter(({ CheckID }) => CheckID === AGENT_CHECK).map(({ Node }) => Node));
  const failed = members.filter(({ Name, Status }) => Status === FAILED && !known.has(Name));
  return [...failing, ...failed.map(({ Name }) => ({ ...FAILED_AGENT, Node: Name }))];
}

const FAILED_AGENT = /** @type {const} */ ({
  CheckID: AGENT_CHECK, Name: '', Status: 'critical', Notes: '', Output: '', ServiceID: '', ServiceName: '',
  Type: '', Interval: '', Timeout: '', CreateIndex: 0, ModifyIndex: 0,
});

/**
 * Says which members run another release than our agent, for example during an upgrade.
 *
 * @param {import('../../page.js').Page} page
 * @param {Member[]} members
 */
export function releaseNotice(page, members) {
  const others = members.filter((member) => member.Status === ALIVE && ![agent.version, ''].includes(releaseOf(member)));
  const counts = [...Map.groupBy(others, releaseOf)].map(([release, { length }]) => ({
    release,
    count: length,
    href: `${page.link('nodes')}?${new URLSearchParams({ q: release })}`,
  }));
  return counts.length > 0 && notice(say.otherReleases(agent.version, counts));
}

/**
 * A member, and since when it has had its status. `since` is missing if the status is older than our
 * agent's process.
 *
 * @typedef {Pick<MemberDetails, 'Name' | 'Status' | 'Why'> & { since: Date | undefined }} KnownMember
 */

/**
 * Time after its start in which our agent learns the statuses of all members, in milliseconds. It
 * does not know how old these statuses are.
 */
const START = 10_000;

/**
 * Why members have failed, and when. The list is long and changes all the time, so it is only read
 * when a page needs it. It stays empty for other datacenters, whose gossip our agent does not know.
 */
export class MemberHistory {
  /** @type {Map<string, KnownMember>} */
  #members = new Map();
  #read;

  /** @param {import('../../page.js').Page} page */
  constructor(page) {
    /** The permission without which the list cannot be read. */
    this.missing = /** @type {ApiError['permission']} */ (null);
    this.#read = cached((/** @type {string} */ _occasion) => page.hasOwnAgent && this.#load(page));
  }

  /**
   * Returns the known members by their names. Reads the list again if `occasion` differs from the
   * last call.
   *
   * @param {string} occasion
   */
  members(occasion) {
    this.#read(occasion);
    return this.#members;
  }

  /** @param {import('../../page.js').Page} page */
  async #load(page) {
    try {
      const { Members } = await page.get('/v1/agent/gossip');
      const now = Date.now();
      const start = (Members.find(({ HeardMs }) => HeardMs === null)?.SinceMs ?? Infinity) - START;
      this.#members = new Map(Members.filter(({ Listed }) => Listed).map(({ Name, Status, Why, SinceMs }) => (
        [Name, { Name, Status, Why, since: SinceMs < start ? new Date(now - SinceMs) : undefined }])));
      this.missing = null;
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      this.missing = error.permission;
    }
    redraw();
  }
}
