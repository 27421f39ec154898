/** Creates, changes and deletes users. */

import { ApiError } from '../../../api.js';
import { FieldError, askForm, confirm, field } from '../../../components/form.js';
import { newPasswordFields, readNewPassword } from '../../../components/password.js';
import { toast } from '../../../components/toast.js';
import { say as access } from '../../../text/access.js';
import { say } from '../../../text/users.js';
import { fieldsOf, grantsOf } from '../grants/grants.js';
import { confirmMoves, withHomePolicy } from '../moves.js';
import { GrantFields } from './grant-fields.js';

/** @typedef {import('../../../page.js').Page} Page */
/** @typedef {import('../grants/grants.js').Grant} Grant */

/**
 * @param {Page} page
 * @param {AclUser} [user] missing for a new one
 */
export async function editUser(page, user) {
  const before = user ? grantsOf(user) : [];
  const grants = new GrantFields(page, before, false);
  const isDone = await askForm(page, {
    title: user ? access.editTitle(user.Name) : say.create,
    action: user ? access.save : say.create,
    fields: (form) => [
      !user && field(form, { name: 'name', label: access.name, hint: say.nameHint, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'description', label: access.description, value: user?.Description, class: user ? undefined : 'half' }),
      newPasswordFields(form, !user),
      grants.view(),
    ],
    submit: async (values) => {
      const Name = user?.Name ?? values.name ?? '';
      const texts = { Name, Description: values.description ?? '', Password: readNewPassword(values) };
      if (!user) return page.put('/v1/acl/user', { body: { ...texts, ...await withHomePolicy(page, fieldsOf(grants.finish())) } });
      // The owner of a namespace may have given or taken a role while the dialog was open.
      const now = await page.get('/v1/acl/user/', { name: Name });
      const chosen = grants.finish();
      const kept = without(grantsOf(now), without(before, chosen));
      const permissions = fieldsOf([...kept, ...without(chosen, before)]);
      await confirmMoves(page, { Kind: 'user', ID: Name, Object: permissions });
      const body = { ...texts, ...permissions };
      const query = { 'if-roles': (now.Roles ?? []).map(({ ID }) => ID).join(',') };
      return page.put('/v1/acl/user/', { name: Name, query, body }).catch((error) => {
        throw error instanceof ApiError && error.status === 409 ? new FieldError('description', say.changedMeanwhile) : error;
      });
    },
  });
  if (!isDone) return;
  toast(access.saved);
  page.refresh();
}

/**
 * @param {Grant[]} grants
 * @param {Grant[]} others
 */
function without(grants, others) {
  return grants.filter((grant) => !others.some((other) => JSON.stringify(other) === JSON.stringify(grant)));
}

/**
 * @param {Page} page
 * @param {AclUser} user
 */
export async function deleteUser(page, { Name: name }) {
  const run = () => page.remove('/v1/acl/user/', { name });
  if (!await confirm(page, { title: access.removeTitle(name), text: say.removeText, action: access.remove, typed: name, run })) return;
  toast(access.removed(name));
  page.refresh();
}
