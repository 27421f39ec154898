/**
 * All pages. A new page needs a line here, and one in `groups` if the navigation should show it.
 *
 * The paths follow the datacenter in the address, as in Consul: `/ui/dc1/services/web`. `:name`
 * stands for one part of the path, and `*` at the end for any further parts.
 */

import { say } from './text/shell.js';

/**
 * @typedef {object} Route
 * @property {string} path
 * @property {string} manual the topic of the manual about the page
 * @property {() => Promise<{ default: (page: import('./page.js').Page) => () => Child }>} load
 */

/** @type {Route[]} */
export const routes = [
  { path: 'overview', manual: 'using/web-ui', load: () => import('./pages/overview.js') },
  { path: 'services', manual: 'using/services', load: () => import('./pages/services.js') },
  { path: 'services/:name/traffic', manual: 'using/traffic', load: () => import('./pages/service/traffic.js') },
  { path: 'services/:name/*', manual: 'using/web-ui#services-and-nodes', load: () => import('./pages/service.js') },
  { path: 'kv/*', manual: 'using/kv', load: () => import('./pages/kv.js') },
  { path: 'znodes/*', manual: 'protocols/znodes', load: () => import('./pages/znodes.js') },
  { path: 'appconfig', manual: 'using/appconfig', load: () => import('./pages/appconfig/apps.js') },
  { path: 'appconfig/~approvals', manual: 'using/approvals', load: () => import('./pages/appconfig/approvals.js') },
  { path: 'appconfig/~compare', manual: 'using/web-ui#comparing-environments', load: () => import('./pages/appconfig/compare.js') },
  { path: 'appconfig/:app', manual: 'using/web-ui#working-with-several-files', load: () => import('./pages/appconfig/app.js') },
  { path: 'appconfig/:app/:name/*', manual: 'using/web-ui#editing-configuration-files', load: () => import('./pages/appconfig/file.js') },
  { path: 'search', manual: 'using/web-ui#searching', load: () => import('./pages/search.js') },
  { path: 'connect', manual: 'using/web-ui#connecting-an-application', load: () => import('./pages/connect.js') },
  { path: 'namespaces', manual: 'using/namespaces', load: () => import('./pages/namespaces.js') },
  { path: 'namespaces/:name', manual: 'operating/users#teams', load: () => import('./pages/members.js') },
  { path: 'agent', manual: 'reference/configuration', load: () => import('./pages/agent.js') },
  { path: 'acls', manual: 'operating/access-control', load: () => import('./pages/access/tokens.js') },
  { path: 'acls/tokens', manual: 'operating/access-control', load: () => import('./pages/access/tokens.js') },
  { path: 'acls/tokens/:id', manual: 'using/web-ui#managing-access-control', load: () => import('./pages/access/token.js') },
  { path: 'acls/users', manual: 'operating/users', load: () => import('./pages/access/users.js') },
  { path: 'acls/policies', manual: 'operating/access-control#rules', load: () => import('./pages/access/policies.js') },
  { path: 'acls/policies/:id', manual: 'operating/access-control#rules', load: () => import('./pages/access/policy.js') },
  { path: 'acls/roles', manual: 'operating/access-control', load: () => import('./pages/access/roles.js') },
  { path: 'acls/roles/:id', manual: 'operating/access-control', load: () => import('./pages/access/role.js') },
  { path: 'acls/auth-methods', manual: 'operating/access-control#log-in-with-other-credentials', load: () => import('./pages/access/methods.js') },
  { path: 'acls/auth-methods/:name', manual: 'operating/access-control#log-in-with-other-credentials', load: () => import('./pages/access/method.js') },
  { path: 'nodes', manual: 'operating/members', load: () => import('./pages/nodes.js') },
  { path: 'nodes/:name/*', manual: 'operating/members', load: () => import('./pages/node.js') },
  { path: 'datacenters', manual: 'operating/datacenters', load: () => import('./pages/datacenters.js') },
  { path: 'locks', manual: 'using/locks', load: () => import('./pages/locks.js') },
  { path: 'queries', manual: 'using/prepared-queries', load: () => import('./pages/queries.js') },
  { path: 'queries/:id', manual: 'using/prepared-queries', load: () => import('./pages/query.js') },
  { path: 'intentions', manual: 'using/segmentation#intentions', load: () => import('./pages/intentions.js') },
  { path: 'events', manual: 'using/events', load: () => import('./pages/events.js') },
  { path: 'undo', manual: 'operating/undo', load: () => import('./pages/undo.js') },
  { path: 'manual/*', manual: 'index', load: () => import('./pages/manual.js') },
];

/** Loads the editor, which is larger than any page. */
export function loadCodeMirror() {
  return import('./vendor/codemirror.js');
}

/** @typedef {{ path: string, icon: import('./components/icon.js').IconName, title: () => string }} Section */

/**
 * The groups of the navigation.
 *
 * @type {{ title?: () => string, sections: Section[] }[]}
 */
export const groups = [
  {
    sections: [
      { path: 'overview', icon: 'overview', title: () => say.overview },
      { path: 'connect', icon: 'plug', title: () => say.connectShort },
    ],
  },
  {
    title: () => say.discoveryGroup,
    sections: [
      { path: 'services', icon: 'services', title: () => say.services },
      { path: 'nodes', icon: 'nodes', title: () => say.nodes },
      { path: 'intentions', icon: 'intentions', title: () => say.intentions },
      { path: 'queries', icon: 'queries', title: () => say.queries },
    ],
  },
  {
    title: () => say.dataGroup,
    sections: [
      { path: 'appconfig', icon: 'file', title: () => say.appconfig },
      { path: 'kv', icon: 'keys', title: () => say.keys },
      { path: 'znodes', icon: 'tree', title: () => say.znodes },
      { path: 'locks', icon: 'lock', title: () => say.locks },
      { path: 'events', icon: 'events', title: () => say.events },
      { path: 'undo', icon: 'undo', title: () => say.undo },
    ],
  },
  {
    title: () => say.clusterGroup,
    sections: [
      { path: 'namespaces', icon: 'folder', title: () => say.namespaces },
      { path: 'acls', icon: 'access', title: () => say.access },
      { path: 'datacenters', icon: 'datacenters', title: () => say.datacenters },
      { path: 'agent', icon: 'agent', title: () => say.ownAgent },
    ],
  },
];

/** Entries of the navigation. The first one is the start page. */
export const sections = groups.flatMap((group) => group.sections);

/** The sections whose data belongs to a namespace. All others show the same in every namespace. */
export const NAMESPACED = ['overview', 'services', 'nodes', 'appconfig', 'kv', 'znodes', 'locks', 'queries', 'search', 'connect'];
