/** Creates, changes and deletes roles. */

import { askEdit, versionOf } from '../../../components/edit.js';
import { askForm, confirm, field } from '../../../components/form.js';
import { toast } from '../../../components/toast.js';
import { createOnce } from '../../../once.js';
import { say } from '../../../text/access.js';
import { say as common } from '../../../text/shell.js';
import { fieldsOf } from '../grants/grants.js';
import { confirmMoves } from '../moves.js';
import { teamNotice } from '../teams.js';
import { GrantFields } from './grant-fields.js';

/** @typedef {import('../../../page.js').Page} Page */

/** @param {Page} page */
export async function createRole(page) {
  const grants = new GrantFields(page, [], true);
  /** @type {AclRole | undefined} */
  let created;
  await askForm(page, {
    title: say.createRole,
    action: say.createRole,
    fields: (form) => roleFields(form, grants),
    submit: async (values) => {
      const body = readRole(values, grants);
      created = await createOnce(() => page.get('/v1/acl/roles'), body, () => page.put('/v1/acl/role', { body }));
    },
  });
  if (!created) return;
  toast(common.saved(created.Name));
  await page.open('acls', 'roles', created.ID);
}

/**
 * @param {Page} page
 * @param {AclRole} role
 * @param {import('../../../watch.js').Watch<AclRole>} watch
 */
export async function editRole(page, { ID: name, Name }, watch) {
  const grants = new GrantFields(page, [], true);
  let savedName = Name;
  const isDone = await askEdit(page, versionOf(page, '/v1/acl/role/', { name }), {
    title: say.editTitle(Name),
    fields: (form, known) => [teamNotice(known.Name), roleFields(form, grants, known)],
    submit: async (values, write) => {
      const body = readRole(values, grants);
      savedName = body.Name;
      const moves = await confirmMoves(page, { Kind: 'role', ID: name, Object: body });
      await write((_, query) => page.put('/v1/acl/role/', { name, query: { ...query, ...moves }, body }));
    },
  });
  if (!isDone) return;
  toast(common.saved(savedName));
  watch.refresh();
}

/**
 * @param {import('../../../components/form.js').Form} form
 * @param {GrantFields} grants
 * @param {AclRole} [role]
 */
function roleFields(form, grants, role) {
  return [
    field(form, { name: 'name', label: say.name, value: role?.Name, hint: say.roleNameHint, required: true, isCode: true, class: 'half' }),
    field(form, { name: 'description', label: say.description, value: role?.Description, class: 'half' }),
    grants.view(role),
  ];
}

/**
 * @param {Record<string, string>} values
 * @param {GrantFields} grants
 */
function readRole({ name: Name = '', description: Description = '' }, grants) {
  const { Roles: _, ...permissions } = fieldsOf(grants.finish());
  return { Name, Description, ...permissions };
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
    also: teamNotice(Name),
    action: say.remove,
    typed: isUsed ? Name : undefined,
    run: async () => {
      const query = await confirmMoves(page, { Kind: 'role', ID });
      await page.remove('/v1/acl/role/', { name: ID, query });
    },
  });
  if (!isDone) return;
  toast(say.removed(Name));
  await page.open('acls', 'roles');
}
