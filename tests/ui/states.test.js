/** Pages tell forbidden, missing, unreachable and outdated apart, and say errors in the user's words. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Site, dialogOf, editorOf, press, refusedAt, shows, submit } from './steps.js';
import { PHONE, eventually, retype } from './support.js';

const CHINESE = { locale: 'zh-CN' };

/** @type {Site} */
let site;

before(async () => {
  site = await Site.start();
  await site.put('appconfig/file/shop/a.yml', 'a: 1');
  for (const id of ['web-1', 'web-2']) await site.put('agent/service/register', { ID: id, Name: 'web', Tags: ['canary', 'blue', 'eu-west', 'primary', 'v2'] });
});

test('a key that is forbidden is not called missing', async (t) => {
  await site.put('kv/admin', 'a');
  const page = await site.open(t, 'kv/?key=admin', await site.user('rex', 'key_prefix "shop/" { policy = "read" }'));
  await shows(page, 'key:read');
  assert.equal(await page.getByText('does not exist').count(), 0);
  await page.goto(`${site.agent.url}/ui/dc1/kv/shop/?key=shop/gone`);
  await shows(page, 'This key does not exist');
});

test('a save that has failed does not claim to try again, and leaves its button free', async (t) => {
  const page = await site.open(t, 'appconfig/shop/a.yml');
  await retype(editorOf(page), 'a: 2');
  await page.route('**/v1/appconfig/draft/**', (route) => route.abort(), { times: 1 });
  await press(page, 'Save draft');
  await shows(page, 'and then do it again');
  assert.equal(await page.getByText('Trying again').count(), 0);
  await press(page, 'Save draft');
  await eventually('the draft', async () => await site.text('appconfig/draft/shop/a.yml') === 'a: 2');

  await site.put('kv/cut', 'a');
  await page.goto(`${site.agent.url}/ui/dc1/kv/?key=cut`);
  await press(page, 'Edit');
  await retype(editorOf(page, 'Value'), 'b');
  await page.route('**/v1/txn*', (route) => (route.request().postData().includes('"cas"') ? route.abort() : route.continue()));
  await press(page, 'Save…', 'Save');
  await shows(dialogOf(page), 'and then do it again');
});

test('an instance that is gone is named, and a phone still shows the others', async (t) => {
  const page = await site.open(t, 'services/web/instances/s1/web-gone', undefined, PHONE);
  await shows(page, 'web-gone is not registered any more');
  const name = page.getByRole('row', { name: 'web-1' }).getByText('web-1');
  assert.ok((await name.boundingBox()).width > 30);
  await shows(page.getByRole('row', { name: 'web-1' }), '+4');
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});

test('a namespace with another title can be chosen again', async (t) => {
  await site.put('namespace/prod', { Meta: { 'nacos-name': 'Production' } });
  const page = await site.open(t, '/ui/~prod/dc1/kv');
  const choice = page.getByRole('banner').getByRole('combobox', { name: 'Namespace' });
  await choice.selectOption('default');
  await page.waitForURL(/ui\/dc1\/kv/);
  await choice.selectOption({ label: 'Production' });
  await page.waitForURL(/~prod\/dc1\/kv/);
});

test("the check of a team's token starts in its namespace", async (t) => {
  await site.team('pay', 'pam');
  const { AccessorID } = await site.put('acl/token', { Roles: [{ Name: 'pay-app' }], Policies: [{ Name: 'pay-home' }] });
  const check = (await site.open(t, `acls/tokens/${AccessorID}`)).getByRole('group', { name: 'Check a permission' });
  await check.getByLabel('Resource').selectOption('znode');
  await check.getByLabel('Access').selectOption('write');
  await check.getByLabel('Name', { exact: true }).fill('/dubbo');
  await shows(check, 'Allowed');
  assert.equal(await check.getByLabel('Namespace').inputValue(), 'pay');
});

test('a promoted member gets the new buttons without a reload', async (t) => {
  await site.put('appconfig/file/cart/a.txt?ns=pay', 'a');
  const secret = await site.user('max', '');
  await site.put('acl/members/pay', { User: 'max', Role: 'editor' });
  const page = await site.open(t, '/ui/~pay/dc1/appconfig/cart/a.txt', secret);
  await page.locator('.editor-foot .read-only').waitFor();
  await site.put('acl/members/pay', { User: 'max', Role: 'publisher' });
  await page.getByRole('button', { name: 'Publish…' }).waitFor();
});

test('errors of the agent are shown in Chinese, at their field', async (t) => {
  const page = await site.open(t, `search?q=${'长'.repeat(90)}`, undefined, CHINESE);
  await shows(page, '搜索文本过长');

  await page.goto(`${site.agent.url}/ui/dc1/queries`);
  await press(page, '新建查询');
  await submit(page, { service: 'web' });
  await refusedAt(page, 'name', '查询必须有名称');

  await page.goto(`${site.agent.url}/ui/dc1/appconfig/shop?part=settings`);
  await press(page, '编辑…');
  await submit(page, { approvals: '1.5' });
  await refusedAt(page, 'approvals', '整数');

  await page.goto(`${site.agent.url}/ui/dc1/appconfig/shop/a.yml`);
  await retype(editorOf(page, '内容'), 'a: 1\na: 2\n');
  await shows(page, '键重复');
});

test('a refusal speaks of the page, and not of the command line', async (t) => {
  await site.put('appconfig/file/late/a.txt', 'a');
  const page = await site.open(t, 'appconfig/late/a.txt');
  await retype(editorOf(page), 'b');
  await press(page, 'Publish…');
  await shows(dialogOf(page), 'Release 1, current');
  await site.put('appconfig/policy/late', { Approvals: 1 });
  await submit(page);
  await shows(dialogOf(page), 'Save a draft, and request its approval');
  await press(page, 'Cancel');
  await page.getByRole('button', { name: 'Request approval…' }).waitFor();
});

test('nothing stays green or updated when the agent has stopped', async (t) => {
  const created = await site.agent.request('POST', '/v1/query', JSON.stringify({ Name: 'web', Service: { Service: 'web' } }));
  const query = await site.open(t, `queries/${(await created.json()).ID}`);
  const updated = query.getByRole('region', { name: 'What clients get now' }).locator('small time');
  await updated.waitFor();
  const start = await site.open(t, 'overview');
  await start.locator('.findings').waitFor();
  const page = await site.open(t, 'services');
  const colours = () => page.locator('main .passing').evaluateAll((all) => all.map((one) => getComputedStyle(one).color));
  const [green] = await eventually('a healthy service', async () => (await colours()).at(0) && colours());
  site.agent.crash();
  await shows(page, 'The agent cannot be reached');
  await eventually('no green', async () => !(await colours()).includes(green));
  await shows(start, /not checked: The agent cannot be reached/);

  const stopped = Date.now();
  const run = query.waitForEvent('requestfailed', (request) => request.url().includes('execute'));
  await press(query, 'Run again');
  await run;
  await shows(query, 'The agent cannot be reached');
  assert.ok(Date.parse(await updated.getAttribute('datetime')) < stopped);
});
