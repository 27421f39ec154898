/** Creates or changes a grey rule: which clients it selects, and which content they get. */

import { ApiError } from '../../../api.js';
import { encode } from '../../../code/bytes.js';
import { bytesOf, contentOf } from '../../../code/content.js';
import { contentField } from '../../../code/field.js';
import { FieldError, askForm, checkbox, field } from '../../../components/form.js';
import { icon } from '../../../components/icon.js';
import { h } from '../../../dom.js';
import { addressesOf, itemsOf } from '../../../lists.js';
import { say } from '../../../text/appconfig.js';
import { say as grey } from '../../../text/grey.js';
import { about, explained, readNewest, readRelease } from '../store.js';
import { pickClients } from './client-picker.js';
import { Edit } from './edits.js';

/** An example for each part of a condition. */
const EXAMPLES = { Percent: '5', Labels: 'canary=true, zone=a|b', Addresses: '10.1.0.0/16', Apps: 'checkout', Nodes: 'web-1' };
const PARTS = /** @type {(keyof GreyCondition)[]} */ (Object.keys(EXAMPLES));

/**
 * Returns the parts of a condition as the form shows them.
 *
 * @param {GreyCondition} condition
 * @returns {Record<keyof GreyCondition, string>}
 */
export function textsOf({ Percent, Labels = {}, Addresses = [], Apps = [], Nodes = [] }) {
  return {
    Percent: String(Percent ?? ''),
    Labels: Object.entries(Labels).map(([label, values]) => `${label}=${values.join('|')}`).join(', '),
    Addresses: Addresses.join(', '),
    Apps: Apps.join(', '),
    Nodes: Nodes.join(', '),
  };
}

/**
 * @param {import('../file.js').FileContext} context
 * @param {AppFile} file
 * @param {GreyRule} [rule] the rule to change
 */
export async function askRule(context, file, rule) {
  const { page, cover } = context;
  // A new rule begins with what the editor shows.
  const first = cover(file) ? undefined
    : rule ? await readRelease(page, file, rule.Release) : (new Edit(context).version ?? await readNewest(page, file)).content;
  let content = first;
  let conditions = (rule?.Match ?? [{}]).map((known, id) => ({ id, known }));
  let lastId = conditions.length;
  let hasProblems = false;
  const editor = contentField(page);

  /** @param {number} id of the condition */
  const pickButton = (id) => h('button.quiet.link', {
    type: 'button',
    onclick: ({ currentTarget }) => pickClients(context, /** @type {HTMLInputElement} */ (currentTarget.form?.elements.namedItem(`Addresses-${id}`))),
  }, `${grey.pick}…`);

  /**
   * @param {import('../../../components/form.js').Form} form
   * @param {typeof conditions[number]} condition
   * @param {number} position
   */
  const conditionFields = (form, { id, known }, position) => h('fieldset.condition', { key: id },
    h('legend', position === 0 ? grey.firstCondition : grey.otherCondition),
    PARTS.map((part) => field(form, {
      name: `${part}-${id}`, label: grey[part], value: textsOf(known)[part], placeholder: grey.example(EXAMPLES[part]), isCode: true, hint: part === 'Addresses' && pickButton(id),
    })),
    conditions.length > 1 && h('button.quiet.square', {
      type: 'button', 'aria-label': grey.removeCondition, title: grey.removeCondition, onclick: () => (conditions = conditions.filter((one) => one.id !== id)),
    }, icon('close')));

  await askForm(page, {
    title: rule ? grey.changeTitle(rule.ID) : grey.create,
    action: rule ? say.save : grey.start,
    fields: (form) => [
      h('div.conditions',
        conditions.map((condition, i) => conditionFields(form, condition, i)),
        h('button.quiet.link', { key: 'add', type: 'button', onclick: () => conditions.push({ id: lastId += 1, known: {} }) }, icon('plus'), grey.addCondition)),
      content && h('div.editor', editor({
        content,
        format: file.Format,
        label: grey.content,
        start: h('strong', grey.content),
        onchange: {
          text: (text) => (content &&= { ...content, text }),
          file: async (chosen) => (content = contentOf(new Uint8Array(await chosen.arrayBuffer()))),
        },
      })),
      field(form, { name: 'comment', label: say.comment, value: rule?.Comment ?? '', class: 'half' }),
      field(form, { name: 'priority', label: grey.priority, value: rule?.Priority ?? 0, hint: grey.priorityHint, type: 'number', class: 'half' }),
      hasProblems && checkbox({ name: 'force', label: say.force }),
    ],
    submit: async (values) => {
      const Priority = Number(values.priority);
      if (!Number.isInteger(Priority)) throw new FieldError('priority', say.notANumber);
      const Match = conditions.map(({ id, known }) => conditionOf(values, id, known));
      const ContentBase64 = content && (!rule || content !== first) ? encode(bytesOf(content)) : undefined;
      const body = { Match, Priority, Comment: values.comment ?? '', ContentBase64 };
      try {
        await explained(page.put('/v1/appconfig/grey/', { ...about(file, { rule: rule?.ID, force: values.force ? true : undefined }), body }));
      } catch (error) {
        hasProblems ||= error instanceof ApiError && error.status === 422;
        throw error;
      }
    },
  });
  page.refresh();
}

/**
 * Reads a condition from the form.
 *
 * @param {Record<string, string>} values
 * @param {number} id
 * @param {GreyCondition} known its unchanged parts are kept, because their values may contain commas
 * @returns {GreyCondition}
 */
function conditionOf(values, id, known) {
  const parts = PARTS.flatMap((part) => {
    const name = `${part}-${id}`;
    const text = values[name] ?? '';
    if (text === '') return [];
    return [[part, text === textsOf(known)[part] ? known[part] : partOf(part, name, text)]];
  });
  if (parts.length === 0) throw new FieldError(`Percent-${id}`, grey.emptyCondition);
  return Object.fromEntries(parts);
}

/**
 * @param {keyof GreyCondition} part
 * @param {string} name of its field
 * @param {string} text
 */
function partOf(part, name, text) {
  if (part === 'Percent') {
    const percent = Number(text.normalize('NFKC').replace(/\s*%$/, ''));
    if (!(percent >= 0 && percent <= 100)) throw new FieldError(name, grey.percentRange);
    return percent;
  }
  if (part === 'Addresses') return addressesOf(text);
  if (part !== 'Labels') return itemsOf(text);
  /** @type {Map<string, string[]>} */
  const labels = new Map();
  for (const item of itemsOf(text)) {
    const [, label, allowed] = /^([^=]+?)\s*=(.+)$/.exec(item) ?? [];
    if (!label || !allowed) throw new FieldError(name, grey.labelsForm);
    labels.set(label, [...labels.get(label) ?? [], ...itemsOf(allowed, '|')]);
  }
  return Object.fromEntries(labels);
}
