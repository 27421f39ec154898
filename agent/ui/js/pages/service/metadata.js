/** The metadata that a service has in Nacos, as opposed to that of its instances. */

import { askEdit, versionOf } from '../../components/edit.js';
import { field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { metaText, readMeta } from './fields.js';

/**
 * Returns the function that describes the metadata. It is read when that is first called.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} name of the service
 */
export function serviceMetadata(page, name) {
  /** @type {import('../../watch.js').Watch<Record<string, string>> | undefined} */
  let watch;

  async function edit() {
    const isDone = await askEdit(page, versionOf(page, '/v1/catalog/metadata/', { name }, (Meta) => ({ Meta })), {
      title: common.actionOn(say.serviceMetadata, name),
      fields: (form, known) => field(form, { name: 'meta', label: say.metadata, type: 'textarea', value: metaText(known), hint: say.metadataHint, isCode: true }),
      submit: ({ meta = '' }, write, known) => write(
        (current, query) => page.put('/v1/catalog/metadata/', { name, query, body: readMeta(meta, current) ?? {} }),
        { Meta: readMeta(meta, known) }),
    });
    if (!isDone) return;
    toast(common.saved(name));
    watch?.refresh();
  }

  return () => {
    watch ??= page.watch('/v1/catalog/metadata/', { name });
    const entries = watch.answer && Object.entries(watch.answer.data);
    return entries && h('section.service-metadata', { 'aria-label': say.serviceMetadata },
      subheading(say.serviceMetadata, '', page.may('service', name) && h('button', { type: 'button', onclick: edit }, `${say.edit}…`)),
      entries.length > 0 ? pairs(entries) : h('p.muted', say.noMetadata));
  };
}
