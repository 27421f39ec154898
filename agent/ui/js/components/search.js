/** A search field. The key `/` selects it, and the arrow down key then selects the first result. */

import { drawNow, h } from '../dom.js';
import { icon } from './icon.js';

document.addEventListener('keydown', (event) => {
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog, code-view');
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
  const field = document.querySelector('.search input');
  if (!(field instanceof HTMLInputElement)) return;
  event.preventDefault();
  field.select();
});

/**
 * The text is kept in the address, as `q`.
 *
 * @param {import('../page.js').Page} page
 * @param {string} label
 */
export function search(page, label) {
  return h('label.search', icon('search'),
    h('input', {
      type: 'search',
      placeholder: label,
      'aria-label': label,
      value: page.state('q'),
      spellcheck: 'false',
      autocomplete: 'off',
      oninput: (event) => page.setState({ q: event.currentTarget.value }),
      onkeydown: (event) => {
        if (event.key !== 'ArrowDown') return;
        event.preventDefault();
        // Update the results first, because they may not match the latest letters yet.
        drawNow();
        const row = document.querySelector('[role=row] a, .matches a');
        if (row instanceof HTMLElement) row.focus();
      },
    }),
    h('kbd', { 'aria-hidden': 'true' }, '/'));
}

/**
 * Returns a function that says whether all words of a search occur in these texts.
 *
 * @param {string} searched
 * @returns {(...texts: (string | null | undefined)[]) => boolean}
 */
export function matcher(searched) {
  const words = searched.toLowerCase().split(/\s+/).filter(Boolean);
  return (...texts) => {
    const text = texts.join('\n').toLowerCase();
    return words.every((word) => text.includes(word));
  };
}
