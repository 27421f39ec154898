/**
 * Data that stays current. A `Watch` reads from the API, and reads again when the data changes. It
 * learns of changes from the stream of its page (`changes.js`), or else with a blocking query: the
 * agent answers when the data has a higher index than the one that we know.
 *
 * **Connections.** Over HTTP/1.1, a browser opens at most six connections to an agent, for all tabs
 * together. If waiting requests used them all, clicks would wait for a free one. So each tab has only
 * one stream or blocking query, that for the first watch of the page. Watches that it does not serve
 * read again every few seconds. Hidden tabs send no requests. So five windows can be open side by side.
 */

import { ApiError } from './api.js';
import { redraw } from './dom.js';

/** How long a blocking query waits for a change, as a duration of the API. */
const WAIT = '30s';
/** Time limit of a blocking query, in milliseconds. The agent may wait up to a sixteenth longer. */
const WAIT_TIMEOUT = 60_000;
/** Time after which data is read although the stream has no change, in milliseconds. Permissions can change, too. */
const UNCHANGED_MAX = 60_000;
/** With a stream, the pause after a read is at least this many times as long as the read itself. */
const PAUSE_FACTOR = 4;
/** Pause between two reads without a blocking query, in milliseconds. */
const POLL = 5_000;
/** Shortest pause between two reads, in milliseconds. */
const PAUSE = 1_000;
/**
 * The pause after an answer grows by one millisecond for this number of bytes. So a list of
 * 10,000 services that changes all the time is read every 6 s.
 */
const BYTES_PER_MS = 1_000;
/** Longest pause after errors, in milliseconds. */
const RETRY_MAX = 30_000;

/**
 * The watch that may use a blocking query.
 *
 * @type {Watch<any> | undefined}
 */
let waiting;

/**
 * Latest answers, by request. A page that is opened again shows them at once. The oldest is first.
 *
 * @type {Map<string, import('./api.js').Answer<any>>}
 */
const latest = new Map();
const LATEST_MAX = 20;

/** Forgets all answers, because another user may not see them. */
export function forgetAnswers() {
  latest.clear();
}

/**
 * Sends the request of a watch.
 *
 * @template Data
 * @typedef {(
 *   query: Record<string, string | number>,
 *   options: Pick<import('./api.js').Options, 'signal' | 'timeout'>,
 * ) => Promise<import('./api.js').Answer<Data>>} Read
 */

/** @template Data */
export class Watch {
  /** Ends the current wait, so that the data is read at once. */
  #interrupt = new AbortController();
  #key;
  #read;
  #stream;

  /**
   * @param {string} key identifies the request
   * @param {Read<Data>} read
   * @param {AbortSignal} end ends the watch
   * @param {import('./changes.js').ChangeStream} [stream] has all changes of the data
   */
  constructor(key, read, end, stream) {
    /** The newest answer; `undefined` before the first one. */
    this.answer = /** @type {import('./api.js').Answer<Data> | undefined} */ (latest.get(key));
    /** Why the last attempt to read failed; `undefined` if it did not. */
    this.error = /** @type {ApiError | undefined} */ (undefined);
    this.#key = key;
    this.#read = read;
    this.#stream = stream;
    waiting ??= this;
    end.addEventListener('abort', () => {
      if (waiting === this) waiting = undefined;
    });
    this.#run(end);
  }

  /** Whether the data may have changed without our knowledge, because its source has failed. */
  get isOutdated() {
    const { status = 200 } = this.error ?? {};
    return status === 0 || status >= 429 || this.answer?.hasLeader === false;
  }

  /** Reads the data again now, for example after a change by the user. */
  refresh() {
    this.#interrupt.abort();
  }

  /** @param {AbortSignal} end */
  async #run(end) {
    let failures = 0;
    let index = 0;
    while (!end.aborted) {
      if (document.hidden) await becomesVisible(end);
      this.#interrupt = new AbortController();
      const signal = AbortSignal.any([end, this.#interrupt.signal]);
      document.addEventListener('visibilitychange', () => this.refresh(), { signal });
      try {
        index = await this.#readOnce(index, signal);
        failures = 0;
      } catch (error) {
        if (!signal.aborted) {
          this.error = error instanceof ApiError ? error : new ApiError(0, String(error));
          redraw();
          failures += 1;
          // The random part keeps clients from returning all at once after an outage.
          const pause = Math.min(RETRY_MAX, PAUSE * 2 ** failures) * (0.5 + Math.random() / 2);
          await sleep(pause, signal);
        }
        index = 0;
      }
      if (signal.aborted) index = 0;
      // Removes the listeners of this round.
      this.#interrupt.abort();
    }
  }

  /**
   * Reads the data, and pauses. Returns the index after which the next read waits for a change; 0 if
   * it must not wait.
   *
   * @param {number} index
   * @param {AbortSignal} signal
   */
  async #readOnce(index, signal) {
    const stream = this.#stream;
    const [start, streamed] = [performance.now(), stream?.index];
    const blocks = index > 0 && !streamed && (waiting ??= this) === this;
    // A stream that opens takes over from the blocking query.
    if (blocks) stream?.addEventListener('change', () => this.refresh(), { signal });
    const answer = await (blocks
      ? this.#read({ index, wait: WAIT }, { signal, timeout: WAIT_TIMEOUT })
      : this.#read({}, { signal }));
    this.#accept(answer);
    if (answer.index === 0 && waiting === this) waiting = undefined;
    const pause = PAUSE + answer.size / BYTES_PER_MS;
    await sleep(stream?.index && !blocks ? Math.max(pause, PAUSE_FACTOR * (performance.now() - start)) : pause, signal);
    if (stream?.index && !this.isOutdated) {
      const isCurrent = stream.index === streamed || stream.index === answer.index;
      if (isCurrent) await nextChange(stream, UNCHANGED_MAX, signal);
      return 0;
    }
    if (waiting !== this || stream?.index) await sleep(POLL - pause, signal);
    // After a restore of the data, the index can be lower than before. Then read again without
    // waiting.
    return answer.index < index ? 0 : answer.index;
  }

  /** @param {import('./api.js').Answer<Data>} answer */
  #accept(answer) {
    const before = this.answer;
    const isSame = before && answer.index > 0 && answer.index === before.index
      && answer.hasLeader === before.hasLeader;
    // Equal data remains the same object, so that nothing is sorted again.
    this.answer = isSame ? { ...answer, data: before.data } : answer;
    // A server without a leader counts the age from its own start, although its data is older.
    if (before && !answer.hasLeader && answer.index <= before.index && before.confirmed < answer.confirmed) this.answer.confirmed = before.confirmed;
    this.error = undefined;
    latest.delete(this.#key);
    latest.set(this.#key, this.answer);
    const [oldest] = latest.keys();
    if (latest.size > LATEST_MAX && oldest !== undefined) latest.delete(oldest);
    redraw();
  }
}

/**
 * Resolves after a time, or when the signal is aborted.
 *
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    const timer = setTimeout(resolve, ms);
    signal.addEventListener('abort', () => {
      clearTimeout(timer);
      resolve();
    }, { once: true });
  });
}

/**
 * Resolves when a stream has a change or ends, after a time, or when the signal is aborted.
 *
 * @param {EventTarget} stream
 * @param {number} ms
 * @param {AbortSignal} signal
 */
function nextChange(stream, ms, signal) {
  const changed = new AbortController();
  stream.addEventListener('change', () => changed.abort(), { signal });
  return sleep(ms, AbortSignal.any([signal, changed.signal]));
}

/**
 * @param {AbortSignal} end
 * @returns {Promise<void>}
 */
export function becomesVisible(end) {
  return new Promise((resolve) => {
    end.addEventListener('abort', () => resolve(), { once: true });
    document.addEventListener('visibilitychange', () => resolve(), { once: true, signal: end });
  });
}
