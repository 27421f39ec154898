/**
 * The object that a page gets. A page is a function that is called once, when the page opens. It
 * prepares the data and state of the page, and returns a second function, which describes the page.
 * The second function is called at each update.
 *
 *     export default function services(page) {
 *       const list = page.watch('/v1/internal/ui/services');
 *       return () => [
 *         heading(page, { title: say.title }),
 *         loaded(list, (services) => services.map((service) => h('p', service.Name))),
 *       ];
 *     }
 */

import { changeQuery, here, navigate, pathOf, queryValue } from './address.js';
import { agent } from './agent.js';
import * as api from './api.js';
import { ChangeStream, subjectOf } from './changes.js';
import { showDialog } from './components/dialog.js';
import { DEFAULT_NAMESPACE, namespaceNames, namespaceTitle } from './namespaces.js';
import { outage } from './outage.js';
import { Permissions } from './permissions.js';
import { NAMESPACED } from './routes.js';
import { Watch } from './watch.js';

/** @typedef {Pick<api.Options, 'name' | 'query'>} ReadOptions */

export class Page {
  /** @type {Watch<any>[]} */
  #watches = [];
  /** @type {ChangeStream | undefined} */
  #stream;
  /** By namespace. @type {Map<string, Permissions>} */
  #permissions = new Map();
  /** How often `refresh` was called. */
  refreshes = 0;

  /**
   * @param {{ datacenter: string, namespace: string, parts: string[] }} place what the address names
   * @param {Record<string, string>} params
   * @param {string[]} rest
   * @param {AbortSignal} signal
   */
  constructor({ datacenter, namespace, parts: [section = ''] }, params, rest, signal) {
    /** The datacenter in the address. */
    this.datacenter = datacenter;
    /** The first part of the path after the datacenter. */
    this.section = section;
    /** The namespace in the address. */
    this.selectedNamespace = namespace;
    /** The namespace of the page's data. */
    this.namespace = NAMESPACED.includes(section) ? namespace : DEFAULT_NAMESPACE;
    /** Tells apart what pages remember about objects with equal names. */
    this.scope = `${datacenter}/${this.namespace}`;
    /** Parts of the path, by their names in the route. */
    this.params = params;
    /** Parts of the path after those of the route. */
    this.rest = rest;
    /** Aborted when the user leaves the page. */
    this.signal = signal;
  }

  /** Whether the page is about the datacenter of the agent. */
  get isLocal() {
    return this.datacenter === agent.datacenter;
  }

  /** Whether the page's data includes the nodes of our agent and its members. Other namespaces only have copies. */
  get hasOwnAgent() {
    return this.isLocal && this.namespace === DEFAULT_NAMESPACE;
  }

  /**
   * When the oldest data of the page that comes from the servers was last known to be current;
   * `undefined` if there is none.
   */
  get confirmed() {
    const times = this.#watches.flatMap(({ answer }) => (answer?.isFromServers ? [answer.confirmed.getTime()] : []));
    return times.length > 0 ? new Date(Math.min(...times)) : undefined;
  }

  /** Whether the page's main data may have changed without our knowledge. Nothing is green then. */
  get isOutdated() {
    return outage() !== undefined || (this.#watches[0]?.isOutdated ?? false);
  }

  /** @param {string} text */
  set title(text) {
    document.title = [text, ...this.namespace === DEFAULT_NAMESPACE ? [] : [namespaceTitle(this.namespace)], this.datacenter, 'Muster'].join(' · ');
  }

  /**
   * Reads data and keeps it current. The first watch of a page learns of changes at once. If it is about
   * the catalog, so do all others about the catalog. The rest learn of them within seconds; so start
   * with the most important one. `loaded` shows its data and its errors.
   *
   * Any server may answer, so pages also work without a leader.
   *
   * @template {keyof Reads} Path
   * @param {Path} path
   * @param {ReadOptions} [options]
   * @returns {Watch<Reads[Path]>}
   */
  watch(path, options = {}) {
    const query = { stale: true, ...this.query(options) };
    /** @type {import('./watch.js').Read<Reads[Path]>} */
    const read = (more, rest) => api.get(path, { ...options, ...rest, query: { ...query, ...more } });
    const place = this.query({});
    const subject = query.dc === place.dc && query.ns === place.ns ? subjectOf(path, options.name ?? '') : undefined;
    if (subject && this.#watches.length === 0) this.#stream = new ChangeStream(subject, place, this.signal);
    const stream = subject && this.#stream?.covers(subject) ? this.#stream : undefined;
    const watch = new Watch(JSON.stringify([path, options.name, query]), read, this.signal, stream);
    this.#watches.push(watch);
    return watch;
  }

  /** Reads the data of all watches again now, and that of `followed`. */
  refresh() {
    this.refreshes += 1;
    for (const watch of this.#watches) watch.refresh();
    this.refreshPermissions();
  }

  /** Asks again what the token may do, because roles can change while the page is open. */
  refreshPermissions() {
    for (const permissions of this.#permissions.values()) permissions.refresh();
  }

  /**
   * Whether the token may make a change: `page.may('service', 'web')`. Returns `undefined` until the
   * agent has answered, and then draws the page again.
   *
   * @param {string} resource as in a rule
   * @param {string} [name] of the object, or the prefix
   * @param {import('./permissions.js').Access} [access]
   * @param {string} [namespace]
   */
  may(resource, name = '', access = 'write', namespace = this.namespace) {
    const query = { ns: namespace };
    const permissions = this.#permissions.get(namespace) ?? new Permissions((body) => this.post('/v1/internal/acl/authorize', { body, query }));
    this.#permissions.set(namespace, permissions);
    return permissions.allows({ Resource: resource, Segment: name, Access: access });
  }

  /**
   * Reads data once.
   *
   * @template {keyof Reads} Path
   * @param {Path} path
   * @param {ReadOptions} [options]
   * @returns {Promise<Reads[Path]>}
   */
  async get(path, options = {}) {
    return (await this.answer(path, options)).data;
  }

  /**
   * Like `get`, and returns the whole answer.
   *
   * @template {keyof Reads} Path
   * @param {Path} path
   * @param {ReadOptions} [options]
   */
  answer(path, options = {}) {
    return api.get(path, { ...options, query: this.query(options), signal: this.signal });
  }

  /**
   * Reads the content of a file once, with the headers that describe it.
   *
   * @param {'/v1/appconfig/file/' | '/v1/appconfig/draft/'} path
   * @param {ReadOptions} options
   * @returns {Promise<api.Answer<Uint8Array<ArrayBuffer>>>}
   */
  bytes(path, options) {
    return api.request('GET', path, { ...options, query: this.query(options), signal: this.signal, isRaw: true });
  }

  /**
   * Changes something with `PUT`. Continues when the user leaves the page.
   *
   * @template {keyof Writes} Path
   * @param {Path} path
   * @param {ReadOptions & { body?: Writes[Path]['body'] }} [options]
   * @returns {Promise<Writes[Path]['answer']>}
   */
  async put(path, options = {}) {
    return (await api.put(path, { ...options, query: this.query(options) })).data;
  }

  /**
   * Sends `POST`. Continues when the user leaves the page.
   *
   * @template {keyof Posts} Path
   * @param {Path} path
   * @param {ReadOptions & { body?: Posts[Path]['body'] }} [options]
   * @returns {Promise<Posts[Path]['answer']>}
   */
  async post(path, options = {}) {
    return (await api.post(path, { ...options, query: this.query(options) })).data;
  }

  /**
   * Sends `DELETE`. Continues when the user leaves the page.
   *
   * @param {Deletes} path
   * @param {ReadOptions} [options]
   */
  async remove(path, options = {}) {
    return (await api.remove(path, { ...options, query: this.query(options) })).data;
  }

  /** @param {ReadOptions} options */
  query(options) {
    // Without `ns`, the agent would move the request of a team's token to that team's namespace.
    return { dc: this.isLocal ? undefined : this.datacenter, ns: this.namespace, ...options.query };
  }

  /**
   * Returns the address of another page of this datacenter: `page.link('services', 'web')`.
   *
   * @param {...string} parts
   */
  link(...parts) {
    // A link from an intention leads to its service in `default`, whichever namespace is selected.
    return pathOf(this.datacenter, parts, NAMESPACED.includes(parts[0] ?? '') ? this.namespace : this.selectedNamespace);
  }

  /**
   * Opens a page in another namespace.
   *
   * @param {string} namespace
   * @param {string[]} parts
   */
  select(namespace, parts) {
    navigate(pathOf(this.datacenter, parts, namespace));
  }

  /** @param {...string} parts */
  open(...parts) {
    return navigate(this.link(...parts));
  }

  /**
   * Returns what the page has stored in the query of the address; empty if there is nothing.
   *
   * @param {string} name
   */
  state(name) {
    return queryValue(name);
  }

  /**
   * Stores what the user searches or sorts in the query of the address.
   *
   * @param {Record<string, string>} changes
   */
  setState(changes) {
    changeQuery(changes);
  }

  /**
   * Returns the address of this page with a changed state, for links. Afterwards, the back button
   * returns to the state before.
   *
   * @param {Record<string, string>} changes
   */
  linkTo(changes) {
    return here(changes);
  }

  /**
   * Opens a dialog. It closes when the user leaves the page.
   *
   * @template Result
   * @param {string} title
   * @param {(close: (result?: Result) => void) => Child} view describes the content
   * @param {string} [namespace] the one that the dialog changes. It is shown if there are several
   * @returns {Promise<Result | undefined>} `undefined` if the user has cancelled the dialog
   */
  dialog(title, view, namespace = this.namespace) {
    const isNamed = NAMESPACED.includes(this.section) && (namespace !== DEFAULT_NAMESPACE || namespaceNames().length > 1);
    return showDialog(title, view, this.signal, isNamed ? namespaceTitle(namespace) : '');
  }
}
