/** The pages about keys and values with a token that may not do everything. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, open, retype } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';
const RULES = 'key_prefix "shop/" { policy = "read" }';

/** @type {Agent} */
let agent;
/** Secret of a token that may only read the keys of the shop. */
let reader;
/** Id of its policy. */
let policy;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  await agent.request('PUT', '/v1/kv/shop/port', '80');
  await agent.request('PUT', '/v1/kv/other/secret', 'x');
  const created = await agent.request('PUT', '/v1/acl/policy', JSON.stringify({ Name: 'reader', Rules: RULES }));
  policy = (await created.json()).ID;
  const answer = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Policies: [{ Name: 'reader' }] }));
  reader = (await answer.json()).SecretID;
});

test('pages name the missing permission', async (t) => {
  const page = await open(t, agent, '/ui/dc1/kv');
  await page.getByText('key:read').waitFor();
  await page.evaluate((secret) => localStorage.setItem('muster.token', secret), reader);
  await page.reload();
  await page.getByRole('link', { name: 'shop/' }).click();
  await page.getByRole('link', { name: 'port' }).click();
  await page.locator('.key-details').getByText('Read only: changes need key:write').waitFor();

  // The permission can also be taken away while the user edits.
  const change = (Rules) => agent.put(`/v1/acl/policy/${policy}`, { Name: 'reader', Rules });
  await change('key_prefix "shop/" { policy = "write" }');
  await page.reload();
  await page.getByRole('button', { name: 'Edit' }).click();
  await change(RULES);
  await retype(page.getByRole('textbox', { name: 'Value' }), '81');
  await page.keyboard.press('Control+s');
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await dialog.getByText('key:write').waitFor();
  await dialog.getByText('shop/port').last().waitFor();
  assert.equal(await (await agent.request('GET', '/v1/kv/shop/port?raw')).text(), '80');

  await page.goto(`${agent.url}/ui/dc1/kv/other/secret/edit`);
  await page.getByText('other/secret').first().waitFor();
  await page.getByText('key:read').first().waitFor();
});
