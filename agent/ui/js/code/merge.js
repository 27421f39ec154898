/** Joins the changes that two people have made to the same text. */

/** Maximum number of pairs of lines that are compared, after the equal beginnings and ends. */
const PAIRS_MAX = 4_000_000;

/** @typedef {{ from: number, to: number, lines: string[] }} Change replaces the original lines before `to`, beginning at `from` */

/**
 * Returns the text with the changes of both; `undefined` if they have changed the same lines.
 *
 * @param {string} original
 * @param {string} ours
 * @param {string} theirs
 */
export function merged(original, ours, theirs) {
  const lines = original.split('\n');
  const changes = [ours, theirs].flatMap((text) => changesOf(lines, text.split('\n'))).sort((a, b) => a.from - b.from || a.to - b.to);

  const parts = [];
  /** @type {Change | undefined} */
  let last;
  for (const change of changes) {
    if (JSON.stringify(change) === JSON.stringify(last)) continue;
    if (last && (change.from < last.to || change.from === last.from)) return undefined;
    parts.push(lines.slice(last?.to, change.from), change.lines);
    last = change;
  }
  return [...parts, lines.slice(last?.to)].flat().join('\n');
}

/**
 * Returns the version from which a text was made, among the earlier versions of our own text. Nothing records it,
 * so the most similar one counts. In doubt, an older one is better: a merge from a version that the other person
 * never had would take back our changes.
 *
 * @param {string[]} versions the oldest first
 * @param {string} text
 */
export function ancestorOf(versions, text) {
  const distances = versions.map((version) => distance(version, text));
  return versions[distances.indexOf(Math.min(...distances))];
}

/**
 * Counts the lines that only one of two texts has.
 *
 * @param {string} a
 * @param {string} b
 */
function distance(a, b) {
  /** @type {Map<string, number>} */
  const surplus = new Map();
  for (const line of a.split('\n')) surplus.set(line, (surplus.get(line) ?? 0) + 1);
  for (const line of b.split('\n')) surplus.set(line, (surplus.get(line) ?? 0) - 1);
  return [...surplus.values()].reduce((sum, count) => sum + Math.abs(count), 0);
}

/**
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Change[]}
 */
function changesOf(before, after) {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  while (start < shorter && before[start] === after[start]) start += 1;
  let equalAtEnd = 0;
  while (start + equalAtEnd < shorter && before.at(-1 - equalAtEnd) === after.at(-1 - equalAtEnd)) equalAtEnd += 1;

  const a = before.slice(start, before.length - equalAtEnd);
  const b = after.slice(start, after.length - equalAtEnd);
  if (a.length * b.length > PAIRS_MAX) return [{ from: start, to: start + a.length, lines: b }];

  const common = commonLengths(a, b);
  /** @type {Change[]} */
  const changes = [];
  /** @type {Change | undefined} */
  let open;
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    if (a[i] === b[j]) {
      i += 1;
      j += 1;
      open = undefined;
      continue;
    }
    if (!open) {
      open = { from: start + i, to: start + i, lines: [] };
      changes.push(open);
    }
    if (j < b.length && (i === a.length || common(i, j + 1) >= common(i + 1, j))) open.lines.push(b[j++] ?? '');
    else open.to = start + ++i;
  }
  return changes;
}

/**
 * Returns a function for the length of the longest common subsequence of two lists, from two positions on.
 *
 * @param {string[]} a
 * @param {string[]} b
 */
function commonLengths(a, b) {
  const width = b.length + 1;
  const lengths = new Uint16Array((a.length + 1) * width);
  const at = (/** @type {number} */ i, /** @type {number} */ j) => lengths[i * width + j] ?? 0;
  for (let i = a.length - 1; i >= 0; i -= 1) {
    for (let j = b.length - 1; j >= 0; j -= 1) lengths[i * width + j] = a[i] === b[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
  }
  return at;
}
