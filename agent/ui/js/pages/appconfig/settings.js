/** The policy of an app: how long releases are kept, encryption, approvals, and the bound prefix of keys. */

import { askEdit, versionOf } from '../../components/edit.js';
import { FieldError, checkbox, field } from '../../components/form.js';
import { subheading } from '../../components/heading.js';
import { pairs } from '../../components/pairs.js';
import { permitted } from '../../components/permitted.js';
import { loaded } from '../../components/state.js';
import { toast } from '../../components/toast.js';
import { h } from '../../dom.js';
import { wholeNumber } from '../../input.js';
import { say } from '../../text/appconfig.js';
import { say as approvals } from '../../text/approvals.js';
import { explain } from '../../text/errors.js';
import { say as common } from '../../text/shell.js';
import { folderLink, folderOf } from '../kv/address.js';
import { ALL_APPS, APPROVALS_MAX } from './namespace-approvals.js';

/** Longest time to keep releases, in days. The durations of the API end at 292 years. */
const DAYS_MAX = 100_000;

/**
 * @param {import('../../page.js').Page} page
 * @param {string} app
 * @returns {() => Child}
 */
export function appSettings(page, app) {
  const watch = page.watch('/v1/appconfig/policy/', { name: app });

  async function edit() {
    await askEdit(page, versionOf(page, '/v1/appconfig/policy/', { name: app }), {
      title: say.settingsTitle(app),
      fields: (form, known) => [
        field(form, { name: 'releases', label: say.keepReleases, value: known.KeepReleases, type: 'number', required: true, class: 'half' }),
        field(form, { name: 'days', label: say.keepDays, value: daysOf(known.KeepFor), type: 'number', required: true, class: 'half' }),
        field(form, { name: 'prefix', label: say.prefix, value: known.Prefix ?? '', placeholder: `config/${app}/`, hint: say.prefixHint, isCode: true }),
        field(form, { name: 'approvals', label: approvals.required, value: known.Approvals, hint: approvals.appHint, type: 'number', required: true }),
        checkbox({ name: 'secret', label: say.allSecret, hint: say.allSecretHint, isChecked: known.Secret }),
      ],
      submit: async (values, write, known) => {
        const days = Number(values.days);
        if (!(days >= 0 && days <= DAYS_MAX)) throw new FieldError('days', say.notANumber);
        const wanted = {
          KeepReleases: wholeNumber('releases', values.releases),
          KeepFor: days === daysOf(known.KeepFor) ? known.KeepFor : `${days * 24}h`,
          Prefix: values.prefix,
          Secret: 'secret' in values,
          Approvals: wholeNumber('approvals', values.approvals, APPROVALS_MAX),
        };
        const least = wanted.Approvals < known.Approvals ? (await page.get('/v1/appconfig/policy/', { name: ALL_APPS })).Approvals : 0;
        if (wanted.Approvals < least) throw new FieldError('approvals', approvals.belowNamespace(least));

        // An unchanged number of approvals may be that of the namespace, which must not become the app's own.
        const body = Object.fromEntries(Object.entries(wanted).filter(([name, value]) => value !== known[/** @type {keyof AppPolicy} */ (name)]));
        const { Warnings = [] } = await write((_, query) => page.put('/v1/appconfig/policy/', { name: app, query, body }));
        for (const warning of Warnings) toast(explain(warning).text, { isError: true });
      },
    });
    watch.refresh();
  }

  return () => loaded(watch, (policy) => h('section.panel',
    subheading(say.storage, '', permitted(page.may('operator'), 'operator:write', h('button', { type: 'button', onclick: edit }, `${say.edit}…`))),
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
