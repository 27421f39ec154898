/** Copies chosen keys of a properties file into a draft in another namespace. */

import { decode, encode } from '../../../code/bytes.js';
import { readableBytes } from '../../../code/content.js';
import { askForm, field } from '../../../components/form.js';
import { empty, notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { namespaceTitle } from '../../../namespaces.js';
import { say as files } from '../../../text/appconfig.js';
import { say } from '../../../text/transfer.js';
import { withFile } from '../address.js';
import { explained } from '../store.js';
import { checklist } from './checklist.js';
import { requireCopyable, saveCopy } from './drafts.js';

/** @typedef {import('../../../page.js').Page} Page */

/**
 * @param {Page} page
 * @param {import('./drafts.js').ShownCopy} shown
 * @param {import('../../../code/content.js').Content} content of the file in the namespace of the page
 * @param {import('../../../code/content.js').Content} old that of the file that gets the keys
 */
export async function copyKeys(page, shown, content, old) {
  const { file, target, ns } = shown;
  await requireCopyable(page, shown);
  const [ours, theirs] = await Promise.all([propertiesOf(page, readableBytes(content)), propertiesOf(page, old.bytes)]);
  const keys = [...new Set([...ours.keys(), ...theirs.keys()])].filter((key) => ours.get(key)?.Value !== theirs.get(key)?.Value);
  const title = withFile(say.copyKeysTo(namespaceTitle(ns)), file);
  if (keys.length === 0) return page.dialog(title, () => empty(say.sameKeys), ns);

  const list = checklist(keys, {
    label: (key) => key,
    note: (key) => h('span.hint', shownValue(theirs.get(key), say.missingKey), ' → ', shownValue(ours.get(key), say.removedKey)),
  });
  return askForm({ dialog: (text, view) => page.dialog(text, view, ns) }, {
    title,
    action: files.saveDraft,
    fields: (form) => [
      h('p', say.copyKeysText(namespaceTitle(ns))),
      file.Secret && !target?.Secret && notice(say.becomesSecret),
      list.view(form),
      field(form, { name: 'comment', label: files.comment }),
    ],
    submit: async ({ comment }) => {
      const Changes = list.chosen().map((Key) =>
        ({ Key, Value: ours.get(Key)?.Value ?? null, Comment: (!theirs.has(Key) && ours.get(Key)?.Comment) || undefined }));
      const { ContentBase64 = '' } = await edit(page, old.bytes, Changes);
      await saveCopy(page, shown, decode(ContentBase64), comment);
    },
  });
}

/**
 * @param {Page} page
 * @param {Uint8Array} bytes
 * @param {PropertyChange[]} Changes
 */
function edit(page, bytes, Changes) {
  return explained(page.post('/v1/appconfig/properties', { body: { ContentBase64: encode(bytes), Changes } }));
}

/**
 * @param {Page} page
 * @param {Uint8Array} bytes
 */
async function propertiesOf(page, bytes) {
  return new Map((await edit(page, bytes, [])).Properties.map((property) => [property.Key, property]));
}

/**
 * @param {Property | undefined} property
 * @param {string} absent the text if there is no such key
 */
function shownValue(property, absent) {
  return property ? h('code', property.Value || '""') : h('span.warning', absent);
}
