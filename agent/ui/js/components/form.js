/**
 * Forms in dialogs.
 *
 *     await askForm(page, {
 *       title: say.create,
 *       action: say.create,
 *       fields: (form) => field(form, { name: 'key', label: say.key, required: true }),
 *       submit: ({ key }) => page.put('/v1/kv/', { name: key }),
 *     });
 *
 * The browser keeps what the user types, and `submit` gets it. If `submit` fails, the dialog stays
 * open and shows the error: next to its field for a `FieldError`, else above the buttons.
 */

import { ApiError } from '../api.js';
import { h } from '../dom.js';
import { once } from '../once.js';
import { explain } from '../text/errors.js';
import { say } from '../text/shell.js';
import { failure } from './state.js';

/** An input that cannot be accepted. */
export class FieldError extends Error {
  /**
   * @param {string} field name of the field
   * @param {string} text what is wrong
   */
  constructor(field, text) {
    super(text);
    this.field = field;
  }
}

/** @typedef {Pick<import('../page.js').Page, 'dialog'>} DialogHost */

/** The state of a form, which its fields show. */
export class Form {
  /** Why the last attempt to submit the form failed. */
  error = /** @type {unknown} */ (undefined);
  isBusy = false;
  /** The fields that the user has changed. @type {Set<string>} */
  touched = new Set();
  /** Whether the user has typed or ticked anything, also in a field without a name. */
  hasInput = false;
  /** The value that each field was last given. @type {Map<string, unknown>} */
  #given = new Map();

  /**
   * @param {(values: Record<string, string>) => Promise<unknown>} submit
   */
  constructor(submit) {
    this.submit = submit;
  }

  /**
   * Returns the value to give a field. It follows the stored object until the user changes the field.
   *
   * @template Value
   * @param {string} name
   * @param {Value} value
   */
  startValue(name, value) {
    if (!this.touched.has(name)) this.#given.set(name, value);
    return /** @type {Value} */ (this.#given.get(name));
  }

  /**
   * @param {HTMLFormElement} element
   * @returns {Promise<boolean>} whether it succeeded
   */
  async send(element) {
    if (this.isBusy) return false;
    this.error = undefined;
    this.isBusy = true;
    /** @type {Record<string, string>} */
    const values = {};
    for (const [name, value] of new FormData(element)) {
      // A password may begin or end with a space.
      if (typeof value === 'string') values[name] = name.endsWith('password') ? value : value.trim();
    }
    try {
      const empty = [...element.elements].find(isMissing);
      if (empty) throw new FieldError(empty.name, say.required);
      await this.submit(values);
      return true;
    } catch (error) {
      const { text, field: blamed = '' } = explain(error);
      const isOfField = error instanceof ApiError && element.elements.namedItem(blamed) !== null;
      this.error = isOfField ? new FieldError(blamed, text) : error;
      if (this.error instanceof FieldError) {
        const wrong = element.elements.namedItem(this.error.field);
        if (wrong instanceof HTMLElement) wrong.focus();
      }
      return false;
    } finally {
      this.isBusy = false;
    }
  }
}

/**
 * @param {Element} element
 * @returns {element is HTMLInputElement | HTMLTextAreaElement}
 */
function isMissing(element) {
  const isText = element instanceof HTMLInputElement || element instanceof HTMLTextAreaElement;
  return isText && element.ariaRequired === 'true' && element.value.trim() === '';
}

/**
 * Asks for values in a dialog. A form that changes an existing object uses `askEdit` (`edit.js`) instead.
 *
 * @param {DialogHost} page
 * @param {object} options
 * @param {string} options.title
 * @param {string | (() => string)} options.action text of the button that submits the form
 * @param {boolean} [options.isDangerous] whether the action destroys something
 * @param {(form: Form) => boolean} [options.isChanged] whether closing asks first. By default, it does once a field was changed
 * @param {(form: Form) => Child} options.fields
 * @param {(values: Record<string, string>) => Promise<unknown>} options.submit
 * @returns {Promise<boolean>} whether the form was submitted
 */
export async function askForm(page, { title, action, isDangerous = false, isChanged = isTouched, fields, submit }) {
  const form = new Form(submit);
  const isDone = await page.dialog(title, (/** @type {(isDone?: boolean) => void} */ close) => h('form', {
    'data-unsaved': isChanged(form),
    onsubmit: async (event) => {
      event.preventDefault();
      if (await form.send(event.currentTarget)) close(true);
    },
    oninput: ({ target }) => {
      const { name, type } = /** @type {HTMLInputElement} */ (target);
      if (name) form.touched.add(name);
      form.hasInput ||= type !== 'search';
    },
  },
  h('div.fields', fields(form)),
  form.error && !(form.error instanceof FieldError) ? failure(form.error) : '',
  h('footer.dialog-foot',
    h('button', { type: 'button', onclick: () => close() }, say.cancel),
    h(`button.${isDangerous ? 'danger' : 'primary'}`, { type: 'submit', 'aria-disabled': form.isBusy }, now(action)))));
  return isDone ?? false;
}

/** @param {Form} form */
export function isTouched({ hasInput }) {
  return hasInput;
}

/**
 * @template {Child} Text
 * @param {Text | (() => Text)} text
 */
function now(text) {
  return typeof text === 'function' ? text() : text;
}

/**
 * @typedef {object} FieldOptions
 * @property {string} name
 * @property {Child} label
 * @property {Child} [hint]
 * @property {string | number} [value] what the field contains at first
 * @property {boolean} [required]
 * @property {string} [type] as for `<input>`, or `textarea`
 * @property {string} [placeholder]
 * @property {string} [autocomplete] what the browser may fill in, such as `username`
 * @property {boolean} [isCode] whether the text is for machines, such as an address
 * @property {string} [class] `half` for a field that shares its line with another
 */

/**
 * A field for a text, with its label, hint and error.
 *
 * @param {Form} form
 * @param {FieldOptions} options
 */
export function field(form, options) {
  const { name, value = '', required = false, type = 'text', placeholder } = options;
  const isArea = type === 'textarea';
  return labelled(form, options, (described) => h(isArea ? 'textarea' : 'input', {
    ...described,
    name,
    value: form.startValue(name, value),
    placeholder,
    class: options.isCode && 'code',
    // Use a text field for numbers. A number field would hide invalid text from the form.
    type: isArea ? undefined : type.replace('number', 'text'),
    inputmode: type === 'number' ? 'numeric' : undefined,
    rows: isArea ? 3 : undefined,
    autocomplete: options.autocomplete ?? 'off',
    spellcheck: 'false',
    'aria-required': String(required),
  }));
}

/**
 * A field with a choice. Its `onchange` can store the choice, if other fields depend on it.
 *
 * @param {Form} form
 * @param {FieldOptions & { choices: Record<string, string>, onchange?: (value: string) => void }} options
 */
export function choice(form, options) {
  const { name, value, choices, onchange } = options;
  return labelled(form, options, (described) => h('select', {
    ...described,
    name,
    value: form.startValue(name, value),
    onchange: (event) => onchange?.(event.currentTarget.value),
  }, Object.entries(choices).map(([key, text]) => h('option', { key, value: key }, text))));
}

/**
 * A box to tick. The form's values have its name only if it is ticked.
 *
 * @param {{ name: string, label: Child, hint?: Child, isChecked?: boolean, form?: Form }} options with `form`, it shows its error
 */
export function checkbox({ name, label, hint, isChecked = false, form }) {
  const error = form && errorOf(form, name);
  return h('label.check', { key: name }, h('input', { type: 'checkbox', name, checked: isChecked }),
    h('span', label, h('span.hint', { class: error && 'error' }, error || hint)));
}

/**
 * @param {Form} form
 * @param {string} name
 */
function errorOf({ error }, name) {
  return error instanceof FieldError && error.field === name ? error.message : '';
}

/**
 * @param {Form} form
 * @param {FieldOptions} options
 * @param {(described: { id: string, 'aria-describedby': string, 'aria-invalid': string }) => Child} input
 */
function labelled(form, options, input) {
  const { name, label, hint } = options;
  const error = errorOf(form, name);
  const id = `field-${name}`;
  return h('div.field', { class: options.class, key: name },
    h('label', { for: id }, label),
    input({ id, 'aria-describedby': `${id}-text`, 'aria-invalid': String(error !== '') }),
    h('p', { id: `${id}-text`, class: error ? 'error' : 'hint' }, error || hint));
}

/**
 * Asks for the confirmation of an action. If the user repeats it after a lost answer, and its object is gone, it has worked.
 *
 * @param {DialogHost} page
 * @param {object} options
 * @param {string} options.title
 * @param {Child | (() => Child)} options.text what the action does
 * @param {Child | (() => Child)} [options.also] what else it changes, as `notice`s
 * @param {string | (() => string)} options.action text of the button
 * @param {string} [options.typed] a name that the user must type, if the action destroys much
 * @param {() => Promise<unknown>} options.run
 * @returns {Promise<boolean>} whether the action was carried out
 */
export function confirm(page, { title, text, also, action, typed, run }) {
  return askForm(page, {
    title,
    action,
    isDangerous: true,
    isChanged: () => false,
    fields: (form) => [
      h('p', now(text)),
      h('div.consequences', now(also)),
      typed !== undefined && field(form, { name: 'typed', label: say.typeName(typed), isCode: true }),
    ],
    submit: async (values) => {
      if (typed !== undefined && values.typed !== typed.trim()) throw new FieldError('typed', say.notTheName);
      await once(title, { send: run, find: async (_, refusal) => refusal instanceof ApiError && refusal.isMissing });
    },
  });
}
