/** Recognizes the roles and policies that `muster team create` has made for the members of a team. */

import { notice } from '../../components/state.js';
import { namespaceNames } from '../../namespaces.js';
import { say } from '../../text/access.js';

/**
 * Returns the namespace for whose members a role or policy has this name.
 *
 * @param {string} name
 */
export function teamOf(name) {
  return /^(.+)-(?:owner|publisher|editor|reader)$/.exec(name)?.[1];
}

/**
 * Warns before a change that the servers would no longer take for a role of the team.
 *
 * @param {string} name of the role or policy
 */
export function teamNotice(name) {
  const team = teamOf(name);
  return team !== undefined && namespaceNames().includes(team) && notice(say.ofTeam(team));
}
