/** Which sections of the navigation a user who has signed in can use in the selected namespace. */

import { agent } from './agent.js';
import { post } from './api.js';
import { redraw } from './dom.js';
import { DEFAULT_NAMESPACE } from './namespaces.js';
import { NAMESPACED } from './routes.js';
import { secret } from './token.js';

/** The resources of each section. Reading some object of one of them is enough. */
const RESOURCES = {
  services: ['service'],
  nodes: ['node'],
  intentions: ['intention'],
  queries: ['query'],
  appconfig: ['appconfig', 'appconfig_draft'],
  kv: ['key'],
  znodes: ['znode'],
  locks: ['session'],
  events: ['event'],
  undo: ['key'],
  acls: ['acl'],
  agent: ['agent'],
};

/**
 * @typedef {object} Rights
 * @property {string[]} hidden the sections in which the user may read nothing
 * @property {boolean} isMember
 * @property {boolean} usesDefault
 */

/** For visitors, whose pages ask them to sign in, and if the agent cannot tell. @type {Rights} */
const UNRESTRICTED = { hidden: [], isMember: false, usesDefault: true };

/** The last answer, which stays while the next one is on its way, so that the navigation does not flicker. */
let rights = UNRESTRICTED;
/** The token and the place of that answer, and those of the current page. */
let answered = '';
let wanted = '';

/** @param {string} section */
export function mayUse(section) {
  return !rights.hidden.includes(section);
}

/** Whether the user works in the namespace of a team, and does not operate the cluster. */
export function isMember() {
  return rights.isMember;
}

/** Whether the answers of this module are about the current page. */
export function areRightsKnown() {
  return answered === wanted;
}

/**
 * Whether a namespace is worth offering. The agent lists `default` for every token.
 *
 * @param {string} namespace
 */
export function isOffered(namespace) {
  return namespace !== DEFAULT_NAMESPACE || !rights.isMember || rights.usesDefault;
}

/**
 * Asks again, because roles can change while the user is signed in.
 *
 * @param {import('./page.js').Page} page
 */
export async function loadRights(page) {
  wanted = JSON.stringify([secret(), page.datacenter, page.selectedNamespace]);
  const fallback = areRightsKnown() ? rights : UNRESTRICTED;
  const found = agent.hasAcl && secret() ? await ask(page).catch(() => fallback) : UNRESTRICTED;
  const isUnchanged = areRightsKnown() && JSON.stringify(found) === JSON.stringify(rights);
  if (page.signal.aborted || isUnchanged) return;
  rights = found;
  answered = wanted;
  redraw();
}

/**
 * Whether the rights in the selected namespace decide. Undo lists the changes of all namespaces that the user may write.
 *
 * @param {string} section
 */
function isOfNamespace(section) {
  return NAMESPACED.includes(section) || section === 'undo';
}

/**
 * @param {import('./page.js').Page} page
 * @returns {Promise<Rights>}
 */
async function ask(page) {
  const questions = [
    question('operator', 'operator', DEFAULT_NAMESPACE),
    ...Object.entries(RESOURCES).flatMap(([section, resources]) => resources.flatMap((resource) => (isOfNamespace(section)
      ? [question(section, resource, page.selectedNamespace), question('default', resource, DEFAULT_NAMESPACE)]
      : [question(section, resource, DEFAULT_NAMESPACE)]))),
  ];
  const query = page.query({ query: { ns: DEFAULT_NAMESPACE } });
  const { data } = await post('/v1/internal/acl/authorize', { body: questions.map(({ body }) => body), query, signal: page.signal });

  const allowed = new Set(questions.filter((_, i) => data[i]?.Allow).map(({ topic }) => topic));
  return {
    hidden: Object.keys(RESOURCES).filter((section) => !allowed.has(section)),
    isMember: page.selectedNamespace !== DEFAULT_NAMESPACE && !allowed.has('operator') && NAMESPACED.some((section) => allowed.has(section)),
    usesDefault: allowed.has('default'),
  };
}

/**
 * @param {string} topic what the answer decides about
 * @param {string} Resource
 * @param {string} Namespace
 */
function question(topic, Resource, Namespace) {
  return { topic, body: { Resource, Namespace, Access: ['acl', 'operator'].includes(Resource) ? 'read' : 'read-some' } };
}
