/** The namespaces that the user can choose. */

import { agent } from './agent.js';
import { ApiError, get, post } from './api.js';
import { redraw } from './dom.js';

/** The namespace that always exists. Addresses do not name it. */
export const DEFAULT_NAMESPACE = 'default';

/** The datacenter that was last asked for its namespaces, their names, and what Nacos calls them. */
let known = { datacenter: '', names: [DEFAULT_NAMESPACE], titles: /** @type {Map<string, string>} */ (new Map()) };

/** Maximum number of namespaces that are tried after signing in. */
const TRIED_MAX = 8;

/** The sections that show the objects of a namespace, each with its resource. */
const RESOURCES = { services: 'service', appconfig: 'appconfig', kv: 'key', znodes: 'znode' };

/** Returns the names of the namespaces, beginning with `default`. */
export function namespaceNames() {
  return known.names;
}

/**
 * Returns what people call a namespace: its display name or id in Nacos, or else its name.
 *
 * @param {string} name
 */
export function namespaceTitle(name) {
  return known.titles.get(name) ?? name;
}

/** @param {Namespace[]} all those of the current datacenter */
export function setNamespaces(all) {
  known.names = [...new Set([DEFAULT_NAMESPACE, ...all.map(({ Name }) => Name)])];
  const byTitle = Map.groupBy(all, ({ Name, Meta }) => Meta?.['nacos-name']?.trim() || Meta?.['nacos-id'] || Name);
  // Display names need not be unique, but two namespaces must never look alike.
  known.titles = new Map([...byTitle].flatMap(([title, alike]) =>
    alike.map(({ Name }) => [Name, alike.length > 1 && title !== Name ? `${title} (${Name})` : title])));
  redraw();
}

/**
 * Reads the names again. If that fails, the earlier ones of this datacenter stay.
 *
 * @param {string} datacenter
 * @param {AbortSignal} signal
 */
export async function loadNamespaces(datacenter, signal) {
  if (datacenter !== known.datacenter) known = { datacenter, names: [DEFAULT_NAMESPACE], titles: new Map() };
  try {
    const query = { stale: true, dc: datacenter === agent.datacenter ? undefined : datacenter };
    setNamespaces((await get('/v1/namespaces', { query, signal })).data);
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) setNamespaces([]);
  }
}

/**
 * Finds a namespace in which the user may read something, and the sections that show it: the preferred one,
 * else the token's home, else the one in which it may change the most. Returns `undefined` if there is none,
 * or if the agent cannot tell.
 *
 * @param {string} datacenter
 * @param {string} preferred
 */
export async function readableNamespace(datacenter, preferred) {
  const dc = datacenter === agent.datacenter ? undefined : datacenter;
  const [home] = await Promise.all([homeOf(dc), loadNamespaces(datacenter, new AbortController().signal)]);
  const names = [...new Set([preferred, home, ...known.names])].filter((name) => known.names.includes(name)).slice(0, TRIED_MAX);
  const ask = async (/** @type {string} */ name, /** @type {string} */ Access) => {
    const body = Object.values(RESOURCES).map((Resource) => ({ Resource, Segment: '', Access }));
    const { data } = await post('/v1/internal/acl/authorize', { body, query: { dc, ns: name } });
    return Object.keys(RESOURCES).filter((_, i) => data[i]?.Allow);
  };

  try {
    const readable = [];
    for (const name of names) {
      const sections = await ask(name, 'read-some');
      if (sections.length === 0) continue;
      if (name === preferred || name === home) return { name, sections };
      readable.push({ name, sections, changeable: (await ask(name, 'write-some')).length });
    }
    return readable.sort((a, b) => b.changeable - a.changeable)[0];
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    return undefined;
  }
}

/**
 * Returns the namespace of a token's requests that name none; `default` if the agent cannot tell.
 *
 * @param {string | undefined} dc another datacenter than ours
 * @param {string} [token] the secret of another token than that of the user
 */
export async function homeOf(dc, token) {
  const found = await get('/v1/internal/acl/namespace', { query: { dc }, token }).catch(() => undefined);
  return found?.data.Namespace ?? DEFAULT_NAMESPACE;
}
