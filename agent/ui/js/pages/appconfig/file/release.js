/** The dialogs that create a release. Each shows first how the content that clients get will change. */

import { ApiError } from '../../../api.js';
import { asked } from '../../../asked.js';
import { bytesOf } from '../../../code/content.js';
import { findProblems } from '../../../code/problems.js';
import { differenceView } from '../../../code/views.js';
import { askForm, checkbox, field } from '../../../components/form.js';
import { notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { say as code } from '../../../text/code.js';
import { explain } from '../../../text/errors.js';
import { labelOf } from '../address.js';
import { descriptionFields, descriptionQuery } from '../describe.js';
import { about, currentOf, explained, readFile, readRelease } from '../store.js';

/** @typedef {import('../../../page.js').Page} Page */

/**
 * Shows the difference to the current release, and asks for a comment. If another release becomes
 * current in the meantime, nothing is changed, and the dialog shows the new difference.
 *
 * @param {Page} page
 * @param {AppFile} known
 * @param {object} options
 * @param {string} options.title
 * @param {string} options.action
 * @param {import('../../../code/views.js').Side & { isSecret: boolean | undefined }} options.next the new content
 * @param {string} [options.rule] the grey rule that ends
 * @param {(file: AppFile) => Child} [options.notes]
 * @param {(form: import('../../../components/form.js').Form) => Child} [options.fields]
 * @param {(cas: number, values: Record<string, string>) => Promise<ReleaseOutcome>} options.send
 * @returns {Promise<ReleaseOutcome | undefined>}
 */
async function askRelease(page, known, { title, action, next, rule, notes, fields, send }) {
  const difference = differenceView();
  const readCurrent = async () => {
    const file = await readFile(page, known) ?? { ...known, Release: 0 };
    return { file, bytes: (await readRelease(page, file, currentOf(file))).bytes };
  };
  let current = await readCurrent();
  let outcome = /** @type {ReleaseOutcome | undefined} */ (undefined);
  await askForm(page, {
    title,
    action,
    fields: (form) => {
      const { file, bytes } = current;
      const others = file.Rules.filter(({ ID }) => ID !== rule).map(({ ID }) => ID);
      return [
        h('div.review',
          notes?.(file),
          next.isSecret && !file.Secret && notice(say.becomesSecret),
          others.length > 0 && notice(say.rulesStay(others.join(', '))),
          difference({ title: currentOf(file) > 0 ? say.currentRelease(file.Release) : say.noFile, bytes }, next, file.Format)),
        field(form, { name: 'comment', label: say.comment, placeholder: say.commentHint }),
        fields?.(form),
      ];
    },
    submit: async (values) => {
      try {
        outcome = await explained(send(currentOf(current.file), values));
      } catch (error) {
        if (error instanceof ApiError && error.status === 409) current = await readCurrent();
        throw error;
      }
    },
  });
  if (outcome) toast(outcome.Changed ? say.isCurrent(outcome.Release) : say.nothingChanged);
  for (const warning of outcome?.Warnings ?? []) toast(explain(warning).text, { isError: true });
  page.refresh();
  return outcome;
}

/**
 * @param {Page} page
 * @param {AppFile} file
 * @param {import('../store.js').Version} version the draft, or unsaved content if there is no draft
 */
export function publish(page, file, { content, revision, base }) {
  const bytes = bytesOf(content);
  const problems = asked(page, () => findProblems(content, file.Format));
  return askRelease(page, file, {
    title: say.publishTitle(labelOf(file)),
    action: say.publish,
    next: { title: revision > 0 ? say.draftState : say.yourVersion, bytes, isSecret: content.isSecret },
    notes: (now) => [
      currentOf(now) > 0 && now.Release !== base && notice(say.replacesNewer(now.Release)),
      problems().data?.slice(0, 3).map((problem) => notice(code.problem(problem))),
    ],
    fields: (form) => [
      descriptionFields(form, file),
      !file.Secret && !content.isSecret && checkbox({ name: 'secret', label: say.makeSecret }),
      Boolean(problems().data?.length) && checkbox({ name: 'force', label: say.force }),
    ],
    send: (cas, values) => {
      const { comment, secret, force } = values;
      const query = {
        cas,
        comment,
        draft: revision || undefined,
        ...descriptionQuery(file, values),
        secret: secret || content.isSecret ? true : undefined,
        force: force ? true : undefined,
      };
      return page.put('/v1/appconfig/file/', { ...about(file, query), body: revision > 0 ? undefined : new Blob([bytes]) });
    },
  });
}

/**
 * @param {Page} page
 * @param {AppFile} file
 * @param {number} to
 */
export async function rollBack(page, file, to) {
  const { bytes, isSecret } = await readRelease(page, file, to);
  return askRelease(page, file, {
    title: say.rollBackTitle(to),
    action: say.rollBack,
    next: { title: say.release(to), bytes, isSecret },
    notes: () => h('p', say.rollBackText),
    send: async (cas, { comment }) => /** @type {ReleaseOutcome} */ (await page.put('/v1/appconfig/rollback/', about(file, { to, cas, comment }))),
  });
}

/**
 * @param {Page} page
 * @param {AppFile} file
 * @param {GreyRule} rule
 */
export async function promote(page, file, { ID: rule, Release }) {
  const { bytes, isSecret } = await readRelease(page, file, Release);
  return askRelease(page, file, {
    title: say.promoteTitle(rule),
    action: say.promote,
    next: { title: say.release(Release), bytes, isSecret },
    rule,
    notes: (now) => [h('p', say.promoteText), now.Release > Release && notice(say.replacesNewer(now.Release))],
    send: async (cas, { comment }) => {
      // The request names only the rule, which may have got another content than the one that is shown.
      const now = await readFile(page, file);
      if (now?.Rules.find(({ ID }) => ID === rule)?.Release !== Release) throw new ApiError(409, say.changedMeanwhile);
      return page.put('/v1/appconfig/promote/', about(file, { rule, cas, comment, 'if-index': now?.ModifyIndex }));
    },
  });
}

/**
 * @param {Page} page
 * @param {AppFile} file
 */
export async function removeFile(page, file) {
  const isDone = await askForm(page, {
    title: say.removeTitle(labelOf(file)),
    action: say.remove,
    isDangerous: true,
    fields: (form) => [
      h('p', say.removeText),
      file.Rules.length > 0 && notice(say.removalEndsRules(file.Rules.map(({ ID }) => ID).join(', '))),
      field(form, { name: 'comment', label: say.comment }),
    ],
    submit: ({ comment }) => explained(page.remove('/v1/appconfig/file/', about(file, { cas: file.Release, comment }))),
  });
  if (isDone) toast(say.removed(labelOf(file)));
  page.refresh();
}
