/** For pages that need several answers at once. */

import { loaded } from './state.js';

/**
 * Like `loaded`, for several watches: shows the view when all have an answer, and the error of the
 * first that has one.
 *
 * @template {unknown[]} Data
 * @param {{ [Index in keyof Data]: import('../watch.js').Watch<Data[Index]> }} watches the most important first
 * @param {(...data: Data) => Child} view
 * @returns {Child}
 */
export function loadedTogether(watches, view) {
  const shown = watches.find(({ answer, error }) => error && !answer) ?? watches.find(({ error }) => error)
    ?? watches.find(({ answer }) => !answer) ?? watches[0];
  const isComplete = watches.every(({ answer }) => answer);
  const data = /** @type {Data} */ (watches.map(({ answer }) => answer?.data));
  return shown && loaded(shown, () => isComplete && view(...data));
}
