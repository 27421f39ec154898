/** Offers to take back a deletion, and shows what that changes and skips. */

import * as api from '../api.js';
import { h } from '../dom.js';
import { once } from '../once.js';
import { say } from '../text/undo.js';
import { withoutPage } from './dialog.js';
import { askForm } from './form.js';
import { failure, notice } from './state.js';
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
 * Finds the index of a deletion whose answer was lost, among those that can be taken back.
 *
 * @param {import('../page.js').Page} page
 * @param {number} seen an index from before the deletion
 * @param {(event: UndoEvent) => boolean} isWanted
 */
export async function deletionSince(page, seen, isWanted) {
  const overview = await api.unless([403], page.get('/v1/undo'));
  return overview?.Events.findLast((event) => event.Index > seen && isWanted(event))?.Index;
}

/**
 * Returns what the dialog for a deletion says about taking it back. It says nothing if the servers do not tell.
 *
 * @param {import('../page.js').Page} page
 * @param {{ prefix: string } | { ns: string } | undefined} deleted a folder or a namespace. One key needs no undo file
 * @param {string} [way] where the user finds the way back
 * @returns {Promise<Child>}
 */
export async function outlook(page, deleted, way = say.wayBack) {
  const [overview, room] = await Promise.all([
    page.get('/v1/undo', { query: { of: 0 } }),
    deleted && page.get('/v1/undo-room', { query: deleted }),
  ]).catch(() => []);
  if (!overview) return undefined;
  if (!overview.Enabled) return notice(say.isOff);
  return room?.LacksRoom ? notice(say.lacksRoom) : h('p.muted', way);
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
  const found = await api.get('/v1/undo', { query: { ...query, of: index }, timeout: TIMEOUT }).catch(() => undefined);
  const event = found?.data.Events[0];
  if (!event) return toast(message);
  if (!event.Available) return toast([h('span', message), ' ', h('span', say.noUndo)], { shown: OFFERED });

  const button = h('button.quiet.link', {
    type: 'button',
    onclick: async () => {
      if (await undoEvent(event, query)) undone?.();
    },
  }, say.undo);
  return toast([h('span', message), ' ', button], { shown: OFFERED });
}

/**
 * Shows what taking back an event would change, and does it if the user agrees.
 *
 * @param {UndoEvent} event
 * @param {api.Options['query']} query
 */
export function undoEvent(event, query) {
  const question = { title: say.undoTitle, action: say.undo, about: () => h('p', say.event(event)) };
  return takeBack(question, '/v1/undo/', { name: String(event.Index), query }).catch((error) => {
    toast(failure(error), { isError: true });
    return false;
  });
}

/**
 * Shows what a request would change, and sends it if the user agrees. Fails if the preview is refused.
 *
 * @param {{ title: string, action: string, about: () => Child }} question `action` is the text of the button
 * @param {'/v1/undo/' | '/v1/kv-history/'} path
 * @param {Pick<api.Options, 'name' | 'query'>} options
 * @returns {Promise<boolean>} whether it was sent
 */
export async function takeBack({ title, action, about }, path, options) {
  const send = async (/** @type {api.Options['query']} */ more) =>
    (await api.put(path, { ...options, query: { ...options.query, ...more }, timeout: TIMEOUT })).data;

  const preview = await send({ 'dry-run': true });

  // The offer outlasts its page.
  return askForm(withoutPage, {
    title,
    action,
    fields: () => [about(), describe(preview)],
    submit: async () => {
      const { Counts } = await once([path, options], {
        send: () => send({}),
        find: async () => !(await send({ 'dry-run': true, cas: undefined })).Counts.some(isChange) && preview,
      });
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
function describe({ Counts, Changed, Skipped }) {
  const changes = Counts.filter(isChange);
  const skipped = total(Counts, (count) => count.Skipped);
  const unnamed = total(Counts, isChange) - Changed.length;
  const named = Skipped.slice(0, NAMED_MAX);

  return [
    changes.length === 0
      ? h('p', say.noChange)
      : h('ul', changes.map(({ Kind, Effect, Count }) => h('li', say.counted(Kind, Effect, Count)))),
    Changed.length > 0 && h('p', Changed.map(({ Name }, position) => [position > 0 && ', ', h('code', Name)]),
      unnamed > 0 && [' ', h('span.muted', say.more(unnamed))]),
    skipped > 0 && [
      h('p', say.skipped(skipped)),
      h('ul', named.map(({ Name, Effect }) => h('li', h('code', Name), ' ', h('span.muted', say.reason(Effect))))),
      skipped > named.length && h('p.muted', say.more(skipped - named.length)),
    ],
  ];
}
