/**
 * Signing in at an OpenID Connect provider: the browser leaves this page, and the provider sends it back
 * with a code.
 */

import { replaceAddress } from '../address.js';
import { agent } from '../agent.js';
import { ApiError, get, post } from '../api.js';
import { read, write } from '../stored.js';
import { say } from '../text/sign-in.js';

/** Path to which the provider sends the browser, as in Consul. */
const RETURN = `${agent.path}oidc/callback`;

/** The whole address, which an auth method must allow. */
export const RETURN_ADDRESS = location.origin + RETURN;

/** Name under which the browser keeps the login until the user returns. */
const PENDING = 'provider-login';

/**
 * @typedef {object} Pending
 * @property {string} method
 * @property {string} nonce proves that the same browser has begun the login
 * @property {string | null} state identifies the login in the address to which the provider sends the browser
 * @property {boolean} stays whether the browser keeps the secret for all tabs
 * @property {string} page where the user was
 */

/**
 * Returns the auth methods with which users can sign in at a provider, or with the password of a directory.
 *
 * @param {'oidc' | 'ldap'} type
 */
export async function providerMethods(type) {
  try {
    return (await get(`/v1/internal/ui/${type}-auth-methods`)).data;
  } catch (error) {
    // The other ways to sign in remain.
    if (!(error instanceof ApiError)) throw error;
    return [];
  }
}

/**
 * Opens the page of the provider on which the user signs in.
 *
 * @param {string} method
 * @param {boolean} stays
 */
export async function openProvider(method, stays) {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  const nonce = Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
  const body = { AuthMethod: method, RedirectURI: RETURN_ADDRESS, ClientNonce: nonce };
  const { AuthURL } = (await post('/v1/acl/oidc/auth-url', { body })).data;
  /** @type {Pending} */
  const pending = {
    method, nonce, state: new URL(AuthURL).searchParams.get('state'), stays, page: location.pathname + location.search,
  };
  write(PENDING, JSON.stringify(pending), 'tab');
  location.assign(AuthURL);
}

/**
 * Ends the login if the provider has sent the browser here. The address is then again that of the page
 * where the user was.
 *
 * @returns {Promise<import('./sign-in.js').SignedIn | undefined>}
 */
export async function returnedFromProvider() {
  if (location.pathname !== RETURN) return undefined;
  const answer = new URLSearchParams(location.search);
  const stored = read(PENDING, 'tab');
  write(PENDING, undefined, 'tab');
  /** @type {Pending | undefined} */
  const pending = stored === undefined ? undefined : JSON.parse(stored);
  replaceAddress(pending?.page ?? agent.path);
  // Any website can link to this address, with its own text as the reason why the login was refused.
  if (!pending || answer.get('state') !== pending.state) throw new Error(say.unknownLogin);
  const code = answer.get('code');
  if (!code) throw new Error(say.providerRefused(answer.get('error_description') ?? answer.get('error') ?? ''));
  const body = { AuthMethod: pending.method, State: answer.get('state') ?? '', Code: code, ClientNonce: pending.nonce };
  try {
    const token = (await post('/v1/acl/oidc/callback', { body })).data;
    return { token, stays: pending.stays, isLogin: true };
  } catch (error) {
    const isUnbound = error instanceof ApiError && error.text === 'Permission denied';
    throw isUnbound ? new Error(say.noBinding) : error;
  }
}
