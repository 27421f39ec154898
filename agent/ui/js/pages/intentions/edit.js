/** The dialogs that create, change and delete an intention. */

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
 * @param {Intention[]} all the intentions that a new one must not replace
 * @param {Intention} [known] the intention to change
 * @returns {Promise<boolean>} whether it was saved
 */
export function editIntention(page, all, known) {
  return askForm(page, {
    title: known ? say.editTitle(known.SourceName, known.DestinationName) : say.create,
    action: known ? say.save : say.create,
    fields: (form) => [
      !known && [
        field(form, { name: 'source', label: say.source, hint: say.sourceHint, required: true, isCode: true, class: 'half' }),
        field(form, { name: 'destination', label: say.destination, hint: say.destinationHint, required: true, isCode: true, class: 'half' }),
      ],
      choice(form, { name: 'action', label: say.action, value: known?.Action ?? 'allow', choices: { allow: say.allowed, deny: say.denied } }),
      field(form, { name: 'description', label: say.description, value: known?.Description ?? '' }),
    ],
    submit: async ({ source = known?.SourceName ?? '', destination = known?.DestinationName ?? '', action: Action = '', description: Description = '' }) => {
      const exists = all.some((row) => !row.SourcePeer && row.SourceName === source && row.DestinationName.toLowerCase() === destination.toLowerCase());
      if (exists) throw new FieldError('source', say.exists);
      if (!known?.ID) return page.put('/v1/connect/intentions/exact', { query: { source, destination }, body: { Action, Description } });
      const body = { SourceName: source, DestinationName: destination, Action, Description, Meta: known.Meta ?? {} };
      return page.put('/v1/connect/intentions/', { name: known.ID, body });
    },
  });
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
