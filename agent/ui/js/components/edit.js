/**
 * Writes that never replace what the user has not seen.
 *
 *     await askEdit(page, versionOf(page, '/v1/namespace/', { name }), {
 *       title: say.edit,
 *       fields: (form, known) => field(form, { name: 'description', label: say.description, value: known.Description }),
 *       submit: ({ description }, write) => write((current, query) =>
 *         page.put('/v1/namespace/', { name, query, body: { ...current, Description: description } })),
 *     });
 *
 * Before a write, the object is read again and compared with the one that the form shows. The write then has
 * the condition that nothing has changed since this read.
 */

import { ApiError } from '../api.js';
import { differenceView } from '../code/views.js';
import { cached, h } from '../dom.js';
import { hasValues, isChangedBy, once } from '../once.js';
import { say } from '../text/edits.js';
import { FieldError, askForm } from './form.js';
import { failure, notice } from './state.js';
import { toast } from './toast.js';

/** Number of writes after which a form gives up. One fails if something next to the object changes at the same time. */
const ATTEMPTS_MAX = 5;

/** Fields that say nothing about the content of an object. */
const BOOKKEEPING = ['CreateIndex', 'ModifyIndex', 'RaftIndex', 'Hash', 'CreatedAt', 'UpdatedAt'];

/** Names of the fields whose values a conflict does not show. */
const SECRET = /^(?:token|secretid|serviceaccountjwt|oidcclientsecret|bindpassword)$/i;

/** @typedef {Record<string, string | number>} Condition parameters of a write, such as `if-index` */

/**
 * @template Value
 * @typedef {object} Version
 * @property {Value | undefined} value `undefined` if the object does not exist
 * @property {Condition} condition holds while the object stays as it is
 * @property {string | undefined} [author] of its last change
 */

/**
 * Sends a write. `wanted` has the fields that the shown part of the object gets, if the body of the request has
 * them in another form.
 *
 * @template Value
 * @typedef {<Result>(send: (current: Value, condition: Condition) => Promise<Result>, wanted?: object) => Promise<Result>} Write
 */

/**
 * @template {keyof Reads} Path
 * @overload
 * @param {import('../page.js').Page} page
 * @param {Path} path
 * @param {import('../page.js').ReadOptions} options
 * @returns {() => Promise<Version<NonNullable<Reads[Path]>>>}
 */
/**
 * @template {keyof Reads} Path
 * @template Value
 * @overload
 * @param {import('../page.js').Page} page
 * @param {Path} path
 * @param {import('../page.js').ReadOptions} options
 * @param {(data: Reads[Path]) => Value | undefined} pick finds the object in the answer
 * @returns {() => Promise<Version<Value>>}
 */
/**
 * Returns the function that reads the current version of an object.
 *
 * @param {import('../page.js').Page} page
 * @param {keyof Reads} path
 * @param {import('../page.js').ReadOptions} options
 * @param {(data: unknown) => unknown} [pick]
 * @returns {() => Promise<Version<unknown>>}
 */
export function versionOf(page, path, options, pick = (data) => data) {
  return async () => {
    try {
      const { data, index } = await page.answer(path, options);
      const value = data === null ? undefined : pick(data);
      return { value, condition: { 'if-index': value === undefined ? 0 : index } };
    } catch (error) {
      if (!(error instanceof ApiError && error.isMissing)) throw error;
      return { value: undefined, condition: { 'if-index': 0 } };
    }
  };
}

/**
 * The object that a form edits, and what others have done to it in the meantime.
 *
 * @template {object} Value
 */
export class EditGuard {
  /** The last change of somebody else. @type {{ before: Value, after: Value | undefined, author: string } | undefined} */
  conflict;
  #read;
  #shownPart;
  /** The values of the writes that have got no answer. @type {unknown[]} */
  #unanswered = [];
  #difference = differenceView();
  #sides = cached((/** @type {Value[]} */ ...both) => both.map((value) => new TextEncoder().encode(textOf(this.#shownPart(value)))));

  /**
   * @param {Value} known as the form shows it
   * @param {() => Promise<Version<Value>>} read
   * @param {(value: Value) => object} [shownPart] changes of the rest are no conflict
   */
  constructor(known, read, shownPart = (value) => value) {
    this.known = known;
    this.#read = read;
    this.#shownPart = shownPart;
  }

  /** Reads the object. If it is not the known one, it becomes that, and the form stays open. */
  async check() {
    const { value, condition, author = '' } = await this.#read();
    if (value && this.#isKnown(value)) return { value, condition };

    this.conflict = { before: this.known, after: value, author };
    this.known = value ?? this.known;
    // `view` has the message.
    throw new FieldError('', '');
  }

  /**
   * Whether the object is as the form shows it, or as a write of the user has left it whose answer was lost.
   *
   * @param {Value} value
   */
  #isKnown(value) {
    const before = Object.fromEntries(contentOf(this.#shownPart(this.known)));
    const after = Object.fromEntries(contentOf(this.#shownPart(value)));
    return JSON.stringify(before) === JSON.stringify(after) || this.#unanswered.some((sent) => isChangedBy(before, after, sent));
  }

  /** @type {Write<Value>} */
  write = (send, wanted) => sendChecked(() => this.check(), send).catch((error) => {
    if (error instanceof ApiError && error.unanswered) this.#unanswered.push(wanted ?? error.unanswered.body);
    throw error;
  });

  /**
   * Describes the conflict, if there is one.
   *
   * @param {string} [effect] says what saving does now
   */
  view(effect = say.merged) {
    const { before, after, author = '' } = this.conflict ?? {};
    if (!before) return '';
    if (!after) return h('div.conflict', { key: 'conflict', role: 'alert' }, notice(say.deleted));

    const [seen = new Uint8Array(), stored = seen] = this.#sides(before, after);
    return h('div.conflict', { key: 'conflict', role: 'alert' },
      notice(say.changed(author), ' ', effect),
      this.#difference({ title: say.seen, bytes: seen }, { title: say.stored, bytes: stored }, 'yaml'));
  }
}

/**
 * Sends a write until its condition holds.
 *
 * @template Value, Result
 * @param {() => Promise<{ value: Value, condition: Condition }>} check fails if the write must not be made
 * @param {(current: Value, condition: Condition) => Promise<Result>} send
 */
export async function sendChecked(check, send) {
  let newer = {};
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const { value, condition } = await check();
    try {
      return await send(value, { ...condition, ...newer });
    } catch (error) {
      if (!(error instanceof ApiError) || !error.text.includes('has changed since it was read')) throw error;
      // The next read sees everything up to this index.
      const index = /current index is (\d+)/.exec(error.text)?.[1];
      if (index) newer = { 'if-index': index };
    }
  }
  throw new ApiError(409, say.busy);
}

/**
 * Creates an object, unless it exists.
 *
 * @param {() => Promise<Version<unknown>>} read
 * @param {FieldError} taken the error if it does
 * @param {object} wanted its name and its other fields
 * @param {(condition: Condition) => Promise<unknown>} send
 */
export async function createNew(read, taken, wanted, send) {
  const check = async () => {
    const version = await read();
    if (version.value !== undefined) throw taken;
    return version;
  };
  await once(wanted, {
    send: () => sendChecked(check, (_, condition) => send(condition)),
    find: async () => hasValues((await read()).value, wanted),
  });
}

/**
 * Fails unless something is still as the user has seen it. This is for what a write depends on, but cannot name in
 * a condition, such as the source of a copy.
 *
 * @param {unknown} shown
 * @param {unknown} current
 */
export function requireShown(shown, current) {
  if (JSON.stringify(shown) !== JSON.stringify(current)) throw new ApiError(409, say.outdated);
}

/**
 * @template Value
 * @typedef {object} EditOptions
 * @property {string} title
 * @property {(value: Value) => object} [shownPart] see `EditGuard`
 * @property {(form: import('./form.js').Form) => boolean} [isChanged] see `askForm`
 * @property {(form: import('./form.js').Form, known: Value) => Child} fields
 * @property {(values: Record<string, string>, write: Write<Value>, known: Value) => Promise<unknown>} submit
 */

/**
 * Shows the form for an existing object.
 *
 * @template {object} Value
 * @param {import('./form.js').DialogHost} page
 * @param {() => Promise<Version<Value>>} read
 * @param {EditOptions<Value>} options
 * @returns {Promise<boolean>} whether it was saved
 */
export async function askEdit(page, read, { title, shownPart, isChanged, fields, submit }) {
  const { value } = await read();
  if (!value) {
    toast(failure(new ApiError(404, ''), { isRetried: true }), { isError: true });
    return false;
  }

  const guard = new EditGuard(value, read, shownPart);
  return askForm(page, {
    title,
    action: () => (guard.conflict?.after ? say.saveMine : say.save),
    isChanged,
    fields: (form) => [fields(form, guard.known), guard.view()],
    submit: async (values) => {
      // The user learns of a conflict before any question about consequences.
      await guard.check();
      await submit(values, guard.write, guard.known);
    },
  });
}

/** @param {object} value */
function contentOf(value) {
  return Object.entries(value).filter(([name]) => !BOOKKEEPING.includes(name));
}

/**
 * Writes an object for reading. Texts keep their lines.
 *
 * @param {object} value
 */
function textOf(value) {
  const hidden = (/** @type {string} */ name, /** @type {unknown} */ part) => (part && SECRET.test(name) ? '••••••••' : part);
  return contentOf(value).map(([name, part]) => {
    const shown = hidden(name, part);
    const text = typeof shown === 'string' ? shown : JSON.stringify(shown ?? null, hidden, 2);
    return `${name}:${text.includes('\n') ? `\n${text}`.replaceAll('\n', '\n  ') : ` ${text}`}\n`;
  }).join('');
}
