/** Creates, changes and deletes users. */

import { signInAgain } from '../../../components/account.js';
import { askEdit, versionOf } from '../../../components/edit.js';
import { askForm, confirm, field } from '../../../components/form.js';
import { newPasswordFields, readNewPassword } from '../../../components/password.js';
import { notice } from '../../../components/state.js';
import { toast } from '../../../components/toast.js';
import { createOnce } from '../../../once.js';
import { account } from '../../../session.js';
import { say as access } from '../../../text/access.js';
import { say as common } from '../../../text/shell.js';
import { say } from '../../../text/users.js';
import { fieldsOf } from '../grants/grants.js';
import { confirmMoves, withHomePolicy } from '../moves.js';
import { GrantFields } from './grant-fields.js';

/** @typedef {import('../../../page.js').Page} Page */

/** @param {Page} page */
export async function createUser(page) {
  const grants = new GrantFields(page, [], false);
  let name = '';
  const isDone = await askForm(page, {
    title: say.create,
    action: say.create,
    fields: (form) => [
      field(form, { name: 'name', label: access.name, hint: say.nameHint, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'description', label: access.description, class: 'half' }),
      newPasswordFields(form, true),
      grants.view(),
    ],
    submit: async (values) => {
      name = values.name ?? '';
      const texts = { Name: name, Description: values.description ?? '', Password: readNewPassword(values) };
      const body = { ...texts, ...await withHomePolicy(page, fieldsOf(grants.finish())) };
      await createOnce(() => page.get('/v1/acl/users'), body, () => page.put('/v1/acl/user', { body }));
    },
  });
  if (!isDone) return;
  toast(common.saved(name));
  page.refresh();
}

/**
 * @param {Page} page
 * @param {AclUser} user
 */
export async function editUser(page, { Name, AccessorID }) {
  const grants = new GrantFields(page, [], false);
  const isOwn = AccessorID === account()?.AccessorID;
  let Password = '';
  const isDone = await askEdit(page, versionOf(page, '/v1/acl/user/', { name: Name }), {
    title: access.editTitle(Name),
    fields: (form, known) => [
      field(form, { name: 'description', label: access.description, value: known.Description }),
      newPasswordFields(form, false),
      form.touched.has('new-password') && notice(say.passwordEndsLogins),
      grants.view(known),
    ],
    submit: async (values, write) => {
      Password = readNewPassword(values);
      const permissions = fieldsOf(grants.finish());
      const moves = await confirmMoves(page, { Kind: 'user', ID: Name, Object: permissions });
      const body = { Name, Description: values.description ?? '', Password, ...permissions };
      await write((_, query) => page.put('/v1/acl/user/', { name: Name, query: { ...query, ...moves }, body }));
    },
  });
  if (!isDone) return;
  if (isOwn && Password !== '') await signInAgain(Name, Password);
  toast(common.saved(Name));
  page.refresh();
}

/**
 * @param {Page} page
 * @param {AclUser} user
 * @returns {Promise<boolean>} whether the user was deleted
 */
export async function deleteUser(page, { Name: name }) {
  const run = () => page.remove('/v1/acl/user/', { name });
  const isDone = await confirm(page, { title: access.removeTitle(name), text: say.removeText, action: access.remove, typed: name, run });
  if (isDone) toast(access.removed(name));
  page.refresh();
  return isDone;
}
