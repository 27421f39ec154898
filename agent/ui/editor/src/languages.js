/** Colours and indentation for each language. Mistakes are found by the agent, not here. */

import { jsonLanguage } from '@codemirror/lang-json';
import { xmlLanguage } from '@codemirror/lang-xml';
import { yamlLanguage } from '@codemirror/lang-yaml';
import { StreamLanguage } from '@codemirror/language';
import { simpleMode } from '@codemirror/legacy-modes/mode/simple-mode';
import { toml } from '@codemirror/legacy-modes/mode/toml';

/** CodeMirror's own mode for properties is one for INI files, which have other comments and escapes. */
const properties = simpleMode({
  start: [
    { regex: /\s*[#!].*/, token: 'comment' },
    { regex: /\s*(?:\\.|[^\s=:\\])+$/, token: 'propertyName' },
    { regex: /\s*(?:\\.|[^\s=:\\])+/, token: 'propertyName', next: 'value' },
  ],
  // A backslash at the end of a line continues the value.
  value: [{ regex: /(?:\\.|[^\\])*\\$/ }, { regex: /.+/, next: 'start' }],
});

/** ACL rules. `deny` takes precedence over all other levels, so it must not be missed. */
const hcl = simpleMode({
  start: [
    { regex: /(?:#|\/\/).*/, token: 'comment' },
    { regex: /\/\*/, token: 'comment', next: 'comment' },
    { regex: /"deny"/, token: 'deleted' },
    { regex: /"write"/, token: 'changed' },
    { regex: /"(?:\\.|[^"\\])*"?/, token: 'string' },
    { regex: /[\w.-]+/, token: 'propertyName' },
    { regex: /[{[]/, indent: true },
    { regex: /[}\]]/, dedent: true },
  ],
  comment: [{ regex: /.*?\*\//, token: 'comment', next: 'start' }, { regex: /.+/, token: 'comment' }],
});

/** @type {Record<import('../codemirror.js').Language, import('@codemirror/state').Extension>} */
export const languages = {
  text: [],
  properties: StreamLanguage.define({ ...properties, languageData: { commentTokens: { line: '#' } } }),
  yaml: yamlLanguage,
  json: jsonLanguage,
  toml: StreamLanguage.define(toml),
  xml: xmlLanguage,
  hcl: StreamLanguage.define({ ...hcl, languageData: { commentTokens: { line: '#' }, indentOnInput: /^\s*\}$/ } }),
};
