/** Pages offer only the changes that the token may make. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';
const READ = ['service', 'node', 'key', 'session', 'query', 'event'].map((kind) => `${kind}_prefix "" { policy = "read" }`).join('\n');
const WRITE = ['service "web"', 'node "s1"', 'key "shop/port"', 'query "db"', 'event "deploy"']
  .map((object) => `${object} { policy = "write" }`).join('\n');

/** @type {Agent} */
let agent;
/** Id of a prepared query. */
let query;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  for (const Name of ['web', 'db']) {
    await agent.put('/v1/catalog/register', { Node: 'outside', Address: '127.0.0.1', Service: { Service: Name } });
  }
  for (const key of ['shop/port', 'shop/host']) await agent.request('PUT', `/v1/kv/${key}`, '80');
  await agent.request('PUT', '/v1/event/fire/deploy', 'v1');
  const created = await agent.request('POST', '/v1/query', JSON.stringify({ Name: 'db', Service: { Service: 'db' } }));
  query = (await created.json()).ID;
});

/** Opens a browser with a token that has these rules. Returns a function that checks a page. */
async function pagesWith(t, name, Rules) {
  await agent.put('/v1/acl/policy', { Name: name, Rules });
  const answer = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Policies: [{ Name: name }] }));
  const page = await open(t, agent, '/unused');
  await page.evaluate((secret) => localStorage.setItem('muster.token', secret), (await answer.json()).SecretID);
  // The buttons include those in closed menus. `rule` is the permission that the page must name.
  return async (path, buttons, rule) => {
    await page.goto(`${agent.url}/ui/dc1/${path}`);
    if (rule) await page.getByText(`Read only: changes need ${rule}`).last().waitFor();
    await page.getByRole('status', { name: 'Loading' }).first().waitFor({ state: 'detached' });
    await eventually(`the buttons of ${path}`, async () => {
      const texts = await page.locator('main :is(.title-line, .events) button').allTextContents();
      assert.deepEqual(texts.filter(Boolean), buttons);
      return true;
    });
  };
}

test('a reader is offered no change, and learns which permission is missing', async (t) => {
  const expect = await pagesWith(t, 'reader', READ);
  await expect('services', [], 'service:write');
  await expect('services/web', [], 'service:write');
  await expect('nodes/outside', [], 'node:write');
  await expect('kv/shop/port/edit', ['Download'], 'key:write');
  await expect(`queries/${query}`, ['Run again'], 'query:write');
  await expect('events', [], 'event:write');
});

test('a token with permissions for some objects is offered the changes of these', async (t) => {
  const expect = await pagesWith(t, 'writer', `${READ}\n${WRITE}`);
  await expect('services', ['Register service']);
  await expect('services/web', ['Register instance', 'Start maintenance…', 'Edit…', 'Deregister…']);
  await expect('services/db', [], 'service:write');
  await expect('nodes/s1', ['Start maintenance…']);
  await expect('kv/shop/port/edit', ['New key', 'New folder…', 'Edit', 'Download', 'Replace with a file…', 'History…', 'Rename…', 'Delete…']);
  await expect('kv/shop/host/edit', ['New key', 'New folder…', 'Download'], 'key:write');
  await expect(`queries/${query}`, ['Edit', 'Delete…', 'Run again']);
  await expect('events', ['Send event', 'Send again…']);
});
