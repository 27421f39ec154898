/**
 * How editors and differences look. The colours are the custom properties of `css/main.css`, which
 * reach into a shadow root. CodeMirror's own images are switched off, because the content security
 * policy forbids `data:` addresses.
 */

import { HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { EditorView, highlightSpecialChars, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';

/**
 * @param {string} colour name of a custom property
 * @param {number} percent
 */
const tint = (colour, percent) => `color-mix(in srgb, var(--${colour}) ${percent}%, transparent)`;

const colours = HighlightStyle.define([
  { tag: [tags.comment, tags.meta], color: 'var(--muted)', fontStyle: 'italic' },
  { tag: [tags.propertyName, tags.tagName], color: 'var(--accent)' },
  { tag: [tags.string, tags.attributeValue], color: 'var(--passing)' },
  { tag: [tags.number, tags.bool, tags.null, tags.atom, tags.labelName, tags.attributeName], color: 'var(--maintenance)' },
  { tag: tags.changed, color: 'var(--warning)' },
  { tag: tags.deleted, color: 'var(--critical)', fontWeight: '600' },
]);

const theme = EditorView.theme({
  '&': { maxHeight: 'var(--editor-max, none)' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { overflow: 'auto', fontFamily: 'var(--mono)', lineHeight: '1.55' },
  '.cm-content, .cm-gutter': { minHeight: 'var(--editor-min, 0)' },
  '.cm-content': { padding: '0.5rem 0', caretColor: 'var(--text)' },
  '.cm-gutters': { border: 'none', background: 'var(--canvas)', color: 'var(--muted)' },
  '.cm-lineNumbers .cm-gutterElement': { minWidth: '2.5rem', padding: '0 0.5rem' },
  '.cm-activeLine, .cm-activeLineGutter': { background: 'none' },
  '&.cm-focused .cm-activeLine': { background: tint('accent', 7) },
  '&.cm-focused .cm-activeLineGutter': { color: 'var(--text)' },
  '&.cm-focused .cm-matchingBracket': { background: tint('accent', 25) },
  '.cm-specialChar': { color: 'var(--critical)' },

  // Mistakes
  '.cm-lintRange-error': { backgroundImage: 'none', backgroundColor: tint('critical', 16), textDecoration: 'underline wavy var(--critical)' },
  '.cm-gutter-lint': { width: '0.75rem' },
  '.cm-gutter-lint .cm-gutterElement': { display: 'flex', alignItems: 'center', padding: '0' },
  '.cm-lint-marker-error': { content: 'normal', width: '0.5rem', height: '0.5rem', borderRadius: '50%', background: 'var(--critical)' },
  '.cm-tooltip': { maxWidth: '32rem', border: '1px solid var(--line)', background: 'var(--raised)', fontFamily: 'var(--sans)' },

  // Searching
  '.cm-panels': { zIndex: '1', background: 'var(--canvas)', color: 'inherit' },
  '.cm-panels-top': { borderBottom: '1px solid var(--line)' },
  '.cm-panel.cm-search label': { fontSize: 'inherit' },
  '.cm-panel.cm-search [name=close]': { color: 'inherit' },
  '.cm-textfield, .cm-button, .cm-button:active': {
    border: '1px solid var(--edge)', borderRadius: '4px', background: 'var(--surface)', color: 'inherit', font: 'inherit',
  },
  '.cm-searchMatch': { background: tint('warning', 25) },
  '.cm-searchMatch-selected': { background: tint('warning', 50) },

  // Differences. The signs are for users who cannot tell red from green.
  '&.cm-merge-a .cm-changedLine, .cm-deletedChunk': { background: tint('critical', 12) },
  '&.cm-merge-b .cm-changedLine': { background: tint('passing', 14) },
  '&.cm-editor.cm-merge-a .cm-changedText, &.cm-editor .cm-deletedChunk .cm-deletedText': { background: tint('critical', 26) },
  '&.cm-editor.cm-merge-b .cm-changedText': { background: tint('passing', 26) },
  '.cm-changeGutter': { width: '1rem', padding: '0', textAlign: 'center' },
  '&.cm-editor .cm-changeGutter .cm-gutterElement': { background: 'none' },
  '&.cm-merge-a .cm-changedLineGutter::before, .cm-deletedLineGutter::before': { content: '"−"', color: 'var(--critical)' },
  '&.cm-merge-b .cm-changedLineGutter::before': { content: '"+"', color: 'var(--passing)' },
  '&.cm-editor .cm-collapsedLines': { background: 'var(--canvas)', color: 'var(--muted)', fontFamily: 'var(--sans)' },
  '.cm-collapsedLines::before, .cm-collapsedLines::after': { content: 'none' },
});

export const look = [lineNumbers(), highlightSpecialChars(), EditorView.lineWrapping, syntaxHighlighting(colours), theme];
