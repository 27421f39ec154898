/** Formats of files and values, and how they are recognized. */

export const FORMATS = /** @type {const} */ (['text', 'properties', 'yaml', 'json', 'toml', 'xml']);

/** @typedef {typeof FORMATS[number]} Format */

/** Number of characters at the beginning of a text from which its format is guessed. */
const GUESSED = 4_096;

/** How texts begin after their comments. @type {[Format, RegExp][]} */
const BEGINNINGS = [
  ['json', /^(?:\{\s*["}]|\[\s*[[\]{"\d])/],
  ['xml', /^<\?xml /],
  ['toml', /^(?:\[\[?[\w.-]+\]\]?\n|[\w.-]+ = ["[])/],
  ['properties', /^[\w.-]+ ?=[^=\n]+\n/],
  ['yaml', /^(?:---\n|- |[\w./-]+:\s)/],
];

/**
 * Returns the format that the extension of a name stands for.
 *
 * @param {string} name
 */
export function formatOfName(name) {
  const extension = /\.(\w+)$/.exec(name)?.[1]?.toLowerCase().replace('yml', 'yaml');
  return FORMATS.find((format) => format === extension);
}

/**
 * Recognizes the format of a value by the name of its key, or else guesses it from the text.
 *
 * @param {string} key
 * @param {string} text
 * @returns {Format}
 */
export function formatOf(key, text) {
  const start = text.slice(0, GUESSED).replace(/^#.*/gm, '').trimStart();
  return formatOfName(key) ?? BEGINNINGS.find(([, beginning]) => beginning.test(start))?.[0] ?? 'text';
}
