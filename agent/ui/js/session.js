/**
 * Who works in this tab.
 *
 * When another person's token takes over, or none, the document is loaded again. So nothing that was read or
 * typed remains, whichever module holds it. A new token of the same person keeps the tab as it is.
 */

import { replaceAddress } from './address.js';
import { agent } from './agent.js';
import { ApiError, get, tokenEvents } from './api.js';
import { h, redraw, start } from './dom.js';
import { removeAll } from './stored.js';
import { secret } from './token.js';
import { dropUnsaved, hasUnsaved } from './unsaved.js';

/** The token that the agent uses for our requests; `undefined` for anonymous ones. @type {AclToken | undefined} */
let token;
/** The secret with which this document has worked so far, and its person if that is known. */
let used = { secret: secret(), person: '' };
let isInvalid = false;
/** @type {Promise<void> | undefined} */
let doubting;

tokenEvents.addEventListener('doubt', () => {
  doubting ??= loadAccount().finally(() => (doubting = undefined));
});

/** Returns the token that our requests use; `undefined` if there is none. For a user, it has the user's accessor id. */
export function account() {
  return token;
}

/** Whether the user has signed in with a token that has expired since, or was deleted. */
export function isTokenInvalid() {
  return isInvalid;
}

/** Finds out which token the requests use. Without an answer of the servers, the earlier one stays. */
export async function loadAccount() {
  const asked = used;
  if (!agent.hasAcl || asked.secret !== secret()) return;

  const found = await describeToken();
  if (asked !== used || found === undefined) return;
  token = found ?? undefined;
  isInvalid = found === null && asked.secret !== undefined;
  if (found) used.person = personOf(found.AccessorID);
  redraw();
}

/** Returns the stored token; `null` if there is no such token, and `undefined` if no server has answered. */
async function describeToken() {
  try {
    return (await get('/v1/acl/token/self', { token: secret() })).data;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return error.status === 403 ? null : undefined;
  }
}

/**
 * Follows a change of the stored token. Never returns if the tab must be cleared.
 *
 * @param {AclToken} [known] the new token, if it need not be read
 * @returns {Promise<boolean>} whether the person is the same
 */
export async function adoptToken(known) {
  const next = secret();
  if (next === used.secret) return true;

  const found = next === undefined ? undefined : known ?? await describeToken();
  const person = found ? personOf(found.AccessorID) : '';
  const isSame = person !== '' && person === used.person;
  // Without a token, the tab has only read what every visitor may read.
  if (!isSame && (used.secret !== undefined || hasUnsaved())) return clearTab();

  used = { secret: next, person };
  token = found ?? undefined;
  isInvalid = found === null;
  return isSame;
}

/**
 * Shows nothing any more, and loads the document again.
 *
 * @param {Promise<unknown>} [first] must end before that
 * @returns {Promise<never>}
 */
export async function clearTab(first) {
  start(() => h('div'));
  document.title = 'Muster';
  dropUnsaved();
  removeAll('seen.');
  // The query has what the user has searched and selected.
  replaceAddress(location.pathname);

  await first;
  location.reload();
  return new Promise(() => undefined);
}

/**
 * Returns what the accessor ids of all logins of a person have in common; see `server/state/src/person.rs`.
 *
 * @param {string} accessor
 */
export function personOf(accessor) {
  return accessor[14] === '8' ? accessor.slice(19) : accessor;
}
