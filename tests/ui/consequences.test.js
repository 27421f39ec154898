/** A dialog says what else an action changes, and input that cannot work is refused at its field. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Site, closed, dialogOf, fill, press, refusedAt, shows, submit } from './steps.js';
import { eventually } from './support.js';

/** @type {Site} */
let site;

before(async () => {
  site = await Site.start();
  await site.team('pay', 'pam');
});

test('a key moves into a folder, and a folder to the top', async (t) => {
  await site.put('kv/m/one', '1');
  await site.put('kv/app/db', '2');
  const page = await site.open(t, 'kv/m/?key=m/one');
  await press(page, 'More actions for this key', 'Rename…');
  await submit(page, { name: 'dest/' });
  await closed(page);
  await page.goto(`${site.agent.url}/ui/dc1/kv/app/`);
  await press(page, 'More actions', /Rename or move folder/);
  await submit(page, { name: '/' });
  await closed(page);
  assert.deepEqual(await site.get('kv/?keys'), ['db', 'dest/one']);
});

test('deleting a folder names its locked keys, and counts again', async (t) => {
  const { ID } = await site.put('session/create', { Checks: [] });
  await site.put(`kv/jobs/lock?acquire=${ID}`, 'x');
  const page = await site.open(t, 'kv/jobs/');
  await press(page, 'More actions', /Delete folder/);
  await shows(dialogOf(page), '1 of these keys is locked');
  await site.put('kv/jobs/late', 'x');
  await submit(page, { typed: 'jobs/' });
  await press(page, 'Delete 2 keys');
  await closed(page);
  await assert.rejects(site.get('kv/jobs/?keys'), /404/);
});

test('changing a role of a team, or its only owner, warns first', async (t) => {
  const { ID } = await site.get('acl/role/name/pay-editor');
  const page = await site.open(t, `acls/roles/${ID}`);
  await press(page, 'Edit');
  await shows(dialogOf(page), 'This belongs to the team pay');

  await page.goto(`${site.agent.url}/ui/dc1/namespaces/pay`);
  await press(page, 'Actions for pam', 'Change role…');
  await fill(page, { role: 'reader' });
  await shows(dialogOf(page), 'This is the only owner');
});

test('an app cannot need fewer approvals than its namespace', async (t) => {
  await site.put('appconfig/file/cart/a.txt?ns=pay', 'a');
  await site.put('appconfig/policy/*?ns=pay', { Approvals: 2 });
  const page = await site.open(t, '/ui/~pay/dc1/appconfig/cart?part=settings');
  await press(page, 'Edit…');
  await submit(page, { approvals: '1' });
  await refusedAt(page, 'approvals', 'The namespace requires 2');
});

test('an import begins with the app of its page, and refuses another app for an export', async (t) => {
  await site.put('appconfig/file/source/a.txt', 'a');
  const page = await site.open(t, 'appconfig/source');
  const download = page.waitForEvent('download');
  await press(page, 'More actions', 'Export files…', 'Download');
  const archive = await (await download).path();

  await press(page, 'More actions', 'Import files…');
  assert.equal(await dialogOf(page).locator('[name=app]').inputValue(), 'source');
  await page.getByLabel('Archive or single file').setInputFiles(archive);
  await submit(page, { app: 'other' });
  await refusedAt(page, 'app', 'Leave this field empty');
});

test('the token of a user is named and deleted as that user', async (t) => {
  const { AccessorID } = await site.put('acl/user', { Name: 'Ann', Description: 'Payments lead', Password: 'x' });
  const page = await site.open(t, `acls/tokens/${AccessorID}`);
  await page.getByRole('heading', { name: 'User Ann' }).waitFor();
  await press(page, 'More actions', /^Delete/);
  await submit(page);
  await refusedAt(page, 'typed', 'This is another name');
});

test('a permission without a name counts without Add', async (t) => {
  const page = await site.open(t, 'acls/tokens');
  await press(page, 'Create token');
  await dialogOf(page).getByLabel('Kind of permission').selectOption({ label: 'Answer DNS queries' });
  await submit(page, { description: 'resolver' });
  await closed(page);
  const { TemplatedPolicies } = (await site.get('acl/tokens')).find(({ Description }) => Description === 'resolver');
  assert.equal(TemplatedPolicies[0].TemplateName, 'builtin/dns');
});

test('an edit that moves an application to another namespace asks first', async (t) => {
  await site.put('acl/policy', { Name: 'shared', Rules: 'key_prefix "" { policy = "read" }' });
  await site.put('acl/user', { Name: 'job', Password: 'x', Roles: [{ Name: 'pay-app' }] });
  const page = await site.open(t, 'acls/users');
  await press(page, 'Actions for job', 'Edit…');
  await dialogOf(page).getByLabel('Name', { exact: true }).fill('shared');
  await submit(page);
  await shows(page, 'no longer find the keys, files and services');
  assert.ok(!(await site.get('acl/user/job')).Policies?.length);
});

test('the dialogs of a namespace name the roles of its team', async (t) => {
  await site.team('hr', 'hal');
  const page = await site.open(t, 'namespaces');
  await press(page, /for hr$/, 'Delete…');
  await shows(dialogOf(page), /keeps its roles .*hr-owner/);
  await submit(page, { typed: 'hr' });
  await page.getByRole('heading', { name: 'hr', exact: true }).waitFor({ state: 'detached' });
  await press(page, 'Create namespace');
  await submit(page, { name: 'hr' });
  await shows(page, 'This name belongs to a team');
});

test('a proposed deletion is shown as one, and an approved draft can be published', async (t) => {
  const reviewer = await site.user('bob', 'appconfig_prefix "" { policy = "write" }');
  for (const name of ['old', 'new']) await site.put(`appconfig/file/asked/${name}.txt`, 'a');
  await site.put('appconfig/policy/asked', { Approvals: 1 });
  await site.put('appconfig/draft/asked/old.txt?delete');
  const { Revision } = await site.put('appconfig/draft/asked/new.txt', 'b');
  await site.put(`appconfig/approve/asked/new.txt?draft=${Revision}&token=${reviewer}`);

  const page = await site.open(t, 'appconfig/asked/old.txt');
  await shows(page, 'The deletion of this file is proposed');
  await shows(page, 'Waiting: 0 of 1');
  assert.equal(await page.getByRole('button', { name: 'Request approval…' }).count(), 0);
  await page.goto(`${site.agent.url}/ui/dc1/appconfig/asked/new.txt`);
  await press(page, 'Publish…');
  await submit(page);
  await eventually('the release', async () => await site.text('appconfig/file/asked/new.txt') === 'b');
});

test('restoring an earlier state names the files that it deletes', async (t) => {
  await site.put('appconfig/file/shop/old.txt', 'a');
  const [{ Time }] = await site.get('appconfig/history/shop/old.txt');
  await eventually('a later time', () => Date.now() > Date.parse(Time) + 2000);
  await site.put('appconfig/file/shop/young.txt', 'a');
  const page = await site.open(t, 'appconfig/shop?part=tags', undefined, { timezoneId: 'UTC' });
  await press(page, 'Roll back to a time…');
  await dialogOf(page).locator('[name=at]').evaluate((field, value) => {
    field.value = value;
    field.dispatchEvent(new Event('input', { bubbles: true }));
  }, new Date(Date.parse(Time) + 1000).toISOString().slice(0, 23));
  await shows(dialogOf(page).getByRole('listitem').filter({ hasText: 'young.txt' }), 'will be deleted');
  await dialogOf(page).locator('button.danger').waitFor();
});

test('a registration that cannot work is refused at its field', async (t) => {
  await site.put('catalog/register', { Node: 'ext', Address: '127.0.0.50' });
  const page = await site.open(t, 'services');
  await press(page, 'Register service');
  for (const [values, name, text] of [
    [{ name: 'consul' }, 'name', 'reserved'],
    [{ name: 'api', address: '127.0.0.1:7080' }, 'address', 'without a port'],
    [{ name: '..', address: '' }, 'name', 'reserved'],
    [{ name: 'api', check: 'HTTP', target: '127.0.0.1:1' }, 'target', 'http://'],
    [{ check: 'TCP', target: 'http://127.0.0.1:1' }, 'target', 'a host and a port'],
    [{ target: '127.0.0.1:1', interval: '10' }, 'interval', 'with a unit'],
    [{ place: 'machine', node: 'ext', nodeAddress: '127.0.0.51' }, 'nodeAddress', '127.0.0.50'],
  ]) {
    await submit(page, values);
    await refusedAt(page, name, text);
  }
  assert.deepEqual(Object.keys(await site.get('catalog/services')), ['consul']);
});

test('a query needs datacenters that exist', async (t) => {
  const page = await site.open(t, 'queries');
  await press(page, 'Create query');
  await submit(page, { name: 'ha', service: 'web', datacenters: 'dc9' });
  await refusedAt(page, 'datacenters', 'There is no datacenter dc9');
});

test('a binary event is sent again with its payload', async (t) => {
  await site.put('event/fire/bin', Buffer.from([255, 0, 1]));
  const page = await site.open(t, 'events');
  await press(page, /Send again/);
  await submit(page);
  const events = await eventually('two events', async () => (await site.get('event/list')).at(1) && site.get('event/list'));
  assert.deepEqual(events.map(({ Payload }) => Payload), ['/wAB', '/wAB']);
});
