/** The sessions of a node, and the keys that they lock. */

import { copyable } from '../../components/copy.js';
import { icon } from '../../components/icon.js';
import { growingList } from '../../components/partial.js';
import { empty, emptyList, failure, loaded, notice } from '../../components/state.js';
import { cached, h } from '../../dom.js';
import { say as sayLocks } from '../../text/locks.js';
import { say } from '../../text/nodes.js';

/** Number of sessions that are shown at first. */
const SHOWN = 50;

/**
 * Returns a function that describes the sessions.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} node
 * @param {import('../../watch.js').Watch<Session[]>} watch
 */
export function nodeSessions(page, node, watch) {
  const first = growingList(SHOWN);
  /** @type {import('../../watch.js').Watch<LockedKeys> | undefined} */
  let locks;
  const bySession = cached((/** @type {LockedKey[]} */ keys) => Map.groupBy(keys, ({ Session }) => Session));

  /** @param {Session[]} all */
  function view(all) {
    if (all.length === 0) return emptyList(watch, 'session:read', empty(say.noSessions, say.noSessionsText), { session: node });
    // Only now, because most visitors of a node do not open its sessions.
    locks ??= page.watch('/v1/internal/ui/locks', { query: { node } });
    const locked = bySession(locks.answer?.data.Locks ?? []);
    const { shown, more } = first(all);
    return [
      // `loaded` says that the connection is lost.
      locks.error && locks.error.status !== 0 && failure(locks.error),
      locks.answer?.data.Truncated && notice(sayLocks.tooMany(locks.answer.data.Locks.length)),
      locks.answer?.isFiltered && notice(sayLocks.someKeys),
      h('ul.sessions', shown.map((session) => describe(page, session, locked.get(session.ID)))),
      more,
    ];
  }

  return () => loaded(watch, view);
}

/**
 * @param {import('../../page.js').Page} page
 * @param {Session} session
 * @param {LockedKey[]} [keys] keys that it locks
 */
function describe(page, { ID, Name, TTL, Behavior, LockDelay }, keys = []) {
  return h('li.panel', { key: ID },
    h('strong', Name || say.noName),
    copyable(ID),
    keys.length > 0 && h('ul.locks', keys.map(({ Key }) =>
      h('li', icon('lock'), h('a', { href: page.link('kv', ...Key.split('/'), 'edit') }, h('code', Key))))),
    h('p.muted', say.sessionEnd(TTL, Behavior === 'delete', LockDelay / 1e9)));
}
