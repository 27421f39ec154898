/** Who holds which lock, and who waits for it, from the sessions and the keys that they lock. */

import { isOfSemaphore, semaphoreOf } from './semaphores.js';

/** Session names of `muster lock` and `consul lock`, with the program and the lock's prefix. */
const COMMAND = /^Consul lock for '(.*)' at '(.*)'$/s;

/**
 * @typedef {object} Lock
 * @property {string} key
 * @property {Session[]} holders
 * @property {Session[]} waiting sessions that are known to wait, the oldest first
 * @property {number | undefined} limit number of sessions that may hold it at the same time, if this is a semaphore
 */

/**
 * @typedef {object} Overview
 * @property {Lock[]} locks
 * @property {Session[]} idle those that hold no lock, and are not known to wait for one
 * @property {Map<string, Session>} sessions by their ids
 * @property {Map<string, Lock[]>} held locks that a session holds, by its id
 * @property {Map<string, Lock[]>} awaited locks for which a session waits, by its id
 */

/**
 * @param {Session[]} sessions
 * @param {boolean} isFiltered whether there are sessions that the token may not see
 * @param {import('./semaphores.js').Found} found
 * @param {Map<string, string>} [queued] the key in whose queue a session is
 * @returns {Overview}
 */
export function overviewOf(sessions, isFiltered, { locked, semaphores, isComplete }, queued) {
  const known = new Map(sessions.map((session) => [session.ID, session]));
  /** @type {Map<string, Lock>} */
  const locks = new Map();
  /** @type {Set<Session>} */
  const busy = new Set();

  /**
   * @param {string} key
   * @param {number} [limit]
   */
  function lockOf(key, limit) {
    const lock = locks.get(key) ?? { key, holders: [], waiting: [], limit };
    locks.set(key, lock);
    return lock;
  }

  for (const { Key: key, Session: id } of locked) {
    const session = known.get(id) ?? (isFiltered && hiddenSession(id));
    // A session that has ended since the keys were read holds nothing any more.
    if (!session) continue;
    busy.add(session);
    const semaphore = isOfSemaphore(key, id) ? semaphores.get(semaphoreOf(key, id)) : undefined;
    if (!semaphore) lockOf(key).holders.push(session);
    else lockOf(semaphoreOf(key, id), semaphore.limit)[semaphore.holders.has(id) ? 'holders' : 'waiting'].push(session);
  }
  for (const [id, key] of queued ?? []) {
    const session = known.get(id);
    if (!session || locks.get(key)?.holders.includes(session)) continue;
    busy.add(session);
    lockOf(key).waiting.push(session);
  }
  // As long as some locks are not known, a session that seems to wait may hold one of them.
  for (const session of isComplete ? sessions : []) {
    const prefix = COMMAND.exec(session.Name)?.[2];
    if (prefix === undefined || busy.has(session)) continue;
    const key = [...prefix.split('/').filter(Boolean), '.lock'].join('/');
    busy.add(session);
    lockOf(key).waiting.push(session);
  }
  for (const { holders, waiting } of locks.values()) {
    holders.sort(byAge);
    waiting.sort(byAge);
  }
  const all = [...locks.values()];
  const idle = isComplete ? sessions.filter((session) => !busy.has(session)).sort(byAge) : [];
  return { locks: all, sessions: known, idle, held: bySession(all, 'holders'), awaited: bySession(all, 'waiting') };
}

/**
 * Describes a session that the token may not see. It has no node.
 *
 * @param {string} ID
 * @returns {Session}
 */
function hiddenSession(ID) {
  return { ID, Name: '', Node: '', TTL: '', Behavior: 'release', LockDelay: 0, NodeChecks: null, ServiceChecks: null, CreateIndex: 0 };
}

/**
 * @param {Session} a
 * @param {Session} b
 */
function byAge(a, b) {
  return a.CreateIndex - b.CreateIndex;
}

/**
 * @param {Lock[]} locks
 * @param {'holders' | 'waiting'} role
 */
function bySession(locks, role) {
  /** @type {Map<string, Lock[]>} */
  const found = new Map();
  for (const lock of locks) {
    for (const { ID } of lock[role]) {
      const locks = found.get(ID);
      if (locks) locks.push(lock);
      else found.set(ID, [lock]);
    }
  }
  return found;
}

/**
 * Returns the title of a session: the program of `muster lock`, the name, or the beginning of the
 * id.
 *
 * @param {Session} session
 */
export function titleOf({ ID, Name }) {
  return COMMAND.exec(Name)?.[1] || Name || ID.slice(0, 8);
}
