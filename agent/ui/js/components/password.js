/** The dialog in which users change their own password, and the fields for a new password. */

import { ApiError, post, put, unless } from '../api.js';
import { h } from '../dom.js';
import { once } from '../once.js';
import { say as saySignIn } from '../text/sign-in.js';
import { say } from '../text/users.js';
import { withoutPage } from './dialog.js';
import { FieldError, askForm, field } from './form.js';

/**
 * @param {string} Name
 * @returns {Promise<AclToken | undefined>} a new sign-in
 */
export async function askForNewPassword(Name) {
  /** @type {AclToken | undefined} */
  let token;
  await askForm(withoutPage, {
    title: say.changePassword,
    action: say.changePassword,
    fields: (form) => [
      h('p', say.changePasswordText(Name)),
      field(form, { name: 'password', label: say.oldPassword, type: 'password', required: true, autocomplete: 'current-password' }),
      newPasswordFields(form, true),
    ],
    submit: async (values) => {
      const body = { Name, Password: values.password ?? '', NewPassword: readNewPassword(values) };
      if (body.NewPassword === body.Password) throw new FieldError('new-password', say.samePassword);
      try {
        token = await once(body, {
          send: async () => (await put('/v1/acl/password', { query: { 'sign-in': true }, body })).data,
          find: async () => (await unless([403], post('/v1/acl/login/password', { query: { 'sign-in': true }, body: { Name, Password: body.NewPassword } })))?.data,
        });
      } catch (error) {
        throw passwordError(error, say.wrongOldPassword);
      }
    },
  });
  return token;
}

/**
 * @param {import('./form.js').Form} form
 * @param {boolean} required
 */
export function newPasswordFields(form, required) {
  const shared = { type: 'password', autocomplete: 'new-password', class: 'half', required };
  return [
    field(form, { ...shared, name: 'new-password', label: say.newPassword, hint: required ? '' : say.keepPassword }),
    field(form, { ...shared, name: 'repeated-password', label: say.repeatPassword }),
  ];
}

/** @param {Record<string, string>} values */
export function readNewPassword({ 'new-password': password = '', 'repeated-password': repeated = '' }) {
  if (password !== repeated) throw new FieldError('repeated-password', say.passwordsDiffer);
  return password;
}

/**
 * Turns the refusal of a password into an error of the field `password`.
 *
 * @param {unknown} error
 * @param {string} wrong the text for a wrong password
 */
export function passwordError(error, wrong) {
  if (!(error instanceof ApiError) || ![403, 429].includes(error.status)) return error;
  return new FieldError('password', error.status === 403 ? wrong : saySignIn.tooManyAttempts);
}
