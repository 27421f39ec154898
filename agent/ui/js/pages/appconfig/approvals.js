/** The drafts that need approval, each with its difference, its reason and its votes. */

import { asked, followed } from '../../asked.js';
import { findProblems } from '../../code/problems.js';
import { differenceView } from '../../code/views.js';
import { askForm, field } from '../../components/form.js';
import { heading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { matcher, search } from '../../components/search.js';
import { empty, emptyList, loaded, notice, whenAnswered } from '../../components/state.js';
import { h } from '../../dom.js';
import { account, personOf } from '../../session.js';
import { say as files } from '../../text/appconfig.js';
import { say } from '../../text/approvals.js';
import { say as common } from '../../text/shell.js';
import { fileLink, pathOf } from './address.js';
import { publish, removeFile } from './file/release.js';
import { byline, problemNotices, secretCover, statusTag, verdict } from './labels.js';
import { namespaceApprovals } from './namespace-approvals.js';
import { about, currentOf, explained, permissionsFor, readFile, readNewest, readRelease } from './store.js';

/** Number of drafts that the page shows at first, and adds with each click. */
const STEP = 10;

/** @param {import('../../page.js').Page} page */
export default function approvals(page) {
  const list = page.watch('/v1/appconfig/approvals');
  const requirement = namespaceApprovals(page);
  /** @type {Map<string, (proposal: ProposedChange) => Child>} */
  const views = new Map();
  let count = STEP;

  /** @param {ProposedChange} proposal */
  function entry(proposal) {
    const key = fileLink(page, proposal);
    const view = views.get(key) ?? proposalView(page, proposal);
    views.set(key, view);
    return h('li', { key }, view(proposal));
  }

  return () => [
    heading(page, { title: say.title, parents: [{ title: common.appconfig, href: page.link('appconfig') }] }),
    requirement(),
    loaded(list, (all) => {
      if (all.length === 0) {
        const none = empty(say.nothing, say.nothingText);
        // A token that may publish a file may also read its draft.
        return page.may('appconfig', '', 'write-some') === false ? emptyList(list, 'appconfig_draft:read', none) : none;
      }

      const matches = matcher(page.state('q'));
      const found = all.filter((one) => matches(pathOf(one), one.Comment));
      return [
        h('div.filters', search(page, files.searchFiles)),
        found.length > 0 ? h('ul.entries', found.slice(0, count).map(entry)) : empty(files.noMatches),
        found.length > count && h('button', { type: 'button', onclick: () => (count += STEP) }, say.more(found.length - count)),
      ];
    }),
  ];
}

/**
 * @param {import('../../page.js').Page} page
 * @param {FileName} name
 * @returns {(proposal: ProposedChange) => Child}
 */
function proposalView(page, name) {
  const difference = differenceView();
  let isRevealed = false;
  const stored = followed(page, (/** @type {number} */ _revision, /** @type {string} */ _status) => readFile(page, name));
  const read = asked(page, async (/** @type {AppFile | undefined} */ file, /** @type {boolean} */ showsSecrets) => {
    const draft = await page.get('/v1/appconfig/draft/', about(name, { meta: true }));
    if (!file || (draft.Secret && !showsSecrets)) return {};
    const [current, next] = await Promise.all([readRelease(page, name, currentOf(file)), readNewest(page, file)]);
    return { shown: { file, current, next, format: draft.Format, problems: await findProblems(next.content, draft.Format) } };
  });

  /**
   * @param {'approve' | 'reject'} kind
   * @param {number} draft the revision that the user has seen
   */
  async function vote(kind, draft) {
    await askForm(page, {
      title: `${say[kind]} ${pathOf(name)}`,
      action: say[kind],
      isDangerous: kind === 'reject',
      fields: (form) => [h('p', say.voteText), field(form, { name: 'comment', label: files.comment })],
      submit: ({ comment }) => explained(page.put(`/v1/appconfig/${kind}/`, about(name, { draft, comment }))),
    });
    page.refresh();
  }

  return (proposal) => {
    const { Revision, Delete, Comment, Editors, Status, Votes } = proposal;
    const { mayPublish, mayReveal } = permissionsFor(page, name);
    const known = stored(Revision, Status);
    const answer = known.latest ? read(known.latest, isRevealed) : { data: undefined, error: known.error };
    // Only the revision whose difference is on the screen can be approved or published.
    const seen = answer.data?.shown?.next.revision === Revision ? answer.data.shown : undefined;
    const isOwn = Editors.map(personOf).includes(personOf(account()?.AccessorID ?? ''));
    return [
      h('header.title-line',
        h('div.title', h('h2', h('a', { href: fileLink(page, name) }, pathOf(name))),
          statusTag(proposal),
          Delete && h('span.tag.critical', say.deletes),
          (seen?.next.content.isSecret || (answer.data && !answer.data.shown)) && h('span.tag', files.secretMark)),
        Status !== 'outdated' && h('div.actions', permitted(mayPublish, 'appconfig:write', [
          !isOwn && h('button.danger', { key: 'reject', type: 'button', onclick: () => vote('reject', Revision) }, `${say.reject}…`),
          Status === 'approved'
            ? h('button.primary', { key: 'publish', type: 'button', disabled: !seen, onclick: () => seen && (Delete ? removeFile(page, seen.file) : publish(page, seen.file, seen.next)) },
              `${Delete ? files.remove : files.publish}…`)
            : isOwn ? h('span.muted', { key: 'own' }, say.ownDraft)
              : h('button.primary', { key: 'approve', type: 'button', disabled: !seen, onclick: () => vote('approve', Revision) }, `${say.approve}…`),
        ]))),
      Status === 'outdated' && notice(say.outdatedText),
      pairs([
        [files.author, byline(proposal)],
        [say.reason, Comment],
        [say.votes, Votes.length > 0 && Votes.map((one) => h('p', verdict(one.Approves), ' ', byline(one), one.Comment && [' · ', one.Comment]))],
      ]),
      whenAnswered(answer, ({ shown }) => {
        if (!shown) return secretCover(mayReveal, () => (isRevealed = true));
        const { file, current, next, format, problems } = shown;
        return [
          currentOf(file) > next.base && notice(files.replacesNewer(file.Release)),
          currentOf(file) > 0 && format !== file.Format && notice(say.changesFormat(file.Format, format)),
          problemNotices(problems),
          difference(
            { title: currentOf(file) > 0 ? files.currentRelease(file.Release) : files.noFile, bytes: current.bytes },
            { title: Delete ? files.noFile : files.draftState, bytes: next.content.bytes }, file.Format),
        ];
      }),
    ];
  };
}
