/** The value of a key for reading: its format, its mistakes, and its text or its bytes. */

import { asked } from '../../asked.js';
import { decode } from '../../code/bytes.js';
import { USUAL_FORM, contentOf, formOf } from '../../code/content.js';
import { formatOf, formatOfName } from '../../code/format.js';
import { formatJson } from '../../code/indent.js';
import { findProblems } from '../../code/problems.js';
import { byteView, textView } from '../../code/viewer.js';
import { differenceView } from '../../code/views.js';
import { copy } from '../../components/copy.js';
import { icon } from '../../components/icon.js';
import { notice } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { cached, h } from '../../dom.js';
import { say as code } from '../../text/code.js';
import { say } from '../../text/kv.js';
import { say as common } from '../../text/shell.js';

/** JSON without line breaks is indented for reading if it has more characters than this. */
const LONG_LINE = 80;

/**
 * Prepares the view of a value.
 *
 * @param {import('../../page.js').Page} page
 * @returns {(entry: KeyEntry, before: KeyEntry | undefined) => Child} `before` is the version with which
 *   the value is compared, if the user wants that
 */
export function valueView(page) {
  const read = cached(readValue);
  const asText = textView();
  const asBytes = byteView();
  const changes = differenceView();
  const decoded = cached(decode);
  const check = asked(page, findProblems);
  /** Whether JSON without line breaks is shown as it is stored. */
  let isRaw = false;

  /** @param {ReturnType<typeof readValue>} value */
  function content({ bytes, text, indented }) {
    if (bytes.length === 0) return h('p.muted', say.emptyValue);
    return text === undefined ? asBytes(bytes, say.value) : asText(isRaw ? text : indented ?? text, say.value);
  }

  return ({ Key, Value }, before) => {
    const value = read(Key, Value);
    const { bytes, text, format, form, indented } = value;
    // A text that only looks like YAML or TOML has no mistakes.
    const [problem] = check(value, format === 'json' ? format : formatOfName(Key) ?? 'text').data ?? [];
    return [
      problem && notice(code.problem(problem)),
      h('div.value-line',
        h('span.muted', text === undefined ? say.binaryValue : code.formatName(format), ' · ', code.bytes(bytes.length),
          text !== undefined && form !== USUAL_FORM && ` · ${form}`),
        h('div.actions',
          indented !== undefined && h('button.quiet', {
            type: 'button',
            'aria-pressed': !isRaw,
            onclick: () => (isRaw = !isRaw),
          }, say.indented),
          text !== undefined && bytes.length > 0 && h('button.quiet', {
            type: 'button',
            onclick: async (event) => {
              await copy(text, event.currentTarget);
              toast(common.copied);
            },
          }, icon('copy'), common.copy))),
      before
        ? changes({ title: say.seenValue, bytes: decoded(before.Value) }, { title: say.storedValue, bytes }, format)
        : content(value),
    ];
  };
}

/**
 * @param {string} key
 * @param {string | null} base64
 */
function readValue(key, base64) {
  const content = contentOf(decode(base64));
  const { text = '' } = content;
  const format = formatOf(key, text);
  const isPacked = format === 'json' && text.length > LONG_LINE && !text.trim().includes('\n') && isJson(text);
  return { ...content, format, form: formOf(content), indented: isPacked ? formatJson(text) : undefined };
}

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
