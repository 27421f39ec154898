/** Namespaces: the selector, their page, and comparing their files. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, open, retype, showsChanges, textIn } from './support.js';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
});

const selector = (page) => page.getByRole('banner').getByLabel('Namespace');
const section = (page, name) => page.getByRole('navigation', { name: 'Navigation' }).getByRole('link', { name, exact: true }).click();

test('a namespace is created, selected on every page, and deleted', async (t) => {
  const page = await open(t, agent, '/ui/dc1/namespaces');
  const dialog = page.getByRole('dialog');
  await page.getByRole('heading', { name: 'default' }).waitFor();
  assert.equal(await selector(page).count(), 0);
  await page.getByRole('button', { name: 'Create namespace' }).click();
  await dialog.getByLabel('Name').fill('dev');
  await dialog.getByRole('button', { name: 'Create namespace' }).click();
  await selector(page).waitFor();
  await agent.request('PUT', '/v1/kv/port', 'of default');
  await agent.request('PUT', '/v1/kv/port?ns=dev', 'of dev');
  await agent.put('/v1/catalog/register?ns=dev', { Node: 'db-1', Address: '127.0.0.1', Service: { Service: 'db' } });

  // An unsaved value belongs to its namespace.
  await section(page, 'Key/value');
  await page.getByRole('link', { name: 'port' }).click();
  await page.getByRole('button', { name: 'Edit', exact: true }).click();
  await retype(page.getByRole('textbox', { name: 'Value' }), 'unsaved');
  await selector(page).selectOption('dev');
  await page.getByText('of dev').waitFor();
  await page.getByRole('link', { name: 'port' }).click();
  await page.getByRole('region', { name: 'Value', exact: true }).getByText('of dev').waitFor();
  assert.equal(new URL(page.url()).pathname, '/ui/~dev/dc1/kv');

  const refused = [];
  page.on('response', (response) => response.status() >= 400 && refused.push(response.url()));
  for (const [name, text] of [
    ['Overview', 's1'], ['Configuration', 'No configuration files yet'], ['Locks', 'No sessions'], ['Prepared queries', 'No prepared queries'],
    ['Events', 'No events'], ['This agent', 'renders no templates'], ['Datacenters', 's1'], ['Services', 'db'], ['Nodes', 'db-1'],
  ]) {
    await section(page, name);
    await page.getByRole('heading', { name, level: 1 }).waitFor();
    await page.getByRole('main').getByText(text).first().waitFor();
    assert.equal(await selector(page).inputValue(), 'dev');
  }
  assert.equal(await page.getByRole('link', { name: 's1' }).count(), 0);
  await page.getByRole('link', { name: 'db-1' }).click();
  await page.getByRole('link', { name: 'db', exact: true }).waitFor();
  assert.deepEqual(refused, []);

  await section(page, 'Namespaces');
  await page.getByRole('button', { name: 'Actions for dev' }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await dialog.getByLabel('Type').fill('dev');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await selector(page).waitFor({ state: 'detached' });
});

test('two namespaces are compared, and a file is copied as a draft', async (t) => {
  for (const Name of ['test', 'prod']) await agent.put('/v1/namespace', { Name });
  for (const [path, content] of [
    ['db.yml?ns=test', 'pool: 20'], ['db.yml?ns=prod', 'pool: 10'], ['same?ns=test', 'x'], ['same?ns=prod', 'x'], ['old?ns=prod', 'x'],
  ]) await agent.request('PUT', `/v1/appconfig/file/shop/${path}`, content);
  const page = await open(t, agent, '/ui/~test/dc1/appconfig/shop');
  await page.getByRole('link', { name: 'Compare namespaces' }).click();
  await page.getByLabel('Compare test with').selectOption('prod');
  for (const name of ['db.yml differs', 'old only in prod', 'same equal']) await page.getByRole('row', { name }).waitFor();
  await page.getByRole('link', { name: 'db.yml' }).click();
  await showsChanges(page, ['pool: 10'], ['pool: 20']);
  await page.getByRole('button', { name: 'Copy to prod…' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Save draft' }).click();
  assert.equal(await textIn(page.getByRole('textbox', { name: 'Content', exact: true })), 'pool: 20');
  assert.equal(await selector(page).inputValue(), 'prod');
  assert.equal(await (await agent.request('GET', '/v1/appconfig/file/shop/db.yml?ns=prod')).text(), 'pool: 10');
});

test('a node links to the other namespaces in which it has something', async (t) => {
  await agent.put('/v1/namespace', { Name: 'team' });
  await agent.put('/v1/agent/service/register?ns=team', { Name: 'cart' });
  const page = await open(t, agent, '/ui/dc1/nodes/s1');
  await page.getByRole('status').getByRole('link', { name: 'team' }).click();
  await page.getByRole('link', { name: 'cart' }).first().waitFor();
});
