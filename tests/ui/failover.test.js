/** Calls that go to other datacenters, on the page about traffic, and the banner of a drained datacenter. */

import assert from 'node:assert/strict';
import { before } from 'node:test';

import { Agent, eventually, inEachLanguage, open } from './support.js';

const MARKUP = '<img src=x onerror=alert(1)>';

/** @type {Agent} */
let agent;
/** @type {Agent} */
let paris;

const register = (at, Service, ID) => at.put('/v1/catalog/register', { Node: 'ext', Address: '127.0.0.1', Service: { Service, ID, Port: 1 } });
const rowOf = (page, id) => page.locator('.row', { has: page.getByText(id, { exact: true }) });

before(async () => {
  agent = await Agent.start('s1');
  paris = await Agent.start('paris', { datacenter: 'paris', server: true, bootstrap: true, retry_join_wan: [new URL(agent.url).hostname] });
  await eventually('both datacenters', async () => (await agent.get('/v1/catalog/datacenters')).length === 2);

  await register(agent, 'web', 'near');
  await register(paris, 'web', 'far');
  await register(paris, 'stock', 'only');
  await agent.put('/v1/traffic/rules/*', { Failover: { Datacenters: ['paris'] } });
  await agent.put('/v1/traffic/rules/web', {
    Failover: { Datacenters: ['paris'], MinHealthy: 0.5 },
    Routes: [{ Name: 'shift', To: [{ Weight: 90 }, { Datacenter: 'paris', Weight: 10 }] }],
  });
});

inEachLanguage('traffic')('the page about traffic shows the targets, also without rules and local instances', async (t, { locale, say }) => {
  const page = await open(t, agent, '/ui/dc1/services/stock', { locale });
  await page.getByRole('link', { name: say('Traffic') }).click();
  await page.getByText(say('The default of the namespace. It applies while no local instance is usable.')).waitFor();
  await page.locator('.targets li', { hasText: 'paris' }).getByText(say('100% of the calls', '100%')).waitFor();
  await rowOf(page, 'only').getByText('paris').waitFor();

  await rowOf(page, 'only').getByRole('link').click();
  await page.waitForURL(/\/paris\/services\/stock\/instances\/ext\/only$/);
});

inEachLanguage('traffic', 'findings')('a drain moves the calls, and the start page has a banner', async (t, { locale, say }) => {
  const page = await open(t, agent, '/ui/dc1/services/web/traffic', { locale });
  await page.getByText(say('paris, weight 10', 'paris', 10)).waitFor();
  await rowOf(page, 'near').getByText('90%').waitFor();

  await agent.put(`/v1/traffic/drain?reason=${encodeURIComponent(MARKUP)}`);
  t.after(() => fetch(new URL('/v1/traffic/drain', agent.url), { method: 'DELETE' }));
  await page.getByText(say('This datacenter is drained. Calls leave it if the targets have enough instances.')).waitFor();
  await rowOf(page, 'far').getByText('100%').waitFor();
  await rowOf(page, 'near').getByText(say('Not routed')).waitFor();

  const start = await open(t, agent, '/ui/', { locale });
  const banner = start.locator('.drain', { hasText: say('The datacenter dc1 is drained', 'dc1') });
  await banner.getByText(MARKUP).waitFor();
  await banner.getByText('muster maint -disable -whole-datacenter -datacenter=dc1').waitFor();
  assert.equal(await start.locator('main img').count(), 0);
});
