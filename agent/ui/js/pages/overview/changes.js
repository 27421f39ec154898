/**
 * What has changed lately, as far as this can be known. The API has no history, so this comes from
 * three sources:
 *
 * - Each answer is compared with the one before. These changes are kept while the tab is open.
 * - Gossip knows for how long each member has had its status.
 * - Entries of the catalog have the index of their last change, which tells their order, but no time.
 */

import { ApiError } from '../../api.js';
import { relativeTime } from '../../components/time.js';
import { growingList } from '../../components/partial.js';
import { cached, h, redraw } from '../../dom.js';
import { say } from '../../text/overview.js';
import { say as common } from '../../text/shell.js';
import { secret } from '../../token.js';
import { AGENT_CHECK } from '../node/reason.js';
import { healthOf } from '../services.js';

/** Number of changes that are kept, and number of changes that are shown. */
const KEPT = 100;
const SHOWN = 10;
/** Minimum number of catalog entries to show, even if there are many changes with a known time. */
const SHOWN_ENTRIES = 3;
/** Age up to which the status of a member counts as a change, in milliseconds. */
const RECENT = 24 * 3_600_000;
/** Number of instances up to which all entries of the catalog are read once, to find the newest. */
const ENTRIES_MAX = 2_000;
/** Longest usual time between two answers, in milliseconds. */
const USUAL = 90_000;

/**
 * The state of a service or node, without details.
 *
 * @typedef {{ section: 'services' | 'nodes', name: string, health: Health, count: number }} Known
 */

/**
 * @typedef {object} Change
 * @property {'new' | 'gone' | 'health' | 'count' | 'leader' | 'alive' | 'leaving' | 'left' | 'failed'} what
 * @property {'services' | 'nodes'} section
 * @property {string} name
 * @property {Health} [health]
 * @property {number} [count] number of instances
 * @property {number} [before] number of instances before
 * @property {Date} time when the change was noticed
 * @property {Date} after when everything was still as before
 */

/**
 * What was observed with one token in one namespace of a datacenter.
 *
 * @typedef {object} Log
 * @property {string} scope
 * @property {string | undefined} token
 * @property {Map<string, Known>} [states]
 * @property {string} [leader]
 * @property {Date} time of the last answer
 * @property {Change[]} changes the newest first
 */

/** @type {Log | undefined} */
let last;

/**
 * Returns the log for this datacenter and namespace. After another user has signed in, returns an empty log,
 * because this user may have fewer permissions.
 *
 * @param {string} scope
 * @returns {Log}
 */
function logOf(scope) {
  const token = secret();
  if (last?.scope !== scope || last.token !== token) {
    last = { scope, token, time: new Date(), changes: [] };
  }
  return last;
}

/** @param {import('../../page.js').Page} page */
export function recentChanges(page) {
  /** @type {Entry[]} */
  let entries = [];
  const newest = growingList(SHOWN);

  const compare = cached((/** @type {ServiceHealth[]} */ services, /** @type {Map<string, Health>} */ nodes) => {
    const log = logOf(page.scope);
    const states = statesOf(services, nodes);
    if (log.states) {
      const times = { time: new Date(), after: log.time };
      const changes = differences(log.states, states).map((change) => ({ ...change, ...times }));
      log.changes = [...changes, ...log.changes].slice(0, KEPT);
    }
    log.states = states;
    if (services.reduce((sum, { InstanceCount }) => sum + InstanceCount, 0) <= ENTRIES_MAX) readEntries(log.changes[0]);
  });

  const readEntries = cached(async (/** @type {Change | undefined} */ _newest) => {
    try {
      entries = newestEntries(await page.get('/v1/internal/ui/nodes', { query: { stale: true } }));
      redraw();
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
    }
  });

  return {
    /**
     * Compares the current data with what was known before.
     *
     * @param {ServiceHealth[]} services
     * @param {Map<string, Health>} nodes
     * @param {string | undefined} leader
     * @param {Date} time when these data arrived
     */
    observe(services, nodes, leader, time) {
      compare(services, nodes);
      const log = logOf(page.scope);
      if (leader && log.leader && leader !== log.leader) {
        log.changes.unshift({ what: 'leader', section: 'nodes', name: leader, time: new Date(), after: log.time });
      }
      log.leader = leader ?? log.leader;
      log.time = time;
    },

    /**
     * @param {Map<string, import('../node/members.js').KnownMember>} members
     * @param {ApiError['permission']} missing the permission without which `members` is empty
     */
    view(members, missing) {
      const { changes } = logOf(page.scope);
      const known = [...changes.filter((change) => !isOfMember(change, members)), ...statusChanges(members)]
        .sort((a, b) => b.time.getTime() - a.time.getTime());
      const { shown: timed, more } = newest(known);
      const others = entries.slice(0, Math.max(SHOWN_ENTRIES, SHOWN - timed.length));
      return [
        timed.length > 0
          ? h('ul.change-list', timed.map((change) => describe(page, change)))
          : h('p.muted', say.noChanges),
        more,
        others.length > 0 && [
          h('h3', say.newestEntries),
          h('ul.change-list', others.map((entry) => h('li', { key: entry.index },
            h('span', h('a', { href: page.link('services', entry.service, 'instances', entry.node, entry.id) }, entry.id), ' ', say.entry(entry))))),
        ],
        missing && h('p.muted', say.noMembers, ' ', common.needs(missing.rule, missing.name)),
        h('p.muted', say.noTimes),
      ];
    },
  };
}

/**
 * @param {ServiceHealth[]} services
 * @param {Map<string, Health>} nodes
 * @returns {Map<string, Known>}
 */
function statesOf(services, nodes) {
  /** @type {Known[]} */
  const all = [
    ...services.map((service) => /** @type {const} */ ({
      section: 'services', name: service.Name, health: healthOf(service), count: service.InstanceCount,
    })),
    ...[...nodes].map(([name, health]) => /** @type {const} */ ({ section: 'nodes', name, health, count: 1 })),
  ];
  return new Map(all.map((known) => [`${known.section}/${known.name}`, known]));
}

/**
 * @param {Map<string, Known>} before
 * @param {Map<string, Known>} after
 * @returns {Omit<Change, 'time' | 'after'>[]}
 */
function differences(before, after) {
  /** @type {Omit<Change, 'time' | 'after'>[]} */
  const changes = [];
  for (const [key, known] of after) {
    const old = before.get(key);
    if (!old) changes.push({ ...known, what: 'new' });
    else if (old.health !== known.health) changes.push({ ...known, what: 'health' });
    else if (old.count !== known.count) changes.push({ ...known, what: 'count', before: old.count });
  }
  for (const [key, old] of before) {
    if (!after.has(key)) changes.push({ ...old, what: 'gone' });
  }
  return changes;
}

/**
 * Whether gossip also reports this change. Gossip knows the time more exactly.
 *
 * @param {Change} change
 * @param {Map<string, import('../node/members.js').KnownMember>} members
 */
function isOfMember({ section, name, what, time, after }, members) {
  const since = section === 'nodes' && what !== 'leader' ? members.get(name)?.since : undefined;
  return since !== undefined && since <= time && since.getTime() > after.getTime() - USUAL;
}

/**
 * @param {Map<string, import('../node/members.js').KnownMember>} members
 * @returns {Change[]}
 */
function statusChanges(members) {
  return [...members.values()].flatMap(({ Name, Status, since }) => (
    since && Date.now() - since.getTime() < RECENT
      ? [/** @type {const} */ ({ section: 'nodes', name: Name, what: Status, time: since, after: since })]
      : []));
}

/**
 * @param {import('../../page.js').Page} page
 * @param {Change} change
 */
function describe(page, change) {
  const { section, name, what, time, after } = change;
  const isGone = what === 'gone' || what === 'left';
  return h('li', { key: `${section}/${name}/${what}/${time.getTime()}` },
    h('span', isGone ? h('strong', name) : h('a', { href: page.link(section, name) }, name), ' ', say.change(change)),
    h('small', relativeTime(time), time.getTime() - after.getTime() > USUAL && [' ', say.orEarlier]));
}

/**
 * The last change of an instance in the catalog.
 *
 * @typedef {object} Entry
 * @property {string} node
 * @property {string} service
 * @property {string} id
 * @property {number} index
 * @property {boolean} isNew
 * @property {HealthCheck} [check] the check that has changed
 */

/**
 * Returns the instances that have changed last.
 *
 * @param {FullNode[]} nodes
 * @returns {Entry[]}
 */
function newestEntries(nodes) {
  const all = nodes.flatMap(({ Node, Services, Checks }) => {
    const checks = Map.groupBy(Checks.filter(({ CheckID }) => CheckID !== AGENT_CHECK), ({ ServiceID }) => ServiceID);
    return Services.map(({ ID, Service, CreateIndex, ModifyIndex }) => {
      const entry = { node: Node, service: Service, id: ID, index: ModifyIndex, isNew: CreateIndex === ModifyIndex };
      const [check] = (checks.get(ID) ?? []).toSorted((a, b) => b.ModifyIndex - a.ModifyIndex);
      return check && check.ModifyIndex > ModifyIndex && check.CreateIndex < check.ModifyIndex
        ? { ...entry, index: check.ModifyIndex, isNew: false, check }
        : entry;
    });
  });
  return all.sort((a, b) => b.index - a.index).slice(0, SHOWN);
}
