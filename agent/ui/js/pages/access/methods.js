/** The list of auth methods, with which users of other systems log in. */

import { icon } from '../../components/icon.js';
import { empty, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { parts, say as access } from '../../text/access.js';
import { say } from '../../text/methods.js';
import { createMethod } from './forms/method-form.js';
import { accessList, accessPage } from './frame.js';

export default accessPage((page) => {
  const list = page.watch('/v1/acl/auth-methods');

  const rows = table(page, {
    label: () => parts['auth-methods'],
    key: ({ Name }) => Name,
    href: ({ Name }) => page.link('acls', 'auth-methods', Name),
    sort: 'name',
    columns: [
      { name: 'name', title: () => say.method, width: 'minmax(0, 2fr)', cell: nameCell, compare: (a, b) => compareNames(a.Name, b.Name) },
      { name: 'type', title: () => say.type, width: '8rem', cell: ({ Type }) => say.methodType(Type), narrow: 'side' },
      { name: 'lifetime', title: () => say.tokensExpire, width: '12rem', cell: (method) => lifetimeText(method), narrow: 'hidden' },
      { name: 'description', title: () => access.description, width: 'minmax(0, 2fr)', cell: ({ Description }) => h('span.muted', { title: Description }, Description), narrow: 'below' },
    ],
  });

  const create = () => h('button.primary', { type: 'button', onclick: () => createMethod(page) }, icon('plus'), say.createMethod);

  return () => accessList(page, { part: 'auth-methods', list, actions: create() },
    loaded(list, (all) => (all.length > 0 ? rows(all) : empty(say.noMethods, say.noMethodsText))));
});

/** @param {AuthMethod} method */
function nameCell({ Name, DisplayName }) {
  return [h('span', { title: Name }, Name), DisplayName && h('small', DisplayName)];
}

/**
 * Says when tokens of a method expire.
 *
 * @param {Pick<AuthMethod, 'Type' | 'MaxTokenTTL'>} method
 */
export function lifetimeText({ Type, MaxTokenTTL }) {
  // The API writes durations such as `1h0m0s`.
  const duration = MaxTokenTTL || (['ldap', 'oidc'].includes(Type) ? '8h' : '');
  return duration ? say.after(duration.replace(/(?<!\d)0[hms]/g, '')) : access.never;
}
