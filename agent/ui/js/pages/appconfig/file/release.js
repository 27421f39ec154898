/** The dialogs that create or propose a release. Each shows first how the content that clients get will change. */

import { ApiError, unless } from '../../../api.js';
import { asked } from '../../../asked.js';
import { encode } from '../../../code/bytes.js';
import { bytesOf, isEqual } from '../../../code/content.js';
import { findProblems } from '../../../code/problems.js';
import { differenceView } from '../../../code/views.js';
import { requireShown, sendChecked } from '../../../components/edit.js';
import { askForm, checkbox, field } from '../../../components/form.js';
import { notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { h } from '../../../dom.js';
import { once } from '../../../once.js';
import { say } from '../../../text/appconfig.js';
import { say as approvals } from '../../../text/approvals.js';
import { explain } from '../../../text/errors.js';
import { labelOf, withFile } from '../address.js';
import { descriptionFields, descriptionQuery } from '../describe.js';
import { problemNotices } from '../labels.js';
import { about, boundPrefix, currentOf, dropDraft, explained, readFile, readNewest, readRelease, readVersion } from '../store.js';

/** @typedef {import('../../../page.js').Page} Page */

/**
 * Reads a file with the content that its clients get.
 *
 * @param {Page} page
 * @param {AppFile} known
 */
async function readCurrent(page, known) {
  const file = await readFile(page, known) ?? { ...known, Release: 0 };
  return { file, bytes: (await readRelease(page, file, currentOf(file))).bytes };
}

/**
 * Returns the side of a difference for the content that clients get.
 *
 * @param {Awaited<ReturnType<typeof readCurrent>>} current
 */
function sideOf({ file, bytes }) {
  return { title: currentOf(file) > 0 ? say.currentRelease(file.Release) : say.noFile, bytes };
}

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
  let current = await readCurrent(page, known);
  let outcome = /** @type {ReleaseOutcome | undefined} */ (undefined);

  /** @param {AppFile} before */
  async function findOutcome(before) {
    const { file, bytes } = await readCurrent(page, known);
    const hasChanged = file.ModifyIndex !== before.ModifyIndex || file.Draft !== before.Draft;
    return hasChanged && currentOf(file) > 0 && isEqual(bytes, next.bytes) && { Release: file.Release, Changed: file.Release !== before.Release };
  }

  await askForm(page, {
    title,
    action,
    fields: (form) => {
      const { file } = current;
      const others = file.Rules.filter(({ ID }) => ID !== rule).map(({ ID }) => ID);
      return [
        h('div.review',
          notes?.(file),
          next.isSecret && !file.Secret && notice(say.becomesSecret),
          others.length > 0 && notice(say.rulesStay(others.join(', '))),
          difference(sideOf(current), next, file.Format)),
        field(form, { name: 'comment', label: say.comment, placeholder: say.commentHint }),
        fields?.(form),
      ];
    },
    submit: async (values) => {
      try {
        outcome = await once([title, encode(next.bytes)], {
          before: () => current.file,
          send: () => explained(send(currentOf(current.file), values)),
          find: findOutcome,
        });
      } catch (error) {
        if (error instanceof ApiError && error.status === 409) current = await readCurrent(page, known);
        throw error;
      }
    },
  });
  if (outcome) toast(withFile(outcome.Changed ? say.isCurrent(outcome.Release) : say.nothingChanged, known));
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
      problemNotices(problems().data),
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
 * Shows what a version would change, and asks for the reason of its proposal.
 *
 * @param {Page} page
 * @param {AppFile} known
 * @param {import('../store.js').Version} version
 * @param {(reason: string) => Promise<unknown>} save
 */
export async function askApproval(page, known, { content, revision, base }, save) {
  const difference = differenceView();
  const next = { title: revision > 0 ? say.draftState : say.yourVersion, bytes: bytesOf(content) };
  const problems = asked(page, () => findProblems(content, known.Format));
  let current = await readCurrent(page, known);

  await askForm(page, {
    title: withFile(approvals.request, known),
    action: approvals.request,
    fields: (form) => [
      h('div.review',
        h('p', approvals.requestText),
        currentOf(current.file) > 0 && current.file.Release !== base && notice(say.replacesNewer(current.file.Release)),
        problemNotices(problems().data),
        difference(sideOf(current), next, known.Format)),
      field(form, { name: 'comment', label: approvals.reason }),
    ],
    submit: async ({ comment = '' }) => {
      const shown = current.file.Release;
      current = await readCurrent(page, known);
      requireShown(shown, current.file.Release);
      await save(comment);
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
    title: withFile(say.rollBackTitle(to), file),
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
  const draft = file.Draft > 0 ? await unless([403], readNewest(page, file)) : undefined;
  // A rule usually begins as the draft, which is then published with it.
  const endingDraft = draft && isEqual(draft.content.bytes, bytes) ? draft.revision : 0;

  const outcome = await askRelease(page, file, {
    title: withFile(say.promoteTitle(rule), file),
    action: say.promote,
    next: { title: say.release(Release), bytes, isSecret },
    rule,
    notes: (now) => [
      h('p', say.promoteText, endingDraft > 0 && [' ', say.draftEnds]),
      now.Release > Release && notice(say.replacesNewer(now.Release)),
      now.Draft > 0 && now.Draft !== endingDraft && notice(say.draftStays),
    ],
    send: (cas, { comment }) => sendChecked(() => readVersion(page, file), (now, condition) => {
      // The request names only the rule, which may have got another content than the one that is shown.
      requireShown(Release, now?.Rules.find(({ ID }) => ID === rule)?.Release);
      return page.put('/v1/appconfig/promote/', about(file, { rule, cas, comment, ...condition }));
    }),
  });
  if (!outcome || endingDraft === 0) return;

  // A draft that was changed in the meantime stays.
  await unless([403, 409], dropDraft(page, file, endingDraft));
  page.refresh();
}

/**
 * @param {Page} page
 * @param {AppFile} file
 */
export async function removeFile(page, file) {
  const prefix = file.Variant ? '' : await boundPrefix(page, file.App);
  const isDone = await askForm(page, {
    title: say.removeTitle(labelOf(file)),
    action: say.remove,
    isDangerous: true,
    fields: (form) => [
      h('p', say.removeText),
      prefix && notice(say.deletesKey(prefix + file.Name)),
      file.Rules.length > 0 && notice(say.removalEndsRules(file.Rules.map(({ ID }) => ID).join(', '))),
      field(form, { name: 'comment', label: say.comment }),
    ],
    submit: ({ comment }) => once(about(file, { cas: file.Release }), {
      send: () => explained(page.remove('/v1/appconfig/file/', about(file, { cas: file.Release, comment }))),
      find: async () => (await readFile(page, file))?.Deleted,
    }),
  });
  if (isDone) toast(say.removed(labelOf(file)));
  page.refresh();
}
