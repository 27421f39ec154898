/** Fields for tags, weights and metadata, which forms for instances have in common. */

import { FieldError, field } from '../../components/form.js';
import { say } from '../../text/services.js';

const PORT_MAX = 65_535;

/** @typedef {Pick<NodeService, 'Tags' | 'Weights' | 'Meta'>} Labels */

/** @type {Labels} */
export const noLabels = { Tags: [], Weights: { Passing: 1, Warning: 1 }, Meta: {} };

/**
 * @param {import('../../components/form.js').Form} form
 * @param {Labels} current what the fields contain at first
 */
export function labelFields(form, current) {
  const { Passing, Warning } = current.Weights;
  return [
    field(form, { name: 'tags', label: say.tags, type: 'textarea', value: tagText(current), hint: say.tagsHint, isCode: true, class: 'half' }),
    field(form, { name: 'meta', label: say.metadata, type: 'textarea', value: metaText(current), hint: say.metadataHint, isCode: true, class: 'half' }),
    field(form, { name: 'passing', label: say.weightPassing, type: 'number', value: Passing, hint: say.weightHint, class: 'half' }),
    field(form, { name: 'warning', label: say.weightWarning, type: 'number', value: Warning, class: 'half' }),
  ];
}

/**
 * Returns what the user has typed. Texts that are still the same keep their original values, which
 * may contain line breaks.
 *
 * @param {Record<string, string>} values
 * @param {Labels} current
 * @returns {Labels}
 */
export function readLabels({ tags = '', meta = '', passing = '', warning = '' }, current) {
  return {
    Tags: tags === tagText(current) ? current.Tags : lines(tags),
    Meta: readMeta(meta, current),
    Weights: {
      Passing: readNumber('passing', passing, 1, say.weightRange),
      Warning: readNumber('warning', warning, 0, say.weightRange),
    },
  };
}

/** @param {Labels} labels */
function tagText({ Tags }) {
  return Tags.join('\n');
}

/**
 * @param {string} text
 * @param {Pick<Labels, 'Meta'>} current
 */
export function readMeta(text, current) {
  return text === metaText(current) ? current.Meta : Object.fromEntries(lines(text).map(pair));
}

/** @param {Pick<Labels, 'Meta'>} labels */
export function metaText({ Meta }) {
  return Object.entries(Meta ?? {}).map(([key, value]) => `${key}=${value}`).join('\n');
}

/** @param {string} text */
function lines(text) {
  return text.split('\n').map((line) => line.trim()).filter(Boolean);
}

/**
 * @param {string} line
 * @returns {[string, string]}
 */
function pair(line) {
  const at = line.indexOf('=');
  if (at < 1) throw new FieldError('meta', say.metadataWrong(line));
  return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
}

/**
 * Returns the number in a field.
 *
 * @param {string} name
 * @param {string} text
 * @param {number} least
 * @param {string} wrong says which numbers are allowed
 */
export function readNumber(name, text, least, wrong) {
  const number = Number(text);
  if (text === '' || !Number.isInteger(number) || number < least || number > PORT_MAX) {
    throw new FieldError(name, wrong);
  }
  return number;
}
