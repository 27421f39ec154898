/** Compares the files of an app in two namespaces, and copies a file or some keys from one to the other as a draft. */

import { asked, followed } from '../../asked.js';
import { isEditable } from '../../code/content.js';
import { differenceView } from '../../code/views.js';
import { askForm } from '../../components/form.js';
import { heading, subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { empty, notice, whenAnswered } from '../../components/state.js';
import { table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { namespaceNames, namespaceTitle } from '../../namespaces.js';
import { isOffered } from '../../rights.js';
import { say } from '../../text/appconfig.js';
import { say as common } from '../../text/shell.js';
import { say as transfer } from '../../text/transfer.js';
import { labelOf } from './address.js';
import { secretCover } from './labels.js';
import { about, currentOf, readRelease } from './store.js';
import { saveCopy } from './transfer/drafts.js';
import { copyKeys } from './transfer/keys.js';

/**
 * A file with its descriptions in both namespaces. One is missing if clients do not get the file there.
 *
 * @typedef {object} FilePair
 * @property {string} key
 * @property {AppFile} file
 * @property {AppFile | undefined} here
 * @property {AppFile | undefined} there
 * @property {typeof STATES[number]} state
 */

/** In the order of the list. The hashes of secret files differ between namespaces even if the contents do not. */
const STATES = /** @type {const} */ (['differs', 'onlyHere', 'onlyThere', 'encrypted', 'equal']);

/** @param {import('../../page.js').Page} page */
export default function compare(page) {
  const here = page.namespace;
  const others = () => namespaceNames().filter((name) => name !== here && isOffered(name));
  const other = () => page.state('with') || (others()[0] ?? here);
  const difference = differenceView();
  /** The file whose secret contents are shown, with its app and the other namespace. */
  let revealed = '';

  const appsOf = followed(page, async (/** @type {string} */ there) => {
    const lists = await Promise.all([here, there].map((ns) => page.get('/v1/appconfig/apps', { query: { ns, stale: true } })));
    return [...new Set(lists.flat().map(({ Name }) => Name))].sort(compareNames);
  });
  const pairsOf = followed(page, async (/** @type {string} */ there, /** @type {string} */ name) => {
    const [ours = [], theirs = []] = await Promise.all([here, there].map((ns) => page.get('/v1/appconfig/files/', { name, query: { ns, stale: true } })));
    return paired(ours, theirs);
  });
  const contentsOf = asked(page, (/** @type {FilePair} */ pair) => Promise.all([
    readRelease(page, pair.file, pair.there?.Release ?? 0, other()),
    readRelease(page, pair.file, pair.here?.Release ?? 0, here),
  ]));

  const stateText = (/** @type {FilePair} */ { state }) => (state === 'onlyHere' || state === 'onlyThere'
    ? h('span.maintenance', say.onlyIn(namespaceTitle(state === 'onlyHere' ? here : other())))
    : h('span', { class: state === 'differs' ? 'warning' : 'muted' }, say[state]));
  const rows = table(page, {
    label: () => say.files,
    key: (/** @type {FilePair} */ { key }) => key,
    href: ({ key }) => page.linkTo({ file: key }),
    sort: 'state',
    columns: [
      { name: 'name', title: () => say.file, width: 'minmax(0, 3fr)', cell: ({ file }) => labelOf(file), compare: (a, b) => compareNames(a.file.Name, b.file.Name) },
      { name: 'state', title: () => say.result, width: 'minmax(0, 2fr)', cell: stateText, compare: (a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state), narrow: 'below' },
    ],
  });
  const chosen = cached((/** @type {FilePair[]} */ all, /** @type {string} */ wanted) => all.find(({ key }) => key === wanted));

  /**
   * @param {import('./transfer/drafts.js').ShownCopy} shown
   * @param {Uint8Array<ArrayBuffer>} bytes
   */
  function copy(shown, bytes) {
    const { file, target, ns } = shown;
    return askForm({ dialog: (title, view) => page.dialog(title, view, ns) }, {
      title: say.copyTo(namespaceTitle(ns)),
      action: say.saveDraft,
      fields: () => [h('p', say.copyText(labelOf(file), namespaceTitle(ns))), file.Secret && !target?.Secret && notice(say.becomesSecret)],
      submit: () => saveCopy(page, shown, bytes),
    });
  }

  /** @param {FilePair} pair */
  function details(pair) {
    const { file, here: ours, there: theirs } = pair;
    const id = JSON.stringify([other(), file.App, pair.key]);
    const isCovered = (ours?.Secret || theirs?.Secret) && revealed !== id;
    const contents = isCovered ? undefined : contentsOf(pair);
    const [old, content] = contents?.data ?? [];
    const shown = { file, target: theirs, ns: other() };
    const mayCopy = ['appconfig', 'appconfig_draft'].some((resource) => page.may(resource, about(file).name, 'write', other()));
    const title = (/** @type {string} */ ns, /** @type {AppFile | undefined} */ one) => `${ns} · ${one ? say.release(one.Release) : say.noFile}`;
    return [
      h('a.back', { href: page.linkTo({ file: '' }) }, icon('back'), say.files),
      subheading(labelOf(file), '', ours && old && content && pair.state !== 'equal' && mayCopy && [
        [ours, theirs ?? ours].every(({ Format }) => Format === 'properties') && isEditable(old, 'properties')
          && h('button', { type: 'button', onclick: () => copyKeys(page, shown, content, old) }, `${transfer.copyKeys}…`),
        h('button', { type: 'button', onclick: () => copy(shown, content.bytes) }, `${say.copyTo(namespaceTitle(other()))}…`),
      ]),
      contents
        ? whenAnswered(contents, ([a, b]) => difference({ title: title(namespaceTitle(other()), theirs), bytes: a.bytes }, { title: title(namespaceTitle(here), ours), bytes: b.bytes }, file.Format))
        : secretCover(true, () => (revealed = id)),
    ];
  }

  /** @param {FilePair[]} all */
  function result(all) {
    if (all.length === 0) return empty(say.noFiles);
    const pair = chosen(all, page.state('file'));
    return h('div.split.wide-details', { class: pair && 'has-choice' },
      h('section.split-list', rows(all, pair?.key)),
      h('section.split-details', pair ? details(pair) : h('p.muted', say.chooseFile)));
  }

  /**
   * @param {string} name in the address
   * @param {string} label
   * @param {string} value
   * @param {string[]} values
   */
  const select = (name, label, value, values) => h('label.inline', label,
    h('select', { value, onchange: (event) => page.setState({ [name]: event.currentTarget.value, file: '' }) },
      [...new Set([...values, value])].map((one) => h('option', { key: one, value: one }, name === 'with' ? namespaceTitle(one) : one))));

  return () => {
    const apps = appsOf(other());
    const app = page.state('app') || (apps.data?.[0] ?? '');
    return [
      heading(page, { title: say.compareNamespaces, parents: [{ title: common.appconfig, href: page.link('appconfig') }] }),
      h('div.filters',
        select('with', say.compareWith(namespaceTitle(here)), other(), others()),
        app && select('app', say.app, app, apps.latest ?? [])),
      whenAnswered(apps, () => (app ? whenAnswered(pairsOf(other(), app), result) : empty(say.noApps))),
    ];
  };
}

/**
 * @param {AppFile[]} ours
 * @param {AppFile[]} theirs
 * @returns {FilePair[]}
 */
function paired(ours, theirs) {
  const byKey = (/** @type {AppFile[]} */ files) =>
    new Map(files.filter((file) => currentOf(file) > 0).map((file) => [`${file.Variant ?? ''}/${file.Name}`, file]));
  const [first, second] = [byKey(ours), byKey(theirs)];
  return [...new Map([...second, ...first])].map(([key, file]) => {
    const [here, there] = [first.get(key), second.get(key)];
    const both = here?.Secret || there?.Secret ? 'encrypted' : here?.Hash === there?.Hash ? 'equal' : 'differs';
    return { key, file, here, there, state: !there ? 'onlyHere' : !here ? 'onlyThere' : both };
  });
}
