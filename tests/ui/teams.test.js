/** Users, one's own password, and the members of a team. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const ROOT = '11111111-1111-1111-1111-111111111111';
const MARKUP = '<img src=x onerror=alert(1)>';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } } });
  const command = ['team', 'create', 'shop', '-user=ann', '-password-file=-', `-http-addr=${agent.url}`, `-token=${ROOT}`];
  await eventually('the team', () => execFileSync(process.env.MUSTER_BINARY, command, { input: 'first', stdio: 'pipe' }));
  await agent.put('/v1/namespace/shop', { Meta: { 'nacos-name': MARKUP } });
});

/** Fills in the open dialog with the keyboard, from the field that has the focus. */
async function type(page, ...texts) {
  await page.getByRole('dialog').waitFor();
  for (const [i, text] of texts.entries()) {
    if (i > 0) await page.keyboard.press('Tab');
    await page.keyboard.press('Control+a');
    await page.keyboard.type(text);
  }
  await page.keyboard.press('Enter');
}

const press = (page, name) => page.getByRole('button', { name, exact: true }).last().press('Enter');
const closed = (page) => page.getByRole('dialog').waitFor({ state: 'detached' });

async function signIn(page, user, password, [open, way, label] = ['Sign in', 'Use a name and password', 'User name']) {
  await page.getByRole('banner').getByRole('button', { name: open }).press('Enter');
  await press(page, way);
  await page.getByLabel(label).focus();
  await type(page, user, password);
  await closed(page);
}

test('an administrator creates, changes and deletes a user', async (t) => {
  const page = await open(t, agent, '/ui/dc1/acls/users');
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).press('Enter');
  await type(page, ROOT);
  await press(page, 'Create user');
  await type(page, 'carl', MARKUP, ' a b ', 'other');
  await page.getByText('The passwords differ.').waitFor();
  await type(page, ' a b ');
  await page.getByRole('row', { name: 'carl' }).getByText(MARKUP).waitFor();
  await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name: 'carl', Password: ' a b ' }));

  // A role that the user gets while the dialog is open stays.
  await press(page, 'Actions for carl');
  await press(page, 'Edit…');
  await page.getByRole('dialog').getByLabel('Name', { exact: true }).fill('builtin/global-read-only');
  await agent.put('/v1/acl/members/shop', { User: 'carl', Role: 'editor' });
  await press(page, 'Save');
  await closed(page);
  const { Policies, Roles } = await agent.get('/v1/acl/user/carl');
  assert.deepEqual([...Policies, ...Roles].map(({ Name }) => Name), ['builtin/global-read-only', 'shop-editor']);

  await press(page, 'Actions for carl');
  await press(page, 'Delete…');
  await type(page, 'carl');
  await page.getByRole('row', { name: 'carl' }).waitFor({ state: 'detached' });
});

test('an owner lands in her namespace, and chooses its members', async (t) => {
  await agent.put('/v1/acl/user', { Name: 'bob', Password: 'first' });
  const page = await open(t, agent, '/ui/');
  await signIn(page, 'ann', 'first');
  await page.waitForURL('**/ui/~shop/dc1/services');
  await page.getByRole('link', { name: 'Namespaces' }).press('Enter');
  await page.getByRole('link', { name: 'Members' }).press('Enter');
  await page.getByRole('heading', { name: `Members of ${MARKUP}` }).waitFor();
  await press(page, 'Add member');
  assert.deepEqual(await page.getByLabel('Role').getByRole('option').allTextContents(), ['Reader', 'Editor', 'Publisher']);
  await type(page, MARKUP);
  await page.getByText('There is no such user').waitFor();
  await type(page, 'bob');
  await press(page, 'Actions for bob');
  await press(page, 'Change role…');
  await page.getByRole('dialog').getByLabel('Role').selectOption('publisher');
  await press(page, 'Save');
  await page.getByRole('listitem').filter({ hasText: 'bob' }).getByText('Publisher').waitFor();
  assert.equal(await page.getByRole('button', { name: 'Actions for ann' }).count(), 0);

  const other = await open(t, agent, '/ui/', { locale: 'zh-CN' });
  await signIn(other, 'bob', 'first', ['登录', '使用用户名和密码登录', '用户名']);
  await other.waitForURL('**/ui/~shop/dc1/appconfig');

  await press(page, 'Actions for bob');
  await press(page, 'Remove…');
  await page.getByRole('dialog').getByRole('button', { name: 'Remove' }).press('Enter');
  await page.getByRole('heading', { name: 'bob', exact: true }).waitFor({ state: 'detached' });
  assert.deepEqual(await agent.get('/v1/acl/members/shop'), [{ User: 'ann', Role: 'owner' }]);
});

test('a user changes the password, and stays signed in', async (t) => {
  await agent.put('/v1/acl/user', { Name: 'dora', Password: 'first', Roles: [{ Name: 'shop-owner' }] });
  const page = await open(t, agent, '/ui/dc1/namespaces/shop', { locale: 'zh-CN' });
  await signIn(page, 'dora', 'first', ['登录', '使用用户名和密码登录', '用户名']);
  await page.locator('[popovertarget=menu-account]').press('Enter');
  await press(page, '修改密码…');
  await type(page, 'wrong', MARKUP, MARKUP);
  await page.getByText('旧密码错误。').waitFor();
  await type(page, 'first');
  await page.getByText('密码已修改').waitFor();
  await page.reload();
  await page.getByRole('listitem').filter({ hasText: 'dora' }).getByText('负责人').waitFor();
  await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name: 'dora', Password: MARKUP }));
});
