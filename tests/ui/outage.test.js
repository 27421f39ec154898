/** The pages while the servers do not work. The tests follow one outage from its start to its end. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const UI = process.env.MUSTER_UI_DIR ? {} : { ui_config: { enabled: true } };

/** @type {Agent} */
let server;
/** A client agent whose pages were opened before the outage. @type {Agent} */
let client;
/** A client agent that keeps no last known data. @type {Agent} */
let forgetful;

before(async () => {
  server = await Agent.start('s1');
  client = await Agent.start('c1', UI);
  forgetful = await Agent.start('c2', { ...UI, last_known_good_max_age: '0s' });
  await client.put('/v1/agent/service/register', { Name: 'web', Check: { TTL: '1h', Status: 'passing' } });
  await eventually('web is in the catalog', async () => 'web' in await server.get('/v1/catalog/services'));
});

const bannerOf = (page) => page.locator('.outage');

test('an open start page shows the outage, and the last known data after a reload', async (t) => {
  const page = await open(t, client, '/ui/');
  await page.getByText('All services and nodes are healthy').waitFor();
  assert.equal(await bannerOf(page).count(), 0);
  server.signal('SIGSTOP');
  for (const isReloaded of [false, true]) {
    if (isReloaded) await page.reload();
    const banner = bannerOf(page);
    await banner.getByText('No server of dc1 can be reached').waitFor();
    await banner.getByText(/s1 stopped responding (now|.* ago)/).waitFor();
    await banner.getByText('Discovery continues').waitFor();
    await banner.getByText(/data on this page was last confirmed .* ago/).waitFor();
    await page.locator('.total', { hasText: 'Services' }).getByText('Last seen healthy').waitFor();
    await page.locator('.problems').getByRole('link', { name: 's1' }).waitFor();
    await page.locator('.servers li', { hasText: 's1' }).getByText('Does not respond').waitFor();
    assert.equal(await page.getByText('All healthy').count(), 0);
  }
});

test('the start page shows a failure that happens during the outage', async (t) => {
  const page = await open(t, client, '/ui/');
  await client.put('/v1/agent/check/update/service:web', { Status: 'critical', Output: 'pool is empty' });
  await page.locator('.problems li', { hasText: 'web' }).getByText('pool is empty').waitFor();
  await client.put('/v1/agent/check/pass/service:web');
});

test('every page has the banner, and shows what the agent knows', async (t) => {
  const page = await open(t, client, '/ui/dc1/services', PHONE);
  await page.getByRole('link', { name: 'web' }).waitFor();
  await bannerOf(page).waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  for (const [path, text] of [['nodes', 'c2'], ['kv', 'This needs a server'], ['appconfig', 'This needs a server'], ['events', 'Send']]) {
    await page.goto(`${client.url}/ui/dc1/${path}`);
    await bannerOf(page).waitFor();
    await page.getByText(text).first().waitFor();
  }
});

test('without last known data, the members are shown, and the banner ends with the outage', async (t) => {
  const page = await open(t, forgetful, '/ui/');
  await bannerOf(page).getByText('Discovery can fail').waitFor();
  await page.locator('.servers li', { hasText: 's1' }).getByText('Does not respond').waitFor();
  await page.getByRole('navigation').getByRole('link', { name: 'Nodes', exact: true }).click();
  await page.getByText('the members that it knows from gossip').waitFor();
  await page.locator('.row', { hasText: 's1' }).getByText('Critical').waitFor();
  await page.locator('.row', { hasText: 'c1' }).getByText('Healthy').waitFor();

  server.signal('SIGCONT');
  await bannerOf(page).waitFor({ state: 'detached' });
  await page.getByText('the members that it knows from gossip').waitFor({ state: 'detached' });
  await page.locator('.row', { hasText: 's1' }).getByText('Healthy').waitFor();
});

test('servers without a leader are an outage, too', async (t) => {
  const page = await open(t, server, '/unused');
  await page.route('**/v1/status/leader', (route) => route.fulfill({ contentType: 'application/json', body: '""' }));
  await page.goto(`${server.url}/ui/`);
  await bannerOf(page).getByText('The servers of dc1 have no leader').waitFor();
  await page.getByText('Last seen healthy').first().waitFor();
});

test('a server without a leader does not make old data seem new', async (t) => {
  const page = await open(t, server, '/ui/dc1/services');
  await page.getByRole('link', { name: 'web' }).waitFor();
  const stored = await server.request('GET', '/v1/internal/ui/services');
  const body = await stored.text();
  // Such a server counts the time without contact from its own start.
  const headers = { 'X-Consul-Index': '1', 'X-Consul-KnownLeader': 'false', 'X-Consul-LastContact': '0' };
  const answered = [];
  await page.route('**/v1/internal/ui/services*', (route) => {
    answered.push(Date.now());
    return route.fulfill({ contentType: 'application/json', headers, body });
  });
  await page.route('**/v1/status/leader', (route) => route.fulfill({ contentType: 'application/json', body: '""' }));

  await bannerOf(page).waitFor();
  await eventually('several answers', () => answered.length > 2);
  const confirmed = await bannerOf(page).locator('p time').getAttribute('datetime');
  assert.ok(Date.parse(confirmed) <= answered[0]);
});
