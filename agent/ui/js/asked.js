/** Data that depends on what the user types or selects, and that only the agent can provide. */

import { ApiError } from './api.js';
import { redraw } from './dom.js';
import { sleep } from './watch.js';

/** Pause after a failure of the agent or the connection, in milliseconds. */
const RETRY = 3_000;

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
export function asked({ signal }, ask, pause = 0) {
  /** @type {Arguments | undefined} */
  let last;
  /** @type {Asked<Data>} */
  let state = { latest: undefined };

  /**
   * @param {Arguments} values
   * @param {number} delay
   */
  async function run(values, delay) {
    if (delay > 0) await sleep(delay, signal);
    if (last !== values || signal.aborted) return;
    /** @type {Asked<Data>} */
    const next = await ask(...values).then((data) => ({ data, latest: data }), (error) => ({ error, latest: undefined }));
    if (last !== values || signal.aborted) return;
    state = next;
    redraw();
    if (next.error instanceof ApiError && (next.error.status === 0 || next.error.status >= 429)) run(values, RETRY);
  }

  return (...values) => {
    if (!last || values.some((value, i) => value !== last?.[i])) {
      const delay = last ? pause : 0;
      last = values;
      state = { latest: state.latest };
      run(values, delay);
    }
    return state;
  };
}
