/**
 * Writes that have their effect once, also if their answer is lost and the user repeats them.
 *
 *     const rule = await once([file, body], {
 *       before: () => readRules(file),
 *       send: () => page.put('/v1/appconfig/grey/', { name, body }),
 *       find: async (known) => (await readRules(file)).find((rule) => isNew(rule, known)),
 *     });
 *
 * A write needs this unless its repetition changes nothing and gets the same answer. `confirm` and the
 * functions of `components/edit.js` already use it.
 */

import { ApiError, unless } from './api.js';
import { toast } from './components/toast.js';
import { say } from './text/edits.js';

/** How long an equal write counts as a repetition, in milliseconds. After that, the user means a new one. */
const REMEMBERED = 600_000;

/** The writes that have got no answer, each with the result of its `before`. @type {Map<string, any>} */
const unanswered = new Map();

/**
 * Sends a write. If its answer is lost, looks for its effect: at once, and again when the user repeats it.
 *
 * @template Result
 * @template [Start=undefined]
 * @param {unknown} write its target and its values, which tell it from the other writes of the page
 * @param {object} steps
 * @param {() => Start | Promise<Start>} [steps.before] runs before the first attempt, and not before a repetition
 * @param {(start: Start) => Promise<Result>} steps.send also makes the checks that a repetition would fail
 * @param {(start: Start, refusal?: unknown) => Promise<NoInfer<Result> | false | undefined>} [steps.find] returns the
 *   result if the write has taken effect. It is not needed if the servers recognize a repetition by `start`
 * @returns {Promise<Result>}
 */
export async function once(write, { before, send, find }) {
  const key = JSON.stringify([location.pathname, write]);
  const isRepeated = unanswered.has(key);
  const start = /** @type {Start} */ (isRepeated ? unanswered.get(key) : await before?.());

  /** @param {Result} result */
  function finish(result, isEarlier = false) {
    unanswered.delete(key);
    if (isEarlier) toast(say.alreadyDone);
    return result;
  }

  const earlier = isRepeated && await find?.(start);
  if (earlier) return finish(earlier, true);

  try {
    return finish(await send(start));
  } catch (error) {
    const isLost = error instanceof ApiError && error.unanswered !== undefined;
    if (!isLost && !isRepeated) throw error;
    if (!isRepeated) {
      unanswered.set(key, start);
      setTimeout(() => unanswered.delete(key), REMEMBERED);
    }

    // The first attempt can also take effect late, so that the servers refuse the repetition.
    const found = await find?.(start, error).catch(() => undefined);
    if (found) return finish(found, !isLost);
    throw error;
  }
}

/**
 * Creates an object whose id the servers choose, or whose name they refuse a second time.
 *
 * @template {{ ID?: string, AccessorID?: string, Name?: string }} Listed
 * @template Result
 * @param {() => Promise<Listed[]>} list reads the objects of this kind
 * @param {object} wanted the fields of the new one
 * @param {() => Promise<Result>} send
 * @returns {Promise<Listed | Result>}
 */
export function createOnce(list, wanted, send) {
  const read = async () => await unless([403], list()) ?? [];
  const idOf = (/** @type {Listed} */ { ID, AccessorID, Name }) => ID ?? AccessorID ?? Name;

  return once(wanted, {
    before: async () => new Set((await read()).map(idOf)),
    send: /** @type {() => Promise<Listed | Result>} */ (send),
    find: async (known) => (await read()).find((one) => !known.has(idOf(one)) && hasValues(one, wanted)),
  });
}

/** Returns a random UUID. Browsers lack `crypto.randomUUID` over plain HTTP. */
export function randomId() {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0'));
  return digits.join('').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

/**
 * Whether something stored has the values of a write. The servers add fields, keep some to themselves, such as
 * passwords, and write `1h` as `1h0m0s`.
 *
 * @param {any} stored
 * @param {any} sent
 * @returns {boolean}
 */
export function hasValues(stored, sent) {
  if (isEmpty(sent) || isEmpty(stored)) return isEmpty(sent) && isEmpty(stored);
  if (Array.isArray(sent)) {
    return Array.isArray(stored) && stored.length === sent.length && sent.every((part) => stored.some((one) => hasValues(one, part)));
  }
  if (typeof sent !== 'object') return [sent, `${sent}0s`, `${sent}0m0s`].includes(stored);

  return Object.entries(sent).every(([name, part]) => {
    const isLeftToServers = part === undefined || (name === 'ID' && part === '');
    const isNotReturned = stored[name] === undefined && !Array.isArray(part);
    return isLeftToServers || isNotReturned || hasValues(stored[name], part);
  });
}

/**
 * Whether a write explains all differences between two versions of an object.
 *
 * @param {any} before
 * @param {any} after
 * @param {any} sent
 * @returns {boolean}
 */
export function isChangedBy(before, after, sent) {
  if (JSON.stringify(before) === JSON.stringify(after)) return true;
  if (typeof after !== 'object' || after === null || Array.isArray(after)) return hasValues(after, sent);

  return Object.keys({ ...before, ...after }).every((name) => isChangedBy(before?.[name], after[name], sent?.[name]));
}

/**
 * @param {unknown} value
 * @returns {boolean}
 */
function isEmpty(value) {
  return !value || (typeof value === 'object' && Object.values(value).every(isEmpty));
}
