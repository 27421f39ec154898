/** Data that depends on what the user types or selects, and that only the agent can provide. */

import { ApiError } from './api.js';
import { redraw } from './dom.js';
import { becomesVisible, sleep } from './watch.js';

/** Pause after a failure of the agent or the connection, in milliseconds. */
const RETRY = 3_000;
/** Shortest pause before a followed question is asked again, in milliseconds. */
const FOLLOW = 5_000;
/** That pause is at least this many times as long as the answer took. */
const FOLLOW_FACTOR = 10;

/**
 * @template Data
 * @typedef {object} Asked
 * @property {Data} [data] missing until the answer has arrived
 * @property {Data | undefined} latest `data`, or else the answer to an earlier question
 * @property {unknown} [error] why the last attempt failed
 */

/**
 * Like `cached`, for a function that asks the agent. The page is drawn again when the answer arrives.
 *
 * @template {unknown[]} Arguments
 * @template Data
 * @param {import('./page.js').Page} page
 * @param {(...values: Arguments) => Promise<Data>} ask
 * @param {number} [pause] how long changed arguments must stay the same before the agent is asked, in
 *   milliseconds
 * @returns {(...values: Arguments) => Asked<Data>}
 */
export function asked(page, ask, pause = 0) {
  return question(page, ask, pause, false);
}

/**
 * Like `asked`, for stored data that no watch of the page has. Asks again every few seconds, and after
 * `page.refresh()`. The answers must be plain JSON. An equal answer remains the same object.
 *
 * @type {typeof asked}
 */
export const followed = (page, ask, pause = 0) => question(page, ask, pause, true);

/**
 * @template {unknown[]} Arguments
 * @template Data
 * @param {import('./page.js').Page} page
 * @param {(...values: Arguments) => Promise<Data>} ask
 * @param {number} pause
 * @param {boolean} isFollowed
 * @returns {(...values: Arguments) => Asked<Data>}
 */
function question(page, ask, pause, isFollowed) {
  const { signal } = page;
  /** @type {Arguments | undefined} */
  let last;
  /** @type {Asked<Data>} */
  let state = { latest: undefined };
  let { refreshes } = page;
  /** Whether the page has used the answer since it arrived. Otherwise it is no longer on the screen. */
  let isShown = false;
  let isPaused = false;

  /**
   * @param {Arguments} values
   * @param {number} delay
   */
  async function run(values, delay) {
    if (delay > 0) await sleep(delay, signal);
    if (isFollowed && document.hidden) await becomesVisible(signal);
    if (last !== values || signal.aborted) return;
    isPaused = isFollowed && !isShown;
    if (isPaused) return;

    const start = performance.now();
    /** @type {Asked<Data>} */
    const next = await ask(...values).then((data) => ({ data, latest: data }), (error) => ({ error, latest: undefined }));
    if (last !== values || signal.aborted) return;
    const isSame = isFollowed && 'data' in next && 'data' in state && JSON.stringify(next.data) === JSON.stringify(state.data);
    if (!isSame) state = next;
    isShown = false;
    redraw();

    if (next.error instanceof ApiError && (next.error.status === 0 || next.error.status >= 429)) run(values, RETRY);
    else if (isFollowed) run(values, Math.max(FOLLOW, FOLLOW_FACTOR * (performance.now() - start)));
  }

  return (...values) => {
    const isNew = !last || values.some((value, i) => value !== last?.[i]);
    isShown = true;
    if (isNew) state = { latest: state.latest };
    if (isNew || isPaused || (isFollowed && refreshes !== page.refreshes)) {
      const delay = isNew && last ? pause : 0;
      last = values;
      refreshes = page.refreshes;
      isPaused = false;
      run(values, delay);
    }
    return state;
  };
}
