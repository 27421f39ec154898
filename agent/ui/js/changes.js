/**
 * The change stream of a page. It tells all watches of keys or of the catalog when to read again, over
 * one connection. While it is not open, they use a blocking query and poll (`watch.js`): the history may
 * be forbidden, or no server may answer.
 */

import { ApiError, lines } from './api.js';
import { becomesVisible, sleep } from './watch.js';

/** Pause before a broken stream is opened again, in milliseconds. Up to as much is added at random. */
const RETRY = 5_000;
/** Statuses after which another attempt would fail, too. */
const REFUSALS = [400, 403, 404, 409];

/** Reads that change only with the catalog. */
const CATALOG = [
  '/v1/catalog/nodes', '/v1/health/state/',
  '/v1/internal/ui/catalog-overview', '/v1/internal/ui/health-summary',
  '/v1/internal/ui/node/', '/v1/internal/ui/services',
];

/** @typedef {{ topic: 'kv' | 'catalog', prefix: string }} Subject */

/**
 * Returns the changes on which a read depends; `undefined` if no stream has them.
 *
 * @param {string} path
 * @param {string} name at the end of the path
 * @returns {Subject | undefined}
 */
export function subjectOf(path, name) {
  if (path === '/v1/kv/') return { topic: 'kv', prefix: name };
  if (path === '/v1/health/service/') return { topic: 'catalog', prefix: name };
  return CATALOG.includes(path) ? { topic: 'catalog', prefix: '' } : undefined;
}

/** Sends the event `change` when `index` changes. */
export class ChangeStream extends EventTarget {
  /** The index of the last change, or that at which the stream began. 0 while the stream is not open. */
  index = 0;
  #subject;

  /**
   * @param {Subject} subject
   * @param {import('./api.js').Options['query']} place datacenter and namespace
   * @param {AbortSignal} end ends the stream
   */
  constructor(subject, place, end) {
    super();
    this.#subject = subject;
    this.#run({ ...place, ...subject, keys: true, stale: true, recent: true }, end);
  }

  /** @param {Subject} subject */
  covers({ topic, prefix }) {
    return topic === this.#subject.topic && prefix.startsWith(this.#subject.prefix);
  }

  /**
   * @param {import('./api.js').Options['query']} query
   * @param {AbortSignal} end
   */
  async #run(query, end) {
    while (!end.aborted) {
      if (document.hidden) await becomesVisible(end);
      const attempt = new AbortController();
      const signal = AbortSignal.any([end, attempt.signal]);
      document.addEventListener('visibilitychange', () => attempt.abort(), { signal });
      // Without a network, an open stream would only fall silent.
      window.addEventListener('offline', () => attempt.abort(), { signal });
      let status = 0;
      try {
        for await (const line of lines('/v1/stream', { query, signal })) {
          if (line.Index && (this.index === 0 || line.Changes?.length)) this.#set(line.Index);
        }
      } catch (error) {
        if (error instanceof ApiError) status = error.status;
      }
      this.#set(0);
      await sleep(RETRY * (1 + Math.random()), signal);
      attempt.abort();
      if (REFUSALS.includes(status)) return;
    }
  }

  /** @param {number} index */
  #set(index) {
    if (index === this.index) return;
    this.index = index;
    this.dispatchEvent(new Event('change'));
  }
}
