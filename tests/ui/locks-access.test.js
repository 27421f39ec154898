/** The pages about locks, prepared queries and events with a token that may not do everything. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, open } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';
const RULES = `
  session_prefix "" { policy = "read" } node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }
  query_prefix "" { policy = "write" } event_prefix "de" { policy = "read" } key_prefix "open/" { policy = "read" }`;

/** @type {Agent} */
let agent;
/** Secret of a token with these rules. */
let reader;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  await agent.put('/v1/acl/policy', { Name: 'reader', Rules: RULES });
  const answer = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Policies: [{ Name: 'reader' }] }));
  reader = (await answer.json()).SecretID;
});

/** Opens a page with a token. */
async function openWith(t, secret, path) {
  const page = await open(t, agent, '/unused');
  if (secret) await page.evaluate((value) => localStorage.setItem('muster.token', value), secret);
  await page.goto(agent.url + path);
  return page;
}

test('pages name the missing permission', async (t) => {
  for (const [path, rule] of [['locks', 'session:read'], ['queries', 'query:read'], ['events', 'event:read']]) {
    const page = await openWith(t, undefined, `/ui/dc1/${path}`);
    await page.getByText(rule).waitFor();
  }
});

test('locks on keys that the token may not read are missing, and the page says so', async (t) => {
  const created = await agent.request('PUT', '/v1/session/create', JSON.stringify({ Name: 'worker', Checks: [] }));
  const { ID } = await created.json();
  for (const key of ['open/leader', 'secret/leader']) await agent.request('PUT', `/v1/kv/${key}?acquire=${ID}`, 'x');
  const page = await openWith(t, reader, '/ui/dc1/locks');
  await page.getByRole('link', { name: 'open/leader' }).first().waitFor();
  await page.getByText('key:read').waitFor();
  assert.equal(await page.getByText('secret/leader').count(), 0);
  await page.getByText('Read only: changes need session:write').waitFor();
  assert.equal(await page.getByRole('button', { name: 'End session' }).count(), 0);
});

test('a query with a hidden token is only saved with a token', async (t) => {
  const created = await agent.request('POST', '/v1/query', JSON.stringify({ Name: 'db', Token: reader, Service: { Service: 'db' } }));
  const { ID } = await created.json();
  const page = await openWith(t, reader, `/ui/dc1/queries/${ID}`);
  await page.getByRole('button', { name: 'Edit' }).click();
  const form = page.getByRole('dialog');
  await form.getByRole('button', { name: 'Save' }).click();
  await form.getByText('Required', { exact: true }).waitFor();
  await form.getByLabel('Secret ID of a token').fill(reader);
  await form.getByLabel('DNS TTL').fill('5s');
  await form.getByRole('button', { name: 'Save' }).click();
  await page.getByText('5s', { exact: true }).waitFor();
  const [query] = await agent.get(`/v1/query/${ID}`);
  assert.deepEqual([query.Token, query.DNS.TTL], [reader, '5s']);
});
