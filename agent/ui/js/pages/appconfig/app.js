/** One app: its files, its tags, and how its files are stored. */

import { asked } from '../../asked.js';
import { heading } from '../../components/heading.js';
import { matcher, search } from '../../components/search.js';
import { empty, emptyList, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { tabs } from '../../components/tabs.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { isMember } from '../../rights.js';
import { say } from '../../text/appconfig.js';
import { say as code } from '../../text/code.js';
import { say as common } from '../../text/shell.js';
import { fileLink, labelOf } from './address.js';
import { byline, compareButton, marksOf } from './labels.js';
import { linkButton, newFileButton } from './new-file.js';
import { appSettings } from './settings.js';
import { currentOf, readDraft } from './store.js';
import { appTags } from './tags.js';
import { transferMenu } from './transfer/actions.js';

/** Number of drafts for which the list asks whether they are secret. Each takes a request. */
const MARKED_DRAFTS_MAX = 100;

/** The filters of the list, by their value in the address. @type {Record<string, (file: AppFile) => boolean>} */
const FILTERS = {
  '': ({ Deleted, Draft }) => !Deleted || Draft > 0,
  drafts: ({ Draft }) => Draft > 0,
  grey: ({ Rules }) => Rules.length > 0,
  public: ({ Public, Deleted }) => Boolean(Public) && !Deleted,
  deleted: ({ Deleted }) => Deleted,
};

/** @param {import('../../page.js').Page} page */
export default function app(page) {
  const { app: name = '' } = page.params;
  const list = page.watch('/v1/appconfig/files/', { name, query: { deleted: true } });
  const tags = cached(() => appTags(page, name));
  const settings = cached(() => appSettings(page, name));
  const transfers = transferMenu(page, name);
  const secretDrafts = asked(page, async (/** @type {AppFile[] | undefined} */ all = []) => {
    const found = new Set();
    for (const file of all.filter(({ Draft, Secret }) => Draft > 0 && !Secret).slice(0, MARKED_DRAFTS_MAX)) {
      if ((await readDraft(page, file))?.Secret) found.add(labelOf(file));
    }
    return found;
  });

  const rows = table(page, {
    label: () => say.files,
    key: (/** @type {AppFile} */ { Name, Variant }) => `${Variant ?? ''}/${Name}`,
    href: (file) => fileLink(page, file),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.file, width: 'minmax(0, 3fr)', cell: nameCell, compare: (a, b) => compareNames(labelOf(a), labelOf(b)) },
      { name: 'marks', title: () => '', width: 'minmax(0, 2fr)', cell: (file) => [marksOf(file, secretDrafts(list.answer?.data).latest?.has(labelOf(file))), file.Labels?.map((label) => h('span.tag', label))], narrow: 'side' },
      { name: 'format', title: () => code.format, width: '6rem', cell: ({ Format }) => code.formatName(Format), narrow: 'hidden' },
      { name: 'release', title: () => say.releaseTitle, width: '5rem', cell: ({ Release }) => (Release > 0 ? Release : '–'), narrow: 'hidden' },
      { name: 'time', title: () => say.published, width: 'minmax(0, 2fr)', cell: (file) => h('span.muted', byline(file) ?? say.notPublished), compare: byTime, narrow: 'below' },
    ],
  });

  const found = cached((/** @type {AppFile[]} */ all, /** @type {string} */ searched, /** @type {string} */ label) => {
    const matches = matcher(searched);
    const matching = all.filter(({ Name, Variant, Description, Labels = [] }) =>
      matches(Name, Variant, Description, ...Labels) && (label === '' || Labels.includes(label)));
    return new Map(Object.entries(FILTERS).map(([value, filter]) => [value, matching.filter(filter)]));
  });

  const labelChoice = cached((/** @type {AppFile[]} */ all, /** @type {string} */ value, /** @type {string} */ title) => {
    const labels = [...new Set([...all.flatMap(({ Labels = [] }) => Labels), value])].filter(Boolean).sort(compareNames);
    return labels.length > 0 && h('label.inline', title, h('select', { value, onchange: (event) => page.setState({ label: event.currentTarget.value }) },
      ['', ...labels].map((label) => h('option', { key: label, value: label }, label || common.all))));
  });

  const files = () => loaded(list, (all) => {
    const none = empty(say.noFiles, say.noAppsText);
    // The lists of a team's reader lack the files that are only drafts.
    if (all.length === 0) return isMember() ? none : emptyList(list, 'appconfig:read', none);
    const lists = found(all, page.state('q'), page.state('label'));
    const shown = lists.get(page.state('show')) ?? [];
    const titles = { '': common.all, drafts: say.withDraft, grey: say.withRules, public: say.publicFiles, deleted: say.deletedFiles };
    return [
      h('div.filters', search(page, say.searchFiles),
        tabs(page, 'show', say.filter, Object.entries(titles).map(([value, title]) => ({ value, title, count: lists.get(value)?.length }))),
        labelChoice(all, page.state('label'), say.label)),
      shown.length > 0 ? rows(shown) : empty(say.noMatches),
    ];
  }, { expectsFiltering: isMember() });

  return () => {
    const part = page.state('part');
    const hasFiles = list.answer?.data.some((file) => currentOf(file) > 0) ?? false;
    return [
      heading(page, {
        title: name,
        parents: [{ title: common.appconfig, href: page.link('appconfig') }],
        actions: [compareButton(page, name), linkButton(page, name), newFileButton(page, name), transfers(hasFiles)],
      }),
      h('div.parts', tabs(page, 'part', say.app, [
        { value: '', title: say.files }, { value: 'tags', title: say.tags }, { value: 'settings', title: common.settings },
      ], { q: '', show: '', label: '', sort: '' })),
      h('div', { key: part }, part === 'tags' ? tags()() : part === 'settings' ? settings()() : files()),
    ];
  };
}

/** @param {AppFile} file */
function nameCell({ Name, Variant, Description }) {
  return [h('span', { title: Name }, Name), Variant && [' ', h('span.tag', Variant)], Description && h('small', Description)];
}

/**
 * @param {AppFile} a
 * @param {AppFile} b
 */
function byTime(a, b) {
  return new Date(b.Time ?? 0).getTime() - new Date(a.Time ?? 0).getTime();
}
