/** The releases of a file as a timeline, and next to it what the selected one has changed. */

import { asked } from '../../../asked.js';
import { download } from '../../../code/files.js';
import { differenceView, editorView } from '../../../code/views.js';
import { subheading } from '../../../components/heading.js';
import { icon } from '../../../components/icon.js';
import { pairs } from '../../../components/pairs.js';
import { empty, loaded, whenAnswered } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { dateTime } from '../../../i18n.js';
import { kinds, say } from '../../../text/appconfig.js';
import { say as approvals } from '../../../text/approvals.js';
import { say as code } from '../../../text/code.js';
import { byline } from '../labels.js';
import { about, permissionsFor, readRelease } from '../store.js';
import { rollBack } from './release.js';

/** Number of releases that the timeline shows at first, and adds with each click. */
const STEP = 25;

/** The value in the address for showing a release without comparing it. */
const WHOLE = 'none';

/**
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function fileHistory({ page, name, cover }) {
  const watch = page.watch('/v1/appconfig/history/', about(name));
  const difference = differenceView();
  const read = asked(page, (/** @type {number} */ a, /** @type {number} */ b) => Promise.all([readRelease(page, name, a), readRelease(page, name, b)]));
  let count = STEP;
  /** The version of the file for which the history was last read. */
  let seen = 0;

  /**
   * @param {AppFile} file
   * @param {Release} release
   * @param {boolean} isChosen
   */
  const entry = (file, release, isChosen) => h('li', { key: release.Release, class: `is-${release.Kind}` },
    h('a', { href: page.linkTo({ release: String(release.Release), with: '' }), 'aria-current': isChosen ? 'true' : undefined },
      h('span', h('strong', say.release(release.Release)), ' ', marks(file, release)),
      release.Comment && h('span', release.Comment),
      h('small', kinds[release.Kind](release.Base), ' · ', byline(release))));

  /**
   * @param {AppFile} file
   * @param {Release[]} all
   * @param {Release} release
   */
  function details(file, all, release) {
    const { Release: number, Kind, Comment, Time, Author, AccessorID, Protocol, Address, Node, Size, Review } = release;
    // At first, a release is compared with the one that was current before it.
    const other = page.state('with') === ''
      ? all.find((one) => one.Release < number && one.Kind !== 'grey')
      : all.find((one) => String(one.Release) === page.state('with'));
    const hidden = cover(file, release.Secret || other?.Secret);
    const contents = hidden ? undefined : read(contentNumber(other), contentNumber(release));
    const bytes = Kind !== 'delete' && contents?.data?.[1].bytes;
    return [
      h('a.back', { href: page.linkTo({ release: '', with: '' }) }, icon('back'), say.allReleases),
      subheading(say.release(number), marks(file, release), bytes && [
        h('button.quiet', { type: 'button', onclick: () => download(name.Name, bytes) }, say.download),
        number !== file.Release && permissionsFor(page, name).mayPublish
          && h('button', { type: 'button', onclick: () => rollBack(page, file, number) }, `${say.rollBackHere}…`),
      ]),
      pairs([
        [say.comment, Comment],
        [say.time, dateTime(new Date(Time))],
        [say.author, Author && (AccessorID ? h('a', { href: page.link('acls', 'tokens', AccessorID) }, Author) : Author)],
        [Review?.Override ? approvals.overriddenBy : approvals.proposedBy, Review?.Author],
        [approvals.reason, Review?.Comment],
        [approvals.approvedBy, Review?.Approvers.map((one) => one.Author).join(', ')],
        [say.origin, [Protocol, Address, Node].filter(Boolean).join(', ')],
        [say.size, Kind !== 'delete' && code.bytes(Size)],
      ]),
      h('label.inline', say.compareRelease,
        h('select', { key: number, value: other?.Release ?? WHOLE, onchange: (event) => page.setState({ with: event.currentTarget.value }) },
          h('option', { value: WHOLE }, say.wholeContent),
          all.filter((one) => one !== release).map((one) => h('option', { key: one.Release, value: one.Release }, say.release(one.Release))))),
      contents ? whenAnswered(contents, ([before, after]) => (other || after.text === undefined
        ? difference({ title: other && say.release(other.Release), bytes: before.bytes }, { title: say.release(number), bytes: after.bytes }, file.Format)
        : editorView({ text: after.text, label: say.content, language: file.Format, problems: undefined, oninput: undefined }))) : hidden,
    ];
  }

  return (file) => {
    // Only the first watch of a page learns of changes at once.
    if (seen !== 0 && seen !== file.ModifyIndex) watch.refresh();
    seen = file.ModifyIndex;
    if (file.Release === 0) return empty(say.noReleases, say.noReleasesText);
    return loaded(watch, (all) => {
      const chosen = all.find(({ Release }) => String(Release) === page.state('release'));
      const shown = chosen ?? all[0];
      return h('div.split.wide-details', { class: chosen && 'has-choice' },
        h('section.split-list',
          h('ol.timeline', { 'aria-label': say.history }, all.slice(0, count).map((release) => entry(file, release, release === shown))),
          all.length > count && h('button', { type: 'button', onclick: () => (count += STEP) }, say.older(all.length - count))),
        shown && h('section.split-details', { 'aria-label': say.release(shown.Release) }, details(file, all, shown)));
    });
  };
}

/**
 * Returns the number with which the content of a release is read: 0 if there is no content.
 *
 * @param {Release | undefined} release
 */
function contentNumber(release) {
  return !release || release.Kind === 'delete' ? 0 : release.Release;
}

/**
 * Says which clients get a release now.
 *
 * @param {AppFile} file
 * @param {Release} release
 */
function marks(file, { Release, Secret }) {
  return [
    Secret && !file.Secret && h('span.tag', say.secretMark),
    Release === file.Release && h('span.tag.passing', say.current),
    file.Rules.filter((rule) => rule.Release === Release).map(({ ID }) => h('span.tag.maintenance', say.rule(ID))),
  ];
}
