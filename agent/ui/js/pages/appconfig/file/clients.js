/** The clients that follow a file, each with the release that it has. */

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
import { sleep } from '../../../watch.js';

/** The value of the filter for clients that lack their release. No rule has this id. */
const BEHIND = '~behind';

/** Number of such clients that the summary names. */
const NAMED_MAX = 3;

/** Time in which agents deliver a change and report that to the leader, in milliseconds. They report once a second. */
const REPORT_DELAY = 2_000;

/** @typedef {Subscriber & { key: string, labels: string[] }} ClientRow */

/**
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function fileClients({ page, subscribers }) {
  const rows = table(page, {
    label: () => say.clients,
    key: (/** @type {ClientRow} */ { key }) => key,
    href: ({ Release }) => page.linkTo({ part: 'history', release: String(Release), q: '', rule: '', sort: '' }),
    sort: 'client',
    columns: [
      { name: 'client', title: () => say.client, width: 'minmax(0, 2fr)', cell: (one) => [clientName(one), one.App && h('small', one.App)], compare: (a, b) => compareNames(clientName(a), clientName(b)) },
      { name: 'release', title: () => say.has, width: 'minmax(0, 4fr)', cell: releaseCell, compare: (a, b) => a.Release - b.Release, narrow: 'side' },
      { name: 'address', title: () => say.origin, width: 'minmax(0, 2.5fr)', cell: ({ Address, Node, Protocol }) => [Address, ' ', h('small', `${Node}, ${Protocol}`)], narrow: 'below' },
      { name: 'labels', title: () => say.labels, width: 'minmax(0, 1.5fr)', cell: ({ labels }) => tags(labels), narrow: 'hidden' },
      { name: 'since', title: () => say.since, width: '8rem', cell: ({ Since }) => h('span.muted', relativeTime(new Date(Since))), narrow: 'hidden' },
    ],
  });

  /** @param {Subscriber} client */
  function releaseCell({ Release, Rule, State, Error: refusal }) {
    return [
      Release > 0 ? say.release(Release) : State === 'current' ? say.noFile : say.noKnownRelease, ' ',
      Rule && h('span.tag.maintenance', say.rule(Rule)),
      State === 'behind' && h('span.tag.warning', say.outdated),
      refusal && [' ', h('small', { title: refusal }, refusal)],
    ];
  }

  const found = cached((/** @type {Subscriber[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.map((one, i) => ({ ...one, key: `${i} ${one.ID}`, labels: Object.entries(one.Labels).map((label) => label.join('=')) }))
      .filter(({ ID, App, Address, Node, labels }) => matches(ID, App, Address, Node, ...labels));
  });
  const reached = cached((/** @type {ClientRow[]} */ all, /** @type {string} */ rule) => (rule === BEHIND ? all.filter(isBehind) : all.filter(({ Rule }) => rule === '' || Rule === rule)));

  return (file) => loaded(subscribers(), (all) => {
    const warning = incompleteNotice(subscribers);
    if (all.length === 0) return warning || empty(say.noClients, say.noClientsText);
    const matching = found(all, page.state('q'));
    const shown = reached(matching, page.state('rule'));
    return [
      warning,
      h('div.filters', search(page, say.searchClients), tabs(page, 'rule', say.filter, [
        { value: '', title: common.all, count: matching.length },
        { value: BEHIND, title: say.behind, count: matching.filter(isBehind).length },
        ...file.Rules.map(({ ID }) => ({ value: ID, title: say.rule(ID), count: matching.filter(({ Rule }) => Rule === ID).length })),
      ])),
      shown.length > 0 ? rows(shown) : empty(say.noMatches),
    ];
  });
}

/**
 * Warns if clients may be missing, with the reasons of the leader.
 *
 * @param {import('../file.js').FileContext['subscribers']} subscribers
 */
export function incompleteNotice(subscribers) {
  const headers = subscribers().answer?.headers;
  const reasons = headers?.get('x-muster-incomplete-because');
  return headers?.get('x-muster-complete') === 'false' && notice(reasons ? `${say.incomplete} (${reasons})` : say.incomplete);
}

/** @param {Subscriber} client */
export function clientName({ ID, Address }) {
  return ID || Address;
}

/** @param {Subscriber} client */
function isBehind({ State }) {
  return State !== 'current';
}

/**
 * Prepares the line that says how many clients have their release, and names the first that do not.
 *
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function deliverySummary({ page, subscribers }) {
  /** The release and the rules that the page has last shown. */
  let delivered = '';
  /** Lists from before this time cannot show who has got the last change. */
  let reportedAt = 0;

  /** @param {AppFile} file */
  function follow({ Release, Rules }) {
    const now = JSON.stringify([Release, Rules]);
    if (delivered !== '' && delivered !== now) {
      reportedAt = Date.now() + REPORT_DELAY;
      sleep(REPORT_DELAY, page.signal).then(() => subscribers().refresh());
    }
    delivered = now;
  }

  return (file) => {
    follow(file);
    const { answer } = subscribers();
    if (!answer?.data.length) return '';

    const { data: all, headers, time } = answer;
    if (time.getTime() < reportedAt) return h('p.about', { key: 'delivery' }, say.awaitsReports);

    const behind = all.filter(isBehind);
    const names = behind.slice(0, NAMED_MAX).map(clientName).join(', ') + (behind.length > NAMED_MAX ? ', …' : '');
    return h('p.about', { key: 'delivery' },
      say.delivered(all.length - behind.length, all.length),
      behind.length > 0 && [' · ', h('a', { href: page.linkTo({ part: 'clients', rule: BEHIND, q: '', sort: '', release: '' }) }, say.lacking, ' ', names)],
      headers.get('x-muster-complete') === 'false' && page.state('part') !== 'clients' && [' · ', say.incomplete]);
  };
}
