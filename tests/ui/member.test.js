/** What the members of a team see. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { before, test } from 'node:test';

import { Agent, eventually, inEachLanguage, open, signedIn } from './support.js';

const ROOT = '11111111-1111-1111-1111-111111111111';
const MARKUP = '<img src=x onerror=alert(1)>';

const testInEachLanguage = inEachLanguage('shell', 'overview');

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } } });
  const command = ['team', 'create', 'shop', '-user=owner', '-password-file=-', `-http-addr=${agent.url}`, `-token=${ROOT}`];
  await eventually('the team', () => execFileSync(process.env.MUSTER_BINARY, command, { input: 'first', stdio: 'pipe' }));
  for (const Name of ['editor', 'reader', 'publisher', 'app']) await agent.put('/v1/acl/user', { Name, Password: 'first', Roles: [{ Name: `shop-${Name}` }] });

  await agent.put('/v1/agent/service/register?ns=shop', { Name: 'cart', Check: { TTL: '1h' } });
  await agent.request('PUT', `/v1/appconfig/file/cart/db.yml?ns=shop&comment=${MARKUP}`, 'a: 1');
  await agent.put('/v1/appconfig/policy/cart?ns=shop', { Approvals: 1 });
  await agent.request('PUT', '/v1/appconfig/draft/cart/new.yml?ns=shop', 'a: 2');
  await agent.request('PUT', '/v1/appconfig/draft/till/plain.yml?ns=shop', 'a: 3');
  await eventually('the service', async () => (await agent.get('/v1/health/checks/cart?ns=shop')).length === 1);
});

async function openAs(t, Name, path, locale = 'en-US') {
  const login = await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name, Password: 'first' }));
  return open(t, agent, path, { locale, ...signedIn(agent, (await login.json()).SecretID) });
}

testInEachLanguage('an editor starts with the state of the team, and sees only usable sections', async (t, { language, locale, say }) => {
  const page = await openAs(t, 'editor', '/ui/', locale);
  const panel = (name) => page.getByRole('region', { name: say(name) });
  await panel('Needs attention').getByRole('link', { name: 'cart', exact: true }).waitFor();
  await panel('Drafts').getByRole('link', { name: 'cart/new.yml' }).waitFor();
  await panel('Drafts').getByRole('listitem').filter({ hasText: 'till/plain.yml' }).getByText(say('not published')).waitFor();
  await panel('Latest releases').getByText(MARKUP).waitFor();
  await page.getByText(language === 'zh' ? '用户 editor' : 'User editor').first().waitFor();

  const sections = await page.locator('.navigation a').evaluateAll((all) => all.map(({ href }) => href.split('/').at(-1)));
  assert.deepEqual(sections, ['overview', 'connect', 'services', 'nodes', 'appconfig', 'web-ui']);
  assert.deepEqual(await page.getByRole('banner').getByRole('option').allTextContents(), ['shop']);
  assert.equal(await page.locator('main :is(.problem, .notice)').count(), 0);
});

testInEachLanguage('each other role starts with the services and releases of the team, without a refusal', async (t, { locale, say }) => {
  for (const role of ['owner', 'publisher', 'reader', 'app']) {
    const page = await openAs(t, role, '/ui/', locale);
    const panel = (name) => page.getByRole('region', { name: say(name) });
    await panel('Needs attention').getByRole('link', { name: 'cart', exact: true }).waitFor();
    await panel('Latest releases').getByText(MARKUP).waitFor();
    if (['owner', 'publisher'].includes(role)) await panel('Drafts').getByRole('link', { name: 'cart/new.yml' }).waitFor();
    assert.equal(await page.locator('main :is(.problem, .notice)').count(), 0, role);
  }
});

test('a reader is offered only the export, and gets no notes on permissions', async (t) => {
  const page = await openAs(t, 'reader', '/ui/~shop/dc1/overview');
  await page.getByRole('link', { name: 'cart/db.yml' }).waitFor();
  await page.getByRole('link', { name: 'Configuration' }).click();
  await page.getByRole('table').getByRole('link', { name: 'cart' }).click();
  await page.getByRole('link', { name: 'db.yml' }).waitFor();
  assert.deepEqual(await page.locator('main .menu-item').allTextContents(), ['Export files…']);
  assert.equal(await page.locator('main :is(.problem, .notice, .read-only)').count(), 0);
});

test('queries and locks are those of the selected namespace', async (t) => {
  await agent.request('POST', '/v1/query?ns=shop', JSON.stringify({ Name: 'near-cart', Service: { Service: 'cart' } }));
  const { ID } = await (await agent.request('PUT', '/v1/session/create?ns=shop', '{}')).json();
  await agent.request('PUT', `/v1/kv/report?ns=shop&acquire=${ID}`, '');

  const page = await openAs(t, 'owner', '/ui/~shop/dc1/queries');
  await page.getByRole('link', { name: 'near-cart' }).click();
  await page.getByText('near-cart.query.shop.ns.consul').waitFor();
  await page.getByRole('link', { name: 'Locks' }).click();
  await page.getByRole('row', { name: 'report' }).waitFor();

  // The agent must not move the requests of this page to the team's namespace.
  await page.goto(`${agent.url}/ui/dc1/services`);
  await page.getByText('service:read').waitFor();
});
