/** What can be taken back in all namespaces, and how far back each kind of undo reaches. */

import { heading } from '../components/heading.js';
import { empty, loaded, notice } from '../components/state.js';
import { undoEvent } from '../components/undo.js';
import { h } from '../dom.js';
import { dateTime } from '../i18n.js';
import { say } from '../text/undo.js';
import { visible } from './kv/address.js';

/** @param {string} time */
const shown = (time) => dateTime(new Date(time));

/** @param {import('../page.js').Page} page */
export default function undo(page) {
  const overview = page.watch('/v1/undo');
  const gaps = page.watch('/v1/undo-gaps');

  /** @param {UndoEvent} event */
  async function takeBack(event) {
    if (await undoEvent(event, page.query({}))) overview.refresh();
  }

  /** @param {UndoEvent} event */
  const entry = (event) => h('li', { key: event.Index },
    h('header.title-line',
      h('div.title', h('strong', say.event(event))),
      event.Available && h('div.actions', h('button', { type: 'button', onclick: () => takeBack(event) }, `${say.undo}…`))),
    h('p.muted', shown(event.Time), ' · ', say.index(event.Index), !event.Available && [' · ', say.noFile]));

  /** @param {UndoOverview} found */
  function reach({ KeysSince, ShorterHistories, FilesSince }) {
    const { Gaps = [], Count = 0 } = gaps.answer?.data ?? {};
    return h('ul', { 'aria-label': say.reach },
      KeysSince && h('li', say.keysSince(shown(KeysSince))),
      ShorterHistories.map(({ Namespace, Since }) => h('li', say.namespaceSince(Namespace, shown(Since)))),
      Gaps.map(({ Namespace, Key, Prefix, Since }) => h('li', say.keySince(visible(Key) + (Prefix ? '*' : ''), Namespace, shown(Since)))),
      Count > Gaps.length && h('li', say.more(Count - Gaps.length)),
      FilesSince && h('li', say.filesSince(shown(FilesSince))));
  }

  return () => [
    heading(page, { title: say.undo }),
    loaded(overview, (found) => found.Enabled
      ? [
        h('p.about', say.about),
        found.Unreachable.length > 0 && notice(say.unreachable(found.Unreachable.join(', '))),
        h('section.part', found.Events.length > 0
          ? h('ul.entries', { 'aria-label': say.undo }, found.Events.map(entry))
          : empty(say.nothing, '')),
        h('section.part', h('h2', say.reach), reach(found)),
      ]
      : notice(say.isOff)),
  ];
}
