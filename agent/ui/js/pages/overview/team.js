/** The start page of a team's member: unhealthy services, drafts, and the latest releases. */

import { unless } from '../../api.js';
import { asked } from '../../asked.js';
import { heading } from '../../components/heading.js';
import { loaded, whenAnswered } from '../../components/state.js';
import { cached, h } from '../../dom.js';
import { namespaceTitle } from '../../namespaces.js';
import { outage } from '../../outage.js';
import { mayUse } from '../../rights.js';
import { say as files } from '../../text/appconfig.js';
import { say as approvals } from '../../text/approvals.js';
import { say } from '../../text/overview.js';
import { say as common } from '../../text/shell.js';
import { approvalsLink, fileLink, pathOf } from '../appconfig/address.js';
import { byline, statusTag } from '../appconfig/labels.js';
import { about, mayReadDrafts } from '../appconfig/store.js';
import { currentHealth } from './current-health.js';
import { problemList, problemsOf } from './problems.js';

/** Number of drafts of each kind that are shown. The pages of the approvals and of the apps have all. */
const DRAFTS_SHOWN = 10;

/** @typedef {FileName & { Author?: string, Time?: string, Comment?: string }} FileChange */

/** @param {import('../../page.js').Page} page */
export function teamOverview(page) {
  // Each panel begins to read when it is first shown.
  const summary = cached(() => page.watch('/v1/internal/ui/health-summary'));
  const proposals = cached(() => page.watch('/v1/appconfig/approvals'));
  const releases = cached(() => page.watch('/v1/appconfig/releases'));
  const apps = cached(() => page.watch('/v1/appconfig/apps'));
  const current = currentHealth(page);
  const problems = cached(problemsOf);
  const unreviewed = asked(page, (/** @type {AppSummary[]} */ all, /** @type {ProposedChange[]} */ proposed) => readDrafts(page, all, proposed));

  /** @param {HealthSummary} health */
  function serviceList({ Services, Nodes, Checks }) {
    if (Services.length === 0) return h('p.muted', say.noTeamServices, ' ', h('a', { href: page.link('connect') }, common.connect));
    return problemList(page, problems(Services, Nodes, Checks), new Map(), outage() !== undefined || summary().isOutdated, '');
  }

  function drafts() {
    return loaded(proposals(), (proposed) => loaded(apps(), (all) => {
      const { latest, error } = unreviewed(all, proposed);
      return whenAnswered({ data: latest, error }, (others) => {
        const total = all.reduce((sum, { Drafts }) => sum + Drafts, 0);
        if (proposed.length + others.length === 0) return h('p.muted', say.noDrafts);
        return [proposed.length > 0 && proposalList(proposed), others.length > 0 && draftList(others, total - proposed.length)];
      });
    }));
  }

  /**
   * @param {FileChange[]} shown drafts that need no approval
   * @param {number} count of all such drafts
   */
  function draftList(shown, count) {
    return [
      h('ul.file-changes', shown.map((draft) => entry(draft, fileLink(page, draft), h('span.tag.warning', say.unpublished)))),
      count > DRAFTS_SHOWN && h('a', { href: page.link('appconfig') }, approvals.more(count - shown.length)),
    ];
  }

  /** @param {ProposedChange[]} all */
  function proposalList(all) {
    const newest = all.toSorted((a, b) => Date.parse(b.Time) - Date.parse(a.Time)).slice(0, DRAFTS_SHOWN);
    return [
      h('ul.file-changes', newest.map((draft) =>
        entry(draft, approvalsLink(page, draft), [statusTag(draft), draft.Delete && h('span.tag.critical', approvals.deletes)]))),
      all.length > DRAFTS_SHOWN && h('a', { href: approvalsLink(page) }, approvals.more(all.length - DRAFTS_SHOWN)),
    ];
  }

  /** @param {NewRelease[]} all */
  function releaseList(all) {
    if (all.length === 0) return h('p.muted', files.noReleases);
    return h('ul.file-changes', all.toReversed().map((release) =>
      entry(release, fileLink(page, release, { part: 'history', release: String(release.Release) }), [
        h('span.tag', files.release(release.Release)),
        release.Kind === 'delete' && h('span.tag.critical', files.deletedMark),
        release.Kind === 'grey' && h('span.tag.maintenance', files.greyMark),
      ])));
  }

  return () => [
    heading(page, { title: say.title, note: h('span.tag', namespaceTitle(page.namespace)) }),
    h('div.team',
      (mayUse('services') || mayReadDrafts(page)) && h('div.team-tasks',
        mayUse('services') && panel(say.attention, loaded(summary(), (known) => [serviceList(current.summary(known)), current.gaps()])),
        mayReadDrafts(page) && panel(say.drafts, drafts())),
      mayUse('appconfig') && panel(say.latestReleases, loaded(releases(), releaseList)),
      !mayUse('services') && !mayUse('appconfig') && h('p.muted', say.chooseSection)),
  ];
}

/**
 * Reads the first drafts that are not among the proposed changes, and sorts them by their age.
 *
 * @param {import('../../page.js').Page} page
 * @param {AppSummary[]} apps
 * @param {ProposedChange[]} proposed
 * @returns {Promise<FileChange[]>}
 */
async function readDrafts(page, apps, proposed) {
  const reviewed = new Set(proposed.map(({ App }) => App));
  const chosen = apps.filter(({ Name, Drafts }) => Drafts > 0 && !reviewed.has(Name)).slice(0, DRAFTS_SHOWN);
  const lists = await Promise.all(chosen.map(({ Name }) => page.get('/v1/appconfig/files/', { name: Name, query: { stale: true } })));
  const withDraft = lists.flat().filter(({ Draft }) => Draft > 0).slice(0, DRAFTS_SHOWN);

  const described = await Promise.all(withDraft.map(async ({ App, Name, Variant }) => {
    const file = { App, Name, Variant };
    const draft = await unless([403, 404], page.get('/v1/appconfig/draft/', about(file, { meta: true, stale: true })));
    return draft ? [{ ...file, Author: draft.Author, Time: draft.Time }] : [];
  }));
  return described.flat().toSorted((a, b) => Date.parse(b.Time) - Date.parse(a.Time));
}

/**
 * @param {string} title
 * @param {Child} content
 */
function panel(title, content) {
  return h('section.panel', { key: title, 'aria-label': title }, h('h2', title), content);
}

/**
 * @param {FileChange} change
 * @param {string} href
 * @param {Child} marks
 */
function entry(change, href, marks) {
  return h('li', { key: href },
    h('div.problem-title', h('a', { href }, pathOf(change)), h('span', marks)),
    h('p.muted', byline(change), change.Comment && [' · ', change.Comment]));
}
