/** The events that our agent has received, and a form to send one. */

import { agent } from '../agent.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { permitted } from '../components/permitted.js';
import { matcher, search } from '../components/search.js';
import { FirstSeen } from '../components/since.js';
import { empty, emptyList, loaded } from '../components/state.js';
import { cached, h } from '../dom.js';
import { say } from '../text/events.js';
import { sendEvent } from './events/send.js';
import { decode, textOf } from '../code/bytes.js';

/** @param {import('../page.js').Page} page */
export default function events(page) {
  // An agent knows only the events that it has received itself, and the page can ask only our
  // agent.
  const list = page.isLocal ? page.watch('/v1/event/list') : undefined;
  const seen = new FirstSeen('events');

  /** @param {UserEvent} [event] */
  async function send(event) {
    if (await sendEvent(page, event)) list?.refresh();
  }

  const newestFirst = cached((/** @type {UserEvent[]} */ all, /** @type {Date} */ time) => {
    seen.update(all.map(({ ID }) => ID), time);
    return all.toReversed();
  });

  const found = cached((/** @type {UserEvent[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter(({ ID, Name, Payload, NodeFilter, ServiceFilter, TagFilter }) =>
      matches(ID, Name, textOf(decode(Payload)), NodeFilter, ServiceFilter, TagFilter));
  });

  /** @param {import('../watch.js').Watch<UserEvent[]>} watch */
  const view = (watch) => loaded(watch, (all) => {
    if (all.length === 0) return emptyList(watch, 'event:read', empty(say.noEvents, say.noEventsText));
    const shown = found(newestFirst(all, watch.answer?.time ?? new Date()), page.state('q'));
    const reset = () => h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll);
    return [
      h('p.about', say.about(agent.node)),
      h('div.filters', search(page, say.search)),
      shown.length > 0
        ? h('ol.events', { 'aria-label': say.title }, shown.map((event) =>
          eventView(event, seen.view(event.ID), page.may('event', event.Name) ? send : undefined)))
        : empty(say.noMatches, '', reset()),
    ];
  });

  return () => [
    heading(page, {
      title: say.title,
      actions: permitted(page.may('event', '', 'write-some'), 'event:write',
        h('button.primary', { type: 'button', onclick: () => send() }, icon('plus'), say.send)),
    }),
    list ? view(list) : empty(say.elsewhere(page.datacenter), say.elsewhereText),
  ];
}

/**
 * @param {UserEvent} event
 * @param {Child} time
 * @param {(event: UserEvent) => unknown} [send] missing if the token may not send this event
 */
function eventView(event, time, send) {
  const { ID, Name, Payload, NodeFilter, ServiceFilter, TagFilter } = event;
  const bytes = decode(Payload);
  const text = textOf(bytes);
  const filters = [[say.nodes, NodeFilter], [say.services, ServiceFilter], [say.tags, TagFilter]].filter(([, filter]) => filter !== '');
  return h('li', { key: ID },
    h('header',
      h('strong', Name),
      h('small', time),
      send && h('button.quiet', { type: 'button', onclick: () => send(event) }, `${say.sendAgain}…`)),
    text === undefined ? h('p.muted', say.binary(bytes.length)) : text !== '' && h('pre', text),
    filters.length > 0 && h('p.muted', say.onlyFor, filters.map(([what, filter]) => [' ', what, ' ', h('code', filter)])));
}
