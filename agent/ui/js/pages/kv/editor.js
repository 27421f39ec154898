/** Edits a draft: the value, the flags, and the name of a new key. */

import { bytesOf } from '../../code/content.js';
import { contentField } from '../../code/field.js';
import { FORMATS } from '../../code/format.js';
import { FieldError, Form, confirm, field } from '../../components/form.js';
import { failure } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say as code } from '../../text/code.js';
import { say } from '../../text/kv.js';
import { say as common } from '../../text/shell.js';
import { visible } from './address.js';
import { dropDraft, isChanged, loadFile, recognizeFormat } from './draft.js';
import { saveDraft } from './save.js';

const FLAGS_MAX = 2n ** 64n - 1n;

/** @typedef {import('./draft.js').Draft} Draft */

/**
 * Prepares the editor of a page.
 *
 * @param {import('../../page.js').Page} page
 * @param {(key: string) => unknown} finish called with the key after the draft was saved, or dropped
 *   in favour of a newer version
 * @param {() => unknown} [cancelled] called after the draft was dropped, and the key is as before
 * @returns {(draft: Draft, newest: KeyEntry | undefined) => Child} `newest` is the key as it is stored now
 */
export function keyEditor(page, finish, cancelled) {
  const value = contentField(page);
  /** @type {Draft | undefined} */
  let current;
  let stored = /** @type {KeyEntry | undefined} */ (undefined);

  const form = new Form(async () => {
    // While the dialog is open, the back button can show another draft, which is then the current one.
    const draft = current;
    if (!draft) return;
    const { flags } = draft;
    if (!/^\d+$/.test(flags) || BigInt(flags) > FLAGS_MAX) throw new FieldError('flags', say.flagsRange);
    if (draft.key === '' && (draft.name === '' || (draft.name.endsWith('/') && bytesOf(draft.content).length > 0))) throw new FieldError('name', say.folderWithValue);
    const result = await saveDraft(page, draft, stored);
    if (!result) return;
    if (result === 'taken') throw new FieldError('name', say.nameExists);
    dropDraft(draft);
    const key = draft.key || draft.folder + draft.name;
    if (result === 'saved') toast(say.saved(visible(key)));
    finish(key);
  });

  /** @param {Draft} draft */
  async function cancel(draft) {
    const isSure = !isChanged(draft) || await confirm(page, {
      title: say.discardTitle,
      text: say.discardText,
      action: say.discard,
      run: async () => undefined,
    });
    if (!isSure) return;
    dropDraft(draft);
    cancelled?.();
  }

  return (draft, newest) => {
    if (draft !== current) form.error = undefined;
    current = draft;
    stored = newest;
    const isNew = draft.key === '';
    return h('form.editor', {
      key: draft.id,
      onsubmit: (event) => {
        event.preventDefault();
        return form.send(event.currentTarget);
      },
      oninput: ({ target }) => {
        if (!(target instanceof HTMLInputElement)) return;
        const text = target.value.trim();
        if (target.name === 'name') draft.name = text.replace(/^\/+/, '');
        if (target.name === 'flags') draft.flags = text;
      },
      onkeydown: (event) => {
        if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        event.currentTarget.requestSubmit();
      },
    },
    isNew && field(form, {
      name: 'name',
      label: say.name,
      value: draft.name,
      hint: say.nameHint(visible(draft.folder)),
      required: true,
      isCode: true,
    }),
    value({
      content: draft.content,
      format: draft.format,
      label: say.value,
      start: draft.content.text !== undefined && formatChoice(draft),
      // For a new key, the user first types the name, so leave the focus there.
      takesFocus: !isNew,
      onchange: {
        text: (text) => {
          draft.content = { ...draft.content, text };
          if (!draft.hasFormat) recognizeFormat(draft);
        },
        file: (file) => loadFile(draft, file),
      },
    }),
    form.error !== undefined && !(form.error instanceof FieldError) && failure(form.error),
    h('footer.editor-foot',
      h('div', { title: say.flagsHint }, field(form, { name: 'flags', label: say.flags, value: draft.flags, isCode: true })),
      h('button', { type: 'button', onclick: () => cancel(draft) }, common.cancel),
      h('button.primary', { type: 'submit', disabled: !isNew && !isChanged(draft), 'aria-disabled': form.isBusy }, `${say.save}…`)));
  };
}

/** @param {Draft} draft */
function formatChoice(draft) {
  return h('select', {
    'aria-label': code.format,
    value: draft.format,
    onchange: (event) => {
      draft.format = /** @type {Draft['format']} */ (event.currentTarget.value);
      draft.hasFormat = true;
    },
  }, FORMATS.map((name) => h('option', { value: name }, code.formatName(name))));
}
