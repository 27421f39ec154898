/** Edits a policy, and shows next to it what its rules allow. */

import { ApiError } from '../../../api.js';
import { asked } from '../../../asked.js';
import { withoutReturns } from '../../../code/content.js';
import { PAUSE } from '../../../code/field.js';
import { textView } from '../../../code/viewer.js';
import { FieldError, Form, confirm, field } from '../../../components/form.js';
import { failure, notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { h, redraw } from '../../../dom.js';
import { itemsOf } from '../../../lists.js';
import { say as access } from '../../../text/access.js';
import { say as code } from '../../../text/code.js';
import { say } from '../../../text/policies.js';
import { say as common } from '../../../text/shell.js';
import { card, columns } from '../cards.js';
import { permissionCheck } from '../check.js';
import { phraseList } from '../grants/grant-list.js';
import { confirmMoves } from '../moves.js';
import { colored } from '../rules/colors.js';
import { checkRules } from '../rules/read.js';
import { summary } from '../rules/summary.js';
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
  const othersCode = textView(colored);
  const check = permissionCheck(page);
  const read = asked(page, async (/** @type {string} */ text) => ({ text, ...await checkRules(text) }), PAUSE);
  /** The policy as somebody else has saved it while the user was editing. @type {AclPolicy | undefined} */
  let other;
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
    if (draft.known && await isChangedByOthers(draft.known)) return;
    const body = {
      Name: draft.name.trim(),
      Description: draft.description.trim(),
      Rules: draft.rules,
      Datacenters: itemsOf(draft.datacenters),
    };
    if (id) await confirmMoves(page, { Kind: 'policy', ID: id, Object: body });
    try {
      const saved = id ? await page.put('/v1/acl/policy/', { name: id, body }) : await page.put('/v1/acl/policy', { body });
      dropDraft(page, id);
      other = undefined;
      toast(access.saved);
      finish(saved.ID);
    } catch (error) {
      throw error instanceof ApiError && error.text.startsWith('Invalid Policy') ? new FieldError('name', error.text) : error;
    }
  });

  /**
   * Whether somebody else has saved a version of the policy that the user has not seen yet. The
   * page then shows this version, so the next attempt to save replaces it.
   *
   * @param {AclPolicy} known
   */
  async function isChangedByOthers(known) {
    const newest = await page.get('/v1/acl/policy/', { name: id });
    if ([known, other].some((seen) => seen?.ModifyIndex === newest.ModifyIndex)) return false;
    other = newest;
    return true;
  }

  async function cancel() {
    const isSure = !isChanged(draft) || await confirm(page, {
      title: say.discardTitle, text: say.discardText, action: say.discard, run: async () => undefined,
    });
    if (!isSure) return;
    dropDraft(page, id);
    other = undefined;
    finish(id);
  }

  function useOther() {
    beginDraft(page, id, other);
    other = undefined;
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
    other && h('div.others',
      notice(say.policyChangedMeanwhile, ' ', h('button', { type: 'button', onclick: useOther }, say.useOther)),
      othersCode(withoutReturns(other.Rules).trimEnd(), say.othersRules)),
    columns([
      fields(),
      form.error !== undefined && !(form.error instanceof FieldError) && failure(form.error),
      h('footer.editor-foot',
        h('button', { type: 'button', onclick: cancel }, common.cancel),
        h('button.primary', { type: 'submit', disabled: form.isBusy }, other ? say.saveMine : access.save)),
    ], preview()));
  };
}
