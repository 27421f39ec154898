/** The manual in the web UI. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, open, signedIn } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';

let agent;

before(async () => {
  agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT } } });
});

/** Waits until a heading is at the top of the window. */
const isAtTop = (page, name) => eventually(`${name} is at the top`, async () => {
  const { y } = await page.locator('article').getByRole('heading', { name, exact: true }).boundingBox();
  return y > 0 && y < 150;
});

test('a visitor searches the manual, follows its links and sees its pictures', async (t) => {
  const page = await open(t, agent, '/ui/dc1/manual');
  const outside = [];
  page.on('request', (request) => request.url().startsWith(agent.url) || outside.push(request.url()));
  await page.getByRole('heading', { name: 'The Muster manual' }).waitFor();

  await page.getByRole('searchbox').fill('<img src=x> qqq');
  await page.getByText('No section fits these words').waitFor();
  await page.getByRole('searchbox').fill('leader election');
  await page.locator('.matches a').first().click();
  await isAtTop(page, 'Leader election');
  assert.match(page.url(), /\/manual\/using\/locks#leader-election$/);

  await page.locator('article a[href$="#sessions"]').first().click();
  await isAtTop(page, 'Sessions');

  await page.getByRole('link', { name: 'Contents' }).click();
  await page.getByRole('link', { name: 'Web UI', exact: true }).click();
  await eventually('the picture is loaded', () => page.locator('article img').first().evaluate((image) => image.naturalWidth > 0));
  assert.deepEqual(outside, []);
});

test('pages, findings and refusals link to their sections', async (t) => {
  const page = await open(t, agent, '/ui/dc1/intentions', signedIn(agent, ROOT));
  await page.getByRole('heading', { name: 'Intentions', exact: true }).waitFor();
  await page.getByRole('navigation').getByRole('link', { name: 'Manual' }).click();
  await isAtTop(page, 'Intentions');

  await page.goto(`${agent.url}/ui/`);
  await page.locator('.findings li', { hasText: 'runs with -dev' }).getByRole('link', { name: 'Manual' }).click();
  await isAtTop(page, 'Create a secure cluster');

  const visitor = await open(t, agent, '/ui/dc1/acls');
  await visitor.locator('.problem').getByRole('link', { name: 'Manual' }).click();
  await isAtTop(visitor, 'A request gets 403');
});

test('the manual works with an expired token, and its tables fit on a phone', async (t) => {
  const options = { ...signedIn(agent, '00000000-1111-2222-3333-444444444444'), viewport: { width: 375, height: 700 } };
  const page = await open(t, agent, '/ui/dc1/manual/reference/limits', options);
  await page.locator('article table').first().waitFor();
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));

  await page.goto(`${agent.url}/ui/dc1/manual/no/such-page`);
  await page.getByText('This does not exist').waitFor();
});
