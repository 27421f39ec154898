/** A properties file as a table. The agent reads and changes the content, so that all other lines keep their bytes. */

import { asked } from '../../../asked.js';
import { decode, encode } from '../../../code/bytes.js';
import { fileContentOf, formOf, isEditable, readableBytes } from '../../../code/content.js';
import { FieldError, askForm, checkbox, field } from '../../../components/form.js';
import { icon } from '../../../components/icon.js';
import { matcher, search } from '../../../components/search.js';
import { empty, notice, whenAnswered } from '../../../components/state.js';
import { table } from '../../../components/table.js';
import { cached, h } from '../../../dom.js';
import { compareNames } from '../../../i18n.js';
import { say } from '../../../text/appconfig.js';
import { say as code } from '../../../text/code.js';
import { currentOf, explained, readRelease } from '../store.js';

/** @typedef {import('../../../code/content.js').Content} Content */
/** @typedef {Property & { from?: string, change?: keyof typeof CHANGES }} PropertyRow `from` is the app of the public file that has the key */

/** The class of the mark for each way in which a row differs from the current release. */
const CHANGES = { keyAdded: 'passing', keyChanged: 'warning' };

/**
 * @typedef {object} TableOptions
 * @property {AppFile} file
 * @property {Content} content
 * @property {Child} start what the line above the table begins with
 * @property {((content: Content) => void) | undefined} onchange without it, nothing can be changed
 */

/**
 * Prepares the table.
 *
 * @param {import('../file.js').FileContext} context
 * @returns {(options: TableOptions) => Child}
 */
export function propertiesTable({ page, name, linked }) {
  /** @type {TableOptions} */
  let shown;
  /** @type {PropertyRow[]} */
  let all = [];

  const send = (/** @type {Content} */ content, /** @type {PropertyChange[]} */ Changes = []) =>
    explained(page.post('/v1/appconfig/properties', { body: { ContentBase64: encode(readableBytes(content)), Changes } }));
  const own = asked(page, async (/** @type {Content} */ content) => (await send(content)).Properties);
  const released = asked(page, async (/** @type {number} */ release) => (await send(await readRelease(page, name, release))).Properties);
  const inherited = asked(page, async (/** @type {AppFile | undefined} */ file) => {
    if (!file || file.Secret) return [];
    return (await send(await readRelease(page, file, file.Release))).Properties.map((property) => ({ ...property, from: file.App }));
  });

  /**
   * @param {TableOptions} options as they were when the user began the change
   * @param {PropertyChange} change
   */
  async function apply({ content, onchange }, change) {
    const { ContentBase64 = '' } = await send(content, [change]);
    onchange?.(fileContentOf(decode(ContentBase64)));
  }

  /** @param {PropertyRow} [row] */
  function edit(row) {
    const options = shown;
    // Forms trim their values, but the spaces at the ends of a property count.
    let Value = row?.Value ?? '';
    const comment = row?.from ? '' : row?.Comment ?? '';
    const type = /[\r\n]/.test(Value) || Value.length > 60 ? 'textarea' : 'text';
    return askForm(page, {
      title: row ? (row.from ? say.overrideKey : say.changeKey)(row.Key) : say.addKey,
      action: say.keepChange,
      fields: (form) => [
        !row && field(form, { name: 'key', label: say.key, required: true, isCode: true }),
        h('div', { key: 'value', oninput: ({ target }) => (Value = /** @type {HTMLInputElement} */ (target).value) },
          field(form, { name: 'value', label: say.value, value: row?.Value ?? '', type, isCode: true })),
        field(form, { name: 'comment', label: say.comment, value: comment }),
      ],
      submit: ({ key: Key = row?.Key ?? '', comment: typed }) => {
        if (!row && all.some((other) => other.Key === Key && !other.from)) throw new FieldError('key', say.keyExists);
        return apply(options, { Key, Value, Comment: typed === comment ? undefined : typed });
      },
    });
  }

  /** @param {PropertyRow} row */
  function remove({ Key, Comment }) {
    const options = shown;
    return askForm(page, {
      title: say.removeTitle(Key),
      action: say.remove,
      isDangerous: true,
      fields: () => [h('p', say.removeKeyText), Comment && checkbox({ name: 'comment', label: say.removeComment, hint: `# ${Comment}` })],
      submit: ({ comment }) => apply(options, { Key, Value: null, Comment: comment && '' }),
    });
  }

  const rows = table(page, {
    label: () => say.asTable,
    key: (/** @type {PropertyRow} */ { Key }) => Key,
    href: ({ Key }) => page.linkTo({ q: Key }),
    onopen: (row) => (shown.onchange ? edit(row) : page.dialog(row.Key, () => h('pre.property', row.Value))),
    sort: '',
    columns: [
      { name: 'key', title: () => say.key, width: 'minmax(0, 3fr)', cell: ({ Key }) => h('code.property-key', { title: Key }, Key), compare: (a, b) => compareNames(a.Key, b.Key) },
      { name: 'value', title: () => say.value, width: 'minmax(0, 3fr)', cell: valueCell, narrow: 'below' },
      { name: 'comment', title: () => say.comment, width: 'minmax(0, 2fr)', cell: ({ Comment }) => h('span.muted', Comment), narrow: 'hidden' },
    ],
    actions: (row) => shown.onchange && !row.from && h('button.quiet.square', {
      type: 'button', 'aria-label': say.removeTitle(row.Key), title: say.remove, onclick: () => remove(row),
    }, icon('close')),
  });

  const joined = cached((/** @type {Property[]} */ first, /** @type {Property[] | undefined} */ before, /** @type {PropertyRow[] | undefined} */ others) => {
    const keys = new Set(first.map(({ Key }) => Key));
    return [...before ? marked(first, before) : first, ...others?.filter(({ Key }) => !keys.has(Key)) ?? []];
  });
  const removedKeys = cached((/** @type {Property[]} */ now, /** @type {Property[] | undefined} */ before) => {
    const keys = new Set(now.map(({ Key }) => Key));
    return (before ?? []).map(({ Key }) => Key).filter((key) => !keys.has(key));
  });
  const found = cached((/** @type {PropertyRow[]} */ list, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return list.filter(({ Key, Value, Comment }) => matches(Key, Value, Comment));
  });

  return (options) => {
    const isTypable = isEditable(options.content, 'properties');
    shown = isTypable ? options : { ...options, onchange: undefined };
    const { latest, error } = own(options.content);
    return [
      h('div.value-line', options.start, options.content.isSecret && h('span.tag', say.secretMark)),
      !isTypable && notice(formOf(options.content), ' · ', code.onlyShown),
      whenAnswered({ data: latest, error }, (properties) => {
        const before = released(currentOf(options.file)).data;
        all = joined(properties, before, inherited(linked()).data);
        const removed = removedKeys(properties, before);
        const matching = found(all, page.state('q'));
        return h('div.properties',
          h('div.filters', search(page, say.searchKeys),
            shown.onchange && h('div.actions', h('button', { type: 'button', onclick: () => edit() }, icon('plus'), say.addKey))),
          removed.length > 0 && h('p.removed-keys', h('span.tag.critical', say.keyRemoved), ' ', h('code', removed.join(', '))),
          matching.length > 0 ? rows(matching) : empty(all.length > 0 ? say.noMatches : say.noKeys));
      }),
    ];
  };
}

/**
 * Marks the keys that are new or have another value than in the current release.
 *
 * @param {Property[]} now
 * @param {Property[]} before
 * @returns {PropertyRow[]}
 */
function marked(now, before) {
  const values = new Map(before.map(({ Key, Value }) => [Key, Value]));
  return now.map((row) => {
    if (values.get(row.Key) === row.Value) return row;
    return { ...row, change: values.has(row.Key) ? 'keyChanged' : 'keyAdded' };
  });
}

/** @param {PropertyRow} row */
function valueCell({ Value, from, change }) {
  return [from && h('span.tag.passing', say.from(from)), h('code', Value), change && h('span.tag.key-change', { class: CHANGES[change] }, say[change])];
}
