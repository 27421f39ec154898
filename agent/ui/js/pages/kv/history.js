/** The earlier values of a key, each of which can be restored. */

import { asked } from '../../asked.js';
import { decode } from '../../code/bytes.js';
import { contentOf } from '../../code/content.js';
import { notice, whenAnswered } from '../../components/state.js';
import { takeBack } from '../../components/undo.js';
import { cached, h } from '../../dom.js';
import { dateTime } from '../../i18n.js';
import { say as code } from '../../text/code.js';
import { say as kv } from '../../text/kv.js';
import { say } from '../../text/undo.js';
import { visible } from './address.js';

/** Number of characters of a value that the list shows. */
const SHOWN_MAX = 2_000;

/**
 * Shows the history in a dialog.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} key
 * @returns {Promise<boolean>} whether the user has restored a value
 */
export async function showHistory(page, key) {
  const history = asked(page, (/** @type {string} */ name) => page.get('/v1/kv-history/', { name }));
  const values = cached((/** @type {KeyVersion[]} */ versions) => versions.map(({ Value }) => contentOf(decode(Value))));

  /**
   * @param {KeyVersion} version
   * @param {KeyVersion} newest the key as the user has seen it
   */
  function restore({ Index }, newest) {
    const query = page.query({ query: { to: Index, cas: newest.Deleted ? 0 : newest.Index } });
    return takeBack(say.restoreTitle(Index), say.restore, '/v1/kv-history/', { name: key, query });
  }

  const isRestored = await page.dialog(say.historyTitle(visible(key)), (/** @type {(isDone?: boolean) => void} */ close) =>
    whenAnswered(history(key), ({ Versions, More, Since }) => [
      Since === null ? notice(say.isOff) : h('p.muted', say.since(dateTime(new Date(Since)))),
      Versions.length > 0 && h('ul.entries', { 'aria-label': say.history }, Versions.map((version, position) =>
        h('li', { key: version.Index },
          h('header.title-line',
            h('div.title', h('strong', version.Time ? dateTime(new Date(version.Time)) : say.earlier),
              h('span.muted', say.index(version.Index)), position === 0 && h('span.tag', say.current)),
            position > 0 && !version.Deleted && h('div.actions', h('button', {
              type: 'button',
              onclick: async () => await restore(version, Versions[0] ?? version) && close(true),
            }, `${say.restore}…`))),
          version.Deleted ? h('p.muted', say.deleted) : value(values(Versions)[position])))),
      More && h('p.muted', say.hasOlder),
    ]));
  return isRestored ?? false;
}

/** @param {import('../../code/content.js').Content | undefined} content */
function value(content) {
  if (!content?.bytes.length) return h('p.muted', kv.emptyValue);
  const { bytes, text } = content;
  if (text === undefined) return h('p.muted', kv.binaryValue, ' · ', code.bytes(bytes.length));
  return h('pre', { tabindex: 0 }, text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text);
}
