/**
 * The secret of the token with which the user has signed in.
 *
 * The secret is kept for all tabs, so that links open without signing in again. If the user prefers
 * it, for example on a shared computer, the secret is kept for this tab only. Scripts of other
 * origins cannot read the secret, and the content security policy allows only our own scripts.
 */

import { follow, read, write } from './stored.js';

const NAME = 'token';

/** Returns the secret; `undefined` if nobody has signed in. */
export function secret() {
  return read(NAME, 'tab') ?? read(NAME);
}

/** Whether the secret is kept for this tab only. */
export function isForTab() {
  return read(NAME, 'tab') !== undefined;
}

/**
 * @param {string} value
 * @param {import('./stored.js').Scope} scope
 */
export function keep(value, scope) {
  forget();
  write(NAME, value, scope);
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
  write(NAME, undefined, 'tab');
  write(NAME, undefined);
}
