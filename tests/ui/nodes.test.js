/** The list of nodes, and the page of one node. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

/** Markup that runs a script if a page parses it. */
const MARKUP = '<img src=x onerror="document.title=1">';
/** Returns a word with markup. An address can have neither spaces nor quotes. */
const marked = (word) => (['address', 'tagged', 'own'].includes(word) ? `${word}<img/src=x>` : `${word} ${MARKUP}`);

/** @type {Agent} */
let agent;
/** @type {Agent} */
let other;

before(async () => {
  agent = await Agent.start('s1');
  other = await Agent.start('n2');
  await other.put('/v1/agent/service/register', { Name: 'web', ID: 'web-1', Port: 80, Tags: ['v1'] });
  await agent.put('/v1/catalog/register', { Node: 'ext', Address: '10.0.0.9', Service: { Service: 'printer', Port: 631 } });
  await agent.put('/v1/catalog/register', {
    Node: 'full', Address: '10.0.0.8', NodeMeta: { rack: 'r7' },
    Check: { CheckID: 'disk', Name: 'disk', Status: 'warning', Output: '91 % full\n/var' },
  });
  await eventually('the service', async () => (await agent.get('/v1/catalog/service/web')).length === 1);
});

/** Returns the names of the nodes that a page shows. */
function names(page) {
  return page.locator('.row-link > span').allTextContents();
}

test('the list begins with problems, and can be searched and filtered', async (t) => {
  const page = await open(t, agent, '/ui/dc1/nodes');
  await page.locator('.row', { hasText: 'full' }).getByText('disk: 91 % full').waitFor();
  assert.deepEqual(await names(page), ['full', 'ext', 'n2', 's1']);
  await page.getByRole('link', { name: 'Clients' }).click();
  await eventually('one client', async () => (await names(page)).join() === 'n2');
  await page.getByRole('link', { name: 'Any role' }).click();
  await page.getByRole('searchbox').fill('r7');
  await eventually('the rack', async () => (await names(page)).join() === 'full');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'full', level: 1 }).waitFor();
  await page.locator('.check-result[open]', { hasText: 'disk' }).getByText('91 % full').waitFor();
});

test('maintenance starts and ends on each kind of node', async (t) => {
  for (const node of ['s1', 'n2', 'ext']) {
    const page = await open(t, agent, `/ui/dc1/nodes/${node}`);
    const check = async () => (await agent.get(`/v1/health/node/${node}`)).find(({ CheckID }) => CheckID === '_node_maintenance');
    await page.getByRole('button', { name: 'Start maintenance' }).click();
    await page.getByLabel('Reason').fill('new disk');
    await page.getByRole('dialog').getByRole('button', { name: 'Start maintenance' }).click();
    await page.locator('.notice', { hasText: 'new disk' }).waitFor();
    assert.equal((await check()).Status, 'critical');
    await page.getByRole('button', { name: 'End maintenance' }).click();
    await page.getByRole('dialog').getByRole('button', { name: 'End maintenance' }).click();
    await page.locator('.notice', { hasText: 'new disk' }).waitFor({ state: 'detached' });
    assert.notEqual((await check())?.Status, 'critical');
  }
});

test('sessions and their locks, and round-trip times', async (t) => {
  const answer = await agent.request('PUT', '/v1/session/create', JSON.stringify({ Node: 'n2', Name: 'worker', TTL: '1h', Behavior: 'delete' }));
  const { ID } = await answer.json();
  await agent.request('PUT', `/v1/kv/jobs/leader?acquire=${ID}`, 'x');
  // The servers ignore coordinates of unknown nodes, and store the others every few seconds.
  for (const [Node, x] of [['ext', 0.01], ['full', 0.04]]) {
    await agent.put('/v1/coordinate/update', { Node, Coord: { Vec: [x, 0, 0, 0, 0, 0, 0, 0], Error: 0.1, Height: 0.0005 } });
  }
  await eventually('coordinates', async () => (await agent.get('/v1/coordinate/nodes')).filter(({ Node }) => ['ext', 'full'].includes(Node)).length === 2);

  const page = await open(t, agent, '/ui/dc1/nodes/n2');
  await page.getByRole('link', { name: 'web' }).waitFor();
  await page.getByRole('link', { name: 'Sessions' }).click();
  const session = page.locator('.sessions li', { hasText: 'worker' });
  await session.getByRole('link', { name: 'jobs/leader' }).waitFor();
  await session.getByText('its locked keys are deleted').waitFor();
  await page.goto(`${agent.url}/ui/dc1/nodes/ext?part=distances`);
  await page.locator('.row', { hasText: 'full' }).getByText('31 ms').waitFor();
});

test('a node without an agent is removed after its name was typed', async (t) => {
  const page = await open(t, agent, '/ui/dc1/nodes/ext');
  await page.getByRole('button', { name: 'Remove node' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('button', { name: 'Remove node' }).click();
  await dialog.getByText('This is another name').waitFor();
  await dialog.getByLabel('Type').fill('ext');
  await dialog.getByRole('button', { name: 'Remove node' }).click();
  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  await page.getByRole('link', { name: 'ext' }).waitFor({ state: 'detached' });
});

test('a crashed agent is shown with the reason, and can be removed', async (t) => {
  const page = await open(t, agent, '/ui/dc1/nodes');
  assert.equal(await page.getByRole('button', { name: 'Remove node' }).count(), 0);
  other.crash();
  const row = page.locator('.row', { hasText: 'n2' });
  await row.getByText('Critical').waitFor();
  await row.getByText('nothing listens on its port').waitFor();
  await row.getByRole('link').click();
  await page.getByText(/The agent (does not respond|stopped responding)/).waitFor();
  await page.getByRole('button', { name: 'Remove node' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Remove node' }).click();
  await page.getByRole('link', { name: 'n2' }).waitFor({ state: 'detached' });
  await eventually('it has left the catalog', async () => (await agent.get('/v1/catalog/nodes')).every(({ Node }) => Node !== 'n2'));
  await page.goto(`${agent.url}/ui/dc1/nodes/n2`);
  await page.getByText('There is no such node').waitFor();
});

test('text of clients is shown as it is', async (t) => {
  const Node = `node ${MARKUP}`;
  await agent.put('/v1/catalog/register', {
    Node, Address: marked('address'), NodeMeta: { key: `meta ${MARKUP}` }, TaggedAddresses: { lan: marked('tagged') },
    Service: { Service: `service ${MARKUP}`, ID: `id ${MARKUP}`, Address: marked('own'), Port: 1 },
    Checks: [
      { CheckID: 'a', Name: `check ${MARKUP}`, Status: 'critical', Notes: `notes ${MARKUP}`, Output: `output ${MARKUP}` },
      { CheckID: 'b', ServiceID: `id ${MARKUP}`, Name: `beat ${MARKUP}`, Status: 'critical', Output: `failure ${MARKUP}` },
    ],
  });
  const session = await agent.request('PUT', '/v1/session/create', JSON.stringify({ Node, Name: `session ${MARKUP}`, NodeChecks: [] }));
  await agent.request('PUT', `/v1/kv/${encodeURIComponent(`key ${MARKUP}`)}?acquire=${(await session.json()).ID}`, 'x');

  const page = await open(t, agent, '/ui/dc1/nodes');
  const shows = async (...words) => {
    for (const word of words) await page.getByText(marked(word)).first().waitFor();
    assert.equal(await page.locator('img').count(), 0);
    assert.notEqual(await page.title(), '1');
  };
  await shows('node', 'address', 'output');
  await page.getByRole('link', { name: 'node <img' }).click();
  await shows('meta', 'tagged', 'service', 'id', 'own', 'check', 'notes', 'output', 'beat', 'failure');
  await page.getByRole('link', { name: 'Sessions' }).click();
  await shows('session', 'key');
  await page.getByRole('button', { name: 'Remove node' }).click();
  await shows('node');
  await page.goto(`${agent.url}/ui/`);
  await shows('node', 'service', 'output', 'failure', 'id');
});

test('10,000 nodes, and those with another release', async (t) => {
  const nodes = Array.from({ length: 10_000 }, (_, i) => ({
    ID: '', Node: `n-${i}`, Address: '10.0.0.1', Datacenter: 'dc1', TaggedAddresses: null, Meta: { 'consul-version': '1' }, CreateIndex: 1, ModifyIndex: 1,
  }));
  const members = nodes.map(({ Node }, i) => ({ Name: Node, Addr: '10.0.0.1', Status: 1, Tags: { build: i < 3 ? '1.21.4:0.0.9' : '' } }));
  const page = await open(t, agent, '/unused');
  await page.route('**/v1/catalog/nodes?*', (route) => (route.request().url().includes('index=')
    ? undefined
    : route.fulfill({ json: nodes, headers: { 'X-Consul-Index': '9' } })));
  await page.route('**/v1/agent/members*', (route) => route.fulfill({ json: members }));
  await page.goto(`${agent.url}/ui/dc1/nodes`);
  await page.getByRole('link', { name: 'n-0' }).waitFor();
  assert.ok(await page.locator('.row').count() < 100);
  await page.getByRole('link', { name: '3 nodes' }).click();
  await eventually('the old ones', async () => (await names(page)).join() === 'n-0,n-1,n-2');
});

test('everything fits on a phone, even long names', async (t) => {
  const Node = 'n'.repeat(200);
  await agent.put('/v1/catalog/register', { Node, Address: '10.0.0.7', NodeMeta: { ['k'.repeat(100)]: 'v'.repeat(400) }, Service: { Service: 's'.repeat(200) } });
  const page = await open(t, agent, '/ui/dc1/nodes?q=nnn', PHONE);
  await page.getByRole('link', { name: Node }).click();
  await page.getByRole('heading', { name: Node }).waitFor();
  await page.getByText('vvv').waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});
