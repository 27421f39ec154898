/** One configuration file: its content, its history, its grey rules, and the clients that follow it. */

import { navigate } from '../../address.js';
import { asked, followed } from '../../asked.js';
import { download } from '../../code/files.js';
import { formatOfName } from '../../code/format.js';
import { askForm, field } from '../../components/form.js';
import { heading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { labelLinks } from '../../components/matches.js';
import { action, menu } from '../../components/menu.js';
import { loaded, notice } from '../../components/state.js';
import { tabs } from '../../components/tabs.js';
import { cached, h } from '../../dom.js';
import { once } from '../../once.js';
import { say } from '../../text/appconfig.js';
import { say as approvals } from '../../text/approvals.js';
import { say as common } from '../../text/shell.js';
import { approvalsLink, fileLink, labelOf, pathOf } from './address.js';
import { describe } from './describe.js';
import { deliverySummary, fileClients } from './file/clients.js';
import { fileEditor } from './file/editor.js';
import { Edit } from './file/edits.js';
import { greyRules } from './file/grey.js';
import { fileHistory } from './file/history.js';
import { linkedFile } from './file/public.js';
import { removeFile } from './file/release.js';
import { marksOf, secretCover } from './labels.js';
import { createVariant } from './new-file.js';
import { about, askMayReveal, currentOf, explained, permissionsFor, readDraftState, readFile, readRelease } from './store.js';

/**
 * What the parts of the page share.
 *
 * @typedef {object} FileContext
 * @property {import('../../page.js').Page} page
 * @property {FileName} name
 * @property {() => import('../../watch.js').Watch<Subscriber[]>} subscribers
 * @property {() => boolean} needsApproval
 * @property {() => AppFile | undefined} linked the public file whose values this one replaces
 * @property {(file: AppFile) => import('../../asked.js').Asked<import('./store.js').DraftState>} draftOf
 * @property {(file: AppFile, isSecret?: boolean) => Child} cover what hides the contents of a secret file, or
 *   another content that `isSecret`; `false` if they may be shown. Parts do not read any content while it is hidden
 */

/** @param {import('../../page.js').Page} page */
export default function file(page) {
  /** @type {FileName} */
  const name = { App: page.params.app ?? '', Name: page.params.name ?? '', Variant: page.rest[0] };
  const watch = page.watch('/v1/appconfig/file/', about(name, { meta: true }));
  const policy = page.watch('/v1/appconfig/policy/', { name: name.App });
  const reviews = cached(() => page.watch('/v1/appconfig/approvals', { query: { app: name.App, name: name.Name } }));
  // The second argument makes the page ask again after a vote.
  const drafts = asked(page, async (/** @type {AppFile} */ known, /** @type {unknown} */ _reviews) => {
    const state = await readDraftState(page, known);
    // The empty draft of a new file has nothing to hide from the user who is about to write it.
    if (state.draft?.Secret && state.draft.Size === 0 && known.Release === 0) isRevealed = await askMayReveal(page, name);
    return state;
  });
  // Finding the public file takes a search, so only the one that was found is followed.
  const link = asked(page, () => linkedFile(page, name));
  const linked = followed(page, async (/** @type {AppFile | undefined} */ found) => found && readFile(page, found));
  let isRevealed = false;

  /** @type {FileContext} */
  const context = {
    page,
    name,
    subscribers: cached(() => page.watch('/v1/appconfig/subscribers/', about(name))),
    needsApproval: () => Boolean(policy.answer?.data.Approvals),
    linked: () => (watch.answer?.data.Public ? undefined : linked(link().data).latest),
    draftOf: (known) => drafts(known, known.Draft > 0 && context.needsApproval() && reviews().answer?.data),
    cover: ({ Secret }, isSecret = false) => (Secret || isSecret) && !isRevealed
      && secretCover(permissionsFor(page, name).mayReveal, () => (isRevealed = true), Secret ? undefined : say.secretContentTitle),
  };
  const edit = new Edit(context);
  const delivery = deliverySummary(context);
  /** Stands for a file that is gone, so that the user can still see and save unsaved text. */
  const withoutRows = cached((/** @type {AppFile | undefined} */ last) => /** @type {AppFile} */ (
    { ...name, Format: last?.Format ?? formatOfName(name.Name) ?? 'text', Description: '', Release: 0, Draft: 0, Deleted: false, Secret: false, Rules: /** @type {GreyRule[]} */ ([]) }));
  // Each part begins to read its data when it is first shown.
  const parts = new Map(Object.entries({ '': fileEditor, history: fileHistory, grey: greyRules, clients: fileClients })
    .map(([part, prepare]) => [part, cached(() => prepare(context))]));

  const variants = followed(page, async () => (await page.get('/v1/appconfig/files/', { name: name.App, query: { stale: true } }))
    .filter(({ Name }) => Name === name.Name).map(({ Variant = '' }) => Variant));

  function variantChoice() {
    const { Variant = '' } = name;
    const all = [...new Set([...variants().data ?? [], Variant])];
    return all.some(Boolean) && h('select', {
      'aria-label': say.variant,
      title: say.variant,
      value: Variant,
      onchange: (event) => navigate(fileLink(page, { ...name, Variant: event.currentTarget.value })),
    }, all.map((value) => h('option', { key: value, value }, value || say.noVariant)));
  }

  /** @param {AppFile} known */
  async function proposeRemoval(known) {
    const isDone = await askForm(page, {
      title: say.removeTitle(labelOf(name)),
      action: approvals.request,
      fields: (form) => [
        known.Draft > 0 && notice(approvals.replacesDraft),
        h('p', approvals.requestText),
        field(form, { name: 'comment', label: approvals.reason }),
      ],
      submit: ({ comment }) => once([name, known.Draft], {
        send: () => explained(page.put('/v1/appconfig/draft/', about(name, { delete: true, cas: known.Draft, comment }))).then(() => true),
        find: async () => {
          const { proposal } = await readDraftState(page, await readFile(page, name) ?? known);
          return proposal?.Delete && proposal.Revision > known.Draft;
        },
      }),
    });
    if (isDone) navigate(approvalsLink(page, name));
  }

  /** @param {AppFile} known */
  function actions(known) {
    const needsApproval = context.needsApproval();
    const { mayEdit, mayPublish } = permissionsFor(page, name);
    const isShown = !context.cover(known);
    return [
      isRevealed && h('button', { type: 'button', onclick: () => (isRevealed = false) }, icon('lock'), say.hide),
      variantChoice(),
      currentOf(known) > 0 && (isShown || mayPublish) && menu({ name: 'file', label: say.more, class: 'square', button: icon('more') }, [
        isShown && action(say.download, async () => download(name.Name, (await readRelease(page, name, known.Release)).bytes)),
        isShown && mayPublish && !needsApproval && action(`${say.describe}…`, () => describe(page, known)),
        isShown && mayEdit && action(`${say.newVariant}…`, () => createVariant(page, known)),
        (needsApproval ? mayEdit : mayPublish) && action(`${say.remove}…`, () => (needsApproval ? proposeRemoval(known) : removeFile(page, known)), { isDangerous: true }),
      ]),
    ];
  }

  return () => {
    const isMissing = watch.error?.status === 404;
    const known = isMissing ? undefined : watch.answer?.data;
    const part = parts.has(page.state('part')) ? page.state('part') : '';
    const other = known && context.linked();
    return [
      heading(page, {
        title: name.Name,
        note: known && h('span', marksOf(known, context.draftOf(known).latest?.draft?.Secret), labelLinks(page, known.Labels)),
        parents: [{ title: common.appconfig, href: page.link('appconfig') }, { title: name.App, href: page.link('appconfig', name.App) }],
        actions: known && actions(known),
      }),
      isMissing && edit.hasText ? [notice(say.fileGone), h('div', { key: '' }, parts.get('')?.()(withoutRows(watch.answer?.data)))] : loaded(watch, (data) => [
        data.Description && h('p.about', data.Description),
        other && h('p.about', say.linkedTo, h('a', { href: fileLink(page, other) }, pathOf(other))),
        currentOf(data) > 0 && delivery(data),
        h('div.parts', tabs(page, 'part', say.file, [
          { value: '', title: say.content },
          { value: 'history', title: say.history },
          { value: 'grey', title: say.grey, count: data.Rules.length || undefined },
          { value: 'clients', title: say.clients },
        ], { q: '', sort: '', release: '', rule: '', with: '', line: '', match: '' })),
        h('div', { key: part }, parts.get(part)?.()(data)),
      ]),
    ];
  };
}
