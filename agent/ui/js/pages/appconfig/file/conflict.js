/** The dialog in which the user chooses between two versions of a draft, or joins them. */

import { bytesOf, isEditable } from '../../../code/content.js';
import { ancestorOf, merged } from '../../../code/merge.js';
import { differenceView } from '../../../code/views.js';
import { notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';

/** @typedef {import('../../../code/content.js').Content} Content */

/**
 * Returns the content with the changes of both, since the last version that both had; `undefined` if they have
 * changed the same lines.
 *
 * @param {string[]} earlier the versions that have led to the user's, the oldest first
 * @param {Content} mine
 * @param {Content} theirs
 * @returns {Content | undefined}
 */
export function joined(earlier, mine, theirs) {
  if (mine.text === undefined || theirs.text === undefined) return undefined;

  const ancestor = ancestorOf(earlier, theirs.text);
  const text = ancestor === undefined ? undefined : merged(ancestor, mine.text, theirs.text);
  return text === undefined ? undefined : { ...theirs, text, isSecret: Boolean(mine.isSecret || theirs.isSecret) };
}

/**
 * @param {import('../../../page.js').Page} page
 * @param {object} conflict
 * @param {string} conflict.title
 * @param {Child} conflict.text what has happened
 * @param {string} conflict.action the button that takes the user's version
 * @param {boolean} [conflict.mayDiscard] whether a button takes the other version
 * @param {string[]} conflict.earlier see `joined`
 * @param {Content} conflict.mine
 * @param {import('../store.js').Version} conflict.theirs
 * @param {AppFile['Format']} conflict.format
 * @returns {Promise<'mine' | 'theirs' | Content | undefined>} a content has the changes of both
 */
export function askAboutConflict(page, { title, text, action, mayDiscard, earlier, mine, theirs, format }) {
  const difference = differenceView();
  const before = { title: theirs.revision > 0 ? say.theirDraft : say.release(theirs.base), bytes: theirs.content.bytes };
  const after = { title: say.yourVersion, bytes: bytesOf(mine) };
  const both = joined(earlier, mine, theirs.content);

  return page.dialog(title, (close) => [
    notice(text),
    difference(before, after, format),
    h('footer.dialog-foot',
      h('button', { type: 'button', onclick: () => close() }, say.continueEditing),
      mayDiscard && h('button', { type: 'button', onclick: () => close('theirs') }, say.discardMine),
      h('button.danger', { type: 'button', onclick: () => close('mine') }, action),
      both && isEditable(both, format) && h('button.primary', { type: 'button', onclick: () => close(both) }, say.keepBoth)),
  ]);
}
