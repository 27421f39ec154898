/** The policy of an app: how long releases are kept, encryption, approvals, and the bound prefix of keys. */

import { FieldError, askForm, checkbox, field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { loaded } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { say } from '../../text/appconfig.js';
import { say as approvals } from '../../text/approvals.js';
import { say as common } from '../../text/shell.js';
import { folderLink, folderOf } from '../kv/address.js';

/**
 * @param {import('../../page.js').Page} page
 * @param {string} app
 * @returns {() => Child}
 */
export function appSettings(page, app) {
  const watch = page.watch('/v1/appconfig/policy/', { name: app });

  /** @param {AppPolicy} known */
  async function edit(known) {
    const days = daysOf(known.KeepFor);
    await askForm(page, {
      title: say.settingsTitle(app),
      action: say.save,
      fields: (form) => [
        field(form, { name: 'releases', label: say.keepReleases, value: known.KeepReleases, type: 'number', required: true, class: 'half' }),
        field(form, { name: 'days', label: say.keepDays, value: days, type: 'number', required: true, class: 'half' }),
        field(form, { name: 'prefix', label: say.prefix, value: known.Prefix ?? '', placeholder: `config/${app}/`, hint: say.prefixHint, isCode: true }),
        field(form, { name: 'approvals', label: approvals.required, value: known.Approvals, hint: approvals.appHint, type: 'number', required: true }),
        checkbox({ name: 'secret', label: say.allSecret, hint: say.allSecretHint, isChecked: known.Secret }),
      ],
      submit: async (values) => {
        const wrong = ['releases', 'days', 'approvals'].find((name) => !(Number(values[name]) >= 0));
        if (wrong) throw new FieldError(wrong, say.notANumber);
        const KeepFor = Number(values.days) === days ? known.KeepFor : `${Number(values.days) * 24}h`;
        const wanted = { KeepReleases: Number(values.releases), KeepFor, Prefix: values.prefix, Secret: 'secret' in values, Approvals: Number(values.approvals) };
        // Send only the changes, so that those of others stay.
        const changes = Object.entries(wanted).filter(([name, value]) => value !== known[/** @type {keyof AppPolicy} */ (name)]);
        const { Warnings = [] } = await page.put('/v1/appconfig/policy/', { name: app, body: Object.fromEntries(changes) });
        for (const warning of Warnings) toast(warning, { isError: true });
      },
    });
    watch.refresh();
  }

  return () => loaded(watch, (policy) => h('section.panel',
    subheading(say.storage, '', permitted(page.may('operator'), 'operator:write', h('button', { type: 'button', onclick: () => edit(policy) }, `${say.edit}…`))),
    pairs([
      [say.retention, say.retentionText(policy.KeepReleases, daysOf(policy.KeepFor))],
      [say.encryption, policy.Secret ? say.allFiles : say.markedFiles],
      [approvals.required, policy.Approvals > 0 ? String(policy.Approvals) : common.none],
      [say.prefix, policy.Prefix ? h('a', { href: folderLink(page, folderOf(`${policy.Prefix}x`)) }, h('code', policy.Prefix)) : common.none],
    ])));
}

/** @param {string} duration such as `2160h0m0s` */
function daysOf(duration) {
  const [, hours = 0, minutes = 0] = /^(?:(\d+)h)?(?:(\d+)m(?!s))?/.exec(duration) ?? [];
  return Math.round((Number(hours) + Number(minutes) / 60) / 24 * 100) / 100;
}
