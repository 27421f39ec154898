/** What a page of another origin can do with the agent on its visitor's machine. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { before, test } from 'node:test';

import { Agent, open } from './support.js';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { http_config: { allowed_hosts: ['proxy.test'] }, ports: { nacos: 8848 } });
});

test('a page of another origin cannot create a prepared query', async (t) => {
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

test('a page whose name leads to the agent can neither read nor write', async (t) => {
  await agent.put('/v1/kv/secret', 'old');
  const page = await open(t, agent, '/v1/status/leader');

  for (const [port, method, path] of [
    [8500, 'GET', '/v1/kv/secret?raw'],
    [8500, 'GET', '/v1/snapshot'],
    [8500, 'PUT', '/v1/kv/secret'],
    [8848, 'GET', '/nacos/v1/ns/service/list?pageNo=1&pageSize=9'],
  ]) {
    // After rebinding, the page's script runs in this origin.
    await page.goto(`http://page.test:${port}/`);
    const answer = await page.evaluate(async ([method, path]) => {
      const response = await fetch(path, { method });
      return `${response.status} ${await response.text()}`;
    }, [method, path]);
    assert.match(answer, /^403 .*http_config\.allowed_hosts/, path);
  }

  assert.equal(await agent.get('/v1/kv/secret?raw'), 'old');
});

test('the web UI works under an allowed name', async (t) => {
  const page = await open(t, agent, '/v1/status/leader');
  await page.goto('http://proxy.test:8500/ui/');
  await page.getByRole('link', { name: 'Nodes' }).first().click();
  await page.getByRole('link', { name: 's1' }).first().waitFor();
});
