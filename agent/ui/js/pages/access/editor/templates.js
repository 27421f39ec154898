/** Rules for common cases. Most contain an example name, which the user then replaces. */

import { say } from '../../../text/policies.js';

/** @param {string} rule such as `key_prefix "app/"` @param {string} level */
const block = (rule, level) => `${rule} {\n  policy = "${level}"\n}\n`;

const FIND = block('service_prefix ""', 'read') + block('node_prefix ""', 'read');
const NAMESPACE = ['appconfig', 'key', 'node', 'service'].map((name) => block(`${name}_prefix ""`, 'write')).join('');

/** @type {{ title: () => string, rules: string, example: string }[]} */
export const templates = [
  { title: () => say.templateService, rules: block('service "web"', 'write') + FIND, example: 'web' },
  { title: () => say.templateFind, rules: FIND + block('query_prefix ""', 'read'), example: '' },
  { title: () => say.templateKeys, rules: block('key_prefix "app/"', 'write'), example: 'app/' },
  { title: () => say.templateReadKeys, rules: block('key_prefix "app/"', 'read'), example: 'app/' },
  { title: () => say.templateReadFiles, rules: block('appconfig_prefix "shop/"', 'read'), example: 'shop/' },
  { title: () => say.templateDrafts, rules: block('appconfig_prefix "shop/"', 'read') + block('appconfig_draft_prefix "shop/"', 'write'), example: 'shop/' },
  { title: () => say.templatePublish, rules: block('appconfig_prefix "shop/"', 'write') + block('appconfig_secret_prefix "shop/"', 'read'), example: 'shop/' },
  { title: () => say.templateNamespace, rules: `namespace "dev" {\n${NAMESPACE.replace(/^(?=.)/gm, '  ')}}\n`, example: 'dev' },
  { title: () => say.templateLocks, rules: block('key_prefix "locks/"', 'write') + block('session_prefix ""', 'write'), example: 'locks/' },
  { title: () => say.templateNode, rules: block('node "n1"', 'write') + block('service_prefix ""', 'read'), example: 'n1' },
  { title: () => say.templateEvents, rules: block('event_prefix "deploy"', 'write'), example: 'deploy' },
  {
    title: () => say.templateReadAll,
    rules: ['agent', 'appconfig', 'event', 'key', 'node', 'query', 'service', 'session'].map((name) => block(`${name}_prefix ""`, 'read')).join('')
      + 'operator = "read"\nkeyring = "read"\n',
    example: '',
  },
];
