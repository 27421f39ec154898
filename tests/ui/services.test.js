/** The list of services. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  for (const [Name, Tags, Status] of [['web', ['v1', 'v2'], 'passing'], ['db', ['primary'], 'critical'], ['mail', [], 'warning']]) {
    await agent.put('/v1/agent/service/register', { Name, Tags, Check: { TTL: '1h', Status } });
  }
});

/** Returns the names of the services that a page shows. */
function names(page) {
  return page.locator('.row-link > span').allTextContents();
}

test('the list can be searched, filtered and sorted, and the back button returns to it', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByRole('link', { name: 'web' }).waitFor();
  assert.deepEqual(await names(page), ['consul', 'db', 'mail', 'web']);

  await page.getByRole('button', { name: 'Instances' }).click();
  await eventually('the worst is first', async () => (await names(page))[0] === 'db');

  await page.keyboard.press('/');
  await page.keyboard.type('primary');
  await eventually('only db has this tag', async () => (await names(page)).join() === 'db');
  await page.getByRole('link', { name: 'Critical' }).click();
  await page.getByRole('searchbox').fill('web');
  await page.getByText('Nothing found').waitFor();
  await page.getByRole('searchbox').fill('primary');
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'db', level: 1 }).waitFor();
  await page.goBack();
  await page.getByRole('searchbox').waitFor();
  await eventually('the search is as before', async () =>
    await page.getByRole('searchbox').inputValue() === 'primary' && (await names(page)).join() === 'db');
});

test('changes appear by themselves, and leave the focus where it is', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByRole('searchbox').fill('ne');
  await page.getByText('Nothing found').waitFor();
  await agent.put('/v1/agent/service/register', { Name: 'new' });
  await page.getByRole('link', { name: 'new' }).waitFor();
  await page.keyboard.type('w');
  assert.equal(await page.getByRole('searchbox').inputValue(), 'new');
});

test('a service is registered with the form, and its mistakes are shown', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByRole('button', { name: 'Register service' }).click();
  const form = page.getByRole('dialog');
  const submit = form.getByRole('button', { name: 'Register service' });
  await submit.click();
  await form.getByText('Required').waitFor();
  await form.getByLabel('Service name').fill('shop');
  await form.getByLabel('Port').fill('70000');
  await submit.click();
  await form.getByText('A number from 0 to 65535', { exact: true }).waitFor();
  await form.getByLabel('Port').fill('80');
  await form.getByLabel('Tags').fill('v1\nurl=a,b');
  await form.getByLabel('Metadata').fill('team=x=y');
  await form.getByLabel('Health check').selectOption('TCP');
  await form.getByLabel('Target').fill(agent.url.replace('http://', ''));
  await form.getByLabel('Interval').fill('soon');
  await submit.click();
  await form.getByText('Use a number with a unit').waitFor();
  await form.getByLabel('Interval').fill('1s');
  await submit.click();
  await page.getByRole('heading', { name: 'shop', level: 1 }).waitFor();
  await page.getByText('Healthy').first().waitFor();
  const shop = await agent.get('/v1/agent/service/shop');
  assert.deepEqual([shop.Port, shop.Tags, shop.Meta], [80, ['v1', 'url=a,b'], { team: 'x=y' }]);
});

test('a service on a machine without an agent is registered in the catalog', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByRole('button', { name: 'Register service' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Runs on').selectOption('machine');
  await form.getByLabel('Node name').fill('s1');
  await form.getByLabel('Node address').fill('10.0.0.9');
  await form.getByLabel('Service name').fill('printer');
  await form.getByRole('button', { name: 'Register service' }).click();
  await form.getByText('This node has an agent').waitFor();
  await form.getByLabel('Node name').fill('printer-1');
  await form.getByRole('button', { name: 'Register service' }).click();
  await page.getByRole('heading', { name: 'printer', level: 1 }).waitFor();
  const [printer] = await agent.get('/v1/catalog/service/printer');
  assert.deepEqual([printer.Node, printer.Address], ['printer-1', '10.0.0.9']);
});

test('10,000 services scroll smoothly and can be reached with the keyboard', async (t) => {
  const services = Array.from({ length: 10_000 }, (_, i) => ({
    Name: `service-${String(i).padStart(5, '0')}`, Tags: ['v1'], Nodes: ['n'], InstanceCount: 1,
    InstancesPassing: 1, InstancesWarning: 0, InstancesCritical: 0, InstancesInMaintenance: 0,
  }));
  const page = await open(t, agent, '/unused');
  await page.route('**/v1/internal/ui/services?*', (route) => (route.request().url().includes('index=')
    ? undefined
    : route.fulfill({ json: services, headers: { 'X-Consul-Index': '9' } })));
  await page.goto(`${agent.url}/ui/dc1/services`);
  await page.getByText('service-00000').waitFor();
  assert.ok(await page.locator('.row').count() < 100);
  await page.getByRole('link', { name: 'service-00000' }).focus();
  await page.keyboard.press('End');
  await page.locator(':focus', { hasText: 'service-09999' }).waitFor();
  await page.getByRole('searchbox').fill('service-04321');
  await page.getByText('service-04321').waitFor();
  await eventually('one row is left', async () => await page.locator('.row').count() === 1);
});

test('on a phone, everything fits and the navigation opens above the page', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services', PHONE);
  await page.getByRole('link', { name: 'web' }).waitFor();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  await page.getByRole('button', { name: 'Navigation' }).click();
  const navigation = page.getByRole('navigation', { name: 'Navigation' });
  await navigation.getByRole('link', { name: 'Services' }).click();
  await navigation.waitFor({ state: 'hidden' });
});
