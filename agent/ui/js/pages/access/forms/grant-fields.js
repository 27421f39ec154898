/** The part of a form in which permissions are given to a token or role. */

import { icon } from '../../../components/icon.js';
import { cached, h } from '../../../dom.js';
import { compareNames } from '../../../i18n.js';
import { grantHints, grantKinds, say } from '../../../text/access.js';
import { grantText, grantsOf } from '../grants/grants.js';

/** Templates that need no name. */
const NAMELESS = new Set(['builtin/dns', 'builtin/nomad-server', 'builtin/nomad-client']);

/** @typedef {import('../grants/grants.js').Grant} Grant */

export class GrantFields {
  /**
   * @param {import('../../../page.js').Page} page
   * @param {Grant[]} grants what the owner has at first
   * @param {boolean} isRole whether the owner is a role, which cannot have roles itself
   */
  constructor(page, grants, isRole) {
    this.page = page;
    this.grants = grants;
    /** The stored permissions to which the user's changes apply. */
    this.stored = grants;
    this.isRole = isRole;
    /** @type {keyof typeof grantKinds} */
    this.kind = 'policy';
    this.name = '';
    /** @type {Map<string, string[]>} */
    this.names = new Map();
    this.options = cached((/** @type {string[]} */ names) =>
      h('datalist', { id: 'grant-names' }, names.map((name) => h('option', { value: name }))));
    this.loadNames();
  }

  /** Reads the names of all policies and roles. If that fails, the user can still type names. */
  async loadNames() {
    const sorted = (/** @type {AclLink[]} */ all) => all.map(({ Name }) => Name).sort(compareNames);
    this.names.set('policy', sorted(await this.page.get('/v1/acl/policies')));
    this.names.set('role', sorted(await this.page.get('/v1/acl/roles')));
  }

  /** Adds the permission that the user has chosen and typed. */
  add() {
    const { kind, name } = this;
    if (name === '' && !NAMELESS.has(kind)) return;
    const isKnown = this.grants.some((grant) => grant.kind === kind && grant.name === name);
    const datacenters = kind === 'node' ? [this.page.datacenter] : [];
    if (!isKnown) this.grants = [...this.grants, { kind, name, id: '', datacenters }];
    this.name = '';
    // A kind that stayed chosen would be added again at the end, even if the user has removed it.
    if (NAMELESS.has(kind)) this.kind = 'policy';
  }

  /** Returns all permissions, including one that was chosen or typed without a click on the button. */
  finish() {
    this.add();
    return this.grants;
  }

  /** @param {AclGrants} [owner] as it is stored now. What others have given or taken is taken over */
  view(owner) {
    if (owner) {
      const now = grantsOf(owner);
      const kept = without(now, without(this.stored, this.grants));
      this.grants = [...kept, ...without(without(this.grants, this.stored), kept)];
      this.stored = now;
    }
    const names = this.names.get(this.kind) ?? [];
    return h('fieldset.grant-fields',
      h('legend', say.permissions),
      this.grants.length > 0 && h('ul.chosen', this.grants.map((grant) => h('li', { key: JSON.stringify(grant) },
        h('span', grant.kind === 'policy' ? say.policyNamed(grant.name) : grantText(grant)),
        h('button.quiet.square.small', {
          type: 'button',
          'aria-label': say.take(grant.name || grant.kind),
          onclick: () => (this.grants = without(this.grants, [grant])),
        }, icon('close'))))),
      h('div.adding',
        h('select', {
          'aria-label': say.kind,
          value: this.kind,
          onchange: (event) => {
            this.kind = /** @type {keyof typeof grantKinds} */ (event.currentTarget.value);
            this.name = '';
          },
        }, Object.entries(grantKinds).map(([kind, text]) =>
          (!this.isRole || kind !== 'role') && h('option', { value: kind }, text))),
        !NAMELESS.has(this.kind) && h('input.code', {
          key: 'name',
          'aria-label': say.name,
          placeholder: say.name,
          list: 'grant-names',
          value: this.name,
          spellcheck: 'false',
          autocomplete: 'off',
          autocapitalize: 'off',
          oninput: (event) => (this.name = event.currentTarget.value.trim()),
          onkeydown: (event) => {
            // With an empty field, Enter submits the form.
            if (event.key !== 'Enter' || event.isComposing || this.name === '') return;
            event.preventDefault();
            this.add();
          },
        }),
        h('button', { type: 'button', key: 'add', onclick: () => this.add() }, icon('plus'), say.add)),
      h('p.hint', grantHints[this.kind]),
      this.options(names));
  }
}

/**
 * @param {Grant[]} grants
 * @param {Grant[]} others
 */
function without(grants, others) {
  const identity = (/** @type {Grant} */ { kind, name, datacenters }) => JSON.stringify([kind, name, datacenters]);
  const left = new Set(others.map(identity));
  return grants.filter((grant) => !left.has(identity(grant)));
}
