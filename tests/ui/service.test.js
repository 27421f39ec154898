/** The page of one service. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

/** @type {Agent} */
let agent;
/** @type {Agent} */
let other;

before(async () => {
  agent = await Agent.start('s1');
  other = await Agent.start('n2');
  for (const [at, ID] of [[agent, 'web-1'], [other, 'web-2']]) {
    await at.put('/v1/agent/service/register', {
      Name: 'web', ID, Port: 80, Tags: ['v1'], Meta: { team: 'shop' },
      Checks: [{ Name: 'beat', CheckID: `beat-${ID}`, TTL: '1h', Status: 'passing' }],
    });
  }
  await agent.put('/v1/catalog/register', {
    Node: 'ext', Address: '10.0.0.9', Service: { Service: 'printer', Port: 631, Tags: ['floor-3'] },
  });
  await eventually('both instances', async () => (await agent.get('/v1/health/service/web')).length === 2);
});

/** Reports the status of a TTL check. */
function report(status, output) {
  return agent.put(`/v1/agent/check/update/beat-web-1`, { Status: status, Output: output });
}

test('an update leaves the focus and open details as they are', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web/instances/s1/web-1/health-checks');
  await page.getByRole('heading', { name: 'web-1' }).waitFor();
  const check = page.locator('details', { hasText: 'beat' });
  await check.locator('summary').click();
  await page.getByRole('button', { name: 'More actions' }).focus();
  await report('passing', 'first line');
  // Change the status, too. If only the output changes, the catalog gets it minutes later.
  await report('warning', 'queue is long');
  await check.getByText('queue is long').waitFor();
  assert.equal(await check.getAttribute('open'), '');
  assert.equal(await page.evaluate(() => document.activeElement?.ariaLabel), 'More actions');
  await report('passing', '');
  await page.locator('.row', { hasText: 'web-1' }).getByText('Healthy').waitFor();
});

test('maintenance of an instance of this agent starts and ends', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web?instance=s1%2Fweb-1');
  await page.getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByLabel('Reason').fill('new disk');
  await page.getByRole('dialog').getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByText('new disk').waitFor();
  const notes = async () => (await agent.get('/v1/agent/checks'))['_service_maintenance:web-1']?.Notes;
  assert.equal(await notes(), 'new disk');
  await page.getByRole('button', { name: 'End maintenance' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'End maintenance' }).click();
  await page.getByText('new disk').waitFor({ state: 'detached' });
  assert.equal(await notes(), undefined);
});

test('maintenance of another agent’s instance starts and ends, and its agent follows', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web?instance=n2%2Fweb-2');
  const notes = async () => {
    // A reload makes the agent compare its services with the catalog at once.
    await other.put('/v1/agent/reload');
    return (await other.get('/v1/agent/checks'))['_service_maintenance:web-2']?.Notes;
  };
  await page.getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByLabel('Reason').fill('new fan');
  await page.getByRole('dialog').getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByText('new fan').waitFor();
  await eventually('the agent knows the reason', async () => await notes() === 'new fan');
  await page.getByRole('button', { name: 'End maintenance' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'End maintenance' }).click();
  await page.getByText('new fan').waitFor({ state: 'detached' });
  await eventually('the agent has ended the maintenance', async () => await notes() === undefined);
});

test('maintenance of an instance without an agent is a check in the catalog', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/printer');
  await page.getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByLabel('Reason').fill('no paper');
  await page.getByRole('dialog').getByRole('button', { name: 'Start maintenance' }).click();
  await page.getByText('no paper').waitFor();
  assert.deepEqual(await agent.get('/v1/health/service/printer?passing'), []);
  await page.getByRole('button', { name: 'End maintenance' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'End maintenance' }).click();
  await page.getByText('no paper').waitFor({ state: 'detached' });
  assert.equal((await agent.get('/v1/health/service/printer?passing')).length, 1);
});

test('tags, weights and metadata are edited, and all else stays', async (t) => {
  for (const [service, path] of [['web', '?instance=s1%2Fweb-1'], ['printer', '']]) {
    const page = await open(t, agent, `/ui/dc1/services/${service}${path}`);
    const [before] = await agent.get(`/v1/health/service/${service}`).then((all) => all.filter(({ Node }) => Node.Node !== 'n2'));
    await page.getByRole('button', { name: 'More actions' }).click();
    await page.getByRole('button', { name: 'Edit' }).click();
    const form = page.getByRole('dialog');
    await form.getByLabel('Tags').fill('v2');
    await form.getByLabel('Weight', { exact: true }).fill('0');
    await form.getByRole('button', { name: 'Save' }).click();
    await form.getByText('from 1').waitFor();
    await form.getByLabel('Weight', { exact: true }).fill('10');
    await form.getByRole('button', { name: 'Save' }).click();
    await page.getByText('10; 1 with a warning').waitFor();
    const after = (await agent.get(`/v1/health/service/${service}`)).find(({ Node }) => Node.Node === before.Node.Node);
    const { ModifyIndex, Tags, Weights, ...rest } = after.Service;
    assert.deepEqual([Tags, Weights], [['v2'], { Passing: 10, Warning: 1 }]);
    assert.deepEqual({ ...before.Service, ...rest }, before.Service);
    assert.deepEqual(after.Checks.map(({ Name }) => Name), before.Checks.map(({ Name }) => Name));
  }
});

test('an instance is deregistered everywhere after its name was typed', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web?instance=n2%2Fweb-2');
  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Deregister' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Type').fill('web-1');
  await dialog.getByRole('button', { name: 'Deregister' }).click();
  await dialog.getByText('This is another name').waitFor();
  await dialog.getByLabel('Type').fill('web-2');
  await dialog.getByRole('button', { name: 'Deregister' }).click();
  await page.getByRole('link', { name: 'web-2' }).waitFor({ state: 'detached' });
  await eventually('its agent has removed it', async () => !('web-2' in (await other.get('/v1/agent/services'))));
});

test('a phone shows the list, then the details', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/web', PHONE);
  await page.getByRole('link', { name: 'web-1' }).click();
  await page.getByRole('heading', { name: 'web-1' }).waitFor();
  await page.locator('.row').first().waitFor({ state: 'hidden' });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  await page.goBack();
  await page.getByRole('link', { name: 'web-1' }).waitFor();
});

test('a service without instances appears with its first one', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services/later');
  await page.getByText('This service has no instances').waitFor();
  await agent.put('/v1/agent/service/register', { Name: 'later' });
  await page.getByText('always counts as healthy').or(page.getByText('Serf Health Status')).first().waitFor();
});
