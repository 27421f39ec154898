/** Creates, changes and deletes auth methods and their binding rules. */

import { askEdit, createNew, versionOf } from '../../../components/edit.js';
import { FieldError, askForm, choice, confirm, field } from '../../../components/form.js';
import { RETURN_ADDRESS } from '../../../components/provider.js';
import { toast } from '../../../components/toast.js';
import { h } from '../../../dom.js';
import { duration, objectName } from '../../../input.js';
import { createOnce } from '../../../once.js';
import { say as access } from '../../../text/access.js';
import { bindTypes, say } from '../../../text/methods.js';
import { say as common } from '../../../text/shell.js';

/** @typedef {import('../../../page.js').Page} Page */

/** An example configuration for each type, with all required settings. */
const CONFIGS = {
  jwt: { JWKSURL: 'https://gitlab.example.com/oauth/discovery/keys', BoundIssuer: 'https://gitlab.example.com', BoundAudiences: ['muster'], ClaimMappings: { project_path: 'project' } },
  kubernetes: { Host: 'https://10.0.0.1:6443', CACert: '', ServiceAccountJWT: '' },
  ldap: { URLs: ['ldaps://ldap.example.com'], BindDN: 'cn=muster,dc=example,dc=com', BindPassword: '', UserBaseDN: 'ou=people,dc=example,dc=com', GroupBaseDN: 'ou=groups,dc=example,dc=com' },
  oidc: { OIDCDiscoveryURL: 'https://login.example.com', OIDCClientID: 'muster', OIDCClientSecret: '', AllowedRedirectURIs: [RETURN_ADDRESS], ClaimMappings: { email: 'email' } },
};

/** @param {Page} page */
export async function createMethod(page) {
  let type = /** @type {keyof typeof CONFIGS} */ ('jwt');
  let name = '';
  const isDone = await askForm(page, {
    title: say.createMethod,
    action: say.createMethod,
    fields: (form) => [
      field(form, { name: 'name', label: access.name, hint: say.methodNameHint, required: true, isCode: true, class: 'half' }),
      choice(form, {
        name: 'type', label: say.type, value: type, class: 'half',
        choices: { jwt: say.methodType('jwt'), kubernetes: say.methodType('kubernetes'), ldap: say.methodType('ldap'), oidc: say.methodType('oidc') },
        onchange: (value) => (type = /** @type {typeof type} */ (value)),
      }),
      methodFields(form, { Config: CONFIGS[type] }),
    ],
    submit: async (values) => {
      name = values.name ?? '';
      const body = { Name: objectName('name', name), Type: type, ...readMethod(values) };
      const read = versionOf(page, '/v1/acl/auth-method/', { name });
      await createNew(read, new FieldError('name', say.methodExists), body, (query) => page.put('/v1/acl/auth-method', { query, body }));
    },
  });
  if (!isDone) return;
  toast(common.saved(name));
  await page.open('acls', 'auth-methods', name);
}

/**
 * @param {Page} page
 * @param {AuthMethod} method
 * @param {import('../../../watch.js').Watch<AuthMethod>} watch
 */
export async function editMethod(page, method, watch) {
  const { Name: name } = method;
  const isDone = await askEdit(page, versionOf(page, '/v1/acl/auth-method/', { name }), {
    title: access.editTitle(name),
    fields: methodFields,
    submit: (values, write) => write(({ Name, Type, DisplayName, TokenLocality }, query) =>
      page.put('/v1/acl/auth-method/', { name, query, body: { Name, Type, DisplayName, TokenLocality, ...readMethod(values) } })),
  });
  if (!isDone) return;
  toast(common.saved(name));
  watch.refresh();
}

/**
 * @param {import('../../../components/form.js').Form} form
 * @param {Partial<AuthMethod>} current
 */
function methodFields(form, { Description, MaxTokenTTL, Config }) {
  return [
    field(form, { name: 'description', label: access.description, value: Description, class: 'half' }),
    field(form, { name: 'lifetime', label: say.tokensExpireAfter, value: MaxTokenTTL, hint: say.durationHint, isCode: true, class: 'half' }),
    field(form, { name: 'config', label: say.config, type: 'textarea', value: JSON.stringify(Config, null, 2), hint: say.configHint, isCode: true, class: 'tall' }),
  ];
}

/** @param {Record<string, string>} values */
function readMethod({ description: Description = '', lifetime: MaxTokenTTL, config = '' }) {
  /** @type {unknown} */
  let Config;
  try {
    Config = JSON.parse(config);
  } catch (error) {
    throw new FieldError('config', `${say.notJson} ${error instanceof Error ? error.message : ''}`);
  }
  return { Description, MaxTokenTTL: duration('lifetime', MaxTokenTTL) || undefined, Config: /** @type {Record<string, unknown>} */ (Config) };
}

/**
 * @param {Page} page
 * @param {AuthMethod} method
 * @param {number} tokens number of tokens that logins with the method have created
 */
export async function deleteMethod(page, { Name }, tokens) {
  const isDone = await confirm(page, {
    title: access.removeTitle(Name),
    text: say.removeMethod(tokens),
    action: access.remove,
    typed: tokens > 0 ? Name : undefined,
    run: () => page.remove('/v1/acl/auth-method/', { name: Name }),
  });
  if (!isDone) return;
  toast(access.removed(Name));
  await page.open('acls', 'auth-methods');
}

/**
 * Creates a binding rule, or changes an existing one.
 *
 * @param {Page} page
 * @param {string} AuthMethod
 * @param {BindingRule | undefined} rule
 * @param {import('../../../watch.js').Watch<BindingRule[]>} watch
 */
export async function askBinding(page, AuthMethod, rule, watch) {
  /** The type that the user has chosen. @type {BindingRule['BindType'] | undefined} */
  let chosen;

  /**
   * @param {import('../../../components/form.js').Form} form
   * @param {BindingRule} [known]
   */
  function fields(form, known) {
    const type = chosen ?? known?.BindType ?? 'role';
    return [
      field(form, { name: 'selector', label: say.selector, value: known?.Selector, hint: say.selectorHint, placeholder: 'value.project == "shop/web"', isCode: true }),
      choice(form, {
        name: 'type', label: say.gives, value: type, class: 'half',
        choices: bindTypes,
        onchange: (value) => (chosen = /** @type {typeof type} */ (value)),
      }),
      field(form, { name: 'name', label: access.name, value: known?.BindName, hint: say.bindNameHint, required: true, isCode: true, class: 'half' }),
      type === 'templated-policy' && field(form, { name: 'variable', label: say.variable, value: known?.BindVars?.name, isCode: true }),
      field(form, { name: 'description', label: access.description, value: known?.Description }),
    ];
  }

  /** @param {Record<string, string>} values */
  const bodyOf = ({ selector: Selector = '', type, name: BindName = '', variable, description: Description = '' }) => (
    { AuthMethod, Selector, BindType: /** @type {BindingRule['BindType']} */ (type), BindName, BindVars: variable ? { name: variable } : undefined, Description });

  /** @param {ReturnType<typeof bodyOf>} body */
  const create = (body) => createOnce(
    () => page.get('/v1/acl/binding-rules', { query: { authmethod: AuthMethod } }), body, () => page.put('/v1/acl/binding-rule', { body }));

  const isDone = await (rule
    ? askEdit(page, versionOf(page, '/v1/acl/binding-rule/', { name: rule.ID }), {
      title: common.actionOn(say.editBinding, rule.BindName),
      fields: (form, known) => fields(form, known),
      submit: (values, write) => write((_, query) => page.put('/v1/acl/binding-rule/', { name: rule.ID, query, body: bodyOf(values) })),
    })
    : askForm(page, { title: common.actionOn(say.createBinding, AuthMethod), action: access.save, fields, submit: (values) => create(bodyOf(values)) }));
  if (!isDone) return;
  toast(say.bindingSaved(AuthMethod));
  watch.refresh();
}

/**
 * @param {Page} page
 * @param {BindingRule} rule
 * @param {import('../../../watch.js').Watch<BindingRule[]>} watch
 */
export async function deleteBinding(page, rule, watch) {
  const isDone = await confirm(page, {
    title: common.actionOn(say.removeBinding, rule.BindName),
    text: [say.removeBindingText, ' ', h('code', rule.Selector)],
    action: access.remove,
    run: () => page.remove('/v1/acl/binding-rule/', { name: rule.ID }),
  });
  if (!isDone) return;
  toast(say.bindingRemoved(rule.BindName));
  watch.refresh();
}
