/** Nothing that one person has read or typed remains in the tab for the next one. */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { before, test } from 'node:test';

import { PASSWORD, ROOT, Site, closed, dialogOf, editorOf, press, shows, signIn, submit } from './steps.js';
import { eventually, retype, textIn } from './support.js';

/** @type {Site} */
let site;

before(async () => {
  site = await Site.start();
  await site.user('eve', 'key_prefix "" { policy = "write" } appconfig_prefix "" { policy = "write" } acl = "write"');
  await site.user('rex', 'key_prefix "shop/" { policy = "read" } appconfig_prefix "" { policy = "read" }');
  await site.put('kv/root-password', 'hunter2');
  await site.put('appconfig/file/shop/a.txt', 'released');
});

const storedSecret = (page) => page.evaluate(() => localStorage.getItem('muster.token'));
const isValid = (secret) => site.get(`acl/token/self?token=${secret}`).then(() => true, () => false);
const contains = (page, text) => eventually(`the editor has ${text}`, async () => await textIn(editorOf(page)) === text);

/** Opens a file as eve, and types into it. */
async function typeAsEve(t) {
  const page = await site.open(t, 'appconfig/shop/a.txt', '');
  await signIn(page, 'eve');
  await contains(page, 'released');
  await retype(editorOf(page), 'eve-typed-this');
  await shows(page, 'Unsaved changes');
  return page;
}

/** Ends the sign-in at the servers, as its expiry does, and waits until the page has noticed. */
async function expire(page) {
  await site.agent.request('POST', `/v1/acl/logout?token=${await storedSecret(page)}`);
  await shows(page, 'Your token is no longer valid');
  assert.equal(await page.getByText('eve-typed-this').locator('visible=true').count(), 0);
}

test('signing out ends the token, and the back button shows nothing of an opened key', async (t) => {
  const page = await site.open(t, 'kv/?key=root-password', '');
  await signIn(page, 'eve');
  await press(page, 'Edit');
  await editorOf(page, 'Value').waitFor();
  const secret = await storedSecret(page);
  assert.notEqual(secret, await site.secretOf('eve'));
  await page.getByRole('navigation').getByRole('link', { name: 'Configuration' }).click();

  await press(page, 'Account', 'Sign out');
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).waitFor();
  assert.deepEqual([await isValid(secret), await isValid(await site.secretOf('eve'))], [false, true]);
  await page.goBack();
  await shows(page, 'key:read');
  assert.ok(!(await page.content()).includes('hunter2'));
});

test('unsaved text does not pass to the next user, in any tab', async (t) => {
  const page = await typeAsEve(t);
  const other = await page.context().newPage();
  await other.goto(page.url());
  await retype(editorOf(other), 'eve-typed-this');

  await press(page, 'Account', 'Sign out');
  await shows(dialogOf(page), 'Signing out discards them');
  await submit(page);
  for (const tab of [page, other]) await tab.getByRole('banner').getByRole('button', { name: 'Sign in' }).waitFor();
  await signIn(page, 'rex');
  for (const tab of [page, other]) {
    await shows(tab, 'released');
    assert.ok(!(await tab.content()).includes('eve-typed-this'));
  }
});

test('an expired sign-in keeps unsaved text for the same user only', async (t) => {
  const page = await typeAsEve(t);
  await expire(page);
  await signIn(page, 'eve');
  await closed(page);
  await contains(page, 'eve-typed-this');

  await expire(page);
  await signIn(page, 'rex');
  await shows(page, 'released');
  assert.ok(!(await page.content()).includes('eve-typed-this'));
});

test('a token that does not exist can be dropped', async (t) => {
  const page = await site.open(t, 'kv', ROOT.replace('5f', '6f'));
  await shows(page, 'Your token is no longer valid');
  await press(page, 'Sign out');
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).waitFor();
  assert.equal(await storedSecret(page), null);
});

test('an administrator who changes her own password stays signed in', async (t) => {
  await site.user('ida', 'acl = "write"');
  const page = await site.open(t, 'acls/users', '');
  await signIn(page, 'ida');
  await press(page, 'Actions for ida', 'Edit…');
  const before = await storedSecret(page);
  await submit(page, { 'new-password': 'second', 'repeated-password': 'second' });
  await shows(page, 'Saved: ida');
  await page.getByRole('button', { name: 'Actions for ida' }).waitFor();
  assert.deepEqual([await isValid(before), await isValid(await storedSecret(page))], [false, true]);
});

test('signing in leads to a page that the user may read', async (t) => {
  await site.team('aaa', 'abe');
  await site.team('pay', 'pam');
  await site.put('acl/members/aaa', { User: 'pam', Role: 'reader' });
  await site.user('kay', 'key_prefix "" { policy = "read" }');
  await site.put('acl/user', { Name: 'job', Password: PASSWORD, Policies: [{ Name: 'pay-home' }], Roles: [{ Name: 'aaa-reader' }, { Name: 'pay-reader' }] });
  for (const [user, path] of [['pam', /~pay\//], ['job', /~pay\//], ['kay', /dc1\/kv/]]) {
    const page = await site.open(t, '/ui/', '');
    await submit(page, { user, password: PASSWORD });
    await page.waitForURL(path);
  }
});

test('all sign-ins of a user count as that user for approvals and in the audit log', async (t) => {
  await site.put('acl/user', { Name: 'pia', Description: 'Payments lead', Password: PASSWORD, Policies: [{ Name: 'eve' }] });
  await site.put('appconfig/policy/asked', { Approvals: 1 });
  const login = await site.agent.request('POST', '/v1/acl/login/password?sign-in', JSON.stringify({ Name: 'pia', Password: PASSWORD }));
  const earlier = (await login.json()).SecretID;
  const { Revision } = await site.put(`appconfig/draft/asked/a.txt?token=${earlier}`, 'a');
  await site.agent.request('POST', `/v1/acl/logout?token=${earlier}`);

  const page = await site.open(t, 'appconfig/asked/a.txt', '');
  await signIn(page, 'pia');
  await shows(page.getByRole('button', { name: 'Account' }), 'User pia');
  await page.getByRole('link', { name: 'Show the review' }).click();
  await shows(page, 'You have edited this draft');
  await assert.rejects(site.put(`appconfig/approve/asked/a.txt?draft=${Revision}&token=${await storedSecret(page)}`), /has edited the draft/);

  const { AccessorID } = await site.get('acl/user/pia');
  const drafted = await eventually('the line of the draft', async () => (await readFile(site.auditLog, 'utf8')).split('\n').find((line) => line.includes('asked/a.txt')));
  const { accessor, user } = JSON.parse(drafted);
  assert.deepEqual([accessor, user], [AccessorID, 'pia']);
});

test('a sign-in that no leader has written says that it uses the lasting token', async (t) => {
  const page = await site.open(t, 'kv', '');
  // Without the flag, the agent responds as it does without a leader.
  await page.route('**/v1/acl/login/password*', (route) => route.continue({ url: `${site.agent.url}/v1/acl/login/password` }));
  await signIn(page, 'eve');
  await shows(page.locator('.toasts'), 'so it uses your lasting token');
  assert.equal(await storedSecret(page), await site.secretOf('eve'));
});
