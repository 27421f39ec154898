/** The protection threshold that a service has in Nacos. */

import { askEdit, versionOf } from '../../components/edit.js';
import { FieldError, field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { toast } from '../../components/toast.js';
import { cached, h } from '../../dom.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';

/**
 * Returns the function that describes the threshold. It is read when that is first called.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} name of the service
 */
export function serviceThreshold(page, name) {
  const watch = cached(() => page.watch('/v1/catalog/threshold/', { name }));

  async function edit() {
    const isDone = await askEdit(page, versionOf(page, '/v1/catalog/threshold/', { name }), {
      title: common.actionOn(say.threshold, name),
      fields: (form, known) => [h('p', say.thresholdText), field(form, { name: 'threshold', label: say.threshold, value: known.Threshold ?? '', hint: say.thresholdHint })],
      submit: ({ threshold = '' }, write) => {
        const Threshold = threshold === '' ? null : Number(threshold);
        if (Threshold !== null && !(Threshold >= 0 && Threshold <= 1)) throw new FieldError('threshold', say.thresholdHint);
        return write((_, query) => page.put('/v1/catalog/threshold/', { name, query, body: { Threshold } }));
      },
    });
    if (!isDone) return;
    toast(common.saved(name));
    watch().refresh();
  }

  return () => {
    const known = watch().answer?.data.Threshold;
    return known !== undefined && h('section.service-metadata', { 'aria-label': say.threshold },
      subheading(say.threshold, '', page.may('service', name) && h('button', { type: 'button', onclick: edit }, `${say.edit}…`)),
      known === null ? h('p.muted', say.noThreshold) : h('p', String(known)));
  };
}
