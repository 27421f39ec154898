/**
 * Saves a draft. Shows first what will change. If somebody else has changed the key since the user
 * began, shows both versions, and the user decides.
 */

import { asked } from '../../asked.js';
import { decode, encode } from '../../code/bytes.js';
import { bytesOf } from '../../code/content.js';
import { findProblems } from '../../code/problems.js';
import { differenceView } from '../../code/views.js';
import { failure, notice } from '../../components/state.js';
import { cached, h } from '../../dom.js';
import { say as code } from '../../text/code.js';
import { say } from '../../text/kv.js';
import { visible } from './address.js';
import { hasContent, readKey, writeKey } from './store.js';

/** Maximum number of attempts. One fails if somebody locks or unlocks the key at the same time. */
const ATTEMPTS = 5;

/** @typedef {'saved' | 'discarded' | 'taken'} SaveResult `taken` if a new key has the name of an existing one */

/**
 * @param {import('../../page.js').Page} page
 * @param {import('./draft.js').Draft} draft
 * @param {KeyEntry | undefined} newest the key as it is stored now
 * @returns {Promise<SaveResult | undefined>} `undefined` if the user wants to go on editing
 */
export async function saveDraft(page, draft, newest) {
  const key = draft.key || draft.folder + draft.name;
  const value = bytesOf(draft.content);
  const encoded = encode(value);
  const problems = asked(page, () => findProblems(draft.content, draft.format));
  const changes = differenceView();
  const othersChanges = differenceView();
  const known = { title: say.seenValue, bytes: decode(draft.known?.Value ?? null) };
  const decoded = cached(decode);
  let stored = newest;
  let isBusy = false;
  /** @type {unknown} */
  let error;

  /** @returns {Promise<boolean>} whether the key was written */
  async function write() {
    for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
      if (await writeKey(page, key, value, draft.flags, stored)) return true;
      const before = stored;
      stored = await readKey(page, key);
      if (hasContent(stored, encoded, draft.flags)) return true;
      if (!hasSameContent(before, stored)) return false;
    }
    return false;
  }

  /** @param {(result?: SaveResult) => void} close */
  async function submit(close) {
    isBusy = true;
    error = undefined;
    try {
      if (await write()) close('saved');
      else if (stored && !draft.key) close('taken');
    } catch (reason) {
      error = reason;
    } finally {
      isBusy = false;
    }
  }

  const result = await page.dialog(say.saveTitle(visible(key)), (/** @type {(result?: SaveResult) => void} */ close) => {
    const isConflict = !hasSameContent(draft.known, stored) && !hasContent(stored, encoded, draft.flags);
    const flags = String(stored?.Flags ?? 0);
    const [problem] = problems().data ?? [];
    const now = { title: say.storedValue, bytes: decoded(stored?.Value ?? null) };
    return h('form', {
      onsubmit: (event) => {
        event.preventDefault();
        return isBusy ? undefined : submit(close);
      },
    },
    isConflict && notice(!stored ? say.deletedMeanwhile : draft.known ? say.changedMeanwhile : say.existsAlready),
    problem && notice(code.problem(problem), say.saveAnyway),
    isConflict && draft.known && stored && h('details',
      h('summary', say.othersChanges),
      othersChanges(known, now, draft.format)),
    isConflict && stored && h('h3', say.yourChanges),
    changes(now, { title: say.yourValue, bytes: value }, draft.format),
    draft.flags !== flags && h('p', say.flagsChange(flags, draft.flags)),
    error !== undefined && failure(error),
    h('footer.dialog-foot',
      h('button', { type: 'button', onclick: () => close() }, say.continueEditing),
      isConflict && stored && h('button', { type: 'button', onclick: () => close('discarded') }, say.useOther),
      h('button', { type: 'submit', class: isConflict ? 'danger' : 'primary', 'aria-disabled': isBusy },
        isConflict ? say.saveMine : say.save)));
  });
  // The user has now seen the stored version, so it is no longer a conflict.
  if (!result && draft.key) draft.known = stored;
  return result;
}

/**
 * Whether a key has the same value and flags. Its lock may differ.
 *
 * @param {KeyEntry | undefined} a
 * @param {KeyEntry | undefined} b
 */
function hasSameContent(a, b) {
  return a === b || (a !== undefined && b !== undefined && a.Value === b.Value && a.Flags === b.Flags);
}
