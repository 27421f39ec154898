/** Creates a file. Unless it is public, it begins as a draft, so clients get nothing until it is published. */

import { navigate } from '../../address.js';
import { FORMATS } from '../../code/format.js';
import { FieldError, askForm, checkbox, choice, field } from '../../components/form.js';
import { icon } from '../../components/icon.js';
import { permitted } from '../../components/permitted.js';
import { empty, notice } from '../../components/state.js';
import { h } from '../../dom.js';
import { once } from '../../once.js';
import { say } from '../../text/appconfig.js';
import { say as code } from '../../text/code.js';
import { fileLink, pathOf, withFile } from './address.js';
import { OWN_FILE, publicFiles } from './file/public.js';
import { about, askMayReveal, currentOf, explained, mayCreate, readFile, readRelease, saveDraft } from './store.js';

/** @typedef {import('../../page.js').Page} Page */

/**
 * @param {Page} page
 * @param {string} app empty if the user chooses it
 */
export function newFileButton(page, app) {
  return permitted(mayCreate(page, app), 'appconfig_draft:write',
    h('button.primary', { type: 'button', onclick: () => createFile(page, app) }, icon('plus'), say.newFile));
}

/**
 * @param {Page} page
 * @param {string} app
 */
export function linkButton(page, app) {
  return mayCreate(page, app) && h('button', { type: 'button', onclick: () => linkFile(page, app) }, `${say.link}…`);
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
      checkbox({ name: 'secret', label: say.makeSecret, hint: say.secretHint, form }),
      checkbox({ name: 'public', label: say.makePublic, hint: say.publicHint }),
    ],
    submit: async ({ app: App = app, name: Name = '', variant: Variant, format, secret, public: isPublic }) => {
      if (!/^[\w.:@-]+$/.test(App)) throw new FieldError('app', say.appHint);
      const [file, query] = [{ App, Name, Variant }, { format: format || undefined, secret: secret ? true : undefined }];
      if (secret && !await askMayReveal(page, file)) throw new FieldError('secret', say.cannotWriteSecret);
      return isPublic ? beginPublic(page, file, query) : begin(page, file, 'name', query, new Uint8Array());
    },
  });
}

/**
 * Creates the file in which an app replaces values of a public file.
 *
 * @param {Page} page
 * @param {string} App
 */
async function linkFile(page, App) {
  const { files, isCut } = await publicFiles(page, App);
  if (files.length === 0) return page.dialog(say.link, () => empty(say.noPublicFiles, say.noPublicFilesText));
  const choices = Object.fromEntries(files.map((file) => [pathOf(file), pathOf(file)]));
  return askForm(page, {
    title: say.link,
    action: say.create,
    fields: (form) => [h('p', say.linkText), isCut && notice(say.morePublicFiles), choice(form, { name: 'file', label: say.publicFile, value: Object.keys(choices)[0] ?? '', choices })],
    submit: async (values) => {
      const chosen = files.find((file) => pathOf(file) === values.file);
      const file = chosen && await readFile(page, chosen);
      if (!file) throw new FieldError('file', say.changedMeanwhile);
      // Only properties are merged key by key. A file of another format replaces the whole content.
      const isMerged = file.Format === 'properties';
      const { bytes } = await readRelease(page, file, isMerged ? 0 : currentOf(file));
      await begin(page, { App, Name: file.Name }, 'file', { format: file.Format, secret: file.Secret || undefined }, bytes, isMerged ? { view: 'table' } : undefined);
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
    title: withFile(say.newVariant, file),
    action: say.create,
    fields: (form) => [h('p', say.newVariantText), field(form, { name: 'variant', label: say.variant, required: true, isCode: true })],
    submit: async ({ variant: Variant }) => {
      const { bytes } = await readRelease(page, file, currentOf(file));
      await begin(page, { ...file, Variant }, 'variant', { format: file.Format, secret: file.Secret || undefined }, bytes);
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
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {Record<string, string>} [state] of the file's page
 */
async function begin(page, file, blamed, query, bytes, state) {
  await saveDraft(page, file, { ...query, cas: 0 }, bytes, () => requireNew(page, file, blamed));
  navigate(fileLink(page, file, state));
}

/**
 * Publishes an empty public file, and opens it. A draft cannot be public.
 *
 * @param {Page} page
 * @param {FileName} file
 * @param {import('../../api.js').Options['query']} query
 */
async function beginPublic(page, file, query) {
  if (file.Name.toLowerCase() === OWN_FILE) throw new FieldError('name', say.neverPublic);

  const request = about(file, { ...query, cas: 0, public: true, force: true });
  await once(request, {
    send: async () => {
      await requireNew(page, file, 'name');
      const { files: [other] } = await publicFiles(page, file.App, file.Name);
      if (other) throw new FieldError('name', say.publicExists(other.App));
      await explained(page.put('/v1/appconfig/file/', { ...request, body: new Blob() }));
      return true;
    },
    find: async () => {
      const found = await readFile(page, file);
      return found?.Public && currentOf(found) > 0;
    },
  });
  navigate(fileLink(page, file));
}

/**
 * @param {Page} page
 * @param {FileName} file
 * @param {string} blamed
 */
async function requireNew(page, file, blamed) {
  const known = await readFile(page, file);
  if (known && (known.Draft > 0 || currentOf(known) > 0)) throw new FieldError(blamed, say.exists);
}
