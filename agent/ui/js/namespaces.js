/** The namespaces that the user can choose. */

import { agent } from './agent.js';
import { ApiError, get } from './api.js';
import { redraw } from './dom.js';

/** The namespace that always exists. Addresses do not name it. */
export const DEFAULT_NAMESPACE = 'default';

/** The datacenter that was last asked for its namespaces, and their names. */
let known = { datacenter: '', names: [DEFAULT_NAMESPACE] };

/** Returns the names of the namespaces, beginning with `default`. */
export function namespaceNames() {
  return known.names;
}

/** @param {Namespace[]} all those of the current datacenter */
export function setNamespaces(all) {
  known.names = [...new Set([DEFAULT_NAMESPACE, ...all.map(({ Name }) => Name)])];
  redraw();
}

/**
 * Reads the names again. If that fails, the earlier ones of this datacenter stay.
 *
 * @param {string} datacenter
 * @param {AbortSignal} signal
 */
export async function loadNamespaces(datacenter, signal) {
  if (datacenter !== known.datacenter) known = { datacenter, names: [DEFAULT_NAMESPACE] };
  try {
    const query = { stale: true, dc: datacenter === agent.datacenter ? undefined : datacenter };
    setNamespaces((await get('/v1/namespaces', { query, signal })).data);
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) setNamespaces([]);
  }
}
