/** Pages learn of changes from one stream, and without it if it cannot be opened. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
});

/** Opens the list of nodes. Returns the page, and the addresses of its requests. */
async function openNodes(t) {
  const page = await open(t, agent, '/unused');
  const requests = [];
  page.on('request', (request) => requests.push(request.url()));
  const answered = page.waitForResponse((response) => response.url().includes('/v1/stream'));
  await page.goto(`${agent.url}/ui/dc1/nodes`);
  await page.getByRole('link', { name: 's1' }).waitFor();
  return { page, requests, status: (await answered).status() };
}

async function showsNewNode(page, Node) {
  await agent.put('/v1/catalog/register', { Node, Address: '10.0.0.1', Check: { Name: 'disk', Status: 'critical' } });
  await page.locator('.row', { hasText: Node }).getByText('Critical').waitFor();
}

test('one stream serves all reads of the catalog, which then do not poll', async (t) => {
  const { page, requests, status } = await openNodes(t);
  assert.equal(status, 200);
  await showsNewNode(page, 'first');
  const count = (part) => requests.filter((url) => url.includes(part)).length;
  // The members are still polled. Between two of these reads, no read of the catalog is due.
  await eventually('a round without reads of the catalog', async () => {
    const [members, nodes] = [count('/v1/agent/members'), count('/v1/catalog/nodes')];
    await eventually('the members are read twice', () => count('/v1/agent/members') >= members + 2);
    return count('/v1/catalog/nodes') === nodes;
  });
  await showsNewNode(page, 'second');
  assert.equal(count('/v1/stream'), 1);
});

test('a page continues without the stream if the history is forbidden', async (t) => {
  const { page, requests } = await openNodes(t);
  await agent.put('/v1/operator/history/catalog', { Mode: 'forbidden' });
  await showsNewNode(page, 'third');
  await eventually('a blocking query', () => requests.some((url) => url.includes('index=')));

  const again = await openNodes(t);
  assert.equal(again.status, 409);
  await showsNewNode(again.page, 'fourth');
});
