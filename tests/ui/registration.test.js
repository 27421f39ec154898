/** Instances of Eureka on the page of their service. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, eventually, open } from './support.js';

test('an operator changes the weight of an instance and takes it out, whatever it registers', async (t) => {
  const agent = await Agent.start('s1', { ports: { eureka: 8761 } });
  const register = async (version) => {
    const instance = {
      instanceId: 'h7:orders:80', app: 'ORDERS', hostName: 'h7', ipAddr: '10.0.0.7', port: { $: 80, '@enabled': 'true' },
      dataCenterInfo: { name: 'MyOwn' }, leaseInfo: { durationInSecs: 3600 }, metadata: { 'build.version': version },
    };
    const request = { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify({ instance }) };
    return (await fetch(`${agent.url.replace(':8500', ':8761')}/eureka/apps/ORDERS`, request)).status === 204;
  };
  await eventually('the registration', () => register('<b>1</b>'));
  const page = await open(t, agent, '/ui/dc1/services/orders');
  const details = page.getByRole('region', { name: 'Details' });
  await details.getByText('Eureka', { exact: true }).waitFor();
  await details.getByText('<b>1</b>').waitFor();

  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Change weight' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByRole('textbox').fill('-1');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await dialog.getByText('A number from 0 to 65535').waitFor();
  await dialog.getByRole('textbox').fill('2.5');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await details.getByText('2.5', { exact: true }).waitFor();
  await page.getByRole('button', { name: 'Start maintenance' }).click();
  await dialog.getByRole('button', { name: 'Start maintenance' }).click();
  await details.getByText('Taken out by an operator').waitFor();

  assert.ok(await register('second'));
  await details.getByText('second', { exact: true }).waitFor();
  const [{ Weight, TakenOut }] = await agent.get('/v1/catalog/instances/orders');
  assert.deepEqual([Weight, TakenOut], [2.5, true]);
  await page.getByRole('button', { name: 'End maintenance' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'End maintenance' }).click();
  await eventually('the instance is back', async () => (await agent.get('/v1/health/service/orders?passing')).length === 1);
});
