/** The page that explains the traffic of a service. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, open } from './support.js';

const MARKUP = '<img src=x onerror=alert(1)>';

test('the page explains each instance, for typed labels and after changes', async (t) => {
  const agent = await Agent.start('s1');
  for (const [ID, Port, version] of [['old', 1, '1'], ['new', 2, MARKUP]]) {
    await agent.put('/v1/catalog/register', { Node: 'ext', Address: '10.0.0.9', Service: { Service: 'web', ID, Port, Meta: { version } } });
  }
  const page = await open(t, agent, '/ui/dc1/services/web');
  await page.getByRole('link', { name: 'Traffic' }).click();
  await page.getByText('This service has no traffic rules').waitFor();

  const canary = { Meta: { version: MARKUP }, Weight: 5 };
  await agent.put('/v1/traffic/rules/web', {
    Routes: [{ Name: 'testers', When: { user: ['ann'] }, To: [canary] }, { Name: 'canary', To: [{ Meta: { version: '1' }, Weight: 95 }, canary] }],
    Breaker: { Pause: '1h' },
  });
  const shows = (id, text) => page.locator('.row', { has: page.getByText(id, { exact: true }) }).getByText(text).waitFor();
  await shows('old', '95%');
  await shows('new', `in the group version=${MARKUP}`);
  assert.equal(await page.locator('main img').count(), 0);

  await page.getByLabel('Labels of the caller').fill('team=shop user = ann vip');
  await page.locator('.notice', { hasText: 'name=value: vip' }).waitFor();
  await shows('old', 'Not routed');
  await page.locator('.pairs').getByText('testers').waitFor();

  await agent.put('/v1/traffic/report/web', [{ Address: '10.0.0.9', Port: 2, OK: false, Count: 10 }]);
  await shows('new', 'Breaker open');
  await shows('old', '100%');

  const Service = "it's  $(id)";
  await agent.put('/v1/catalog/register', { Node: 'ext', Address: '10.0.0.9', Service: { Service } });
  await page.goto(`${agent.url}/ui/dc1/services/${encodeURIComponent(Service)}`);
  await page.getByRole('link', { name: 'Traffic' }).click();
  await page.getByText(String.raw`muster traffic write 'it'\''s '' $(id)' rules.hcl`).waitFor();
});
