/** The number of approvals that all apps of a namespace need. */

import { FieldError, askForm, field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { h } from '../../dom.js';
import { say as files } from '../../text/appconfig.js';
import { say } from '../../text/approvals.js';
import { say as common } from '../../text/shell.js';

/** Stands in the place of an app's name. */
const ALL_APPS = '*';

/**
 * Shows nothing to a token that may not read the policy.
 *
 * @param {import('../../page.js').Page} page
 * @returns {() => Child}
 */
export function namespaceApprovals(page) {
  const watch = page.watch('/v1/appconfig/policy/', { name: ALL_APPS });

  /** @param {number} known */
  async function edit(known) {
    await askForm(page, {
      title: say.allApps,
      action: files.save,
      fields: (form) => [
        h('p', say.allAppsText),
        field(form, { name: 'approvals', label: say.required, value: known, hint: say.requiredHint, type: 'number', required: true }),
      ],
      submit: async ({ approvals }) => {
        if (!(Number(approvals) >= 0)) throw new FieldError('approvals', files.notANumber);
        await page.put('/v1/appconfig/policy/', { name: ALL_APPS, body: { Approvals: Number(approvals) } });
      },
    });
    page.refresh();
  }

  return () => {
    const required = watch.answer?.data.Approvals;
    return required !== undefined && h('section.panel',
      subheading(say.allApps, '', permitted(page.may('operator'), 'operator:write', h('button', { type: 'button', onclick: () => edit(required) }, `${files.edit}…`))),
      pairs([[say.required, required > 0 ? String(required) : common.none]]));
  };
}
