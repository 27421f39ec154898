/** The list of sessions, and the details of one. */

import { copyable } from '../../components/copy.js';
import { subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { empty } from '../../components/state.js';
import { table } from '../../components/table.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say } from '../../text/locks.js';
import { delayOf, endSession } from './end.js';
import { titleOf } from './overview.js';
import { counted, holdingOf, lockLinks, nodeWithHealth, nodeWithProblem } from './parts.js';

/**
 * @param {import('./parts.js').Context} context
 * @returns {import('./parts.js').List<Session>}
 */
export function sessionList(context) {
  const { page, current, seen } = context;

  /** @param {Session} session */
  const held = ({ ID }) => current().overview.held.get(ID) ?? [];
  /** @param {Session} session */
  const awaited = ({ ID }) => current().overview.awaited.get(ID) ?? [];

  /**
   * The sessions with the most locks come first, then the oldest. This comparison is fast even for
   * very many sessions.
   *
   * @param {Session} a
   * @param {Session} b
   */
  const compare = (a, b) => held(b).length - held(a).length || a.CreateIndex - b.CreateIndex;

  const rows = table(page, {
    label: () => say.sessions,
    key: ({ ID }) => ID,
    href: ({ ID }) => page.linkTo({ session: ID }),
    sort: 'count',
    columns: [
      { name: 'name', title: () => say.session, width: 'minmax(0, 3fr)', cell: sessionCell, compare: byName },
      { name: 'place', title: () => say.node, width: 'minmax(0, 2fr)', cell: (session) => nodeWithProblem(context, session), compare: byNode, narrow: 'below' },
      {
        name: 'count',
        title: () => say.locks,
        width: '5rem',
        cell: (session) => (held(session).length > 0
          ? counted('lock', held(session).length, say.heldCount(held(session).length))
          : awaited(session).length > 0 && h('span.waiting', { role: 'img', 'aria-label': say.waits, title: say.waits }, icon('waiting'))),
        compare,
        narrow: 'side',
      },
    ],
  });

  /** @param {Session} session */
  function details(session) {
    const [holds, waitsFor] = [held(session), awaited(session)];
    return [
      subheading(titleOf(session), '', endButton(context, session)),
      h('h3', say.holds),
      holds.length > 0
        ? lockLinks(context, holds, (lock) => seen.view(holdingOf(session, lock)))
        : h('p.muted', current().isComplete ? say.holdsNothing : say.mayHoldMore),
      waitsFor.length > 0 && [h('h3', say.waitsFor), lockLinks(context, waitsFor, () => '')],
      h('h3', say.session),
      sessionFacts(context, session),
    ];
  }

  return {
    name: 'session',
    title: () => say.sessions,
    rowsOf: ({ sessions }) => [...sessions.values()],
    keyOf: ({ ID }) => ID,
    textsOf: (session) => [session.Name, session.ID, session.Node, ...held(session).map(({ key }) => key)],
    compare,
    table: rows,
    details,
    none: () => '',
    gone: () => empty(say.ended, say.endedText),
  };
}

/** @param {Session} session */
function sessionCell(session) {
  return [h('span', { title: session.Name }, titleOf(session)), session.Name && h('small.code', session.ID.slice(0, 8))];
}

/**
 * @param {Session} a
 * @param {Session} b
 */
function byName(a, b) {
  return compareNames(titleOf(a), titleOf(b)) || byNode(a, b);
}

/**
 * @param {Session} a
 * @param {Session} b
 */
function byNode(a, b) {
  return compareNames(a.Node, b.Node) || a.CreateIndex - b.CreateIndex;
}

/**
 * @param {import('./parts.js').Context} context
 * @param {Session} session
 */
export function endButton(context, session) {
  // The node is empty if the token may not even read the session.
  return permitted(session.Node !== '' && context.page.may('session', session.Node), 'session:write',
    h('button.danger', { type: 'button', onclick: () => endSession(context, session) }, `${say.end}…`));
}

/**
 * Describes where a session comes from, and when it ends.
 *
 * @param {import('./parts.js').Context} context
 * @param {Session} session
 */
export function sessionFacts(context, session) {
  const { ID, Name, Node, TTL, NodeChecks, ServiceChecks } = session;
  if (Node === '') return [h('p.muted', say.hidden), pairs([[say.id, copyable(ID)]])];
  const checks = [...NodeChecks ?? [], ...(ServiceChecks ?? []).map((check) => check.ID)];
  return pairs([
    [say.node, nodeWithHealth(context, session)],
    [say.started, context.seen.view(ID)],
    [say.ends, say.endsWhen({ ttl: TTL, checks })],
    [say.afterwards, say.consequence(session.Behavior === 'delete', delayOf(session))],
    [say.name, Name !== titleOf(session) && Name],
    [say.id, copyable(ID)],
  ]);
}
