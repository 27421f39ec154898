/** The start page. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  for (const [Name, Status] of [['web', 'passing'], ['db', 'passing'], ['mail', 'warning']]) {
    await agent.put('/v1/agent/service/register', { Name, Check: { Name: 'beat', CheckID: `beat-${Name}`, TTL: '1h', Status } });
  }
  await agent.put('/v1/agent/check/update/beat-db', { Status: 'critical', Output: 'disk is full\nmore' });
  await eventually('the failure', async () => (await agent.get('/v1/health/state/critical')).length === 1);
});

/** Opens a page with this token. */
async function openWith(t, token, path, options) {
  const page = await open(t, agent, '/unused', options);
  await page.evaluate((secret) => localStorage.setItem('muster.token', secret), token);
  await page.goto(agent.url + path);
  return page;
}

/** Creates a token with these rules. */
async function tokenWith(name, Rules) {
  await agent.put('/v1/acl/policy', { Name: name, Rules });
  const answer = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Policies: [{ Name: name }] }));
  return (await answer.json()).SecretID;
}

test('the start page shows what is wrong, the worst first, and leads to it', async (t) => {
  const page = await openWith(t, ROOT, '/');
  const problems = page.locator('.problems li');
  await problems.first().getByText('beat: disk is full').waitFor();
  assert.match(page.url(), /\/ui\/dc1\/overview$/);
  assert.deepEqual(await problems.getByRole('link').allTextContents(), ['db', 'db on s1', 'mail', 'mail on s1']);
  await page.locator('.servers li', { hasText: 's1' }).getByText('Leader').waitFor();
  await page.getByRole('link', { name: '1 critical' }).click();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  await eventually('only db is shown', async () =>
    (await page.locator('.row-link > span').allTextContents()).join() === 'db');
});

test('the start page reads summaries, and no list of all checks or nodes', async (t) => {
  const page = await openWith(t, ROOT, '/unused');
  const paths = new Set();
  page.on('request', (request) => paths.add(new URL(request.url()).pathname));
  await page.goto(`${agent.url}/ui/`);
  await page.locator('.problems').getByRole('link', { name: 'mail', exact: true }).waitFor();
  assert.ok(paths.has('/v1/internal/ui/health-summary'));
  for (const list of ['/v1/health/state/any', '/v1/catalog/nodes', '/v1/internal/ui/services']) assert.ok(!paths.has(list), list);
});

test('changes appear while the page is open, and stay when the user returns', async (t) => {
  const page = await openWith(t, ROOT, '/ui/');
  await page.getByText('Nothing since this page was opened').waitFor();
  await agent.put('/v1/agent/service/register', { Name: 'new', ID: 'new-1' });
  const changes = page.locator('.changes li');
  await changes.filter({ hasText: 'new is a new service' }).waitFor();
  await agent.put('/v1/agent/check/update/beat-web', { Status: 'critical' });
  await changes.filter({ hasText: 'web is critical' }).getByRole('link').click();
  await page.getByRole('heading', { name: 'web', level: 1 }).waitFor();
  await agent.put('/v1/agent/check/update/beat-web', { Status: 'passing' });
  await page.goBack();
  await changes.filter({ hasText: 'web is healthy again' }).waitFor();
  await changes.filter({ hasText: 'new is a new service' }).waitFor();
});

test('without a permission, the rest is shown and the permission is named', async (t) => {
  const reader = await tokenWith('reader', 'service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }');
  const page = await openWith(t, reader, '/ui/');
  await page.locator('.problems').getByRole('link', { name: 'db', exact: true }).waitFor();
  const servers = page.locator('.server-list');
  await servers.getByText('operator:read').waitFor();
  await page.locator('.changes').getByText('agent:read').waitFor();
  await servers.getByRole('link', { name: 's1' }).waitFor();
  await servers.getByText('Leader', { exact: true }).waitFor();

  await page.evaluate(() => localStorage.clear());
  await page.goto(`${agent.url}/ui/`);
  await page.getByText('service:read').waitFor();
});

test('everything fits on a phone', async (t) => {
  const page = await openWith(t, ROOT, '/ui/', PHONE);
  await page.locator('.problems').getByRole('link', { name: 'db', exact: true }).waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});

test('the start page shows each sync with its state and its last success', async (t) => {
  const page = await openWith(t, ROOT, '/');
  await page.locator('.servers li').first().waitFor();
  assert.equal(await page.locator('.syncs').count(), 0);
  const id = 'muster-sync:old';
  const register = (Notes) => agent.put('/v1/agent/service/register',
    { ID: id, Name: 'muster-sync', Meta: { name: 'old' }, Check: { CheckID: id, TTL: '1h', Notes } });
  const report = (Status, Output) => agent.put(`/v1/agent/check/update/${id}`, { Status, Output });
  const time = `last success: ${new Date(Date.now() - 3 * 3600e3).toISOString()}`;
  t.after(() => agent.put(`/v1/agent/service/deregister/${id}`));
  await register('ok: instances: 2 to import');
  await report('passing', time);
  const row = page.locator('.syncs li', { hasText: 'old' });
  await row.getByText('Up to date').waitFor();
  await row.getByText('ok: instances: 2 to import').waitFor();
  await report('critical', `TTL expired (last output before timeout follows): ${time}`);
  await row.getByText('No process runs this sync.').waitFor();
  assert.match(await row.locator('small').textContent(), /^Last success 3 h/);
});
