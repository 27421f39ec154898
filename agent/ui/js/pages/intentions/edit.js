/** The dialogs that create, change and delete an intention. */

import { askEdit, createNew, versionOf } from '../../components/edit.js';
import { FieldError, askForm, choice, confirm, field } from '../../components/form.js';
import { say } from '../../text/intentions.js';

/**
 * Whether an intention has rules about HTTP requests. It then denies all connections.
 *
 * @param {Intention} intention
 */
export function isAboutHttp({ Permissions, JWT }) {
  return Boolean(Permissions?.length || JWT?.Providers?.length);
}

/**
 * @param {import('../../page.js').Page} page
 * @returns {Promise<boolean>} whether it was saved
 */
export function createIntention(page) {
  return askForm(page, {
    title: say.create,
    action: say.create,
    fields: (form) => [
      field(form, { name: 'source', label: say.source, hint: say.sourceHint, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'destination', label: say.destination, hint: say.destinationHint, required: true, isCode: true, class: 'half' }),
      intentionFields(form),
    ],
    submit: ({ source = '', destination = '', action: Action = '', description: Description = '' }) => {
      const wanted = { SourceName: source, DestinationName: destination, Action, Description };
      return createNew(intentionVersion(page, source, destination), new FieldError('source', say.exists), wanted, (condition) =>
        page.put('/v1/connect/intentions/exact', { query: { ...condition, source, destination }, body: { Action, Description } }));
    },
  });
}

/**
 * @param {import('../../page.js').Page} page
 * @param {Intention} intention
 * @returns {Promise<boolean>} whether it was saved
 */
export function editIntention(page, { SourceName: source, DestinationName: destination }) {
  return askEdit(page, intentionVersion(page, source, destination), {
    title: say.editTitle(source, destination),
    fields: intentionFields,
    submit: ({ action: Action = '', description: Description = '' }, write) => write(({ ID, Meta = {} }, query) => (ID
      ? page.put('/v1/connect/intentions/', { name: ID, query, body: { SourceName: source, DestinationName: destination, Action, Description, Meta } })
      : page.put('/v1/connect/intentions/exact', { query: { ...query, source, destination }, body: { Action, Description } }))),
  });
}

/**
 * @param {import('../../components/form.js').Form} form
 * @param {Intention} [known]
 */
function intentionFields(form, known) {
  return [
    choice(form, { name: 'action', label: say.action, value: known?.Action ?? 'allow', choices: { allow: say.allowed, deny: say.denied } }),
    field(form, { name: 'description', label: say.description, value: known?.Description ?? '' }),
  ];
}

/**
 * @param {import('../../page.js').Page} page
 * @param {string} source
 * @param {string} destination
 */
function intentionVersion(page, source, destination) {
  return versionOf(page, '/v1/connect/intentions', {}, (all) =>
    all.find((row) => !row.SourcePeer && row.SourceName === source && row.DestinationName.toLowerCase() === destination.toLowerCase()));
}

/**
 * @param {import('../../page.js').Page} page
 * @param {Intention} intention
 * @returns {Promise<boolean>} whether it was deleted
 */
export function removeIntention(page, { SourceName: source, DestinationName: destination }) {
  return confirm(page, {
    title: say.removeTitle(source, destination),
    text: say.removeText,
    action: say.remove,
    run: () => page.remove('/v1/connect/intentions/exact', { query: { source, destination } }),
  });
}
