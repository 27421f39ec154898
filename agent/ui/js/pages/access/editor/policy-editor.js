/** Edits a policy, and shows next to it what its rules allow. */

import { asked } from '../../../asked.js';
import { PAUSE } from '../../../code/field.js';
import { EditGuard, versionOf } from '../../../components/edit.js';
import { FieldError, Form, confirm, field } from '../../../components/form.js';
import { failure, notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { cached, h, redraw } from '../../../dom.js';
import { itemsOf } from '../../../lists.js';
import { createOnce } from '../../../once.js';
import { say as access } from '../../../text/access.js';
import { say as code } from '../../../text/code.js';
import { say as sayEdit } from '../../../text/edits.js';
import { say } from '../../../text/policies.js';
import { say as common } from '../../../text/shell.js';
import { card, columns } from '../cards.js';
import { permissionCheck } from '../check.js';
import { phraseList } from '../grants/grant-list.js';
import { confirmMoves } from '../moves.js';
import { checkRules } from '../rules/read.js';
import { summary } from '../rules/summary.js';
import { teamNotice } from '../teams.js';
import { beginDraft, dropDraft, isChanged } from './drafts.js';
import { RulesField } from './rules-field.js';

/** @typedef {import('./drafts.js').Draft} Draft */

/**
 * @param {import('../../../page.js').Page} page
 * @param {string} id empty for a new policy
 * @param {(id: string) => unknown} finish called at the end, with the id of the policy
 * @returns {(draft: Draft) => Child}
 */
export function policyEditor(page, id, finish) {
  const rules = new RulesField();
  const check = permissionCheck(page);
  const read = asked(page, async (/** @type {string} */ text) => ({ text, ...await checkRules(text) }), PAUSE);
  const guardOf = cached((/** @type {AclPolicy | undefined} */ known) => known && new EditGuard(known, versionOf(page, '/v1/acl/policy/', { name: id })));
  /** @type {Draft} */
  let draft = { name: '', description: '', rules: '', datacenters: '', known: undefined };
  /** @type {string[]} */
  let datacenters = [];

  async function loadDatacenters() {
    datacenters = await page.get('/v1/catalog/datacenters');
    redraw();
  }
  loadDatacenters();

  const form = new Form(async () => {
    const [problem] = (await checkRules(draft.rules)).Problems;
    if (problem) return rules.show(problem);

    const guard = guardOf(draft.known);
    await guard?.check();
    const body = {
      Name: draft.name.trim(),
      Description: draft.description.trim(),
      Rules: draft.rules,
      Datacenters: itemsOf(draft.datacenters),
    };
    const moves = id ? await confirmMoves(page, { Kind: 'policy', ID: id, Object: body }) : {};
    const saved = await (guard
      ? guard.write((_, query) => page.put('/v1/acl/policy/', { name: id, query: { ...query, ...moves }, body }))
      : createOnce(() => page.get('/v1/acl/policies'), body, () => page.put('/v1/acl/policy', { body })));
    dropDraft(page, id);
    toast(common.saved(saved.Name));
    finish(saved.ID);
  });

  async function cancel() {
    const isSure = !isChanged(draft) || await confirm(page, {
      title: say.discardTitle, text: say.discardText, action: say.discard, run: async () => undefined,
    });
    if (!isSure) return;
    dropDraft(page, id);
    finish(id);
  }

  function fields() {
    const hasDatacenters = datacenters.length > 1 || draft.datacenters !== '';
    return h('div.fields',
      field(form, { name: 'name', label: access.name, value: draft.name, hint: say.policyNameHint, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'description', label: access.description, value: draft.description, class: 'half' }),
      rules.view(draft, read(draft.rules)),
      hasDatacenters && field(form, { name: 'datacenters', label: access.validIn, value: draft.datacenters, placeholder: access.everywhere, hint: say.datacentersHint, isCode: true }));
  }

  function preview() {
    const { latest } = read(draft.rules);
    const valid = latest?.Problems.length === 0 ? latest : undefined;
    return [
      card(access.allows, valid ? phraseList(summary(valid.Rules, valid.Homes)) : latest && h('p.muted', say.incomplete)),
      valid?.Warnings.map((warning) => notice(code.problem(warning))),
      card(say.checkPolicy, check({ policies: valid && [{ Rules: valid.text }] })),
    ];
  }

  return (current) => {
    draft = current;
    const guard = guardOf(draft.known);
    const other = guard?.conflict?.after;
    return h('form.policy-editor', {
      onsubmit: (event) => {
        event.preventDefault();
        return form.send(event.currentTarget);
      },
      oninput: ({ target }) => {
        if (!(target instanceof HTMLInputElement)) return;
        if (target.name === 'name' || target.name === 'description' || target.name === 'datacenters') draft[target.name] = target.value;
      },
      onkeydown: (event) => {
        if (event.key !== 's' || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        event.currentTarget.requestSubmit();
      },
    },
    draft.known && teamNotice(draft.known.Name),
    guard?.view(sayEdit.replacesTheirs),
    columns([
      fields(),
      form.error !== undefined && !(form.error instanceof FieldError) && failure(form.error),
      h('footer.editor-foot',
        h('button', { type: 'button', onclick: cancel }, common.cancel),
        other && h('button', { key: 'other', type: 'button', onclick: () => beginDraft(page, id, other) }, say.useOther),
        h('button.primary', { key: 'save', type: 'submit', 'aria-disabled': form.isBusy }, other ? sayEdit.saveMine : access.save)),
    ], preview()));
  };
}
