/** The earlier values of a key, each of which can be restored. */

import { followed } from '../../asked.js';
import { decode } from '../../code/bytes.js';
import { contentOf } from '../../code/content.js';
import { differenceView } from '../../code/views.js';
import { failure, notice, whenAnswered } from '../../components/state.js';
import { takeBack } from '../../components/undo.js';
import { cached, h } from '../../dom.js';
import { dateTime } from '../../i18n.js';
import { say as code } from '../../text/code.js';
import { say as kv } from '../../text/kv.js';
import { say } from '../../text/undo.js';
import { visible } from './address.js';

/** Number of characters of a value that the list shows. Comparisons use all of it. */
const SHOWN_MAX = 2_000;
const NOTHING = new Uint8Array();

/**
 * Shows the history in a dialog.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} key
 * @returns {Promise<boolean>} whether the user has restored a value
 */
export async function showHistory(page, key) {
  const history = followed(page, (/** @type {string} */ name, /** @type {number} */ _attempt) => page.get('/v1/kv-history/', { name }));
  const values = cached((/** @type {KeyVersion[]} */ versions) => versions.map(({ Value }) => contentOf(decode(Value))));
  const change = differenceView();
  const restoration = differenceView();
  let attempts = 0;
  /** Why the last restore was refused. @type {unknown} */
  let refusal;
  /** The index of the version whose change is shown. */
  let compared = 0;

  /**
   * @param {KeyVersion[]} versions
   * @param {number} position
   * @returns {import('../../code/views.js').Side}
   */
  function side(versions, position) {
    const { Index = 0, Deleted = true } = versions[position] ?? {};
    const title = [say.index(Index), Deleted && [' · ', say.deleted]];
    return { title, bytes: values(versions)[position]?.bytes ?? NOTHING };
  }

  /**
   * @param {KeyVersion[]} versions the first one is the key as the user has seen it
   * @param {number} position
   */
  async function restore(versions, position) {
    const [newest, chosen] = [versions[0], versions[position]];
    if (!newest || !chosen) return false;

    const query = page.query({ query: { to: chosen.Index, cas: newest.Deleted ? 0 : newest.Index } });
    const about = () => restoration(side(versions, 0), side(versions, position), 'text');
    const question = { title: say.restoreTitle(visible(key), chosen.Index), action: say.restore, about };
    refusal = undefined;
    try {
      return await takeBack(question, '/v1/kv-history/', { name: key, query });
    } catch (error) {
      refusal = error;
      return false;
    } finally {
      attempts += 1;
    }
  }

  /**
   * @param {KeyVersion[]} versions
   * @param {(isDone?: boolean) => void} close
   */
  const entries = (versions, close) => versions.map(({ Index, Time, Deleted }, position) =>
    h('li', { key: Index },
      h('header.title-line',
        h('div.title', h('strong', Time ? dateTime(new Date(Time)) : say.earlier),
          h('span.muted', say.index(Index)), position === 0 && h('span.tag', say.current)),
        !Deleted && h('div.actions',
          position + 1 < versions.length && h('button.quiet', {
            type: 'button',
            'aria-pressed': String(compared === Index),
            onclick: () => {
              compared = compared === Index ? 0 : Index;
            },
          }, say.showChange),
          position > 0 && h('button', {
            type: 'button',
            onclick: async () => await restore(versions, position) && close(true),
          }, `${say.restore}…`))),
      Deleted && h('p.muted', say.deleted),
      !Deleted && (compared === Index
        ? change(side(versions, position + 1), side(versions, position), 'text')
        : value(values(versions)[position]))));

  const isRestored = await page.dialog(say.historyTitle(visible(key)), (/** @type {(isDone?: boolean) => void} */ close) => [
    refusal !== undefined && failure(refusal),
    whenAnswered(history(key, attempts), ({ Versions, More, Since }) => [
      Since === null ? notice(say.isOff) : h('p.muted', say.since(dateTime(new Date(Since)))),
      Versions.length > 0 && h('ul.entries', { 'aria-label': say.history }, entries(Versions, close)),
      More && h('p.muted', say.hasOlder),
    ]),
  ]);
  return isRestored ?? false;
}

/** @param {import('../../code/content.js').Content | undefined} content */
function value(content) {
  if (!content?.bytes.length) return h('p.muted', kv.emptyValue);
  const { bytes, text } = content;
  if (text === undefined) return h('p.muted', kv.binaryValue, ' · ', code.bytes(bytes.length));
  return h('pre', { tabindex: 0 }, text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text);
}
