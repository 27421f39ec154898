/** The tags of an app, and rolling back all its files to a tag or to a point in time. */

import { asked } from '../../asked.js';
import { createNew, requireShown, versionOf } from '../../components/edit.js';
import { FieldError, askForm, confirm, field } from '../../components/form.js';
import { icon } from '../../components/icon.js';
import { permitted } from '../../components/permitted.js';
import { empty, loaded, notice, whenAnswered } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { objectName } from '../../input.js';
import { once } from '../../once.js';
import { say } from '../../text/appconfig.js';
import { fileLink, labelOf } from './address.js';
import { byline } from './labels.js';
import { boundPrefix } from './store.js';

/**
 * @param {import('../../page.js').Page} page
 * @param {string} app
 * @returns {() => Child}
 */
export function appTags(page, app) {
  const list = page.watch('/v1/appconfig/tags/', { name: app });
  const read = asked(page, (/** @type {AppTag} */ { Name }) => page.get('/v1/appconfig/tag/', { name: `${app}/${Name}` }));
  /** The tag whose files are shown. */
  let opened = '';

  async function create() {
    await askForm(page, {
      title: say.newTag,
      action: say.create,
      fields: (form) => [h('p', say.newTagText), field(form, { name: 'name', label: say.name, required: true, isCode: true })],
      submit: (values) => {
        const name = `${app}/${objectName('name', values.name ?? '')}`;
        const read = versionOf(page, '/v1/appconfig/tag/', { name });
        return createNew(read, new FieldError('name', say.tagExists), { Name: values.name }, (query) => page.put('/v1/appconfig/tag/', { name, query }));
      },
    });
    list.refresh();
  }

  /** @param {string} tag */
  async function remove(tag) {
    await confirm(page, {
      title: say.removeTitle(tag),
      text: say.removeTagText,
      action: say.remove,
      run: () => page.remove('/v1/appconfig/tag/', { name: `${app}/${tag}` }),
    });
    list.refresh();
  }

  /**
   * Shows which files would change, and then changes them in one step.
   *
   * @param {string} [tag] without it, the user chooses a time
   */
  async function restore(tag) {
    let time = '';
    /** @param {string} at @param {{ comment?: string, 'dry-run'?: true }} query */
    const send = (at, query) => /** @type {Promise<BatchOutcome>} */ (tag === undefined
      ? page.put('/v1/appconfig/rollback/', { name: app, query: { ...query, at: new Date(at).toISOString() } })
      : page.put('/v1/appconfig/tag/', { name: `${app}/${tag}`, query: { ...query, apply: true } }));
    const preview = asked(page, (/** @type {string} */ at, /** @type {number} */ _refusals) => send(at, { 'dry-run': true }));
    const prefix = await boundPrefix(page, app);
    let refusals = 0;

    /** @param {string | undefined} comment */
    async function sendIfShown(comment) {
      const shown = preview(time, refusals).data;
      const current = await send(time, { 'dry-run': true });
      try {
        requireShown(shown?.Files, current.Files);
      } catch (error) {
        refusals += 1;
        throw error;
      }
      return send(time, { comment });
    }

    await askForm(page, {
      title: `${tag === undefined ? say.rollBackApp : say.applyTitle(tag)} · ${app}`,
      action: tag === undefined ? say.rollBack : say.apply,
      isDangerous: true,
      fields: (form) => [
        tag === undefined && h('div', { oninput: ({ target }) => target instanceof HTMLInputElement && (time = target.value) },
          field(form, { name: 'at', label: say.time, hint: say.timeHint, type: 'datetime-local', required: true })),
        h('div', (tag !== undefined || time !== '') && whenAnswered(preview(time, refusals), (outcome) => [
          h('p', say.wouldChange(changedFiles(outcome))),
          outcome.Files.some(({ Deleted }) => Deleted) && notice(say.wouldDelete(outcome.Files.filter(({ Deleted }) => Deleted).length)),
          prefix && outcome.Files.some(({ Deleted }) => Deleted) && notice(say.deletesKeys(prefix)),
          h('ul.names', outcome.Files.map((file) => h('li', h('code', labelOf(file)),
            file.Deleted && [' ', h('span.tag.critical', say.willBeDeleted)],
            file.EndedRules && [' · ', say.rulesEnd(file.EndedRules.join(', '))]))),
        ])),
        field(form, { name: 'comment', label: say.comment }),
      ],
      submit: async ({ comment }) => {
        const outcome = await once([tag, time], {
          before: () => preview(time, refusals).data,
          send: () => sendIfShown(comment),
          find: async (shown) => changedFiles(await send(time, { 'dry-run': true })) === 0 && shown,
        });
        toast(say.filesChanged(changedFiles(outcome)));
      },
    });
  }

  /** @param {AppTag} tag @param {boolean | undefined} mayChange */
  const tagView = (tag, mayChange) => h('li', { key: tag.Name },
    h('header.title-line',
      h('div.title', h('h2', tag.Name), h('span.muted', byline(tag))),
      h('div.actions',
        h('button.quiet', { type: 'button', 'aria-expanded': opened === tag.Name, onclick: () => (opened = opened === tag.Name ? '' : tag.Name) }, say.files),
        mayChange && [
          h('button', { type: 'button', onclick: () => restore(tag.Name) }, `${say.apply}…`),
          h('button.danger', { type: 'button', onclick: () => remove(tag.Name) }, `${say.remove}…`),
        ])),
    opened === tag.Name && whenAnswered(read(tag), ({ Files = [] }) => h('ul.names', Files.map((file) => h('li',
      h('a', { href: fileLink(page, file, { part: 'history', release: String(file.Release) }) }, labelOf(file)),
      h('span.muted', ' · ', say.release(file.Release)))))));

  return () => {
    const mayChange = page.may('appconfig', `${app}/`, 'write-prefix');
    return [
      h('div.filters', h('p.muted', say.aboutTags), h('div.actions', permitted(mayChange, 'appconfig:write', [
        h('button', { type: 'button', onclick: () => restore() }, `${say.rollBackApp}…`),
        h('button', { type: 'button', onclick: create }, icon('plus'), say.newTag),
      ]))),
      loaded(list, (all) => (all.length === 0 ? empty(say.noTags) : h('ul.entries', all.map((tag) => tagView(tag, mayChange))))),
    ];
  };
}

/**
 * Counts the files that get a release or lose a grey rule.
 *
 * @param {BatchOutcome} outcome
 */
function changedFiles({ Releases, Files }) {
  return Releases + Files.filter(({ Changed, EndedRules }) => !Changed && EndedRules).length;
}
