/**
 * The secret of the token with which the user has signed in.
 *
 * The secret is kept for all tabs, so that links open without signing in again. If the user prefers
 * it, for example on a shared computer, the secret is kept for this tab only. Scripts of other
 * origins cannot read the secret, and the content security policy allows only our own scripts.
 */

import { follow, read, write } from './stored.js';

const NAME = 'token';
const USER = 'user';
const LOGIN = 'login';

/** Returns the secret; `undefined` if nobody has signed in. */
export function secret() {
  return read(NAME, 'tab') ?? read(NAME);
}

/** Whether the secret is kept for this tab only. */
export function isForTab() {
  return read(NAME, 'tab') !== undefined;
}

/**
 * How the user has got the token.
 *
 * @typedef {object} TokenOrigin
 * @property {string | undefined} [user] the name, after signing in with a password
 * @property {boolean} isLogin whether the token exists only for this sign-in, and ends with it
 */

/** @returns {TokenOrigin} */
export function tokenOrigin() {
  const scope = isForTab() ? 'tab' : 'browser';
  return { user: read(USER, scope), isLogin: read(LOGIN, scope) !== undefined };
}

/**
 * @param {string | undefined} value
 * @param {import('./stored.js').Scope} scope
 * @param {TokenOrigin} origin
 */
export function keep(value, scope, { user, isLogin }) {
  for (const place of /** @type {const} */ (['tab', 'browser'])) {
    const isChosen = place === scope;
    write(USER, isChosen ? user : undefined, place);
    write(LOGIN, isChosen && isLogin ? 'true' : undefined, place);
    write(NAME, isChosen ? value : undefined, place);
  }
}

/**
 * Calls this function when the user has signed in or out in another tab.
 *
 * @param {() => unknown} callback
 */
export function onChange(callback) {
  follow(NAME, callback);
}

export function forget() {
  keep(undefined, 'tab', { isLogin: false });
}
