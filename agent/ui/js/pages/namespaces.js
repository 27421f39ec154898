/** The namespaces of a datacenter. */

import { pathOf } from '../address.js';
import { agent } from '../agent.js';
import * as api from '../api.js';
import { askEdit, versionOf } from '../components/edit.js';
import { FieldError, askForm, confirm, field } from '../components/form.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { permitted } from '../components/permitted.js';
import { loaded, notice } from '../components/state.js';
import { announceDeletion, deletionSince, outlook, writeIndex } from '../components/undo.js';
import { cached, h } from '../dom.js';
import { DEFAULT_NAMESPACE, namespaceTitle, setNamespaces } from '../namespaces.js';
import { createOnce, once } from '../once.js';
import { isOffered } from '../rights.js';
import { account } from '../session.js';
import { say } from '../text/namespaces.js';
import { say as common } from '../text/shell.js';
import { teamOf } from './access/teams.js';

/** @param {import('../page.js').Page} page */
export default function namespaces(page) {
  const list = page.watch('/v1/namespaces');
  const showInBar = cached(setNamespaces);

  /**
   * Returns the names of the roles that a team has for a namespace; none if the token may not read roles.
   *
   * @param {string} name
   */
  async function rolesOf(name) {
    const roles = agent.hasAcl ? await api.unless([403], page.get('/v1/acl/roles')) : [];
    return (roles ?? []).map(({ Name }) => Name).filter((role) => teamOf(role) === name || role === `${name}-app`);
  }

  async function create() {
    const isDone = await askForm(page, {
      title: say.create,
      action: say.create,
      fields: (form) => [field(form, { name: 'name', label: say.name, hint: say.nameHint, required: true, isCode: true }), textFields(form)],
      submit: async (values) => {
        const { name: Name = '' } = values;
        // Clients of Nacos would not find the namespace under the id that the user has typed.
        if (!/^[a-z0-9-]+$/.test(Name)) throw new FieldError('name', say.notAName);
        const body = withTexts({ Name }, values);
        await createOnce(() => page.get('/v1/namespaces'), body, async () => {
          if (list.answer?.data.some((other) => other.Name === Name)) throw new FieldError('name', say.exists);

          const roles = await rolesOf(Name);
          const question = { title: say.oldTeamTitle, text: say.oldTeam(Name, roles.join(', ')), action: say.createForTeam, run: async () => undefined };
          if (roles.length > 0 && !await confirm(page, question)) throw new FieldError('name', say.chooseOther);
          await page.put('/v1/namespace', { body });
        });
      },
    });
    if (isDone) list.refresh();
  }

  /** @param {string} name */
  async function edit(name) {
    const isDone = await askEdit(page, versionOf(page, '/v1/namespace/', { name }), {
      title: say.editTitle(namespaceTitle(name)),
      fields: (form, known) => textFields(form, known),
      submit: (values, write) => write((current, query) => page.put('/v1/namespace/', { name, query, body: withTexts(current, values) })),
    });
    if (isDone) list.refresh();
  }

  /** @param {string} name */
  async function remove(name) {
    const roles = await rolesOf(name);
    let index = 0;
    const isDone = await confirm(page, {
      title: say.removeTitle(namespaceTitle(name)),
      text: say.removeText,
      also: [
        agent.hasAcl && notice(roles.length > 0 ? say.rolesStay(name, roles.join(', ')) : say.rulesStay),
        await outlook(page, { ns: name }),
      ],
      action: say.remove,
      typed: name,
      run: async () => {
        index = await once(name, {
          before: () => list.answer?.index ?? 0,
          send: async () => writeIndex(await api.remove('/v1/namespace/', { name, query: page.query({}) })),
          find: (seen) => deletionSince(page, seen, ({ Kind, Namespace }) => Kind === 'namespace' && Namespace === name),
        });
      },
    });
    if (!isDone) return;
    announceDeletion(page, say.removed(name), index, () => list.refresh());
    list.refresh();
    if (name === page.selectedNamespace) page.select(DEFAULT_NAMESPACE, ['namespaces']);
  }

  /** @param {Namespace} namespace */
  function row(namespace) {
    const { Name, Description, Meta } = namespace;
    const shown = namespaceTitle(Name);
    const isOwner = account()?.Roles?.some((role) => role.Name === `${Name}-owner`);
    const hasMembers = agent.hasAcl && Name !== DEFAULT_NAMESPACE && (isOwner || page.may('acl', '', 'read'));
    const link = (/** @type {string} */ section, /** @type {string} */ title) => h('a', { href: pathOf(page.datacenter, [section], Name) }, title);
    return isOffered(Name) && h('li', { key: Name },
      h('header.title-line',
        h('div.title', h('h2', shown), Name === page.selectedNamespace && h('span.tag', say.selected)),
        h('div.actions', Name !== DEFAULT_NAMESPACE && page.may('operator')
          && menu({ name: `namespace-${Name}`, label: say.more(shown), class: 'quiet square', button: icon('more') }, [
            action(`${say.edit}…`, () => edit(Name)),
            action(`${say.remove}…`, () => remove(Name), { isDangerous: true }),
          ]))),
      shown !== Name && h('p.muted', h('code', Name), Meta?.['nacos-id'] && [` · ${say.nacosId} `, h('code', Meta['nacos-id'])]),
      Description && h('p.muted', Description),
      h('p.links', link('appconfig', common.appconfig), link('kv', common.keys), link('services', common.services),
        hasMembers && h('a', { href: page.link('namespaces', Name) }, say.members)));
  }

  return () => [
    heading(page, {
      title: common.namespaces,
      actions: permitted(page.may('operator'), 'operator:write',
        h('button.primary', { type: 'button', onclick: create }, icon('plus'), say.create)),
    }),
    h('p.about', say.about),
    loaded(list, (all) => {
      showInBar(all);
      return h('ul.entries', { 'aria-label': common.namespaces }, all.map(row));
    }),
  ];
}

/**
 * @param {import('../components/form.js').Form} form
 * @param {Namespace} [known]
 */
function textFields(form, known) {
  return [
    field(form, { name: 'title', label: say.title, value: known?.Meta?.['nacos-name'] ?? '' }),
    field(form, { name: 'description', label: say.description, value: known?.Description ?? '' }),
  ];
}

/**
 * Returns a namespace with the values of `textFields`.
 *
 * @param {Namespace} namespace
 * @param {Record<string, string>} values
 */
function withTexts({ Name, Meta = {} }, { title = '', description: Description = '' }) {
  const { 'nacos-name': _, ...others } = Meta;
  return { Name, Description, Meta: title ? { ...others, 'nacos-name': title } : others };
}
