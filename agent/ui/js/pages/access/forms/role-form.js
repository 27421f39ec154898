/** Creates, changes and deletes roles. */

import { FieldError, askForm, confirm, field } from '../../../components/form.js';
import { toast } from '../../../components/toast.js';
import { say } from '../../../text/access.js';
import { fieldsOf, grantsOf } from '../grants/grants.js';
import { confirmMoves } from '../moves.js';
import { GrantFields } from './grant-fields.js';

/** @typedef {import('../../../page.js').Page} Page */

/** @param {Page} page */
export async function createRole(page) {
  /** @type {AclRole | undefined} */
  let created;
  await askRole(page, say.createRole, undefined, async (body) => {
    created = await page.put('/v1/acl/role', { body });
  });
  if (!created) return;
  toast(say.saved);
  await page.open('acls', 'roles', created.ID);
}

/**
 * @param {Page} page
 * @param {AclRole} role
 * @param {import('../../../watch.js').Watch<AclRole>} watch
 */
export async function editRole(page, role, watch) {
  let known = role.ModifyIndex;
  const isDone = await askRole(page, say.editTitle(role.Name), role, async (body) => {
    const { ModifyIndex } = await page.get('/v1/acl/role/', { name: role.ID });
    if (ModifyIndex !== known) {
      // Show the error only once. If the user saves again, the other change is replaced.
      known = ModifyIndex;
      throw new FieldError('name', say.changedMeanwhile);
    }
    await confirmMoves(page, { Kind: 'role', ID: role.ID, Object: body });
    await page.put('/v1/acl/role/', { name: role.ID, body });
  });
  if (!isDone) return;
  toast(say.saved);
  watch.refresh();
}

/**
 * @param {Page} page
 * @param {string} title
 * @param {AclRole | undefined} role
 * @param {(body: RoleDefinition) => Promise<void>} save
 */
function askRole(page, title, role, save) {
  const grants = new GrantFields(page, role ? grantsOf(role) : [], true);
  return askForm(page, {
    title,
    action: role ? say.save : say.createRole,
    fields: (form) => [
      field(form, { name: 'name', label: say.name, value: role?.Name, hint: say.roleNameHint, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'description', label: say.description, value: role?.Description, class: 'half' }),
      grants.view(),
    ],
    submit: ({ name: Name = '', description: Description = '' }) => {
      const { Roles, ...permissions } = fieldsOf(grants.finish());
      return save({ Name, Description, ...permissions });
    },
  });
}

/**
 * @param {Page} page
 * @param {AclRole} role
 * @param {ReturnType<typeof import('../grants/usage.js').watchUsage>} usage
 */
export async function deleteRole(page, { ID, Name }, usage) {
  const isUsed = usage.isUsed(Name);
  const isDone = await confirm(page, {
    title: say.removeTitle(Name),
    text: isUsed ? say.removeUsed(usage.count(Name)) : say.removeUnused,
    action: say.remove,
    typed: isUsed ? Name : undefined,
    run: async () => {
      await confirmMoves(page, { Kind: 'role', ID });
      await page.remove('/v1/acl/role/', { name: ID });
    },
  });
  if (!isDone) return;
  toast(say.removed(Name));
  await page.open('acls', 'roles');
}
