/** What a page of another origin can do with the agent on its visitor's machine. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';

import { Agent, open } from './support.js';

test('a page of another origin cannot create a prepared query', async (t) => {
  const agent = await Agent.start('s1');
  const { hostname } = new URL(agent.url);
  const site = createServer((_, response) => response.end('another site')).listen(8099, hostname);
  t.after(() => site.close().closeAllConnections());
  await once(site, 'listening');

  const page = await open(t, agent, '/v1/status/leader');
  const post = (Name) => page.evaluate(async ([url, body]) => {
    await fetch(url, { method: 'POST', mode: 'no-cors', body });
  }, [`${agent.url}/v1/query`, JSON.stringify({ Name, Service: { Service: 'web' } })]);

  await post('own');
  await page.goto(`http://${hostname}:8099/`);
  await post('foreign');

  const queries = await (await fetch(`${agent.url}/v1/query`)).json();
  assert.deepEqual(queries.map(({ Name }) => Name), ['own']);
});
