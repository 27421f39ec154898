/** The number of approvals that all apps of a namespace need. */

import { askEdit, versionOf } from '../../components/edit.js';
import { field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { h } from '../../dom.js';
import { wholeNumber } from '../../input.js';
import { say as files } from '../../text/appconfig.js';
import { say } from '../../text/approvals.js';
import { say as common } from '../../text/shell.js';

/** Stands in the place of an app's name. */
export const ALL_APPS = '*';

/** Highest number of approvals that the servers accept. */
export const APPROVALS_MAX = 10;

/**
 * Shows nothing to a token that may not read the policy.
 *
 * @param {import('../../page.js').Page} page
 * @returns {() => Child}
 */
export function namespaceApprovals(page) {
  const watch = page.watch('/v1/appconfig/policy/', { name: ALL_APPS });

  async function edit() {
    await askEdit(page, versionOf(page, '/v1/appconfig/policy/', { name: ALL_APPS }, ({ Approvals }) => ({ Approvals })), {
      title: say.allApps,
      fields: (form, known) => [
        h('p', say.allAppsText),
        field(form, { name: 'approvals', label: say.required, value: known.Approvals, hint: say.requiredHint, type: 'number', required: true }),
      ],
      submit: ({ approvals }, write) => {
        const body = { Approvals: wholeNumber('approvals', approvals, APPROVALS_MAX) };
        return write((_, query) => page.put('/v1/appconfig/policy/', { name: ALL_APPS, query, body }));
      },
    });
    page.refresh();
  }

  return () => {
    const required = watch.answer?.data.Approvals;
    return required !== undefined && h('section.panel',
      subheading(say.allApps, '', permitted(page.may('operator'), 'operator:write', h('button', { type: 'button', onclick: edit }, `${files.edit}…`))),
      pairs([[say.required, required > 0 ? String(required) : common.none]]));
  };
}
