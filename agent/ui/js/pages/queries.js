/** The list of prepared queries, with what each one finds at the moment. */

import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { matcher, search } from '../components/search.js';
import { empty, emptyList, loaded } from '../components/state.js';
import { table } from '../components/table.js';
import { cached, h } from '../dom.js';
import { compareNames } from '../i18n.js';
import { say } from '../text/queries.js';
import { createQuery } from './queries/edit.js';
import { isTemplate, titleOf } from './queries/explained.js';
import { Runs, findingOf } from './queries/runs.js';

/** Time after which a query runs again while it is visible, in milliseconds. */
const PAUSE = 15_000;

/** @param {import('../page.js').Page} page */
export default function queries(page) {
  const list = page.watch('/v1/query');
  const runs = new Runs(page, 1, PAUSE);

  /** @param {PreparedQuery} query */
  function resultCell(query) {
    // What a template finds depends on the name.
    if (isTemplate(query)) return '';
    const { outcome, error } = runs.get(query.ID, query.ModifyIndex);
    if (error !== undefined) return h('span.badge.warning', icon('warning'), say.failed);
    return outcome && {
      here: () => h('span.badge.passing', icon('passing'), outcome.Datacenter),
      elsewhere: () => h('span.badge.warning', icon('warning'), outcome.Datacenter),
      none: () => h('span.badge.critical', icon('critical'), say.noInstance),
      hidden: () => h('span.badge.muted', icon('lock'), say.hidden),
    }[findingOf(page, outcome)]();
  }

  const rows = table(page, {
    label: () => say.title,
    key: ({ ID }) => ID,
    href: ({ ID }) => page.link('queries', ID),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.name, width: 'minmax(0, 2fr)', cell: nameCell, compare: byName },
      { name: 'service', title: () => say.service, width: 'minmax(0, 2fr)', cell: ({ Service }) => h('code', { title: Service.Service }, Service.Service), compare: byService, narrow: 'below' },
      { name: 'result', title: () => say.result, width: '10rem', cell: resultCell, narrow: 'side' },
    ],
  });

  const found = cached((/** @type {PreparedQuery[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter(({ ID, Name, Service }) => matches(ID, Name, Service.Service, ...(Service.Tags ?? [])));
  });

  return () => [
    heading(page, {
      title: say.title,
      actions: h('button.primary', { type: 'button', onclick: () => createQuery(page) }, icon('plus'), say.create),
    }),
    loaded(list, (all) => {
      if (all.length === 0) return emptyList(list, 'query:read', empty(say.noQueries, say.noQueriesText));
      const shown = found(all, page.state('q'));
      const reset = () => h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll);
      return [
        h('div.filters', search(page, say.search)),
        shown.length > 0 ? rows(shown) : empty(say.noMatches, '', reset()),
      ];
    }),
  ];
}

/** @param {PreparedQuery} query */
function nameCell(query) {
  return [h('span', { title: titleOf(query) }, titleOf(query)), isTemplate(query) && h('small', say.template)];
}

/**
 * @param {PreparedQuery} a
 * @param {PreparedQuery} b
 */
function byName(a, b) {
  return compareNames(a.Name, b.Name) || compareNames(a.ID, b.ID);
}

/**
 * @param {PreparedQuery} a
 * @param {PreparedQuery} b
 */
function byService(a, b) {
  return compareNames(a.Service.Service, b.Service.Service) || byName(a, b);
}
