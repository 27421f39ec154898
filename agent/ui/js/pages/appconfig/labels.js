/** Small parts that several pages about configuration files show. */

import { icon } from '../../components/icon.js';
import { notice } from '../../components/state.js';
import { relativeTime } from '../../components/time.js';
import { h } from '../../dom.js';
import { namespaceNames } from '../../namespaces.js';
import { isOffered } from '../../rights.js';
import { say } from '../../text/appconfig.js';
import { say as approvals } from '../../text/approvals.js';
import { say as code } from '../../text/code.js';

/** Number of mistakes that a review names. */
const PROBLEMS_MAX = 3;

/**
 * Says what is special about a file.
 *
 * @param {AppFile} file
 * @param {boolean} [isDraftSecret]
 */
export function marksOf({ Deleted, Secret, Public, Draft, Rules }, isDraftSecret = false) {
  return [
    Deleted && h('span.tag.critical', say.deletedMark),
    Draft > 0 && h('span.tag.warning', isDraftSecret && !Secret ? say.secretDraft : say.draft),
    Rules.length > 0 && h('span.tag.maintenance', Rules.some((rule) => rule.Secret) && !Secret ? say.secretGrey : say.greyMark),
    Secret && h('span.tag', say.secretMark),
    Public && h('span.tag.passing', say.publicMark),
  ];
}

/**
 * Says when something was done, and by whom if that is known.
 *
 * @param {{ Author?: string, Time?: string }} change
 */
export function byline({ Author, Time }) {
  const name = authorName(Author);
  return Time && [relativeTime(new Date(Time)), name && [' · ', h('span', { title: Author }, name)]];
}

/** Shortens an accessor id to its beginning, by which it is recognized. */
export function authorName(author = '') {
  return author.replace(/^([\da-f]{8})-[\da-f-]{27}$/, '$1');
}

/**
 * A link to the comparison of namespaces, if there are several.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} app
 */
export function compareButton(page, app) {
  const href = page.link('appconfig', '~compare') + (app && `?${new URLSearchParams({ app })}`);
  return namespaceNames().filter(isOffered).length > 1 && h('a.button', { href }, say.compareNamespaces);
}

/**
 * Stands in the place of secret content until the user asks for it.
 *
 * @param {boolean | undefined} isAllowed
 * @param {() => unknown} reveal
 * @param {string} [title]
 */
export function secretCover(isAllowed, reveal, title = say.secretTitle) {
  return h('div.state.cover', icon('lock'), h('h2', title),
    h('p', isAllowed === false ? say.secretDenied : say.secretText),
    isAllowed && h('div.actions', h('button', { type: 'button', onclick: reveal }, say.reveal)));
}

/**
 * Names the first mistakes of a content, and counts the others.
 *
 * @param {Problem[]} [problems]
 */
export function problemNotices(problems = []) {
  return problems.slice(0, PROBLEMS_MAX).map((problem, i) =>
    notice(code.problem(problem), i === PROBLEMS_MAX - 1 && code.moreProblems(problems.length - PROBLEMS_MAX)));
}

/** @param {ProposedChange} proposal */
export function statusTag({ Status, Votes, Required }) {
  if (Status === 'waiting') return h('span.tag.warning', approvals.waiting(Votes.length, Required));
  return Status === 'outdated' ? h('span.tag.critical', approvals.outdated) : verdict(Status === 'approved');
}

/** @param {boolean} isApproved */
export function verdict(isApproved) {
  return isApproved ? h('span.tag.passing', approvals.approved) : h('span.tag.critical', approvals.rejected);
}
