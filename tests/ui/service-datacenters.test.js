/** The health of a service in each datacenter, on the page of the service. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, inEachLanguage, open, signedIn } from './support.js';

const ROOT = '5d0c1c5e-7a0b-4f4e-9a55-0c6f3f1b2a77';
const SETTINGS = {
  primary_datacenter: 'dc1',
  acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT, replication: ROOT } },
};

/** @type {Agent} */
let agent;
/** @type {Agent} */
let paris;
/** @type {Agent} */
let tokyo;

const register = (at, Node, Status) => at.put('/v1/catalog/register', {
  Node, Address: '127.0.0.1', Service: { Service: 'web' }, Check: { CheckID: 'up', ServiceID: 'web', Status },
});
const rowOf = (page, dc) => page.locator('.by-datacenter li', { has: page.getByRole('link', { name: dc }) });

before(async () => {
  agent = await Agent.start('s1', SETTINGS);
  const start = (datacenter) => Agent.start(datacenter, {
    ...SETTINGS, datacenter, server: true, bootstrap: true, retry_join_wan: [new URL(agent.url).hostname],
  });
  [paris, tokyo] = await Promise.all([start('paris'), start('tokyo')]);
  await eventually('all datacenters', async () => (await agent.get('/v1/catalog/datacenters')).length === 3);

  await register(agent, 'a', 'passing');
  await register(tokyo, 'a', 'passing');
  await register(tokyo, 'b', 'critical');
});

inEachLanguage('datacenters', 'shell')('each datacenter has a row with a link', async (t, { locale, say }) => {
  const page = await open(t, agent, '/ui/dc1/services/web', { locale, ...signedIn(agent, ROOT) });
  await rowOf(page, 'dc1').getByText(say('This page')).waitFor();
  await rowOf(page, 'paris').getByText(say('No instances')).waitFor();
  await rowOf(page, 'tokyo').getByText(say('Critical')).waitFor();

  await rowOf(page, 'tokyo').getByRole('link').click();
  await rowOf(page, 'tokyo').getByText(say('This page')).waitFor();
  await rowOf(page, 'dc1').getByText(say('Healthy')).waitFor();
});

test('a refusal does not look like a datacenter without instances', async (t) => {
  const Rules = 'service_prefix "" { policy = "read" }\nnode_prefix "" { policy = "read" }';
  await agent.put('/v1/acl/policy', { Name: 'at-home', Rules, Datacenters: ['dc1'] });

  for (const [Local, text] of [[false, 'Your token may not read this service there'], [true, 'Your token is not valid there']]) {
    const created = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Local, Policies: [{ Name: 'at-home' }] }));
    const page = await open(t, agent, '/ui/dc1/services/web', signedIn(agent, (await created.json()).SecretID));
    await rowOf(page, 'dc1').getByText('1 healthy').waitFor();
    await rowOf(page, 'tokyo').getByText(text).waitFor();
  }
});

test('a silent datacenter says so, and the others follow their changes', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web', signedIn(agent, ROOT));
  await rowOf(page, 'paris').getByText('No instances').waitFor();

  paris.signal('SIGSTOP');
  await tokyo.put('/v1/catalog/drain', { Node: 'b', Enable: true });
  await rowOf(page, 'tokyo').getByText('1 maintenance').waitFor();
  await rowOf(page, 'paris').getByText(/No answer within 5 s|Cannot be reached/).waitFor();
  assert.doesNotMatch(await rowOf(page, 'paris').innerText(), /No instances/);

  tokyo.crash();
  await rowOf(page, 'tokyo').getByText('Cannot be reached').waitFor();
  assert.doesNotMatch(await rowOf(page, 'tokyo').innerText(), /healthy/);
});
