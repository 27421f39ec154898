/** Colours rules for reading, without the editor. */

import { h } from '../../../dom.js';

/** Colours for levels. `deny` takes precedence over all others, so it must not be missed. */
const LEVELS = new Map([['"write"', 'is-write'], ['"deny"', 'is-deny']]);

/**
 * @param {string} line of rules in HCL or JSON
 * @returns {Child[]}
 */
export function colored(line) {
  // Every second part is a string or a comment.
  return line.split(/("(?:\\.|[^"\\])*"?|(?:#|\/\/).*)/).map((part, i) =>
    (i % 2 === 0 ? part : h('span', { class: LEVELS.get(part) ?? (part.startsWith('"') ? 'is-string' : 'is-comment') }, part)));
}
