/** Intentions: the list, its dialogs, and who may call whom. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
});

const isAllowed = async (source, destination) => (await agent.get(`/v1/connect/intentions/check?source=${source}&destination=${destination}`)).Allowed;

test('an intention is created, changed and deleted', async (t) => {
  const page = await open(t, agent, '/ui/dc1/intentions');
  const dialog = page.getByRole('dialog');
  await page.getByRole('heading', { name: 'No intentions' }).waitFor();
  await page.getByText('Connections without an intention are allowed.').waitFor();
  for (const isNew of [true, false]) {
    await page.getByRole('button', { name: 'Create intention' }).click();
    await dialog.getByLabel('Source').fill('shop');
    await dialog.getByLabel('Destination').fill('bank');
    await dialog.getByLabel('Connections').selectOption('deny');
    await dialog.getByRole('button', { name: 'Create intention' }).click();
    await (isNew ? page.getByRole('row', { name: 'shop Denied bank' }) : dialog.getByText('exists already')).waitFor();
  }
  await dialog.getByRole('button', { name: 'Cancel' }).click();
  assert.equal(await isAllowed('shop', 'bank'), false);

  // An intention with an id keeps it, and its metadata.
  await agent.request('POST', '/v1/connect/intentions', JSON.stringify({ SourceName: 'old', DestinationName: 'safe', Action: 'deny', Meta: { team: 'a' } }));
  for (const [source, destination] of [['shop', 'bank'], ['old', 'safe']]) {
    const more = page.getByRole('button', { name: `Actions for ${source} → ${destination}` });
    const path = `/v1/connect/intentions/exact?source=${source}&destination=${destination}`;
    const { ID, Meta } = await agent.get(path);
    await more.click();
    await page.getByRole('button', { name: 'Edit…' }).click();
    await dialog.getByLabel('Connections').selectOption('allow');
    await dialog.getByRole('button', { name: 'Save' }).click();
    await page.getByRole('row', { name: `${source} Allowed ${destination}` }).waitFor();
    const changed = await agent.get(path);
    assert.deepEqual([changed.ID, changed.Meta], [ID, Meta]);
    await more.click();
    await page.getByRole('button', { name: 'Delete…' }).click();
    await dialog.getByRole('button', { name: 'Delete' }).click();
    await more.waitFor({ state: 'detached' });
  }
  await page.getByRole('heading', { name: 'No intentions' }).waitFor();
});

test('a service shows who may call it and whom it may call, as the agent decides', async (t) => {
  const http = { Permissions: [{ Action: 'allow', HTTP: { PathPrefix: '/' } }] };
  await agent.put('/v1/config', { Kind: 'service-defaults', Name: 'db', Protocol: 'http' });
  for (const [source, destination, body] of [
    ['*', 'db', { Action: 'deny' }], ['web', 'db', { Action: 'allow', Description: MARKUP }], ['admin', '*', { Action: 'allow' }],
    ['report', 'db', http], ['db', 'backup', { Action: 'deny' }], [MARKUP, 'db', { Action: 'deny' }],
  ]) await agent.put(`/v1/connect/intentions/exact?${new URLSearchParams({ source, destination })}`, body);
  const page = await open(t, agent, '/ui/dc1/intentions');
  await page.getByRole('searchbox').fill('web');
  await page.getByRole('row', { name: `web Allowed db ${MARKUP}` }).getByRole('link').click();
  const lines = (name) => page.getByRole('region', { name }).getByRole('listitem').evaluateAll((items) => items.map((item) => [...item.children].map((part) => part.textContent)));
  await eventually('the callers', async () => (await lines('Who may call db')).length > 0);
  const callers = await lines('Who may call db');
  assert.deepEqual(callers, [
    [MARKUP, 'Denied', `${MARKUP} → db`], ['admin', 'Denied', '* → db'], ['report', 'Denied: HTTP rules', 'report → db'],
    ['web', 'Allowed', 'web → db'], ['All other services', 'Denied', '* → db'],
  ]);
  for (const [name, verdict] of callers.slice(1, -1)) assert.equal(await isAllowed(name, 'db'), verdict === 'Allowed', name);
  assert.deepEqual(await lines('Whom db may call'), [['backup', 'Denied', 'db → backup'], ['db', 'Denied', '* → db'], ['All other services', 'Allowed', 'Default policy']]);
  assert.equal(await page.locator('img').count(), 0);

  const phone = await open(t, agent, '/ui/dc1/intentions?service=db', PHONE);
  await phone.getByText('All other services').first().waitFor();
  assert.equal(await phone.evaluate(() => document.documentElement.scrollWidth), 400);
});
