/** One auth method: the permissions that logins get, and the settings. */

import { textView } from '../../code/viewer.js';
import { heading, subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { loaded } from '../../components/state.js';
import { h } from '../../dom.js';
import { number } from '../../i18n.js';
import { parts, say as access } from '../../text/access.js';
import { bindTypes, say } from '../../text/methods.js';
import { card, columns } from './cards.js';
import { askBinding, deleteBinding, deleteMethod, editMethod } from './forms/method-form.js';
import { accessPage, changes } from './frame.js';
import { lifetimeText } from './methods.js';
import { colored } from './rules/colors.js';

/** The settings that are secret. Their names can be written in any case. */
const SECRETS = new Set(['serviceaccountjwt', 'oidcclientsecret', 'bindpassword']);

export default accessPage((page) => {
  const { name = '' } = page.params;
  const watch = page.watch('/v1/acl/auth-method/', { name });
  const bindings = page.watch('/v1/acl/binding-rules', { query: { authmethod: name } });
  const tokens = page.watch('/v1/acl/tokens', { query: { authmethod: name } });
  const config = textView(colored);
  const count = () => tokens.answer?.data.length ?? 0;

  /** @param {AuthMethod} method */
  const actions = (method) => [
    h('button', { type: 'button', onclick: () => editMethod(page, method, watch) }, access.edit),
    menu({ name: 'method', label: access.more, class: 'square', button: icon('more') }, [
      action(`${access.remove}…`, () => deleteMethod(page, method, count()), { isDangerous: true }),
    ]),
  ];

  /** @param {BindingRule} rule */
  function bindingView(rule) {
    const { ID, Selector, BindType, BindName, BindVars, Description } = rule;
    return h('li.binding', { key: ID },
      h('div',
        h('p.muted', Selector ? say.loginsWhere(Selector) : say.allLogins),
        h('p', bindTypes[BindType], ' ', bound(BindType, [BindName, BindVars?.name].filter(Boolean).join(' '))),
        Description && h('p.muted', Description)),
      page.may('acl') && menu({ name: `binding-${ID}`, label: access.more, class: 'quiet square', button: icon('more') }, [
        action(`${access.edit}…`, () => askBinding(page, name, rule, bindings)),
        action(`${access.remove}…`, () => deleteBinding(page, rule, bindings), { isDangerous: true }),
      ]));
  }

  /**
   * Links to a search for the policy or role. A direct link is not possible, because the name may
   * depend on the login, and the policy or role may not exist.
   *
   * @param {BindingRule['BindType']} type
   * @param {string} text
   */
  function bound(type, text) {
    const part = { policy: 'policies', role: 'roles' }[/** @type {string} */ (type)];
    return part ? h('a', { href: `${page.link('acls', part)}?${new URLSearchParams({ q: text })}` }, text) : h('code', text);
  }

  /** @param {AuthMethod} method */
  const view = (method) => columns([
    method.Description && h('p.lead', method.Description),
    h('section.card',
      subheading(say.bindings, '', page.may('acl') && h('button', { type: 'button', onclick: () => askBinding(page, name, undefined, bindings) }, icon('plus'), say.createBinding)),
      loaded(bindings, (all) => (all.length > 0
        ? h('ul.bindings', all.map(bindingView))
        : h('p.muted', say.noBindings)))),
  ], [
    card(access.details, pairs([
      [say.type, say.methodType(method.Type)],
      [say.displayName, method.DisplayName],
      [say.tokensExpire, lifetimeText(method)],
      [access.validIn, method.TokenLocality === 'global' ? access.everywhere : page.datacenter],
      [parts.tokens, count() > 0 && h('a', { href: `${page.link('acls', 'tokens')}?${new URLSearchParams({ q: name })}` }, number(count()))],
    ])),
    card(say.config, config(JSON.stringify(method.Config, withoutSecrets, 2), say.config)),
  ]);

  return () => {
    const method = watch.answer?.data;
    return [
      heading(page, {
        title: name,
        parents: [{ title: parts['auth-methods'], href: page.link('acls', 'auth-methods') }],
        actions: method && !watch.error && changes(page, actions(method)),
      }),
      loaded(watch, view),
    ];
  };
});

/**
 * Hides secrets on the page. Only the form that edits the method shows them.
 *
 * @param {string} key
 * @param {unknown} value
 */
function withoutSecrets(key, value) {
  return SECRETS.has(key.toLowerCase()) && value ? '••••••••' : value;
}
