/** Locks and sessions: who holds what, and who waits. */

import { ApiError } from '../api.js';
import { heading } from '../components/heading.js';
import { healthOf } from '../components/health.js';
import { matcher, search } from '../components/search.js';
import { FirstSeen } from '../components/since.js';
import { splitView } from '../components/split.js';
import { empty, emptyList, failure, loaded, notice, skeleton } from '../components/state.js';
import { tabs } from '../components/tabs.js';
import { cached, h } from '../dom.js';
import { say } from '../text/locks.js';
import { say as common } from '../text/shell.js';
import { lockList } from './locks/locks.js';
import { overviewOf } from './locks/overview.js';
import { holdingOf } from './locks/parts.js';
import { lockQueues } from './locks/queues.js';
import { SemaphoreReader } from './locks/semaphores.js';
import { sessionList } from './locks/sessions.js';

/** Selects the checks of nodes. */
const OF_NODES = { filter: 'ServiceID == ""' };

/** @param {import('../page.js').Page} page */
export default function locks(page) {
  const sessions = page.watch('/v1/session/list');
  const keys = page.watch('/v1/internal/ui/locks');
  const critical = page.watch('/v1/health/state/', { name: 'critical', query: OF_NODES });
  const warning = page.watch('/v1/health/state/', { name: 'warning', query: OF_NODES });
  const semaphores = new SemaphoreReader(page);
  const seen = new FirstSeen(`locks.${page.scope}`);

  const queues = lockQueues(page);
  const overview = cached(overviewOf);
  const current = () => ({
    overview: overview(sessions.answer?.data ?? [], sessions.answer?.isFiltered ?? false, semaphores.found, sessions.answer && queues(semaphores.found.locked, sessions.answer.data)),
    isComplete: semaphores.found.isComplete,
  });

  const problemsByNode = cached((/** @type {HealthCheck[][]} */ ...lists) => Map.groupBy(lists.flat(), ({ Node }) => Node));
  const nodeProblems = () => critical.answer && warning.answer && problemsByNode(critical.answer.data, warning.answer.data);
  /** @param {string} node */
  function healthOfNode(node) {
    const problems = nodeProblems();
    if (!problems || critical.answer?.isFiltered || warning.answer?.isFiltered || node === '') return undefined;
    return healthOf(problems.get(node) ?? []);
  }

  const takeNote = cached((/** @type {import('./locks/overview.js').Overview} */ { sessions: all, locks }, /** @type {Date} */ time) => {
    const holdings = locks.flatMap((lock) => lock.holders.map((holder) => holdingOf(holder, lock)));
    seen.update([...all.keys(), ...holdings], time);
  });

  const context = { page, keys, current, healthOfNode, seen, refresh: () => [sessions, keys].forEach((watch) => watch.refresh()) };
  const lists = { locks: splitList(page, lockList(context)), sessions: splitList(page, sessionList(context)) };

  /** @param {Session[]} all */
  function view(all) {
    if (all.length === 0) return emptyList(sessions, 'session:read', empty(say.noSessions, say.noSessionsText));
    const { answer } = keys;
    if (answer) semaphores.update(answer);
    const state = current();
    if (state.isComplete && answer) takeNote(state.overview, answer.time);
    const error = semaphores.error ?? keys.error;
    const isOffline = error instanceof ApiError && error.status === 0;
    const isLocks = page.state('view') !== 'sessions';
    const filters = h('div.filters', search(page, say.search), tabs(page, 'view', say.title, [
      { value: '', title: say.locks, count: state.overview.locks.length },
      { value: 'sessions', title: say.sessions, count: all.length },
    ]));
    const isKnown = state.isComplete && [critical, warning].every((watch) => (watch.answer ?? watch.error) !== undefined);
    const list = lists[isLocks ? 'locks' : 'sessions'];
    return [
      // `loaded` shows this notice too, but only once the blocking query of the sessions has ended.
      isOffline && !sessions.error && notice(common.offline),
      error !== undefined && !isOffline && failure(error),
      answer?.isFiltered && notice(say.someKeys),
      answer?.data.Truncated && notice(say.tooMany(answer.data.Locks.length)),
      isLocks && uncounted(page, state.overview),
      // If the locks cannot be read, the sessions are still shown.
      error !== undefined && !answer && isLocks ? filters : list(state.overview, nodeProblems(), isKnown, filters),
    ];
  }

  return () => [heading(page, { title: say.title }), loaded(sessions, view)];
}

/**
 * Counts the sessions that may wait for a lock. The servers know the lock only of those in a queue.
 *
 * @param {import('../page.js').Page} page
 * @param {import('./locks/overview.js').Overview} overview
 */
function uncounted(page, { locks, idle }) {
  const hasPlainLock = locks.some(({ limit }) => limit === undefined);
  return hasPlainLock && idle.length > 0
    && h('p.about', say.uncounted(idle.length), ' ', h('a', { href: page.linkTo({ view: 'sessions', q: '' }) }, say.showSessions));
}

/**
 * Prepares a list with the details of the selected row next to it.
 *
 * @template Row
 * @param {import('../page.js').Page} page
 * @param {import('./locks/parts.js').List<Row>} list
 */
function splitList(page, { name, title, rowsOf, keyOf, textsOf, compare, table, details, none, gone }) {
  const split = splitView(keyOf, compare);
  const rowsIn = cached(rowsOf);
  // The order of the rows depends on the state of the nodes. So this function returns a new array
  // when the state changes, which makes the table sort the rows again.
  const found = cached((/** @type {Row[]} */ rows, /** @type {string} */ searched, /** @type {unknown} */ _nodes) => {
    const matches = matcher(searched);
    return searched === '' ? [...rows] : rows.filter((row) => matches(...textsOf(row)));
  });

  /**
   * @param {import('./locks/overview.js').Overview} overview
   * @param {unknown} nodes changes with the state of the nodes
   * @param {boolean} isKnown whether all locks are known, and the state of the nodes
   * @param {Child} filters
   */
  return (overview, nodes, isKnown, filters) => {
    const rows = rowsIn(overview);
    const chosen = page.state(name);
    if (rows.length === 0 && chosen === '') return [filters, isKnown ? none() : skeleton()];
    const shown = found(rows, page.state('q'), nodes);
    const reset = h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll);
    return h('div.lock-page', { key: name }, split({
      all: rows,
      shown,
      chosen,
      isSettled: isKnown,
      label: title(),
      list: (selected) => [filters, shown.length > 0 ? table(shown, selected) : rows.length > 0 && empty(say.noMatches, '', reset)],
      details,
      gone: (key) => (isKnown ? gone(key) : skeleton()),
      back: { href: page.linkTo({ [name]: '' }), title: say.back },
    }));
  };
}
