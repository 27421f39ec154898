/**
 * The beginning of each value in a list, and whether its key is locked.
 *
 * Only the keys that are visible are read, together in one request. The API has no way to read a
 * part of a value, so there are no previews for folders with large values.
 */

import { ApiError } from '../../api.js';
import { redraw } from '../../dom.js';
import { OPERATIONS_MAX, transact } from './store.js';
import { decode, textOf } from '../../code/bytes.js';

/** Time in which the wanted keys are collected, in milliseconds. Keys that scroll by are not read. */
const DELAY = 100;
/** Shortest time between two requests, in milliseconds. */
const PAUSE = 1_000;
/** If the values in an answer have more characters than this, no more previews are read. */
const ANSWER_MAX = 1 << 20;
/** Length of a preview, in characters of base64. */
const LENGTH = 400;
/** Number of previews that are kept. */
const KNOWN_MAX = 5_000;

/**
 * @typedef {object} Preview
 * @property {string | undefined} text `undefined` if the value is not a text
 * @property {number} size of the value in bytes
 * @property {boolean} isLocked
 */

export class Previews {
  /** @type {Map<string, Preview & { index: number }>} */
  known = new Map();
  /** Keys that were drawn without a current preview. */
  wanted = new Set();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  timer;
  /** Whether the values are too large, or may not be read. */
  isOff = false;

  /**
   * @param {import('../../page.js').Page} page
   * @param {import('../../watch.js').Watch<unknown>} list whose index rises with each change
   */
  constructor(page, list) {
    this.page = page;
    this.list = list;
    page.signal.addEventListener('abort', () => clearTimeout(this.timer));
  }

  /**
   * Returns the preview of a key that is drawn now; `undefined` until it was read.
   *
   * @param {string} key
   * @returns {Preview | undefined}
   */
  get(key) {
    const known = this.known.get(key);
    if (known?.index !== this.list.answer?.index && !this.isOff) {
      // Move the key to the end, because only the last keys are read.
      this.wanted.delete(key);
      this.wanted.add(key);
      this.timer ??= setTimeout(() => this.read(), DELAY);
    }
    return known;
  }

  async read() {
    const keys = [...this.wanted].slice(-OPERATIONS_MAX);
    const index = this.list.answer?.index ?? 0;
    this.wanted.clear();
    if (this.known.size > KNOWN_MAX) this.known.clear();
    try {
      const entries = await transact(this.page, keys.map((Key) => ({ Verb: 'get-or-empty', Key })));
      for (const entry of entries) this.known.set(entry.Key, { index, ...previewOf(entry) });
      this.isOff = entries.reduce((sum, { Value }) => sum + (Value?.length ?? 0), 0) > ANSWER_MAX;
    } catch (error) {
      // Show the list without previews. The details of a key say what is wrong.
      this.isOff = !(error instanceof ApiError && error.status === 0);
    }
    redraw();
    this.timer = setTimeout(() => {
      this.timer = undefined;
      redraw();
    }, PAUSE);
  }
}

/**
 * @param {KeyEntry} entry
 * @returns {Preview}
 */
function previewOf({ Value, Session }) {
  const start = Value?.slice(0, LENGTH) ?? '';
  const bytes = decode(start);
  // The start may end in the middle of a character. Remove such a character.
  const whole = start === (Value ?? '') ? bytes : bytes.subarray(0, bytes.findLastIndex((byte) => byte < 0x80 || byte >= 0xc0));
  const padding = Value?.match(/=*$/)?.[0].length ?? 0;
  return {
    text: textOf(whole)?.replace(/\s+/g, ' ').trim(),
    size: (Value?.length ?? 0) / 4 * 3 - padding,
    isLocked: Session !== undefined,
  };
}
