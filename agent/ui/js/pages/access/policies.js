/** The list of policies, with what each one allows. */

import { icon } from '../../components/icon.js';
import { matcher, search } from '../../components/search.js';
import { empty, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { parts, say } from '../../text/access.js';
import { say as policies } from '../../text/policies.js';
import { accessList, accessPage } from './frame.js';
import { phrases } from './grants/grant-list.js';
import { policyWords } from './grants/policy-words.js';

export default accessPage((page) => {
  const list = page.watch('/v1/acl/policies');
  const wordsOf = policyWords(page, list);

  const rows = table(page, {
    label: () => parts.policies,
    key: ({ ID }) => ID,
    href: ({ ID }) => page.link('acls', 'policies', ID),
    sort: 'name',
    columns: [
      { name: 'name', title: () => policies.policy, width: 'minmax(0, 2fr)', cell: ({ Name }) => h('span', { title: Name }, Name), compare: (a, b) => compareNames(a.Name, b.Name) },
      { name: 'allows', title: () => say.allows, width: 'minmax(0, 3fr)', cell: allowsCell, narrow: 'below' },
      { name: 'description', title: () => say.description, width: 'minmax(0, 2fr)', cell: ({ Description }) => h('span.muted', { title: Description }, Description), narrow: 'hidden' },
    ],
  });

  const found = cached((/** @type {AclPolicy[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter(({ ID, Name, Description }) => matches(ID, Name, Description));
  });

  /** @param {AclPolicy} policy */
  function allowsCell({ ID }) {
    const text = phrases(wordsOf(ID));
    return h('span', { title: text }, text);
  }

  return () => accessList(page, {
    part: 'policies',
    list,
    actions: h('button.primary', { type: 'button', onclick: () => page.open('acls', 'policies', 'create') }, icon('plus'), policies.createPolicy),
  }, loaded(list, (all) => {
    const shown = found(all, page.state('q'));
    return [
      h('div.filters', search(page, policies.searchPolicies)),
      shown.length > 0 ? rows(shown) : empty(say.noMatches, '', h('a.button', { href: page.linkTo({ q: '' }) }, say.showAll)),
    ];
  }));
});
