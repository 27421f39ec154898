/** The list of locks, and the details of one: who holds it, and who waits. */

import { subheading } from '../../components/heading.js';
import { empty, emptyList, notice } from '../../components/state.js';
import { table } from '../../components/table.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say } from '../../text/locks.js';
import { folderLink, folderOf, visible } from '../kv/address.js';
import { titleOf } from './overview.js';
import { counted, holdingOf, lockName, nodeWithProblem, sessionLinks } from './parts.js';
import { endButton, sessionFacts } from './sessions.js';

/** @typedef {import('./overview.js').Lock} Lock */

/**
 * @param {import('./parts.js').Context} context
 * @returns {import('./parts.js').List<Lock>}
 */
export function lockList(context) {
  const { page, keys, seen, healthOfNode } = context;

  const rows = table(page, {
    label: () => say.locks,
    key: ({ key }) => key,
    href: ({ key }) => page.linkTo({ lock: key }),
    sort: 'count',
    columns: [
      { name: 'name', title: () => say.lock, width: 'minmax(0, 3fr)', cell: lockCell, compare: byName },
      { name: 'place', title: () => say.heldBy, width: 'minmax(0, 2fr)', cell: holderCell, compare: byHolder, narrow: 'below' },
      { name: 'count', title: () => say.waiting, width: '5rem', cell: waitingCell, compare, narrow: 'side' },
    ],
  });

  /**
   * @param {Session} holder
   * @param {Lock} lock
   */
  function acquired(holder, lock) {
    const time = seen.view(holdingOf(holder, lock));
    return time !== '' && say.acquired(time);
  }

  /** @param {Lock} lock */
  function lockCell(lock) {
    const { key, holders, limit } = lock;
    const [holder] = holders;
    return [
      lockName(key),
      h('small', limit === undefined ? holder && acquired(holder, lock) : say.taken(holders.length, limit)),
    ];
  }

  /** @param {Lock} lock */
  function holderCell({ holders }) {
    const [holder] = holders;
    if (!holder) return h('span.holder.warning', say.nobody);
    const names = holders.slice(0, 5).map(titleOf).join(', ');
    return [h('span.holder', { title: names }, names), holders.length === 1 && h('small', nodeWithProblem(context, holder))];
  }

  /**
   * Returns 0 if sessions wait although nobody holds the lock, and 1 if a holder may be dead.
   *
   * @param {Lock} lock
   */
  function urgencyOf({ holders }) {
    if (holders.length === 0) return 0;
    return holders.some(({ Node }) => healthOfNode(Node) === 'critical') ? 1 : 2;
  }

  /**
   * @param {Lock} a
   * @param {Lock} b
   */
  function compare(a, b) {
    // Unlike `compareNames`, this is fast also for very many locks.
    return urgencyOf(a) - urgencyOf(b) || b.waiting.length - a.waiting.length || (a.key < b.key ? -1 : 1);
  }

  /** @param {Lock} lock */
  function details(lock) {
    const { key, holders, waiting, limit } = lock;
    const [holder] = holders;
    // Those that wait for a semaphore are all known.
    const idle = limit === undefined ? context.current().overview.idle : [];
    return [
      subheading(nameOf(key), limit !== undefined && h('span.muted', say.taken(holders.length, limit)),
        holder && limit === undefined && endButton(context, holder)),
      !holder && notice(say.free),
      holder && h('h3', say.heldBy),
      holder && limit === undefined && [
        h('p.holder-line', h('strong', titleOf(holder)), h('span.muted', acquired(holder, lock) || say.acquiredBefore)),
        sessionFacts(context, holder),
      ],
      holder && limit !== undefined && sessionLinks(context, holders, (session) => seen.view(holdingOf(session, lock))),
      h('h3', say.waiting),
      waiting.length > 0
        ? sessionLinks(context, waiting, ({ ID }) => seen.view(ID))
        : h('p.muted', say.noneWaiting),
      idle.length > 0 && [h('h3', say.mayWait), h('p.muted', say.mayWaitText), sessionLinks(context, idle, ({ ID }) => seen.view(ID))],
      h('h3', say.key),
      h('p', h('a', { href: folderLink(page, folderOf(key), key) }, h('code', visible(key)))),
    ];
  }

  return {
    name: 'lock',
    title: () => say.locks,
    rowsOf: ({ locks }) => locks,
    keyOf: ({ key }) => key,
    textsOf: ({ key, holders, waiting }) =>
      [key, ...[...holders, ...waiting].flatMap(({ ID, Name, Node }) => [ID, Name, Node])],
    compare,
    table: rows,
    details,
    none: () => emptyList(keys, 'key:read', empty(say.noLocks, say.noLocksText)),
    gone: (key) => [subheading(nameOf(key)), empty(say.released, say.releasedText)],
  };
}

/** @param {Lock} lock */
function waitingCell({ waiting }) {
  return waiting.length > 0 && counted('waiting', waiting.length, say.waitingCount(waiting.length));
}

/**
 * Returns the name that people use, as in `muster lock <name>`.
 *
 * @param {string} key
 */
function nameOf(key) {
  return visible(key.replace(/(.)\/\.lock$/s, '$1'));
}

/**
 * @param {Lock} a
 * @param {Lock} b
 */
function byName(a, b) {
  return compareNames(a.key, b.key);
}

/**
 * @param {Lock} a
 * @param {Lock} b
 */
function byHolder(a, b) {
  const [first, second] = [a.holders[0], b.holders[0]];
  return compareNames(first ? titleOf(first) : '', second ? titleOf(second) : '') || byName(a, b);
}
