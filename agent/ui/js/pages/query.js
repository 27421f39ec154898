/** One prepared query: what clients get from it, and all of its fields. */

import { confirm } from '../components/form.js';
import { heading, subheading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { action, menu } from '../components/menu.js';
import { permitted } from '../components/permitted.js';
import { empty, loaded } from '../components/state.js';
import { toast } from '../components/toast.js';
import { h, redraw } from '../dom.js';
import { say } from '../text/queries.js';
import { editQuery } from './queries/edit.js';
import { explained, isTemplate, titleOf } from './queries/explained.js';
import { testRun } from './queries/test-run.js';

/** @param {import('../page.js').Page} page */
export default function query(page) {
  const { id = '' } = page.params;
  const definition = page.watch('/v1/query/', { name: id });
  const result = testRun(page);

  /** @param {PreparedQuery} known */
  async function edit(known) {
    if (await editQuery(page, known)) definition.refresh();
  }

  /** @param {PreparedQuery} known */
  async function remove(known) {
    const isDone = await confirm(page, {
      title: say.removeTitle(titleOf(known)),
      text: say.removeText,
      action: say.remove,
      run: () => page.remove('/v1/query/', { name: id }),
    });
    if (!isDone) return;
    toast(say.removed(titleOf(known)));
    await page.open('queries');
    redraw();
  }

  /** @param {PreparedQuery} known */
  const actions = (known) => permitted(mayChange(known), 'query:write', [
    h('button', { type: 'button', onclick: () => edit(known) }, say.edit),
    menu({ name: 'query', label: say.moreActions, class: 'square', button: icon('more') },
      action(`${say.remove}…`, () => remove(known), { isDangerous: true })),
  ]);

  /**
   * A query without a name is only protected by its id.
   *
   * @param {PreparedQuery} known
   */
  const mayChange = (known) => (known.Name === '' && !isTemplate(known)) || page.may('query', known.Name);

  return () => {
    const { answer, error } = definition;
    const isMissing = error?.status === 404;
    const known = isMissing ? undefined : /** @type {PreparedQuery[] | undefined} */ (answer?.data)?.[0];
    return [
      heading(page, {
        title: known ? titleOf(known) : say.unnamed(id.slice(0, 8)),
        note: known && isTemplate(known) && h('span.tag', say.template),
        parents: [{ title: say.title, href: page.link('queries') }],
        actions: known && actions(known),
      }),
      isMissing ? empty(say.noQuery, say.noQueryText) : loaded(definition, () => known && h('div.query',
        h('section.query-part', { 'aria-label': say.now }, result(known)),
        h('section.query-part', { 'aria-label': say.definition }, subheading(say.definition), explained(page, known)))),
    ];
  };
}
