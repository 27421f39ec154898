/** Indents JSON for reading. */

/** A string, or anything else up to the next string, space, bracket, comma or colon. */
const TOKEN = /"(?:[^"\\]|\\.)*"|[[\]{},:]|[^\s[\]{},:"]+/g;

/** Number of levels that are indented. Without a limit, the text would grow with the square of its depth. */
const INDENTED_MAX = 32;

/**
 * Writes each member and item of a valid JSON text on a line of its own. Only the white space
 * changes, so numbers keep all their digits.
 *
 * @param {string} text
 */
export function formatJson(text) {
  let depth = 0;
  let before = '';
  let formatted = '';
  for (const [token] of text.matchAll(TOKEN)) {
    const opened = before === '{' || before === '[';
    const closes = token === '}' || token === ']';
    if (closes) depth -= 1;
    if ((opened && !closes) || (closes && !opened) || before === ',') {
      formatted += `\n${'  '.repeat(Math.min(depth, INDENTED_MAX))}`;
    }
    if (before === ':') formatted += ' ';
    formatted += token;
    if (token === '{' || token === '[') depth += 1;
    before = token;
  }
  return `${formatted}\n`;
}
