/** The field for the rules of a policy: with colours, rules for common cases, and mistakes at their line. */

import { editorView } from '../../../code/views.js';
import { icon } from '../../../components/icon.js';
import { action, menu } from '../../../components/menu.js';
import { drawNow, h } from '../../../dom.js';
import { say as code } from '../../../text/code.js';
import { say } from '../../../text/policies.js';
import { templates } from './templates.js';

/** @typedef {Pick<import('./drafts.js').Draft, 'rules'>} Draft */

export class RulesField {
  /** @type {import('../../../code/views.js').Editor | undefined} */
  #editor;

  /**
   * Moves the cursor to a mistake.
   *
   * @param {Problem} problem
   */
  show(problem) {
    this.#editor?.show(problem);
  }

  /**
   * Adds rules to the text, and selects the example in them, so that the user can replace it.
   *
   * @param {Draft} draft
   * @param {typeof templates[number]} template
   */
  #insert(draft, { rules, example }) {
    const before = draft.rules.trimEnd();
    draft.rules = before === '' ? rules : `${before}\n\n${rules}`;
    const start = draft.rules.length - rules.length;
    this.#select(example ? draft.rules.indexOf(`"${example}"`, start) + 1 : draft.rules.length, example.length);
  }

  /**
   * @param {number} start
   * @param {number} length
   */
  #select(start, length) {
    drawNow();
    this.#editor?.select(start, start + length);
  }

  /**
   * @param {Draft} draft
   * @param {import('../../../asked.js').Asked<CheckedRules>} checked
   */
  view(draft, { data, latest }) {
    const [problem] = latest?.Problems ?? [];
    const isJson = draft.rules.trimStart().startsWith('{');
    return h('div.field',
      h('div.rules-head', h('span.label', say.rules),
        !isJson && menu({ name: 'templates', label: say.insert, class: 'quiet', button: [icon('plus'), say.insert] },
          templates.map((template) => action(template.title(), () => this.#insert(draft, template))))),
      editorView({
        text: draft.rules,
        label: say.rules,
        language: isJson ? 'json' : 'hcl',
        problems: data?.Problems,
        oninput: (typed) => (draft.rules = typed),
      }, (editor) => (this.#editor = editor)),
      h('p.error', { role: 'status' }, problem && code.problem(problem)));
  }
}
