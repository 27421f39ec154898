/** Creates, changes, clones and deletes tokens. */

import { askEdit, versionOf } from '../../../components/edit.js';
import { askForm, choice, confirm, field } from '../../../components/form.js';
import { toast } from '../../../components/toast.js';
import { titleOf } from '../../../components/token-title.js';
import { h } from '../../../dom.js';
import { createOnce } from '../../../once.js';
import { lifetimes, say } from '../../../text/access.js';
import { say as common } from '../../../text/shell.js';
import { fieldsOf } from '../grants/grants.js';
import { isSignIn } from '../known-tokens.js';
import { confirmMoves, withHomePolicy } from '../moves.js';
import { GrantFields } from './grant-fields.js';

/** @typedef {import('../../../page.js').Page} Page */

/** @param {Page} page */
export async function createToken(page) {
  const grants = new GrantFields(page, [], false);
  const datacenters = await page.get('/v1/catalog/datacenters');
  /** @type {AclToken | undefined} */
  let created;
  await askForm(page, {
    title: say.createToken,
    action: say.createToken,
    fields: (form) => [
      field(form, { name: 'description', label: say.description, hint: say.tokenDescriptionHint }),
      grants.view(),
      choice(form, { name: 'lifetime', label: say.lifetime, class: 'half', choices: lifetimes }),
      datacenters.length > 1 && choice(form, {
        name: 'local', label: say.validIn, class: 'half',
        choices: { '': say.everywhere, local: say.onlyIn(page.datacenter) },
      }),
    ],
    submit: async ({ description: Description = '', lifetime, local }) => {
      const permissions = await withHomePolicy(page, fieldsOf(grants.finish()));
      const body = { Description, ...permissions, Local: local === 'local', ExpirationTTL: lifetime || undefined };
      created = await createOnce(() => page.get('/v1/acl/tokens'), body, () => page.put('/v1/acl/token', { body }));
    },
  });
  if (!created) return;
  toast(say.tokenCreated(titleOf(created)));
  await page.open('acls', 'tokens', created.AccessorID);
}

/**
 * @param {Page} page
 * @param {AclToken} token
 * @param {import('../../../watch.js').Watch<unknown>} watch
 */
export async function editToken(page, token, watch) {
  const { AccessorID, Local } = token;
  const grants = new GrantFields(page, [], false);
  const isDone = await askEdit(page, versionOf(page, '/v1/acl/token/', { name: AccessorID }), {
    title: say.editTitle(titleOf(token)),
    fields: (form, known) => [
      field(form, { name: 'description', label: say.description, value: known.Description }),
      grants.view(known),
    ],
    submit: async ({ description: Description = '' }, write) => {
      const body = { AccessorID, Description, Local, ...fieldsOf(grants.finish()) };
      const moves = await confirmMoves(page, { Kind: 'token', ID: AccessorID, Object: body });
      await write((_, query) => page.put('/v1/acl/token/', { name: AccessorID, query: { ...query, ...moves }, body }));
    },
  });
  if (!isDone) return;
  toast(common.saved(titleOf(token)));
  watch.refresh();
}

/**
 * @param {Page} page
 * @param {AclToken} token
 */
export async function cloneToken(page, token) {
  /** @type {AclToken | undefined} */
  let created;
  await askForm(page, {
    title: say.cloneTitle(titleOf(token)),
    action: say.clone,
    fields: (form) => [
      h('p', say.cloneText),
      field(form, { name: 'description', label: say.description, value: token.Description, hint: say.tokenDescriptionHint }),
    ],
    submit: async ({ description: Description = '' }) => {
      const clone = () => page.put('/v1/acl/token/', { name: `${token.AccessorID}/clone`, body: { Description } });
      const wanted = { Description: Description || token.Description, Policies: token.Policies, Roles: token.Roles };
      created = await createOnce(() => page.get('/v1/acl/tokens'), wanted, clone);
    },
  });
  if (!created) return;
  toast(say.tokenCreated(titleOf(created)));
  await page.open('acls', 'tokens', created.AccessorID);
}

/**
 * @param {Page} page
 * @param {AclToken} token
 */
export async function deleteToken(page, token) {
  const isDone = await confirm(page, {
    title: say.removeTitle(titleOf(token)),
    text: isSignIn(token) ? say.removeSignIn : say.removeTokenText,
    action: say.remove,
    run: () => page.remove('/v1/acl/token/', { name: token.AccessorID }),
  });
  if (!isDone) return;
  toast(say.removed(titleOf(token)));
  await page.open('acls', 'tokens');
}
