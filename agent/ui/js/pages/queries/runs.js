/**
 * Runs queries, to show what clients get at the moment. While a result is shown, its query runs again
 * from time to time, and after each change of its definition.
 */

import { ApiError } from '../../api.js';
import { redraw } from '../../dom.js';
import { sleep } from '../../watch.js';

/** Number of queries that run at the same time. Browsers have few connections, and some queries are slow. */
const RUNNING_MAX = 2;
/** Number of results that are kept. */
const KNOWN_MAX = 500;

/**
 * @typedef {object} Run
 * @property {QueryOutcome | undefined} outcome of the last run that succeeded
 * @property {unknown} error why the last run failed
 * @property {Date | undefined} answered when the result arrived
 * @property {PreparedQuery | undefined} rendered the query to which a name has led, with its template filled in
 */

/** @typedef {Run & { version: number | undefined, isBusy: boolean, round: number }} Known */

/** What a query finds: instances in its own datacenter, in another one, none, or none that the token may see. */
/** @typedef {'here' | 'elsewhere' | 'none' | 'hidden'} Finding */

/**
 * @param {import('../../page.js').Page} page
 * @param {QueryOutcome} outcome
 * @returns {Finding}
 */
export function findingOf(page, { Nodes, Datacenter, ResultsFilteredByACLs }) {
  if (Nodes.length === 0) return ResultsFilteredByACLs ? 'hidden' : 'none';
  return Datacenter === page.datacenter ? 'here' : 'elsewhere';
}

export class Runs {
  /** @type {Map<string, Known>} */
  #known = new Map();
  #running = 0;

  /**
   * @param {import('../../page.js').Page} page
   * @param {number} limit largest number of instances
   * @param {number} pause time after which a query runs again, in milliseconds
   */
  constructor(page, limit, pause) {
    this.page = page;
    this.limit = limit;
    this.pause = pause;
  }

  /**
   * Returns the last result of a query. If the result is too old, also runs the query again.
   *
   * @param {string} query its id, or a name that it answers
   * @param {number} version of its definition
   * @param {boolean} [isTemplate] whether to find out to which query the name leads
   * @returns {Run}
   */
  get(query, version, isTemplate = false) {
    const known = this.#known.get(query)
      ?? { outcome: undefined, error: undefined, answered: undefined, rendered: undefined, version: undefined, isBusy: false, round: 0 };
    if (known.version !== version && !known.isBusy && this.#running < RUNNING_MAX) {
      const [oldest] = this.#known.keys();
      if (this.#known.size >= KNOWN_MAX && oldest !== undefined) this.#known.delete(oldest);
      this.#known.set(query, known);
      this.#run(query, known, version, isTemplate);
    }
    return known;
  }

  /** Runs all queries again that are shown. */
  refresh() {
    for (const known of this.#known.values()) known.version = undefined;
  }

  /**
   * @param {string} query
   * @param {Known} known
   * @param {number} version
   * @param {boolean} isTemplate
   */
  async #run(query, known, version, isTemplate) {
    known.isBusy = true;
    this.#running += 1;
    try {
      const execution = this.page.get('/v1/query/', { name: `${query}/execute`, query: { limit: this.limit } });
      known.outcome = /** @type {QueryOutcome} */ (await execution);
      known.rendered = isTemplate ? await this.#render(query) : undefined;
      known.error = undefined;
      known.answered = new Date();
    } catch (error) {
      // While the agent cannot be reached, the last result remains, with its time.
      const isOffline = error instanceof ApiError && error.status === 0;
      if (!isOffline || !known.outcome) known.error = error;
    }
    this.#running -= 1;
    const round = known.round + 1;
    Object.assign(known, { version, round, isBusy: false });
    redraw();

    // Drawing the page runs the query again, if its result is still shown.
    await sleep(this.pause, this.page.signal);
    if (known.round === round) known.version = undefined;
    redraw();
  }

  /** @param {string} name */
  async #render(name) {
    try {
      const answer = await this.page.get('/v1/query/', { name: `${name}/explain` });
      return /** @type {{ Query: PreparedQuery }} */ (answer).Query;
    } catch (error) {
      // Running a query needs fewer permissions than reading it.
      if (error instanceof ApiError && error.status === 403) return undefined;
      throw error;
    }
  }
}
