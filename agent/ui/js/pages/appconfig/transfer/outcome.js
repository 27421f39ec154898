/** Changes several files, and reports what has become of each. */

import { pathOf as addressOf } from '../../../address.js';
import { ApiError } from '../../../api.js';
import { h } from '../../../dom.js';
import { say as approvals } from '../../../text/approvals.js';
import { explain } from '../../../text/errors.js';
import { say } from '../../../text/transfer.js';
import { partsOf, pathOf } from '../address.js';
import { explained } from '../store.js';
import { ENTRIES_SHOWN } from './checklist.js';

/**
 * @typedef {object} FileResult
 * @property {FileName} file
 * @property {'drafted' | 'proposed' | 'published' | 'unchanged'} state
 * @property {string} [error] why the file has not got further
 */

/**
 * Changes one file after the other. A refusal does not stop the others, but an outage does.
 *
 * @template {FileName} File
 * @param {File[]} files
 * @param {(file: File, result: FileResult) => Promise<void>} change notes in the result how far it has got
 */
export async function changeEach(files, change) {
  const results = [];
  let isStopped = false;
  for (const file of files) {
    /** @type {FileResult} */
    const result = { file, state: 'unchanged' };
    results.push(result);
    try {
      if (isStopped) result.error = say.notTried;
      else await explained(change(file, result));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error;
      result.error = error.text ? explain(error).text : say.noAnswer;
      isStopped = error.status === 0 || error.status >= 500;
    }
  }
  return results;
}

/**
 * Shows the results, with the failures first.
 *
 * @param {import('../../../page.js').Page} page
 * @param {string} ns
 * @param {FileResult[]} results
 */
export function report(page, ns, results) {
  page.refresh();
  const failed = results.filter(({ error }) => error);
  const shown = [...failed, ...results.filter(({ error }) => !error).slice(0, ENTRIES_SHOWN)];
  return page.dialog(say.finished(results.length - failed.length, results.length), (close) => [
    h('div.checklist',
      h('ul', shown.map(({ file, state, error }) => h('li',
        state === 'unchanged' ? pathOf(file) : h('a', { href: addressOf(page.datacenter, partsOf(file), ns) }, pathOf(file)),
        ' ', h('span.tag', say[state]),
        error && h('p.error', error)))),
      shown.length < results.length && h('p.hint', say.further(results.length - shown.length))),
    h('footer.dialog-foot',
      results.some(({ state }) => state === 'proposed')
        && h('a.button', { href: addressOf(page.datacenter, ['appconfig', '~approvals'], ns) }, approvals.title),
      h('button.primary', { type: 'button', onclick: () => close() }, say.done)),
  ], ns);
}
