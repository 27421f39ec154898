/** Finds the sessions that wait in the queues of locks. The servers list them only key by key. */

import { unless } from '../../api.js';
import { asked } from '../../asked.js';

/** Number of locks whose queues are read. */
const QUEUES_MAX = 50;

/** Time after which the queues are read again, in milliseconds. Joining a queue changes no key. */
const PAUSE = 5_000;

/**
 * Returns a function that gives the key for which each session waits.
 *
 * @param {import('../../page.js').Page} page
 * @returns {(locked: LockedKey[], sessions: Session[]) => Map<string, string> | undefined}
 */
export function lockQueues(page) {
  const read = asked(page, async (/** @type {LockedKey[]} */ locked, /** @type {Session[]} */ sessions, /** @type {number} */ _round) => {
    const holders = new Set(locked.map(({ Session }) => Session));
    const idle = sessions.filter(({ ID }) => !holders.has(ID)).length;
    const awaited = new Map();
    for (const { Key: name } of locked.slice(0, QUEUES_MAX)) {
      if (awaited.size >= idle) break;
      const queue = await unless([400, 403, 404], page.get('/v1/lock/queue/', { name, query: { stale: true } }));
      for (const session of queue?.Waiters ?? []) awaited.set(session, name);
    }
    return awaited;
  });
  return (locked, sessions) => read(locked, sessions, Math.floor(Date.now() / PAUSE)).latest;
}
