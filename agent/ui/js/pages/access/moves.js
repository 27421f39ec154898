/**
 * Asks the agent what an edit would do to the namespaces of tokens. The agent has the rules, which commands
 * follow too.
 */

import { ApiError } from '../../api.js';
import { confirm } from '../../components/form.js';
import { titleOf } from '../../components/token-title.js';
import { say } from '../../text/access.js';

/** @typedef {import('../../page.js').Page} Page */

/** Maximum number of tokens that a question names for each move. */
const NAMED_MAX = 10;

/** The parameter of a write that may move tokens. Without it, the servers refuse one that endangers a held lock. */
export const MOVES_CONFIRMED = { 'move-tokens': 'true' };

/**
 * Returns the effect of an edit. After a refusal there is none: the token may not read, or the edit is invalid,
 * which its own request reports better.
 *
 * @param {Page} page
 * @param {AclEdit} edit
 * @returns {Promise<EditPreview | undefined>}
 */
async function preview(page, edit) {
  try {
    return await page.post('/v1/internal/acl/preview', { body: [edit] });
  } catch (error) {
    if (error instanceof ApiError && [400, 403, 404].includes(error.status)) return undefined;
    throw error;
  }
}

/**
 * Asks before an edit that moves tokens to another namespace. Fails if the user declines, so that the form
 * stays open.
 *
 * @param {Page} page
 * @param {AclEdit} edit
 * @returns {Promise<Record<string, string>>} the parameters that pass the answer on to the servers
 */
export async function confirmMoves(page, edit) {
  const moves = (await preview(page, edit))?.Moves ?? [];
  if (moves.length === 0) return {};

  const text = moves.map(({ From, To, Tokens }) => {
    const names = Tokens.slice(0, NAMED_MAX).map(titleOf).join(', ') + (Tokens.length > NAMED_MAX ? ', …' : '');
    return `${say.moveText(From, To, names)} `;
  });
  const isConfirmed = await confirm(page, {
    title: say.moveTitle, text: [text, moves.some((move) => move.NeedsConfirmation) ? say.moveRisk : say.moveEffect], action: say.move, run: async () => undefined,
  });
  if (!isConfirmed) throw new ApiError(409, say.notMoved);
  return MOVES_CONFIRMED;
}

/**
 * Returns the permissions of a new token or user, with a team's mark if it is an account of that team's programs.
 *
 * @param {Page} page
 * @param {Required<AclGrants>} grants
 * @returns {Promise<Required<AclGrants>>}
 */
export async function withHomePolicy(page, grants) {
  if (!grants.Roles?.length) return grants;

  const Name = (await preview(page, { Kind: 'token', Object: grants }))?.HomePolicy;
  return Name ? { ...grants, Policies: [...grants.Policies ?? [], { ID: '', Name }] } : grants;
}
