/** Reads files, saves drafts, and says what the user may do with them. */

import { agent } from '../../agent.js';
import { ApiError, unless } from '../../api.js';
import { encode } from '../../code/bytes.js';
import { EMPTY, fileContentOf, isEqual } from '../../code/content.js';
import { versionOf } from '../../components/edit.js';
import { once } from '../../once.js';
import { outage } from '../../outage.js';
import { say } from '../../text/appconfig.js';
import { say as code } from '../../text/code.js';

/** @typedef {import('../../page.js').Page} Page */

/**
 * A content, and what it is based on.
 *
 * @typedef {object} Version
 * @property {import('../../code/content.js').Content} content
 * @property {number} revision of the draft; 0 if there is no draft
 * @property {number} base the release; 0 for a new file
 */

/**
 * A file with the description of its draft, and the review of that if the app needs approvals.
 *
 * @typedef {{ file: AppFile, draft?: Draft | undefined, proposal?: ProposedChange | undefined }} DraftState
 */

/**
 * Returns the options of a request about a file.
 *
 * @param {FileName} file
 * @param {import('../../api.js').Options['query']} [query]
 */
export function about({ App, Name, Variant }, query) {
  return { name: `${App}/${Name}`, query: { variant: Variant || undefined, ...query } };
}

/** Reads from the leader, which knows all changes. Without a leader, any server may answer. */
const consistency = () => ({ stale: outage() ? true : undefined });

/**
 * Returns the current release as a condition for a change: 0 if clients do not get the file.
 *
 * @param {AppFile} file
 */
export function currentOf({ Release, Deleted }) {
  return Deleted ? 0 : Release;
}

/**
 * @param {Page} page
 * @param {FileName} file
 * @param {string} [ns] another namespace than that of the page
 * @returns {Promise<AppFile | undefined>} `undefined` if it has neither releases nor a draft
 */
export function readFile(page, file, ns) {
  return unless([404], page.get('/v1/appconfig/file/', about(file, { meta: true, ...consistency(), ...ns && { ns } })));
}

/**
 * Reads a file with the condition for a write. That also covers its draft, unlike its `ModifyIndex`.
 *
 * @param {Page} page
 * @param {FileName} file
 */
export function readVersion(page, file) {
  return versionOf(page, '/v1/appconfig/file/', about(file, { meta: true }))();
}

/**
 * @param {Page} page
 * @param {FileName} file
 * @param {number} release 0 stands for an empty content
 * @param {string} [ns] another namespace than that of the page
 */
export async function readRelease(page, file, release, ns) {
  if (release === 0) return EMPTY;
  return contentIn(await page.bytes('/v1/appconfig/file/', about(file, { release, ...consistency(), ...ns && { ns } })));
}

/**
 * @param {import('../../api.js').Answer<Uint8Array<ArrayBuffer>>} answer
 * @returns {import('../../code/content.js').Content}
 */
function contentIn({ data, headers }) {
  return { ...fileContentOf(data), isSecret: headers.has('x-muster-secret') };
}

/**
 * @param {Page} page
 * @param {AppFile} file
 * @returns {Promise<Draft | undefined>} `undefined` if there is none, or if the token may not read drafts
 */
export async function readDraft(page, file) {
  return file.Draft > 0 ? unless([403, 404], page.get('/v1/appconfig/draft/', about(file, { meta: true, ...consistency() }))) : undefined;
}

/**
 * @param {Page} page
 * @param {AppFile} file
 * @returns {Promise<DraftState>}
 */
export async function readDraftState(page, file) {
  const query = { app: file.App, name: file.Name, ...consistency() };
  const [draft, proposals] = await Promise.all([readDraft(page, file), file.Draft > 0 ? page.get('/v1/appconfig/approvals', { query }) : []]);
  return { file, draft, proposal: proposals.find(({ Variant = '' }) => Variant === (file.Variant ?? '')) };
}

/**
 * Reads what editors work on: the draft, or else the current release.
 *
 * @param {Page} page
 * @param {AppFile} file
 * @returns {Promise<Version>}
 */
export async function readNewest(page, file) {
  const draft = file.Draft > 0 && await unless([404], page.bytes('/v1/appconfig/draft/', about(file, consistency()))).catch((error) => {
    // Readers of the file get its release. But a secret draft must not pass for a missing one.
    if (!(error instanceof ApiError) || !error.permission?.rule.startsWith('appconfig_draft')) throw error;
  });
  if (!draft) return { content: await readRelease(page, file, currentOf(file)), revision: 0, base: currentOf(file) };
  const { headers } = draft;
  return { content: contentIn(draft), revision: Number(headers.get('x-muster-revision')), base: Number(headers.get('x-muster-base')) };
}

/**
 * Saves a draft.
 *
 * @param {Page} page
 * @param {FileName} file
 * @param {import('../../api.js').Options['query'] & { cas: number, ns?: string }} query
 * @param {Uint8Array<ArrayBuffer>} bytes
 * @param {() => Promise<unknown>} [check] fails if the draft must not be saved
 * @returns {Promise<{ Revision: number, Base: number }>}
 */
export function saveDraft(page, file, query, bytes, check) {
  const request = about(file, query);

  return once([request, encode(bytes)], {
    send: async () => {
      await check?.();
      return explained(page.put('/v1/appconfig/draft/', { ...request, body: new Blob([bytes]) }));
    },
    find: async () => {
      const found = await unless([403, 404], page.bytes('/v1/appconfig/draft/', about(file, { ns: query.ns ?? page.namespace })));
      const Revision = Number(found?.headers.get('x-muster-revision'));
      return found && Revision > query.cas && isEqual(found.data, bytes) && { Revision, Base: Number(found.headers.get('x-muster-base')) };
    },
  });
}

/**
 * Drops a draft, unless it has another revision.
 *
 * @param {Page} page
 * @param {FileName} file
 * @param {number} revision
 */
export async function dropDraft(page, file, revision) {
  const request = about(file, { cas: revision });
  await once(request, {
    send: () => explained(page.remove('/v1/appconfig/draft/', request)),
    find: async () => !(await readFile(page, file))?.Draft,
  });
}

/**
 * Returns the prefix of the keys that are the same as the files of an app; empty if there is none.
 *
 * @param {Page} page
 * @param {string} name
 */
export async function boundPrefix(page, name) {
  return (await unless([403], page.get('/v1/appconfig/policy/', { name })))?.Prefix ?? '';
}

/**
 * Waits for a change, and puts the errors that the agent sends as JSON into words.
 *
 * @template Data
 * @param {Promise<Data>} request
 */
export async function explained(request) {
  try {
    return await request;
  } catch (error) {
    if (!(error instanceof ApiError) || !error.text.startsWith('{')) throw error;
    const { Problems: [problem] = [] } = /** @type {{ Problems?: Problem[] }} */ (JSON.parse(error.text));
    throw new ApiError(error.status, problem ? code.problem(problem) : say.changedMeanwhile);
  }
}

/**
 * Says what the token may do with a file. Each answer is `undefined` until it is known.
 *
 * @param {Page} page
 * @param {FileName} file
 */
export function permissionsFor(page, { App, Name }) {
  const name = `${App}/${Name}`;
  const [mayPublish, mayDraft] = [page.may('appconfig', name), page.may('appconfig_draft', name)];
  return { mayPublish, mayEdit: mayPublish || mayDraft, mayReveal: page.may('appconfig_secret', name, 'read') };
}

/**
 * Whether the token may read the secrets of a file.
 *
 * @param {Page} page
 * @param {FileName} file
 */
export async function askMayReveal(page, file) {
  const body = [{ Resource: 'appconfig_secret', Segment: about(file).name, Access: 'read' }];
  return !agent.hasAcl || Boolean((await page.post('/v1/internal/acl/authorize', { body }))[0]?.Allow);
}

/**
 * Whether the token may read some draft of the namespace; `undefined` until that is known.
 *
 * @param {Page} page
 */
export function mayReadDrafts(page) {
  const mayPublish = page.may('appconfig', '', 'write-some');
  return page.may('appconfig_draft', '', 'read-some') || mayPublish;
}

/**
 * Whether the token may save some draft; `undefined` until that is known.
 *
 * @param {Page} page
 * @param {string} app empty for any app
 * @param {string} [ns] another namespace than that of the page
 */
export function mayCreate(page, app, ns) {
  const mays = ['appconfig', 'appconfig_draft'].map((resource) => page.may(resource, app && `${app}/`, 'write-some', ns));
  return mays[0] || mays[1];
}

/**
 * Whether the changes of an app need approval.
 *
 * @param {Page} page
 * @param {string} name
 * @param {string} [ns]
 */
export async function needsApproval(page, name, ns = page.namespace) {
  return Boolean((await unless([403], page.get('/v1/appconfig/policy/', { name, query: { ns } })))?.Approvals);
}
