/** What a file says about itself: its description, its labels, and whether it is public. */

import { askEdit, versionOf } from '../../components/edit.js';
import { checkbox, field } from '../../components/form.js';
import { h } from '../../dom.js';
import { itemsOf } from '../../lists.js';
import { say } from '../../text/appconfig.js';
import { labelOf } from './address.js';
import { about, explained, readRelease } from './store.js';

/** @param {AppFile} file */
const labelsText = ({ Labels = [] }) => Labels.join(', ');

/**
 * @param {import('../../components/form.js').Form} form
 * @param {AppFile} file
 */
export function descriptionFields(form, file) {
  return [
    field(form, { name: 'description', label: say.description, value: file.Description, class: 'half' }),
    field(form, { name: 'labels', label: say.labels, value: labelsText(file), placeholder: say.labelsHint, class: 'half' }),
    checkbox({ name: 'public', label: say.makePublic, isChecked: file.Public ?? false }),
  ];
}

/**
 * Returns the parameters of a publication for the fields that the user has changed.
 *
 * @param {AppFile} file
 * @param {Record<string, string>} values
 */
export function descriptionQuery(file, values) {
  const isPublic = 'public' in values;
  return {
    description: values.description === file.Description ? undefined : values.description,
    labels: values.labels === labelsText(file) ? undefined : values.labels,
    public: isPublic === (file.Public ?? false) ? undefined : String(isPublic),
  };
}

/**
 * Changes these fields, and leaves the content as it is.
 *
 * @param {import('../../page.js').Page} page
 * @param {AppFile} file
 */
export async function describe(page, file) {
  await askEdit(page, versionOf(page, '/v1/appconfig/file/', about(file, { meta: true }), (found) => (found.Deleted ? undefined : found)), {
    title: say.settingsTitle(labelOf(file)),
    shownPart: ({ Description, Labels, Public }) => ({ Description, Labels, Public }),
    fields: (form, known) => [descriptionFields(form, known), h('p.hint', say.describeText)],
    submit: (values, write) => write(async (current, condition) => {
      const { bytes } = await readRelease(page, current, current.Release);
      const query = { ...descriptionQuery(current, values), ...condition, cas: current.Release };
      await explained(page.put('/v1/appconfig/file/', { ...about(file, query), body: new Blob([bytes]) }));
    }, { Description: values.description, Labels: itemsOf(values.labels ?? ''), Public: 'public' in values }),
  });
  page.refresh();
}
