/** Creates a file. It begins as a draft, so clients get nothing until it is published. */

import { navigate } from '../../address.js';
import { FORMATS } from '../../code/format.js';
import { FieldError, askForm, checkbox, choice, field } from '../../components/form.js';
import { icon } from '../../components/icon.js';
import { permitted } from '../../components/permitted.js';
import { h } from '../../dom.js';
import { say } from '../../text/appconfig.js';
import { say as code } from '../../text/code.js';
import { fileLink } from './address.js';
import { about, currentOf, explained, readFile, readRelease } from './store.js';

/** @typedef {import('../../page.js').Page} Page */

/**
 * @param {Page} page
 * @param {string} app empty if the user chooses it
 */
export function newFileButton(page, app) {
  const mays = ['appconfig', 'appconfig_draft'].map((resource) => page.may(resource, app && `${app}/`, 'write-some'));
  return permitted(mays[0] || mays[1], 'appconfig_draft:write',
    h('button.primary', { type: 'button', onclick: () => createFile(page, app) }, icon('plus'), say.newFile));
}

/**
 * @param {Page} page
 * @param {string} app
 */
function createFile(page, app) {
  const formats = () => Object.fromEntries(FORMATS.map((format) => [format, code.formatName(format)]));
  return askForm(page, {
    title: say.newFile,
    action: say.create,
    fields: (form) => [
      !app && field(form, { name: 'app', label: say.app, placeholder: 'shop', hint: say.appHint, required: true, isCode: true }),
      field(form, { name: 'name', label: say.name, placeholder: 'application.yml', required: true, isCode: true }),
      choice(form, { name: 'format', label: code.format, value: '', choices: { '': say.byExtension, ...formats() }, class: 'half' }),
      field(form, { name: 'variant', label: say.variant, hint: say.variantHint, isCode: true, class: 'half' }),
      checkbox({ name: 'secret', label: say.makeSecret, hint: say.secretHint }),
    ],
    submit: ({ app: App = app, name: Name = '', variant: Variant, format, secret }) => {
      if (!/^[\w.:@-]+$/.test(App)) throw new FieldError('app', say.appHint);
      return begin(page, { App, Name, Variant }, 'name', { format: format || undefined, secret: secret ? true : undefined }, new Blob());
    },
  });
}

/**
 * Creates a variant of a file, with its current content.
 *
 * @param {Page} page
 * @param {AppFile} file
 */
export function createVariant(page, file) {
  return askForm(page, {
    title: say.newVariant,
    action: say.create,
    fields: (form) => [h('p', say.newVariantText), field(form, { name: 'variant', label: say.variant, required: true, isCode: true })],
    submit: async ({ variant: Variant }) => {
      const { bytes } = await readRelease(page, file, currentOf(file));
      await begin(page, { ...file, Variant }, 'variant', { format: file.Format, secret: file.Secret || undefined }, new Blob([bytes]));
    },
  });
}

/**
 * Saves the first draft, and opens it.
 *
 * @param {Page} page
 * @param {FileName} file
 * @param {string} blamed the field that shows the error if the file exists
 * @param {import('../../api.js').Options['query']} query
 * @param {Blob} body
 */
async function begin(page, file, blamed, query, body) {
  const known = await readFile(page, file);
  if (known && (known.Draft > 0 || currentOf(known) > 0)) throw new FieldError(blamed, say.exists);
  await explained(page.put('/v1/appconfig/draft/', { ...about(file, { ...query, cas: 0 }), body }));
  navigate(fileLink(page, file));
}
