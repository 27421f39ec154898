/** The form that sends an event. It shows how much space is left. */

import { FieldError, askForm, field } from '../../components/form.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { once, randomId } from '../../once.js';
import { say } from '../../text/events.js';
import { decode, textOf } from '../../code/bytes.js';

/** Largest size of name, payload and filters together, in bytes. */
const SIZE_MAX = 448;

const FIELDS = ['name', 'payload', 'node', 'service', 'tag'];

/**
 * @param {import('../../page.js').Page} page
 * @param {UserEvent} [event] what the form contains at first
 * @returns {Promise<boolean>} whether an event was sent
 */
export async function sendEvent(page, event) {
  const bytes = decode(event?.Payload ?? null);
  const payload = textOf(bytes) ?? '';
  const isBinary = bytes.length > 0 && payload === '';
  let size = sizeOf([event?.Name ?? '', payload, event?.NodeFilter ?? '', event?.ServiceFilter ?? '', event?.TagFilter ?? '']);
  let sent = '';

  /** @param {HTMLElement} element */
  function measure(element) {
    const form = element.closest('form');
    if (!form) return;
    const values = new FormData(form);
    size = sizeOf(FIELDS.map((name) => String(values.get(name)).trim()));
  }

  const isDone = await askForm(page, {
    title: say.send,
    action: say.send,
    fields: (form) => h('div.fields', { oninput: (input) => measure(input.currentTarget) },
      h('p', say.consequence(page.datacenter)),
      field(form, { name: 'name', label: say.name, value: event?.Name, hint: say.nameHint, required: true, isCode: true }),
      field(form, { name: 'payload', label: say.payload, type: 'textarea', value: payload, hint: isBinary && say.binaryKept(bytes.length), isCode: true }),
      h('p', { class: size > SIZE_MAX ? 'error' : 'hint', role: 'status' }, size > SIZE_MAX ? say.tooLarge(size - SIZE_MAX) : say.size(size, SIZE_MAX)),
      field(form, { name: 'node', label: say.node, value: event?.NodeFilter, hint: say.filterHint('^web-'), isCode: true }),
      field(form, { name: 'service', label: say.service, value: event?.ServiceFilter, hint: say.filterHint('^shop$'), isCode: true, class: 'half' }),
      field(form, { name: 'tag', label: say.tag, value: event?.TagFilter, hint: say.filterHint('^v2$'), isCode: true, class: 'half' })),
    submit: async ({ name = '', payload: typed = '', node, service, tag }) => {
      if (tag && !service) throw new FieldError('tag', say.tagAlone);
      if (size > SIZE_MAX) throw new FieldError('payload', say.tooLarge(size - SIZE_MAX));
      const query = { node: node || undefined, service: service || undefined, tag: tag || undefined };
      // An unchanged payload keeps its bytes, also those that the field cannot show.
      const body = typed === payload.trim() ? new Blob([bytes]) : typed;
      await once([name, query, typed], { before: randomId, send: (id) => page.put('/v1/event/fire/', { name, query: { ...query, id }, body }) });
      sent = name;
    },
  });
  if (isDone) toast(say.sent(sent));
  return isDone;
}

/** @param {string[]} texts */
function sizeOf(texts) {
  return new TextEncoder().encode(texts.join('')).length;
}
