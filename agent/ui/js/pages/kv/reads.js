/**
 * Everything that a page shows about a folder, read again after each change below it.
 *
 * Only the list of the folder waits for changes. Its index rises with every
 * change below the folder, and then the other data is read again when it is drawn: open folders,
 * results of a search, and the selected key.
 */

import { redraw } from '../../dom.js';

/** Shortest time between two reads of the same data, in milliseconds. */
const PAUSE = 1_000;
/** Shortest time between two reads of the same data after an error, in milliseconds. */
const PAUSE_AFTER_ERROR = 5_000;
/** The pause after a read is at least this many times as long as the read itself. */
const PAUSE_FACTOR = 9;

/**
 * @template Data
 * @typedef {object} Read
 * @property {Data | undefined} data the newest answer; `undefined` before the first one
 * @property {unknown} error why the last attempt failed
 */

/** @template Data */
export class Reads {
  /** @type {Map<string, Read<Data> & { version: number | undefined, isBusy: boolean }>} */
  known = new Map();

  /**
   * @param {import('../../watch.js').Watch<unknown>} list
   * @param {(name: string, query: { stale: true | undefined }) => Promise<Data>} read
   * @param {number} max number of answers that are kept
   */
  constructor(list, read, max) {
    this.list = list;
    this.read = read;
    this.max = max;
  }

  /**
   * Returns the known data. If the data is out of date, also reads it again.
   *
   * @param {string} name
   * @returns {Read<Data>}
   */
  get(name) {
    let known = this.known.get(name);
    if (!known) {
      known = { data: undefined, error: undefined, version: undefined, isBusy: false };
      const [oldest] = this.known.keys();
      if (this.known.size >= this.max && oldest !== undefined) this.known.delete(oldest);
      this.known.set(name, known);
    }
    // If the list cannot be read, for example because of a missing permission, read the data once.
    const version = this.list.answer?.index ?? (this.list.error ? -1 : undefined);
    if (version !== undefined && version !== known.version && !known.isBusy) this.update(name, known, version);
    return known;
  }

  /**
   * @param {string} name
   * @param {Read<Data> & { version: number | undefined, isBusy: boolean }} known
   * @param {number} version
   */
  async update(name, known, version) {
    const start = performance.now();
    known.isBusy = true;
    try {
      // Read from the leader, which knows all changes. Without a leader, any server may answer.
      known.data = await this.read(name, { stale: this.list.answer?.hasLeader === false || undefined });
      known.error = undefined;
      known.version = version;
    } catch (error) {
      known.error = error;
    }
    redraw();
    const pause = Math.max(PAUSE, PAUSE_FACTOR * (performance.now() - start));
    setTimeout(() => {
      known.isBusy = false;
      redraw();
    }, known.error ? PAUSE_AFTER_ERROR : pause);
  }

  /**
   * Reads everything again, after a change by the user.
   *
   * @param {...string} changed names whose known data is wrong now, and is forgotten
   */
  refresh(...changed) {
    for (const name of changed) this.known.delete(name);
    // Replace the objects. A read that began before the change may still write its answer to the old
    // ones.
    for (const [name, known] of this.known) this.known.set(name, { ...known, version: undefined, isBusy: false });
    this.list.refresh();
  }
}
