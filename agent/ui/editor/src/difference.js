/** Shows how two texts differ. */

import { MergeView, unifiedMergeView } from '@codemirror/merge';
import { EditorState } from '@codemirror/state';
import { EditorView } from '@codemirror/view';

import { languages } from './languages.js';
import { look } from './look.js';

/** @typedef {import('../codemirror.js').DifferenceSettings} DifferenceSettings */

/** After the time limit, in milliseconds, larger parts are marked as changed than necessary. */
const COMPARISON = { collapseUnchanged: { margin: 3 }, diffConfig: { scanLimit: 50_000, timeout: 500 } };

/** @type {typeof import('../codemirror.js').createDifference} */
export const createDifference = (root, first) => {
  let settings = first;
  let view = viewOf(root, first);
  return {
    update(next) {
      const names = /** @type {const} */ (['before', 'after', 'language', 'label', 'isSplit']);
      if (names.every((name) => next[name] === settings[name])) return;
      settings = next;
      view.destroy();
      view = viewOf(root, next);
    },
    destroy: () => view.destroy(),
  };
};

/**
 * @param {ShadowRoot} root
 * @param {DifferenceSettings} settings
 */
function viewOf(root, { before, after, language, label, phrases, isSplit }) {
  const extensions = [
    look,
    languages[language],
    EditorState.phrases.of(phrases),
    EditorState.readOnly.of(true),
    EditorView.editable.of(false),
    EditorView.contentAttributes.of({ 'aria-label': label }),
  ];
  if (isSplit) {
    return new MergeView({ root, parent: root, a: { doc: before, extensions }, b: { doc: after, extensions }, ...COMPARISON });
  }
  const unified = unifiedMergeView({ original: before, mergeControls: false, ...COMPARISON });
  return new EditorView({ root, parent: root, doc: after, extensions: [extensions, unified] });
}
