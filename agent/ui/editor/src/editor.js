/** A text field with line numbers, colours, searching, and marks at mistakes. */

import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { bracketMatching, indentOnInput } from '@codemirror/language';
import { lintGutter, setDiagnostics } from '@codemirror/lint';
import { search, searchKeymap } from '@codemirror/search';
import { Compartment, EditorState } from '@codemirror/state';
import { EditorView, highlightActiveLine, highlightActiveLineGutter, keymap } from '@codemirror/view';

import { languages } from './languages.js';
import { look } from './look.js';

/** @typedef {import('../codemirror.js').EditorSettings} EditorSettings */

/** @type {typeof import('../codemirror.js').createEditor} */
export const createEditor = (root, first) => {
  let settings = first;
  /** The text in the editor. A text from outside replaces it only if it differs. */
  let { text } = first;
  const changeable = new Compartment();
  const undoable = new Compartment();
  const view = new EditorView({
    root,
    parent: root,
    doc: text,
    extensions: [
      look,
      changeable.of(extensionsOf(first)),
      lintGutter(),
      undoable.of(history()),
      indentOnInput(),
      bracketMatching(),
      highlightActiveLine(),
      highlightActiveLineGutter(),
      search({ top: true }),
      // Tab is not among these keys, so that it leaves the field.
      keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap]),
      EditorView.domEventHandlers({ beforeinput: replaceSelection }),
      EditorView.updateListener.of(({ docChanged, state }) => {
        const typed = docChanged ? state.doc.toString() : text;
        if (typed === text) return;
        text = typed;
        settings.oninput?.(typed);
      }),
    ],
  });

  function mark() {
    const placed = (settings.problems ?? []).filter(({ Line }) => Line > 0);
    view.dispatch(setDiagnostics(view.state, placed.map((problem) =>
      ({ ...rangeOf(view.state, problem), severity: 'error', message: problem.Text }))));
  }

  /**
   * @param {number} anchor
   * @param {number} head
   */
  function select(anchor, head) {
    view.focus();
    view.dispatch({ selection: { anchor, head }, scrollIntoView: true });
  }

  mark();
  return {
    update(next) {
      const before = settings;
      settings = next;
      if (next.text !== text) {
        ({ text } = next);
        view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert: text } });
      }
      if (next.origin !== before.origin) {
        view.dispatch({ effects: undoable.reconfigure([]) });
        view.dispatch({ effects: undoable.reconfigure(history()) });
      }
      if (next.language !== before.language || next.label !== before.label || !next.oninput !== !before.oninput) {
        view.dispatch({ effects: changeable.reconfigure(extensionsOf(next)) });
      }
      if (next.problems && next.problems !== before.problems) mark();
    },
    select,
    show(problem) {
      const { from, to } = rangeOf(view.state, problem);
      select(from, to);
    },
    destroy: () => view.destroy(),
  };
};

/**
 * Replaces selected text by typed text. If Chromium did this itself, it would try to keep the colour
 * with an inline style, and report that the content security policy forbids that.
 *
 * @param {InputEvent} event
 * @param {EditorView} view
 */
function replaceSelection({ inputType, data }, view) {
  const { state } = view;
  if (inputType !== 'insertText' || data === null || state.readOnly || state.selection.main.empty) return false;
  view.dispatch(state.replaceSelection(data), { userEvent: 'input.type', scrollIntoView: true });
  return true;
}

/** @param {EditorSettings} settings */
function extensionsOf({ language, label, phrases, oninput }) {
  return [
    languages[language],
    EditorState.phrases.of(phrases),
    EditorState.readOnly.of(!oninput),
    EditorView.contentAttributes.of({ 'aria-label': label }),
  ];
}

/**
 * Returns the word at the place of a mistake, or the whole line if its column is unknown.
 *
 * @param {EditorState} state
 * @param {import('../codemirror.js').Problem} problem
 */
function rangeOf({ doc }, { Line, Column }) {
  const { from, to, text } = doc.line(Math.max(1, Math.min(Line, doc.lines)));
  if (Column === 0) return { from, to };
  // The agent counts characters, of which some take two positions here.
  const start = [...text].slice(0, Column - 1).join('').length;
  const [word = ''] = /^(?:[\p{L}\p{N}_."'-]+|.)/u.exec(text.slice(start)) ?? [];
  return { from: from + start, to: from + start + word.length };
}
