/** The recent events on the pages of a service and of a node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

test('a service and its node show what has happened, also after the last instance has gone', async (t) => {
  const agent = await Agent.start('s1');
  await eventually('the history', () => agent.get('/v1/catalog/history'));
  for (const Status of ['passing', 'critical']) {
    const Check = { Name: 'pool', ServiceID: 'orders', Status, Output: MARKUP };
    await agent.put('/v1/catalog/register', { Node: 'app-7', Address: '127.0.0.9', Service: { Service: 'orders' }, Check });
  }

  const page = await open(t, agent, '/ui/dc1/services/orders');
  const history = page.getByRole('region', { name: 'History' });
  await history.getByText(`critical: ${MARKUP}`).waitFor();
  await history.getByRole('img', { name: 'Healthy instances over time: between 0 and 1' }).waitFor();
  assert.equal(await history.locator('img').count(), 0);

  await agent.put('/v1/catalog/deregister', { Node: 'app-7', ServiceID: 'orders' });
  await history.getByRole('listitem').first().getByText('deregistered: a request to the servers').waitFor();

  await page.goto(`${agent.url}/ui/dc1/nodes/app-7`);
  await history.getByText('deregistered').waitFor();
  assert.equal(await history.getByRole('listitem').count(), 3);
});
