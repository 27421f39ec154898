/** Users, one's own password, and the members of a team. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { before } from 'node:test';

import { Agent, choose, eventually, inEachLanguage, open, retype } from './support.js';

const ROOT = '11111111-1111-1111-1111-111111111111';
const MARKUP = '<img src=x onerror=alert(1)>';

const testInEachLanguage = inEachLanguage('users', 'sign-in', 'shell', 'namespaces', 'access', 'edits');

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

async function signIn(page, say, user, password) {
  await page.getByLabel(say('User name')).and(page.locator(':focus')).waitFor();
  await type(page, user, password);
  await closed(page);
}

/** Chooses an action from the menu of a user. */
async function act(page, say, user, action) {
  await press(page, say(`Actions for ${user}`, user));
  await press(page, say(action));
}

testInEachLanguage('an administrator creates, changes and deletes a user', async (t, { language, locale, say }) => {
  const carl = `carl-${language}`;
  const page = await open(t, agent, '/ui/dc1/acls/users', { locale });
  await page.getByRole('banner').getByRole('button', { name: say('Sign in') }).press('Enter');
  await press(page, say('Use a token'));
  await type(page, ROOT);
  await closed(page);
  await press(page, say('Create user'));
  await type(page, carl, MARKUP, ' a b ', 'other');
  await page.getByText(say('The passwords differ.')).waitFor();
  await type(page, ' a b ');
  await closed(page);
  await page.getByRole('row', { name: carl }).getByText(MARKUP).waitFor();
  await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name: carl, Password: ' a b ' }));

  // A role that the user gets while the dialog is open stays.
  await act(page, say, carl, 'Edit…');
  await retype(page.getByRole('dialog').getByLabel(say('Name'), { exact: true }), 'builtin/global-read-only');
  await agent.put('/v1/acl/members/shop', { User: carl, Role: 'editor' });
  await press(page, say('Save'));
  await press(page, say('Save mine'));
  await press(page, say('Move tokens'));
  await eventually('no dialog is open', async () => await page.getByRole('dialog').count() === 0);
  const { Policies, Roles } = await agent.get(`/v1/acl/user/${carl}`);
  assert.deepEqual([...Policies, ...Roles].map(({ Name }) => Name), ['builtin/global-read-only', 'shop-editor']);

  await act(page, say, carl, 'Delete…');
  await type(page, carl);
  await page.getByRole('row', { name: carl }).waitFor({ state: 'detached' });
});

testInEachLanguage('a new account of a team gets its mark, and moving one needs a confirmation', async (t, { language, locale, say }) => {
  const [job, locks] = [`job-${language}`, `locks-${language}`];
  await agent.put('/v1/acl/policy', { Name: locks, Rules: 'key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }' });
  const policiesOf = async (user) => ((await agent.get(`/v1/acl/user/${user}`)).Policies ?? []).map(({ Name }) => Name);
  const page = await open(t, agent, '/ui/dc1/acls/users', { locale });
  await page.getByRole('banner').getByRole('button', { name: say('Sign in') }).press('Enter');
  await press(page, say('Use a token'));
  await type(page, ROOT);
  await closed(page);

  await press(page, say('Create user'));
  const form = page.getByRole('dialog').first();
  await choose(form.getByRole('combobox').first(), say('Role'));
  await retype(form.getByLabel(say('Name'), { exact: true }).last(), 'shop-app');
  await form.getByLabel(say('Name'), { exact: true }).first().focus();
  await type(page, job, '', 'first', 'first');
  await closed(page);
  assert.deepEqual(await policiesOf(job), ['shop-home']);

  await agent.put(`/v1/acl/user/${job}`, { Description: MARKUP, Roles: [{ Name: 'shop-app' }] });
  await page.getByRole('row', { name: job }).getByText(MARKUP).waitFor();
  await act(page, say, job, 'Edit…');
  await retype(form.getByLabel(say('Name'), { exact: true }), locks);
  await press(page, say('Save'));
  const question = page.getByRole('dialog', { name: say('Move tokens to another namespace?') });
  await question.getByText(MARKUP).waitFor();
  await question.getByRole('button', { name: say('Cancel') }).press('Enter');
  await form.getByText(say('The tokens stay in their namespace.')).waitFor();
  assert.deepEqual(await policiesOf(job), []);

  await press(page, say('Save'));
  await press(page, say('Move tokens'));
  await form.waitFor({ state: 'detached' });
  assert.deepEqual(await policiesOf(job), [locks]);
});

testInEachLanguage('an owner lands in her namespace, and chooses its members', async (t, { language, locale, say }) => {
  const bob = `bob-${language}`;
  await agent.put('/v1/acl/user', { Name: bob, Password: 'first' });
  const page = await open(t, agent, '/ui/', { locale });
  await signIn(page, say, 'ann', 'first');
  await page.waitForURL('**/ui/~shop/dc1/overview');
  await page.getByRole('link', { name: say('Namespaces') }).press('Enter');
  await page.getByRole('link', { name: say('Members') }).press('Enter');
  await page.getByRole('heading', { name: say(`Members of ${MARKUP}`, MARKUP) }).waitFor();
  await press(page, say('Add member'));
  const role = page.getByRole('dialog').getByLabel(say('Role'), { exact: true });
  await role.waitFor();
  assert.deepEqual(await role.getByRole('option').allTextContents(), [say('Reader'), say('Editor'), say('Publisher')]);
  await type(page, MARKUP);
  await page.getByText(say('There is no such user, or only an administrator can give this role to that user.')).waitFor();
  await type(page, bob);
  await closed(page);
  await act(page, say, bob, 'Change role…');
  await choose(role, say('Publisher'));
  await press(page, say('Save'));
  await closed(page);
  await page.getByRole('listitem').filter({ hasText: bob }).getByText(say('Publisher'), { exact: true }).waitFor();
  await page.getByRole('button', { name: say(`Actions for ${bob}`, bob) }).and(page.locator(':focus')).waitFor();
  assert.equal(await page.getByRole('button', { name: say('Actions for ann', 'ann') }).count(), 0);

  const other = await open(t, agent, '/ui/', { locale });
  await signIn(other, say, bob, 'first');
  await other.waitForURL('**/ui/~shop/dc1/overview');

  await act(page, say, bob, 'Remove…');
  await page.getByRole('dialog').getByRole('button', { name: say('Remove') }).press('Enter');
  await page.getByRole('heading', { name: bob, exact: true }).waitFor({ state: 'detached' });
  assert.deepEqual(await agent.get('/v1/acl/members/shop'), [{ User: 'ann', Role: 'owner' }]);
});

testInEachLanguage('a user changes the password, and stays signed in', async (t, { language, locale, say }) => {
  const dora = `dora-${language}`;
  await agent.put('/v1/acl/user', { Name: dora, Password: 'first', Roles: [{ Name: 'shop-owner' }] });
  const page = await open(t, agent, '/ui/dc1/namespaces/shop', { locale });
  await page.getByRole('banner').getByRole('button', { name: say('Sign in') }).press('Enter');
  await signIn(page, say, dora, 'first');
  const ownRole = page.getByRole('listitem').filter({ hasText: dora }).getByText(say('Owner'), { exact: true });
  await ownRole.waitFor();
  await press(page, say('Account'));
  await press(page, say('Change password…'));
  await type(page, 'wrong', MARKUP, MARKUP);
  await page.getByText(say('The old password is wrong.')).waitFor();
  await type(page, 'first');
  await page.getByText(say('Password changed')).waitFor();
  await page.reload();
  await ownRole.waitFor();
  await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name: dora, Password: MARKUP }));
});
