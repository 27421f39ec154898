/** The intentions, and for one service: who may call it, and whom it may call. */

import { heading, subheading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { permitted } from '../components/permitted.js';
import { matcher, search } from '../components/search.js';
import { empty, emptyList, loaded } from '../components/state.js';
import { table } from '../components/table.js';
import { cached, h } from '../dom.js';
import { compareNames } from '../i18n.js';
import { say } from '../text/intentions.js';
import { say as common } from '../text/shell.js';
import { createIntention, editIntention, isAboutHttp, removeIntention } from './intentions/edit.js';

/** The name that stands for all services. */
const ALL = '*';

/** @param {import('../page.js').Page} page */
export default function intentions(page) {
  const list = page.watch('/v1/connect/intentions');

  /** Returns whether connections without an intention are allowed; `undefined` if that is not known. */
  function allowsByDefault() {
    const policy = list.answer?.headers.get('x-muster-default-intention-policy');
    return policy ? policy === 'allow' : undefined;
  }

  /** @param {Promise<boolean>} change */
  async function refreshAfter(change) {
    if (await change) list.refresh();
  }

  /** @param {Intention} intention */
  function actions(intention) {
    const { SourceName, DestinationName } = intention;
    if (intention.SourcePeer || !page.may('intention', DestinationName)) return '';
    const label = say.more(SourceName, DestinationName);
    return menu({ name: `intention-${keyOf(intention)}`, label, class: 'quiet square', button: icon('more') }, [
      !intention.Permissions && action(`${say.edit}…`, () => refreshAfter(editIntention(page, intention))),
      action(`${say.remove}…`, () => refreshAfter(removeIntention(page, intention)), { isDangerous: true }),
    ]);
  }

  const rows = table(page, {
    label: () => common.intentions,
    key: keyOf,
    href: ({ SourceName, DestinationName }) => page.linkTo({ service: DestinationName === ALL ? SourceName : DestinationName }),
    sort: 'destination',
    actions,
    columns: [
      { name: 'source', title: () => say.source, width: 'minmax(0, 2fr)', cell: (row) => nameOf(sourceOf(row)), compare: bySource },
      { name: 'action', title: () => say.action, width: '12rem', cell: verdict, narrow: 'side' },
      { name: 'destination', title: () => say.destination, width: 'minmax(0, 2fr)', cell: (row) => h('span.destination', nameOf(row.DestinationName)), compare: byDestination, narrow: 'below' },
      { name: 'description', title: () => say.description, width: 'minmax(0, 3fr)', cell: ({ Description = '' }) => h('span.muted', { title: Description }, Description), narrow: 'hidden' },
    ],
  });

  const found = cached((/** @type {Intention[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((row) => matches(row.SourceName, row.DestinationName, row.Description));
  });

  const neighbours = cached((/** @type {Intention[]} */ all, /** @type {string} */ service) => ({
    callers: decisions(all, service, 'DestinationName', 'SourceName'),
    callees: decisions(all, service, 'SourceName', 'DestinationName'),
  }));

  /**
   * @param {string} title
   * @param {[string, Intention | undefined][]} others
   */
  function side(title, others) {
    const fallback = allowsByDefault();
    return h('section', { 'aria-label': title }, subheading(title), h('ul.decisions', others.map(([name, intention]) => h('li', { key: name },
      name === ALL ? h('span', say.allOthers) : h('a', { href: page.linkTo({ service: name }) }, name),
      intention ? verdict(intention) : fallback !== undefined && badge(fallback),
      h('small.muted', intention ? `${intention.SourceName} → ${intention.DestinationName}` : say.byDefault)))));
  }

  /**
   * @param {Intention[]} all
   * @param {string} service
   */
  function detail(all, service) {
    const { callers, callees } = neighbours(all, service);
    return h('div.sides', side(say.callers(service), callers), side(say.callees(service), callees));
  }

  /** @param {Intention[]} all */
  function overview(all) {
    if (all.length === 0) return emptyList(list, 'intention:read', empty(say.none, say.noneText));
    const shown = found(all, page.state('q'));
    const reset = () => h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll);
    return [h('div.filters', search(page, say.search)), shown.length > 0 ? rows(shown) : empty(say.noMatches, '', reset())];
  }

  return () => {
    const service = page.state('service') === ALL ? '' : page.state('service');
    const fallback = allowsByDefault();
    const create = () => refreshAfter(createIntention(page));
    return [
      heading(page, {
        title: service || common.intentions,
        parents: service ? [{ title: common.intentions, href: page.linkTo({ service: '' }) }] : [],
        actions: permitted(page.may('intention', '', 'write-some'), 'intention:write',
          h('button.primary', { type: 'button', onclick: create }, icon('plus'), say.create)),
      }),
      h('p.about', say.about, ' ', fallback !== undefined && (fallback ? say.allowedByDefault : say.deniedByDefault)),
      loaded(list, (all) => (service ? detail(all, service) : overview(all))),
    ];
  };
}

/**
 * Returns the other services that have an intention with this one, each with the intention that
 * decides. The last entry is for all further services.
 *
 * @param {Intention[]} all
 * @param {string} service
 * @param {'SourceName' | 'DestinationName'} own the field that names this service
 * @param {'SourceName' | 'DestinationName'} other
 * @returns {[string, Intention | undefined][]}
 */
function decisions(all, service, own, other) {
  // As in the names of config entries, the case of a destination does not matter.
  const fold = (/** @type {string} */ field, /** @type {string} */ name) => (field === 'SourceName' ? name : name.toLowerCase());
  const relevant = all.filter((row) => !row.SourcePeer && [ALL, fold(own, service)].includes(fold(own, row[own])));
  const byOther = Map.groupBy(relevant, (row) => fold(other, row[other]));
  const names = [...byOther.values()].map(([first]) => first?.[other] ?? ALL).filter((name) => name !== ALL).sort(compareNames);
  return [...names, ALL].map((name) => {
    const matching = [...byOther.get(fold(other, name)) ?? [], ...byOther.get(ALL) ?? []];
    return [name, matching.sort((a, b) => b.Precedence - a.Precedence)[0]];
  });
}

/** @param {Intention} intention */
function verdict(intention) {
  if (isAboutHttp(intention)) return h('span.badge.warning', { title: say.httpText }, icon('warning'), say.http);
  return badge(intention.Action === 'allow');
}

/** @param {boolean} isAllowed */
function badge(isAllowed) {
  return isAllowed ? h('span.badge.passing', icon('passing'), say.allowed) : h('span.badge.critical', icon('critical'), say.denied);
}

/** @param {string} name */
function nameOf(name) {
  return h('span', { title: name }, name === ALL ? say.allServices : name);
}

/** @param {Intention} intention */
function sourceOf({ SourceName, SourcePeer }) {
  return SourcePeer ? `${SourceName} (${SourcePeer})` : SourceName;
}

/** @param {Intention} intention */
function keyOf({ SourceName, SourcePeer, DestinationName }) {
  return encodeURIComponent(JSON.stringify([SourcePeer, SourceName, DestinationName]));
}

/**
 * @param {Intention} a
 * @param {Intention} b
 */
function bySource(a, b) {
  return compareNames(a.SourceName, b.SourceName) || b.Precedence - a.Precedence;
}

/**
 * @param {Intention} a
 * @param {Intention} b
 */
function byDestination(a, b) {
  return compareNames(a.DestinationName, b.DestinationName) || b.Precedence - a.Precedence;
}
