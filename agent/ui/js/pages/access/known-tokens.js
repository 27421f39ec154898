/** Recognizes the token of the user, and the tokens and policies that every cluster has. */

import { account } from '../../session.js';

/** Id of the policy that allows everything. */
export const MANAGEMENT = '00000000-0000-0000-0000-000000000001';
/** Accessor id of the token that applies to requests without a token. */
const ANONYMOUS = '00000000-0000-0000-0000-000000000002';

/** @param {AclToken} token */
export function isAnonymous({ AccessorID }) {
  return AccessorID === ANONYMOUS;
}

/**
 * Whether our requests use this token, or are those of this user.
 *
 * @param {{ AccessorID: string }} token
 */
export function isOwn({ AccessorID }) {
  return AccessorID === account()?.AccessorID;
}

/**
 * Whether a token stands for a user who has signed in with a password.
 *
 * @param {AclToken} token
 */
export function isSignIn({ AuthMethod }) {
  return AuthMethod?.startsWith('password:') ?? false;
}
