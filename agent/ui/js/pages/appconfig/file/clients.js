/** The clients that wait for changes of a file, each with the release that it has. */

import { matcher, search } from '../../../components/search.js';
import { empty, loaded, notice } from '../../../components/state.js';
import { table } from '../../../components/table.js';
import { tabs } from '../../../components/tabs.js';
import { tags } from '../../../components/tags.js';
import { relativeTime } from '../../../components/time.js';
import { cached, h } from '../../../dom.js';
import { compareNames } from '../../../i18n.js';
import { say } from '../../../text/appconfig.js';
import { say as common } from '../../../text/shell.js';

/** @typedef {Subscriber & { key: string, labels: string[] }} ClientRow */

/**
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function fileClients({ page, subscribers }) {
  /** The releases that clients should have. */
  let wanted = new Set();

  const rows = table(page, {
    label: () => say.clients,
    key: (/** @type {ClientRow} */ { key }) => key,
    href: ({ Release }) => page.linkTo({ part: 'history', release: String(Release), q: '', rule: '', sort: '' }),
    sort: 'client',
    columns: [
      { name: 'client', title: () => say.client, width: 'minmax(0, 2fr)', cell: (one) => [clientName(one), one.App && h('small', one.App)], compare: (a, b) => compareNames(clientName(a), clientName(b)) },
      { name: 'release', title: () => say.has, width: 'minmax(0, 2fr)', cell: releaseCell, compare: (a, b) => a.Release - b.Release, narrow: 'side' },
      { name: 'address', title: () => say.origin, width: 'minmax(0, 2fr)', cell: ({ Address, Node, Protocol }) => [Address, ' ', h('small', `${Node}, ${Protocol}`)], narrow: 'below' },
      { name: 'labels', title: () => say.labels, width: 'minmax(0, 2fr)', cell: ({ labels }) => tags(labels), narrow: 'hidden' },
      { name: 'since', title: () => say.since, width: '8rem', cell: ({ Since }) => h('span.muted', relativeTime(new Date(Since))), narrow: 'hidden' },
    ],
  });

  /** @param {Subscriber} client */
  function releaseCell({ Release, Rule }) {
    return [
      Release > 0 ? say.release(Release) : say.noFile, ' ',
      Rule && h('span.tag.maintenance', say.rule(Rule)),
      Release > 0 && !wanted.has(Release) && h('span.tag.warning', say.outdated),
    ];
  }

  const found = cached((/** @type {Subscriber[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.map((one, i) => ({ ...one, key: `${i} ${one.ID}`, labels: Object.entries(one.Labels).map((label) => label.join('=')) }))
      .filter(({ ID, App, Address, Node, labels }) => matches(ID, App, Address, Node, ...labels));
  });
  const reached = cached((/** @type {ClientRow[]} */ all, /** @type {string} */ rule) => all.filter(({ Rule }) => rule === '' || Rule === rule));

  return (file) => loaded(subscribers(), (all) => {
    const warning = subscribers().answer?.headers.get('x-muster-complete') === 'false' && notice(say.incomplete);
    if (all.length === 0) return [warning, empty(say.noClients, say.noClientsText)];
    wanted = new Set([file, ...file.Rules].map(({ Release }) => Release));
    const matching = found(all, page.state('q'));
    const shown = reached(matching, page.state('rule'));
    return [
      warning,
      h('div.filters', search(page, say.searchClients), tabs(page, 'rule', say.filter, [
        { value: '', title: common.all, count: matching.length },
        ...file.Rules.map(({ ID }) => ({ value: ID, title: say.rule(ID), count: matching.filter(({ Rule }) => Rule === ID).length })),
      ])),
      shown.length > 0 ? rows(shown) : empty(say.noMatches),
    ];
  });
}

/** @param {Subscriber} client */
export function clientName({ ID, Address }) {
  return ID || Address;
}
