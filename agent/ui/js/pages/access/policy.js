/** One policy: its rules, what they allow, and who has it. The id `create` stands for a new one. */

import { asked } from '../../asked.js';
import { withoutReturns } from '../../code/content.js';
import { textView } from '../../code/viewer.js';
import { copyable } from '../../components/copy.js';
import { confirm } from '../../components/form.js';
import { heading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { action, menu } from '../../components/menu.js';
import { pairs } from '../../components/pairs.js';
import { loaded, notice } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { parts, say } from '../../text/access.js';
import { say as policies } from '../../text/policies.js';
import { card, columns } from './cards.js';
import { permissionCheck } from './check.js';
import { beginDraft, draftOf } from './editor/drafts.js';
import { policyEditor } from './editor/policy-editor.js';
import { accessPage, changes } from './frame.js';
import { phraseList } from './grants/grant-list.js';
import { watchUsage } from './grants/usage.js';
import { confirmMoves } from './moves.js';
import { colored } from './rules/colors.js';
import { readPolicy } from './rules/read.js';
import { summary } from './rules/summary.js';
import { teamNotice } from './teams.js';

/** The ids of the built-in policies, which every cluster has, begin with this text. */
const BUILT_IN = '00000000-0000-0000-0000-0000000000';

export default accessPage((page) => (page.params.id === 'create' ? createPolicy(page) : showPolicy(page)));

/** @typedef {import('../../page.js').Page} Page */

/** @param {Page} page */
function createPolicy(page) {
  const editor = policyEditor(page, '', (id) => page.open('acls', 'policies', ...(id ? [id] : [])));
  return () => [
    heading(page, { title: policies.createPolicy, parents: parentsOf(page) }),
    editor(draftOf(page, '') ?? beginDraft(page, '')),
  ];
}

/** @param {Page} page */
function showPolicy(page) {
  const { id = '' } = page.params;
  const watch = page.watch('/v1/acl/policy/', { name: id });
  const usage = watchUsage(page, 'policy', id);
  const check = permissionCheck(page);
  const code = textView(colored);
  const editor = policyEditor(page, id, () => watch.refresh());
  const isBuiltIn = id.startsWith(BUILT_IN);

  const read = asked(page, readPolicy);

  /** @param {AclPolicy} policy */
  function actions(policy) {
    return [
      !isBuiltIn && h('button', { type: 'button', onclick: () => beginDraft(page, id, policy) }, say.edit),
      menu({ name: 'policy', label: say.more, class: 'square', button: icon('more') }, [
        action(policies.copyPolicy, () => {
          beginDraft(page, '', policy);
          return page.open('acls', 'policies', 'create');
        }),
        !isBuiltIn && action(`${say.remove}…`, () => remove(policy), { isDangerous: true }),
      ]),
    ];
  }

  /** @param {AclPolicy} policy */
  async function remove({ Name }) {
    const isDone = await confirm(page, {
      title: say.removeTitle(Name),
      text: usage.isUsed(Name) ? say.removeUsed(usage.count(Name)) : say.removeUnused,
      also: teamNotice(Name),
      action: say.remove,
      typed: usage.isUsed(Name) ? Name : undefined,
      run: async () => {
        const query = await confirmMoves(page, { Kind: 'policy', ID: id });
        await page.remove('/v1/acl/policy/', { name: id, query });
      },
    });
    if (!isDone) return;
    toast(say.removed(Name));
    await page.open('acls', 'policies');
  }

  /** @param {AclPolicy} policy */
  function view(policy) {
    const { data } = read(policy);
    const rules = data?.rules;
    return columns([
      policy.Description && h('p.lead', policy.Description),
      data && !rules && notice(policies.unreadableRules),
      code(withoutReturns(policy.Rules).trimEnd(), policies.rules),
    ], [
      rules && card(say.allows, phraseList(summary(rules, data?.homes))),
      card(say.usedBy, usage.isKnown() && usage.view(policy.Name)),
      card(policies.checkPolicy, check({ policies: rules && [policy] })),
      card(say.details, pairs([
        [say.id, copyable(policy.ID)],
        [say.validIn, policy.Datacenters?.join(', ') || say.everywhere],
      ])),
    ]);
  }

  return () => {
    const policy = watch.answer?.data;
    const draft = draftOf(page, id);
    return [
      heading(page, {
        title: policy?.Name ?? policies.policy,
        note: isBuiltIn && h('span.tag', policies.builtIn),
        parents: parentsOf(page),
        actions: policy && !draft && !watch.error && changes(page, actions(policy)),
      }),
      draft ? editor(draft) : loaded(watch, view),
    ];
  };
}

/** @param {Page} page */
function parentsOf(page) {
  return [{ title: parts.policies, href: page.link('acls', 'policies') }];
}
