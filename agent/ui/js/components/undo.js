/** Offers to take back a deletion, and shows what that changes and skips. */

import * as api from '../api.js';
import { h } from '../dom.js';
import { say } from '../text/undo.js';
import { withoutPage } from './dialog.js';
import { askForm } from './form.js';
import { failure } from './state.js';
import { toast } from './toast.js';

/** How long the offer is shown, in milliseconds. */
const OFFERED = 30_000;
/** Maximum wait for an undo, in milliseconds. A large namespace passes through the log. */
const TIMEOUT = 600_000;
/** Number of skipped objects that a dialog names. */
const NAMED_MAX = 100;

/**
 * Returns the index of a write from its answer; 0 if the agent does not say it.
 *
 * @param {api.Answer<unknown>} answer
 */
export function writeIndex({ headers }) {
  return Number(headers.get('x-muster-write-index'));
}

/**
 * Says that something is deleted. If that can be taken back, the message has a button for it.
 *
 * @param {import('../page.js').Page} page
 * @param {Child} message
 * @param {number} index of the deletion
 * @param {() => unknown} [undone] called after the deletion was taken back
 */
export async function announceDeletion(page, message, index, undone) {
  const query = page.query({});
  // The deletion is done, whatever the answer is.
  const found = await api.get('/v1/undo', { query: { ...query, of: index } }).catch(() => undefined);
  if (!found?.data.Events.some((event) => event.Available)) return toast(message);

  const button = h('button.quiet.link', {
    type: 'button',
    onclick: async () => {
      if (await takeBack(say.undoTitle, say.undo, '/v1/undo/', { name: String(index), query })) undone?.();
    },
  }, say.undo);
  return toast([h('span', message), ' ', button], { shown: OFFERED });
}

/**
 * Shows what a request would change, and sends it if the user agrees.
 *
 * @param {string} title
 * @param {string} action text of the button
 * @param {'/v1/undo/' | '/v1/kv-history/'} path
 * @param {Pick<api.Options, 'name' | 'query'>} options
 * @returns {Promise<boolean>} whether it was sent
 */
export async function takeBack(title, action, path, options) {
  const send = async (/** @type {api.Options['query']} */ more) =>
    (await api.put(path, { ...options, query: { ...options.query, ...more }, timeout: TIMEOUT })).data;

  const preview = await send({ 'dry-run': true }).catch((error) => toast(failure(error), { isError: true }));
  if (!preview) return false;

  // The offer outlasts its page.
  return askForm(withoutPage, {
    title,
    action,
    fields: () => describe(preview),
    submit: async () => {
      const { Counts } = await send({});
      toast(say.done(total(Counts, isChange), total(Counts, (count) => count.Skipped)));
    },
  });
}

/** @param {UndoCount} count */
function isChange({ Skipped, Effect }) {
  return !Skipped && Effect !== 'unchanged';
}

/**
 * @param {UndoCount[]} counts
 * @param {(count: UndoCount) => boolean} isWanted
 */
function total(counts, isWanted) {
  return counts.filter(isWanted).reduce((sum, { Count }) => sum + Count, 0);
}

/** @param {UndoReport} report */
function describe({ Counts, Skipped }) {
  const changes = Counts.filter(isChange);
  const skipped = total(Counts, (count) => count.Skipped);
  const named = Skipped.slice(0, NAMED_MAX);

  return [
    changes.length === 0
      ? h('p', say.noChange)
      : h('ul', changes.map(({ Kind, Effect, Count }) => h('li', say.counted(Kind, Effect, Count)))),
    skipped > 0 && [
      h('p', say.skipped(skipped)),
      h('ul', named.map(({ Name, Effect }) => h('li', h('code', Name), ' ', h('span.muted', say.reason(Effect))))),
      skipped > named.length && h('p.muted', say.more(skipped - named.length)),
    ],
  ];
}
