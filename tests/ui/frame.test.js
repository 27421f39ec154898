/** The parts that all pages share: signing in, settings, and errors. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { fileURLToPath } from 'node:url';

import { Agent, eventually, open } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';

/** @type {Agent} */
let agent;
/** Secret of a token that may only read the service web. */
let reader;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  await agent.put('/v1/agent/service/register', { Name: 'web' });
  await agent.put('/v1/agent/service/register', { Name: 'db' });
  await agent.put('/v1/acl/policy', { Name: 'web-reader', Rules: 'service "web" { policy = "read" } node_prefix "" { policy = "read" }' });
  const answer = await agent.request('PUT', '/v1/acl/token', JSON.stringify({ Description: 'Reader', Policies: [{ Name: 'web-reader' }] }));
  reader = (await answer.json()).SecretID;
});

/** Signs in with the dialog. */
async function signIn(page, secret) {
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).click();
  await page.getByRole('button', { name: 'Use a token' }).click();
  await page.getByLabel('Secret ID').fill(secret);
  await page.getByRole('dialog').getByRole('button', { name: 'Sign in' }).click();
}

test('pages name the missing permission, and signing in shows their data', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByText('service:read').waitFor();
  await signIn(page, 'wrong');
  await page.getByText('There is no token with this secret ID').waitFor();
  await page.getByLabel('Secret ID').fill(reader);
  await page.getByRole('dialog').getByRole('button', { name: 'Sign in' }).click();
  await page.getByRole('link', { name: 'web' }).waitFor();
  assert.equal(await page.getByRole('link', { name: 'db' }).count(), 0);
  await page.getByText('does not have permission to see everything').waitFor();

  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByText('web-reader').waitFor();
  await page.keyboard.press('Escape');
  await page.getByRole('link', { name: 'web' }).click();
  await page.getByRole('heading', { name: 'web', level: 1 }).waitFor();
  await page.getByText('service:write').waitFor();

  await page.reload();
  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByRole('alert').getByText('service:read').waitFor();
  assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
});

/** Returns the scripts and styles that the page has loaded, sorted by name. */
async function loadedFiles(page) {
  const addresses = await page.evaluate(() => performance.getEntriesByType('resource').map(({ name }) => name));
  const names = addresses.filter((address) => /\.(?:js|css)$/.test(address))
    .map((address) => address.replace(/^.*\/ui\/(?:@\w+\/)?/, ''));
  return [...new Set(names)].sort();
}

test('the start page loads three files, and another page one more', async (t) => {
  const page = await open(t, agent, '/ui/');
  await page.getByRole('heading', { level: 1 }).waitFor();
  const files = ['css/all.css', 'js/main.js', 'js/pages/overview.js'];
  await eventually('three files are loaded', async () => (await loadedFiles(page)).join() === files.join());
  // A visitor who may read nothing gets the form to sign in.
  await page.getByRole('dialog').getByLabel('User name').press('Escape');
  await page.getByRole('navigation').getByRole('link', { name: 'Services' }).click();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  files.push('js/pages/services.js');
  await eventually('four files are loaded', async () => (await loadedFiles(page)).join() === files.join());
});

test('an empty frame is visible while the scripts load', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await page.getByText('service:read').waitFor();
  let release = () => {};
  const released = new Promise((resolve) => {
    release = resolve;
  });
  await page.route('**/js/main.js', async (route) => {
    await released;
    await route.continue();
  });
  await page.reload({ waitUntil: 'commit' });
  await page.getByRole('status', { name: 'Loading' }).waitFor();
  assert.equal((await page.getByRole('banner').innerText()).trim(), 'Muster');
  release();
  await page.getByText('service:read').waitFor();
  assert.equal(await page.getByRole('banner').count(), 1);
});

test('an agent can serve the files of a folder, without joining them', async (t) => {
  const other = await Agent.start('c1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
    ui_config: { dir: fileURLToPath(new URL('../../agent/ui', import.meta.url)) },
  });
  const page = await open(t, other, '/ui/dc1/services');
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  await eventually('a file of the folder', async () => (await loadedFiles(page)).includes('js/dom.js'));
});

test('the language and the appearance can be chosen, and are kept', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services', { locale: 'zh-CN' });
  await page.getByRole('heading', { name: '服务' }).waitFor();
  await page.getByRole('button', { name: '设置' }).click();
  await page.getByRole('button', { name: 'English' }).click();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  await page.getByRole('button', { name: 'Settings' }).click();
  await page.getByRole('button', { name: 'Dark' }).click();
  await page.reload();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  assert.equal(await page.evaluate(() => getComputedStyle(document.documentElement).colorScheme), 'dark');
});

test('an unknown address and a lost connection are explained', async (t) => {
  const page = await open(t, agent, '/unused');
  // A late answer about the visitor's permissions must not open the form to sign in.
  const hasMoved = page.waitForURL('**/overview');
  await page.route('**/v1/internal/acl/authorize*', (route) => hasMoved.then(() => route.fallback()));
  await page.goto(`${agent.url}/ui/dc1/nothing`);
  await page.getByText('There is no such page').waitFor();
  await page.getByRole('link', { name: 'start page' }).click();
  await page.getByText('service:read').waitFor();
  await page.getByRole('navigation').getByRole('link', { name: 'Services' }).click();
  await signIn(page, ROOT);
  await page.getByRole('link', { name: 'db' }).waitFor();
  await page.context().setOffline(true);
  await page.getByText('The agent cannot be reached').waitFor();
  await page.getByRole('link', { name: 'db' }).waitFor();
  await page.context().setOffline(false);
  await page.getByText('The agent cannot be reached').waitFor({ state: 'detached' });
});

test('a page that loads late leaves the focus where the user has put it', async (t) => {
  const page = await open(t, agent, '/ui/dc1/nothing');
  await page.locator('main:focus').waitFor();
  const link = (name) => page.getByRole('navigation').getByRole('link', { name });
  const hasMovedOn = link('Nodes').and(page.locator(':focus')).waitFor();
  await page.route('**/*.js', (route) => hasMovedOn.then(() => route.fallback()));

  await link('Namespaces').press('Enter');
  await link('Nodes').focus();
  await page.getByRole('heading', { name: 'Namespaces' }).waitFor();
  assert.equal(await link('Nodes').and(page.locator(':focus')).count(), 1);
});
