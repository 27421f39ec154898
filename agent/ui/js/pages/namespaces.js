/** The namespaces of a datacenter. */

import { pathOf } from '../address.js';
import { FieldError, askForm, confirm, field } from '../components/form.js';
import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { permitted } from '../components/permitted.js';
import { loaded } from '../components/state.js';
import { toast } from '../components/toast.js';
import { cached, h } from '../dom.js';
import { DEFAULT_NAMESPACE, setNamespaces } from '../namespaces.js';
import { say } from '../text/namespaces.js';
import { say as common } from '../text/shell.js';

/** @param {import('../page.js').Page} page */
export default function namespaces(page) {
  const list = page.watch('/v1/namespaces');
  const showInBar = cached(setNamespaces);

  /** @param {Namespace} [known] the namespace to change */
  async function edit(known) {
    const isDone = await askForm(page, {
      title: known ? say.editTitle(known.Name) : say.create,
      action: known ? say.save : say.create,
      fields: (form) => [
        !known && field(form, { name: 'name', label: say.name, hint: say.nameHint, required: true, isCode: true }),
        field(form, { name: 'description', label: say.description, value: known?.Description ?? '' }),
      ],
      submit: async ({ name: Name = '', description: Description = '' }) => {
        if (known) return page.put('/v1/namespace/', { name: known.Name, body: { Name: known.Name, Meta: known.Meta, Description } });
        if (list.answer?.data.some((other) => other.Name === Name.toLowerCase())) throw new FieldError('name', say.exists);
        return page.put('/v1/namespace', { body: { Name, Description } });
      },
    });
    if (isDone) list.refresh();
  }

  /** @param {string} name */
  async function remove(name) {
    const isDone = await confirm(page, {
      title: say.removeTitle(name),
      text: say.removeText,
      action: say.remove,
      typed: name,
      run: () => page.remove('/v1/namespace/', { name }),
    });
    if (!isDone) return;
    toast(say.removed(name));
    list.refresh();
    if (name === page.selectedNamespace) page.select(DEFAULT_NAMESPACE, ['namespaces']);
  }

  /** @param {Namespace} namespace */
  function row(namespace) {
    const { Name, Description } = namespace;
    const link = (/** @type {string} */ section, /** @type {string} */ title) => h('a', { href: pathOf(page.datacenter, [section], Name) }, title);
    return h('li', { key: Name },
      h('header.title-line',
        h('div.title', h('h2', Name), Name === page.selectedNamespace && h('span.tag', say.selected)),
        h('div.actions', Name !== DEFAULT_NAMESPACE && page.may('operator')
          && menu({ name: `namespace-${Name}`, label: say.more(Name), class: 'quiet square', button: icon('more') }, [
            action(`${say.edit}…`, () => edit(namespace)),
            action(`${say.remove}…`, () => remove(Name), { isDangerous: true }),
          ]))),
      Description && h('p.muted', Description),
      h('p.links', link('appconfig', common.appconfig), link('kv', common.keys), link('services', common.services)));
  }

  return () => [
    heading(page, {
      title: common.namespaces,
      actions: permitted(page.may('operator'), 'operator:write',
        h('button.primary', { type: 'button', onclick: () => edit() }, icon('plus'), say.create)),
    }),
    h('p.about', say.about),
    loaded(list, (all) => {
      showInBar(all);
      return h('ul.entries', { 'aria-label': common.namespaces }, all.map(row));
    }),
  ];
}
