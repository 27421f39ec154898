/**
 * Finds the semaphores among the locks.
 *
 * Each client of a semaphore locks a key that is named after its session, next to the key of the
 * semaphore. The value of that key says how many sessions may hold the semaphore, and which ones do.
 */

import { redraw } from '../../dom.js';
import { OPERATIONS_MAX, transact } from '../kv/store.js';
import { decode, textOf } from '../../code/bytes.js';

/** Pause after an error, in milliseconds. */
const PAUSE_AFTER_ERROR = 5_000;

/** Largest size of the names in a transaction, in characters. Its text must stay below 512 KiB. */
const NAMES_MAX = 100_000;

/**
 * Content of the key of a semaphore.
 *
 * @typedef {object} Semaphore
 * @property {number} limit number of sessions that may hold it at the same time
 * @property {Set<string>} holders
 */

/**
 * @typedef {object} Found
 * @property {LockedKey[]} locked
 * @property {ReadonlyMap<string, Semaphore>} semaphores by their keys
 * @property {boolean} isComplete whether there are no other locked keys
 */

export class SemaphoreReader {
  /**
   * The latest locks with their semaphores. After each change, this is another object.
   *
   * @type {Found}
   */
  found = { locked: [], semaphores: new Map(), isComplete: false };
  /** Why the last read failed. */
  error = /** @type {unknown} */ (undefined);
  /** The list that `found` contains. */
  #list = /** @type {LockedKeys | undefined} */ (undefined);
  #isBusy = false;
  #page;

  /** @param {import('../../page.js').Page} page */
  constructor(page) {
    this.#page = page;
  }

  /**
   * Reads the semaphores among these locks, unless they are known.
   *
   * A semaphore can change while the locks stay as they are. It is read again nevertheless: after each
   * change of any key, the list has another index, and is another object.
   *
   * @param {import('../../api.js').Answer<LockedKeys>} answer
   */
  async update({ data, hasLeader }) {
    if (data === this.#list || this.#isBusy) return;
    this.#isBusy = true;
    try {
      // While there is no leader, any server may answer.
      const semaphores = await readSemaphores(this.#page, data.Locks, { stale: hasLeader ? undefined : true });
      this.found = { locked: data.Locks, semaphores, isComplete: !data.Truncated };
      this.#list = data;
      this.error = undefined;
      this.#isBusy = false;
    } catch (error) {
      this.error = error;
      setTimeout(() => {
        this.#isBusy = false;
        redraw();
      }, PAUSE_AFTER_ERROR);
    }
    redraw();
  }
}

/**
 * @param {import('../../page.js').Page} page
 * @param {LockedKey[]} locks
 * @param {{ stale: true | undefined }} query
 */
async function readSemaphores(page, locks, query) {
  const clients = locks.filter(({ Key, Session }) => isOfSemaphore(Key, Session));
  const keys = new Set(clients.map(({ Key, Session }) => semaphoreOf(Key, Session)));
  /** @type {Map<string, Semaphore>} */
  const found = new Map();
  for (const part of inParts([...keys])) {
    const entries = await transact(page, part.map((Key) => ({ Verb: 'get-or-empty', Key })), query);
    for (const { Key, Value } of entries) {
      const semaphore = parse(textOf(decode(Value)));
      if (semaphore) found.set(Key, semaphore);
    }
  }
  return found;
}

/**
 * Divides keys into parts that fit into a transaction.
 *
 * @param {string[]} keys
 */
function* inParts(keys) {
  /** @type {string[]} */
  let part = [];
  let size = 0;
  for (const key of keys) {
    if (part.length === OPERATIONS_MAX || (size + key.length > NAMES_MAX && part.length > 0)) {
      yield part;
      part = [];
      size = 0;
    }
    part.push(key);
    size += key.length;
  }
  if (part.length > 0) yield part;
}

/**
 * Whether a locked key may be that of a client of a semaphore.
 *
 * @param {string} key
 * @param {string} session
 */
export function isOfSemaphore(key, session) {
  return key === session || key.endsWith(`/${session}`);
}

/**
 * Returns the key of the semaphore to which the key of a client belongs.
 *
 * @param {string} key
 * @param {string} session
 */
export function semaphoreOf(key, session) {
  return `${key.slice(0, -session.length)}.lock`;
}

/**
 * @param {string | undefined} text
 * @returns {Semaphore | undefined} `undefined` if the key is not that of a semaphore
 */
function parse(text) {
  try {
    const { Limit, Holders } = JSON.parse(text ?? '');
    return Number.isInteger(Limit) ? { limit: Limit, holders: new Set(Object.keys(Holders ?? {})) } : undefined;
  } catch {
    return undefined;
  }
}
