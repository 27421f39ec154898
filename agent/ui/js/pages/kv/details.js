/** One key: who holds its lock, its value, and what can be done with it. */

import { followed } from '../../asked.js';
import { decode, encode } from '../../code/bytes.js';
import { bytesOf, contentOf } from '../../code/content.js';
import { FILE_MAX, chooseFile, download } from '../../code/files.js';
import { copyable } from '../../components/copy.js';
import { subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { absent, empty, failure, notice, skeleton } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { cached, h } from '../../dom.js';
import { number } from '../../i18n.js';
import { say as code } from '../../text/code.js';
import { say } from '../../text/kv.js';
import { say as common } from '../../text/shell.js';
import { fileLink } from '../appconfig/address.js';
import { removeKey, renameKey } from './actions.js';
import { lastPart, visible } from './address.js';
import { draftOf, editKey, loadFile } from './draft.js';
import { keyEditor } from './editor.js';
import { showHistory } from './history.js';
import { Reads } from './reads.js';
import { hasContent, readKey } from './store.js';
import { valueView } from './value-view.js';

/** Number of keys that are kept, so that the user can return to them at once. */
const KEYS_MAX = 10;
const SESSIONS_MAX = 100;

/**
 * Prepares the details of keys.
 *
 * @param {import('../../page.js').Page} page
 * @param {import('../../watch.js').Watch<unknown>} list the watch of the folder
 * @param {{ refresh: () => void, open: (key: string) => void }} folder
 */
export function keyDetails(page, list, folder) {
  const keys = new Reads(list, async (key, query) => ({ entry: await readKey(page, key, query) }), KEYS_MAX);
  const sessions = new Reads(list, async (name) => (await page.get('/v1/session/info/', { name }))[0], SESSIONS_MAX);
  const changed = changesSince();
  const value = valueView(page);
  const fileOf = followed(page, (/** @type {string} */ name) => page.get('/v1/appconfig/bound/', { name }));
  const isText = cached((/** @type {string | null} */ base64) => contentOf(decode(base64)).text !== undefined);

  /**
   * Reads everything again, after the user has changed these keys. Their old versions are not shown
   * in the meantime, so that the user cannot edit or rename them.
   *
   * @param {...string} names
   */
  function refresh(...names) {
    changed.isOwn = true;
    keys.refresh(...names);
    folder.refresh();
  }
  const editor = keyEditor(page, refresh);

  /** @param {KeyEntry} entry */
  async function replace(entry) {
    const file = await chooseFile();
    if (!file) return;
    if (file.size > FILE_MAX) return toast(code.fileTooLarge, { isError: true });
    await loadFile(editKey(page, entry), file);
  }

  /** @param {KeyEntry} entry */
  async function rename(entry) {
    const name = await renameKey(page, entry);
    // Somebody else may have changed the key.
    if (name === undefined) return keys.refresh();
    refresh(entry.Key, name);
    folder.open(name);
  }

  /** @param {KeyEntry} entry */
  async function remove(entry) {
    if (!await removeKey(page, entry)) return keys.refresh();
    folder.open('');
    refresh(entry.Key);
  }

  /** @param {string} key */
  async function history(key) {
    if (await showHistory(page, key)) refresh(key);
  }

  /** @param {KeyEntry} entry */
  function actions(entry) {
    const canEdit = isText(entry.Value);
    const replaceAction = `${say.replace}…`;
    const mayWrite = page.may('key', entry.Key);
    return [
      permitted(mayWrite, 'key:write', canEdit
        ? h('button', { type: 'button', onclick: () => editKey(page, entry) }, say.edit)
        : h('button', { type: 'button', onclick: () => replace(entry) }, replaceAction)),
      menu({ name: 'key', label: say.moreForKey, class: 'square', button: icon('more') }, [
        action(say.download, () => download(entry.Key, decode(entry.Value))),
        mayWrite && [
          canEdit && action(replaceAction, () => replace(entry)),
          action(`${say.history}…`, () => history(entry.Key)),
          action(`${say.rename}…`, () => rename(entry)),
          action(`${say.remove}…`, () => remove(entry), { isDangerous: true }),
        ],
      ]),
      h('button.quiet.square.closes', {
        type: 'button', 'aria-label': common.close, title: common.close, onclick: () => folder.open(''),
      }, icon('close')),
    ];
  }

  /** @param {string} id */
  function holder(id) {
    const session = sessions.get(id).data;
    return h('p.lock', icon('lock'), h('span', session
      ? say.lockedBy(session.Name || id, session.Node)
      : [say.locked, ' ', h('code', id)]));
  }

  /**
   * @param {string} key
   * @returns {Child}
   */
  function describe(key) {
    const { data, error } = keys.get(key);
    const draft = draftOf(page, key);
    const name = visible(lastPart(key));
    if (draft) {
      // What the user has typed stays visible, even if the key cannot be read.
      const newest = data ? data.entry : draft.known;
      return [subheading(say.editTitle(name)), page.may('key', key, 'read') && draftNotice(draft, newest), editor(draft, newest)];
    }
    if (!data) return [subheading(name), error ? failure(error, { isRetried: true }) : skeleton()];
    const { entry } = data;
    if (!entry) return absent(page, 'key', key, missing(key, page.may('key', key) && h('button', { type: 'button', onclick: () => history(key) }, `${say.history}…`)));
    const { note, before } = changed.describe(entry);
    const file = fileOf(key).data;
    return [
      subheading(name, '', actions(entry)),
      entry.Session && holder(entry.Session),
      note,
      value(entry, before),
      pairs([
        [say.key, copyable(visible(key))],
        [say.flags, entry.Flags !== 0 && String(entry.Flags)],
        [say.lockedTimes, entry.LockIndex > 0 && number(entry.LockIndex)],
        [say.history, file?.Name && h('a', { href: fileLink(page, file, { part: 'history' }) }, say.historyOf(`${file.App}/${file.Name}`))],
        [say.changedAt, String(entry.ModifyIndex)],
        [say.createdAt, String(entry.CreateIndex)],
      ]),
    ];
  }

  return { describe, refresh };
}

/** Says if a value changes while the user looks at it, and offers to show the changes. */
function changesSince() {
  /**
   * The key as it was when the user selected it, or saved it.
   *
   * @type {KeyEntry | undefined}
   */
  let seen;
  let isComparing = false;
  return {
    /** Whether the next version was written by the user. */
    isOwn: false,

    /** @param {KeyEntry} entry */
    describe(entry) {
      if (seen?.Key !== entry.Key || (this.isOwn && seen !== entry)) {
        seen = entry;
        this.isOwn = false;
        isComparing = false;
      }
      if (seen.Value === entry.Value) return {};
      const note = notice(say.changedSince, ' ', h('button.quiet.link', {
        type: 'button',
        'aria-expanded': isComparing,
        onclick: () => (isComparing = !isComparing),
      }, isComparing ? say.hideChanges : say.showChanges));
      return { note, before: isComparing ? seen : undefined };
    },
  };
}

/**
 * @param {string} key
 * @param {Child} history the button for its earlier values
 */
function missing(key, history) {
  // The agent replaces bytes that are not text, so the name that we know is not the real one.
  return key.includes('\ufffd')
    ? empty(say.unreadable, say.unreadableText)
    : empty(say.noKey, say.noKeyText(visible(key)), history);
}

/**
 * Says that the key has changed since the user began to edit it.
 *
 * @param {import('./draft.js').Draft} draft
 * @param {KeyEntry | undefined} entry
 */
function draftNotice({ known, content, flags }, entry) {
  const isSame = (known && hasContent(entry, known.Value, known.Flags)) || hasContent(entry, encode(bytesOf(content)), flags);
  return !isSame && notice(entry ? say.changedWhileEditing : say.deletedWhileEditing);
}
