/** The field for a content: an editor that shows the mistakes that the agent finds, or the bytes of a file. */

import { asked } from '../asked.js';
import { toast } from '../components/toast.js';
import { cached, h } from '../dom.js';
import { say } from '../text/code.js';
import { USUAL_FORM, formOf, isEditable } from './content.js';
import { FILE_MAX, chooseFile } from './files.js';
import { formatJson } from './indent.js';
import { findProblems } from './problems.js';
import { byteView } from './viewer.js';
import { editorView } from './views.js';

/** Pause while typing after which the text is checked, in milliseconds. */
export const PAUSE = 300;

/**
 * @typedef {object} FieldOptions
 * @property {import('./content.js').Content} content
 * @property {import('./format.js').Format} format
 * @property {string} label
 * @property {Child} start what the line above the editor begins with, such as the choice of the format
 * @property {boolean} [takesFocus]
 * @property {number} [line] the line to show at first
 * @property {number} [origin] changes when the text is replaced by that of somebody else, which cannot be undone
 * @property {{ text: (text: string) => void, file: (file: File) => unknown } | undefined} onchange called when
 *   the user types or loads a file. Without it, the content cannot be changed
 */

/**
 * Prepares the field.
 *
 * @param {import('../page.js').Page} page
 * @returns {(options: FieldOptions) => Child}
 */
export function contentField(page) {
  /** @type {import('./views.js').Editor | undefined} */
  let editor;
  const check = asked(page, findProblems, PAUSE);
  const form = cached(formOf);
  const bytes = byteView();

  // The page may first show an older release, which it remembers.
  const showLineAgain = cached((/** @type {number | undefined} */ Line, /** @type {number | undefined} */ _origin) => {
    if (Line && editor) queueMicrotask(() => editor?.show({ Line, Column: 1, Text: '' }));
  });

  /** @param {(file: File) => unknown} use */
  async function load(use) {
    const file = await chooseFile();
    if (file && file.size > FILE_MAX) toast(say.fileTooLarge, { isError: true });
    else if (file) await use(file);
  }

  return ({ content, format, label, start, takesFocus, line, origin, onchange }) => {
    const { text } = content;
    showLineAgain(line, origin);
    const { data, latest: problems, error } = check(content, format);
    const [problem] = problems ?? [];
    const isTypable = isEditable(content, format);
    const isValid = problems?.length === 0 && format !== 'text' && text?.trim() !== '';
    return [
      h('div.value-line',
        start,
        content.isSecret && h('span.tag', say.secretMark),
        text !== undefined && form(content) !== USUAL_FORM && h('span.tag', { title: isTypable ? say.formKept : say.onlyShown }, form(content)),
        h('span', { role: 'status' }, problem
          ? h('button.quiet.problem-link', { type: 'button', onclick: () => editor?.show(problem) }, say.problem(problem), say.moreProblems((problems?.length ?? 1) - 1))
          : h('span.muted', error ? say.notChecked : isValid && say.noProblem)),
        onchange && h('div.actions',
          isValid && isTypable && format === 'json'
            && h('button.quiet', { type: 'button', onclick: () => data && text && onchange.text(formatJson(text)) }, say.indent),
          h('button.quiet', { type: 'button', onclick: () => load(onchange.file) }, say.loadFile))),
      text === undefined ? bytes(content.bytes, label) : editorView({ text, label, origin, language: format, problems: data, oninput: isTypable ? onchange?.text : undefined }, (created) => {
        editor = created;
        if (takesFocus) created.select(0, 0);
        if (line) created.show({ Line: line, Column: 1, Text: '' });
      }),
    ];
  };
}
