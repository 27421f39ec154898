/**
 * Reads and changes keys.
 *
 * Single keys are read with a transaction, because an address cannot name all keys: a browser
 * removes `.` and `..` from it, and the agent refuses characters that cannot be printed.
 */

import { ApiError, put, unless } from '../../api.js';
import { decode, encode } from '../../code/bytes.js';
import { deletionSince, writeIndex } from '../../components/undo.js';
import { once } from '../../once.js';

/** @typedef {import('../../page.js').Page} Page */

/** Maximum number of operations that the agent accepts in a transaction. */
export const OPERATIONS_MAX = 128;

/**
 * Largest value that is sent in a transaction, in bytes. Base64 makes the value a third longer, and
 * the request must stay below 512 KiB.
 */
export const TRANSACTION_VALUE_MAX = 380_000;

/** Another client has changed a key in the meantime, so nothing was changed. */
export class Conflict extends Error {
  /** @param {TransactionError[]} errors */
  constructor(errors) {
    super(errors[0]?.What);
    this.errors = errors;
  }
}

/**
 * Carries out all operations, or none of them.
 *
 * @param {Page} page
 * @param {KeyOperation[]} operations
 * @param {{ stale?: boolean | undefined }} [query]
 * @returns {Promise<KeyEntry[]>} keys that were read or written
 */
export async function transact(page, operations, query = {}) {
  const { data } = await send(page, operations, query);
  return (data.Results ?? []).map(({ KV }) => KV);
}

/**
 * Like `transact`, and returns the whole answer.
 *
 * @param {Page} page
 * @param {KeyOperation[]} operations
 * @param {{ stale?: boolean | undefined }} [query]
 */
async function send(page, operations, query = {}) {
  // Flags can be larger than the numbers of JavaScript, so they are kept as text.
  const body = JSON.stringify(operations.map((KV) => ({ KV }))).replace(/"Flags":"(\d+)"/g, '"Flags":$1');
  try {
    return await put('/v1/txn', { body, query: page.query({ query }) });
  } catch (error) {
    if (!(error instanceof ApiError) || error.status !== 409) throw error;
    const { Errors } = /** @type {{ Errors: TransactionError[] }} */ (JSON.parse(error.text));
    const denied = Errors.find(({ What }) => new ApiError(403, What).permission);
    throw denied ? new ApiError(403, denied.What) : new Conflict(Errors);
  }
}

/**
 * @param {Page} page
 * @param {string} key
 * @param {{ stale?: boolean | undefined }} [query]
 * @returns {Promise<KeyEntry | undefined>} `undefined` if the key does not exist
 */
export async function readKey(page, key, query) {
  const [entry] = await transact(page, [{ Verb: 'get-or-empty', Key: key }], query);
  return entry?.ModifyIndex ? entry : undefined;
}

/**
 * Writes a key, unless somebody else has changed it.
 *
 * @param {Page} page
 * @param {string} key
 * @param {Uint8Array<ArrayBuffer>} value
 * @param {string} flags
 * @param {KeyEntry} [known] the key as the user knows it; `undefined` if it must not exist
 * @returns {Promise<boolean>} whether it was written
 */
export async function writeKey(page, key, value, flags, known) {
  const index = known?.ModifyIndex ?? 0;
  const Value = encode(value);

  return once([key, Value, flags, index], {
    send: () => (value.length > TRANSACTION_VALUE_MAX
      ? page.put('/v1/kv/', { name: key, query: { cas: index, flags }, body: new Blob([value]) })
      : succeeds(transact(page, [{ Verb: 'cas', Key: key, Value, Flags: flags, Index: index }]))),
    find: async () => hasContent(await readKey(page, key), Value, flags),
  });
}

/**
 * @param {KeyEntry | undefined} entry
 * @param {string | null} value in base64
 * @param {string | number} flags
 */
export function hasContent(entry, value, flags) {
  return entry !== undefined && (entry.Value ?? '') === (value ?? '') && String(entry.Flags) === String(flags);
}

/**
 * Deletes a key, unless somebody else has changed it.
 *
 * @param {Page} page
 * @param {KeyEntry} known
 * @returns {Promise<number | undefined>} the index of the deletion; `undefined` if the key has changed
 */
export function deleteKey(page, { Key, ModifyIndex }) {
  return once([Key, ModifyIndex], {
    send: async () => {
      const sending = send(page, [{ Verb: 'delete-cas', Key, Index: ModifyIndex }]);
      return await succeeds(sending) ? writeIndex(await sending) : undefined;
    },
    find: () => deletionOf(page, Key, ModifyIndex),
  });
}

/**
 * Returns the index at which a key was deleted, if its history has that after the index `seen`.
 *
 * @param {Page} page
 * @param {string} name
 * @param {number} seen
 */
async function deletionOf(page, name, seen) {
  const history = await unless([400, 403, 404], page.get('/v1/kv-history/', { name }));
  return history?.Versions.findLast(({ Deleted, Index }) => Deleted && Index > seen)?.Index;
}

/**
 * Deletes all keys with a prefix. It uses a transaction, because browsers remove `..` from an address.
 * A request with the prefix in its address could therefore delete another folder.
 *
 * @param {Page} page
 * @param {string} prefix
 * @param {() => Promise<void>} check fails if the keys must not be deleted
 * @returns {Promise<number>} the index of the deletion
 */
export function deleteTree(page, prefix, check) {
  const isOfTree = (/** @type {UndoEvent} */ { Namespace, Prefix, DeletedKeys }) => Namespace === page.namespace && Prefix.startsWith(prefix) && DeletedKeys > 0;

  return once(prefix, {
    before: () => page.answer('/v1/kv/', { name: prefix, query: { keys: true } }),
    send: async () => {
      await check();
      return writeIndex(await send(page, [{ Verb: 'delete-tree', Key: prefix }]));
    },
    find: async ({ data, index }) => {
      const [first, second] = /** @type {string[] | null} */ (data) ?? [];
      // The list of what can be taken back lacks the deletions of single keys.
      return second === undefined ? deletionOf(page, first ?? prefix, index) : deletionSince(page, index, isOfTree);
    },
  });
}

/** @param {Promise<unknown>} transaction */
async function succeeds(transaction) {
  try {
    await transaction;
    return true;
  } catch (error) {
    if (error instanceof Conflict) return false;
    throw error;
  }
}

/**
 * Returns all keys that begin with a prefix. With a separator, returns only the entries of this
 * folder.
 *
 * @param {Page} page
 * @param {string} prefix
 * @param {{ keys: true, separator?: string, stale?: boolean | undefined }} [query]
 */
export async function readNames(page, prefix, query = { keys: true }) {
  return /** @type {string[] | null} */ (await page.get('/v1/kv/', { name: prefix, query })) ?? [];
}

/**
 * Gives a key another name, unless this name exists already, or somebody else has changed the key.
 *
 * @param {Page} page
 * @param {KeyEntry} known
 * @param {string} name
 * @returns {Promise<'exists' | 'changed' | undefined>} why it was not renamed
 */
export async function moveKey(page, known, name) {
  const { problem } = await once([known.Key, known.ModifyIndex, name], {
    send: async () => ({ problem: await move(page, known, name) }),
    find: async () => hasContent(await readKey(page, name), known.Value, known.Flags) && !await readKey(page, known.Key) && { problem: undefined },
  });
  return problem;
}

/**
 * @param {Page} page
 * @param {KeyEntry} known
 * @param {string} name
 * @returns {Promise<'exists' | 'changed' | undefined>}
 */
async function move(page, known, name) {
  const value = decode(known.Value);
  if (value.length <= TRANSACTION_VALUE_MAX) {
    try {
      await transact(page, moveOf(known, name));
      return undefined;
    } catch (error) {
      if (!(error instanceof Conflict)) throw error;
      return error.errors.some(({ OpIndex }) => OpIndex === 0) ? 'exists' : 'changed';
    }
  }
  // The value is too large for a transaction, so both names exist for a moment.
  if (!await writeKey(page, name, value, String(known.Flags))) return 'exists';
  if (await deleteKey(page, known) !== undefined) return undefined;
  const copy = await readKey(page, name);
  if (copy) await deleteKey(page, copy);
  return 'changed';
}

/**
 * Returns the operations that give a key another name.
 *
 * @param {KeyEntry} known
 * @param {string} name
 * @returns {KeyOperation[]}
 */
export function moveOf({ Key, Value, Flags, ModifyIndex }, name) {
  return [
    { Verb: 'cas', Key: name, Value: Value ?? '', Flags: String(Flags), Index: 0 },
    { Verb: 'delete-cas', Key, Index: ModifyIndex },
  ];
}
