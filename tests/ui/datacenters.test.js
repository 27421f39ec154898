/** The page about datacenters. */

import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

/** @type {Agent} */
let agent;
/** @type {Agent} */
let remote;

before(async () => {
  agent = await Agent.start('s1');
  remote = await Agent.start('t1', {
    datacenter: 'tokyo', server: true, bootstrap: true, retry_join_wan: [new URL(agent.url).hostname],
  });
  await eventually('both datacenters', async () => (await agent.get('/v1/catalog/datacenters')).length === 2);
});

test('the path of a query names its datacenter', async (t) => {
  const created = await remote.request('POST', '/v1/query', JSON.stringify({ Name: 'near', Service: { Service: 'web' } }));
  const page = await open(t, agent, `/ui/tokyo/queries/${(await created.json()).ID}`);
  await page.getByText('/v1/query/near/execute?dc=tokyo').waitFor();
});

test('datacenters are shown with their servers, and whether they can be reached', async (t) => {
  const page = await open(t, agent, '/ui/dc1/datacenters');
  const own = page.locator('.datacenters > li', { hasText: 'dc1' });
  const other = page.locator('.datacenters > li', { hasText: 'tokyo' });
  await own.getByText('The datacenter of this agent').waitFor();
  await other.getByText('Reachable').waitFor();
  await other.getByText('Round-trip time:').waitFor();

  await other.getByRole('link', { name: 't1' }).click();
  await page.getByRole('heading', { name: 't1' }).waitFor();
  await page.getByText('Healthy').first().waitFor();
  await page.goBack();
  const services = await open(t, agent, '/ui/tokyo/services');
  await services.getByRole('link', { name: 'consul' }).waitFor();
  remote.crash();
  await services.getByText('No server of tokyo can be reached').waitFor();
  await services.locator('main.is-outdated').waitFor();
  await other.getByText('Cannot be reached').waitFor();
  await own.getByText('Reachable').waitFor();
});
