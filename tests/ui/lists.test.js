/** Long lists stay usable, and no list pretends to be complete or empty. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { ROOT, Site, dialogOf, press, shows } from './steps.js';
import { PHONE, eventually } from './support.js';

const LAPTOP = { viewport: { width: 1280, height: 720 } };
const IPV6 = '2001:db8:85a3:1234:5678:8a2e:3701:7334';
const NODE = 'ip-10-128-34-211.eu-central-1.compute.internal';

/** @type {Site} */
let site;

/** Registers instances on one node, with transactions of the largest size. */
async function registerAll(Node, services) {
  await site.put('catalog/register', { Node, Address: '127.0.168.254' });
  for (let start = 0; start < services.length; start += 64) {
    await site.put('txn', services.slice(start, start + 64).map((Service) => ({ Service: { Verb: 'set', Node, Service } })));
  }
}

before(async () => {
  site = await Site.start();
  await eventually('the history', () => site.get('catalog/history'));
  await registerAll('many', Array.from({ length: 2_000 }, (_, i) => ({ ID: `s${i}`, Service: `s${i}`, Address: '127.9.9.9', Port: i + 1 })));
  const instances = Array.from({ length: 300 }, (_, i) => ({ ID: `web-${i}`, Service: 'web', Address: `127.100.${168 + (i >> 7)}.${100 + (i % 128)}`, Port: 20_880 }));
  await registerAll(NODE, [{ ID: 'a-six', Service: 'web', Address: IPV6, Port: 20_880 }, ...instances]);
});

const isInWindow = (locator) => locator.evaluate((element) => {
  const { top } = element.getBoundingClientRect();
  return top > 0 && top < innerHeight;
});

test('a search by address says when it stops, and continues in the service', async (t) => {
  const page = await site.open(t, 'services');
  await page.getByRole('searchbox').fill('127.9.9.9');
  await shows(page, 'stops after 1,000 services');

  await page.getByRole('searchbox').fill('127.100.169.141');
  await page.getByRole('link', { name: 'web', exact: true }).click();
  await page.locator('.split-details').getByRole('heading', { name: 'web-169' }).waitFor();
  assert.equal(await page.locator('.row').count(), 1);
});

test('each part of a large service is a few keys away', async (t) => {
  const page = await site.open(t, 'services/web', ROOT, LAPTOP);
  await page.getByRole('button', { name: 'Start maintenance' }).waitFor();
  await page.getByRole('searchbox').press('ArrowDown');
  for (const key of ['End', 'Enter']) await page.keyboard.press(key);
  await page.locator('.split-details').getByRole('heading', { name: 'web-299' }).waitFor();
  for (const key of ['PageUp', 'Tab', 'Enter']) await page.keyboard.press(key);
  await dialogOf(page).getByRole('heading', { name: 'Start maintenance: web-299' }).waitFor();
  await press(page, 'Cancel');

  const history = page.getByRole('region', { name: 'History' });
  await press(page.getByRole('navigation', { name: 'Go to' }), 'History');
  assert.ok(await isInWindow(history));
  await press(history, /^Show more/, /^Show more/);
  await eventually('all events', async () => await history.getByRole('listitem').count() === 301);
});

test('a phone shows the details of an instance from the end of the list', async (t) => {
  const page = await site.open(t, 'services/web', ROOT, PHONE);
  await page.getByRole('link', { name: 'a-six' }).press('End');
  await page.getByRole('link', { name: 'web-299' }).click();
  await eventually('its heading is in the window', () => isInWindow(page.getByRole('heading', { name: 'web-299' })));
});

/** Runs in the page. Returns the texts in rows that look like addresses, and whether each is cut. */
function addressesInRows() {
  const found = [];
  const texts = document.createTreeWalker(document.querySelector('.table-body'), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const { data, parentElement } = texts.currentNode;
    if (!/^(127\.|\[2001)/.test(data)) continue;

    const range = document.createRange();
    range.selectNodeContents(texts.currentNode);
    const text = range.getBoundingClientRect();
    const cell = parentElement.closest('[role=cell]').getBoundingClientRect();
    const row = parentElement.closest('[role=row]').getBoundingClientRect();
    found.push({ data, isCut: text.right > cell.right + 1 || text.bottom > row.bottom + 1 });
  }
  return found;
}

test('no address is cut', async (t) => {
  for (const options of [LAPTOP, PHONE]) {
    const page = await site.open(t, '/unused', ROOT, options);
    for (const path of ['services/web', `nodes/${NODE}`, 'nodes']) {
      await page.goto(`${site.agent.url}/ui/dc1/${path}`);
      await page.locator('.row').first().waitFor();
      const addresses = await page.evaluate(addressesInRows);
      assert.ok(addresses.length > 0, path);
      assert.deepEqual(addresses.filter(({ isCut }) => isCut), [], path);
    }
  }
});

test('a forbidden list is not an empty one, and names the permission that is missing', async (t) => {
  const needs = (part) => part.getByText('This needs').first().locator('code').allTextContents();
  const cases = [
    ['service "web" { policy = "write" }', [
      ['services', ['node:read']], ['services/web', ['node:read']], ['services/web/traffic', ['node:read']], ['overview', ['node:read']],
      ['nodes/many', ['node:read', 'many']], ['search?q=web', ['node:read', 'appconfig:read']],
    ]],
    ['service "web" { policy = "read" } node_prefix "" { policy = "read" }', [['services/s1', ['service:read', 's1']], ['nodes/many', ['service:read']]]],
  ];
  for (const [i, [rules, pages]] of cases.entries()) {
    const page = await site.open(t, '/unused', await site.user(`user-${i}`, rules));
    for (const [path, wanted] of pages) {
      await page.goto(`${site.agent.url}/ui/dc1/${path}`);
      await shows(page, 'This needs');
      assert.deepEqual(await needs(page), wanted, path);
    }

    await page.goto(`${site.agent.url}/ui/dc1/services/s1`);
    await shows(page.getByRole('region', { name: 'History' }), 'This needs service:read for s1');
  }
});

test('a user without any permission is told whom to ask', async (t) => {
  const page = await site.open(t, 'overview', await site.user('new', ''));
  await shows(page, 'Ask an administrator of this cluster');
});

test('the manual returns to where the reader was, and follows a link again', async (t) => {
  const page = await site.open(t, 'manual/using/locks');
  const link = page.locator('article p a[href$="#fencing-tokens"]').first();
  const heading = page.getByRole('heading', { name: 'Fencing tokens' });
  const position = () => page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => resolve(scrollY))));
  for (let click = 0; click < 2; click += 1) {
    await page.evaluate(() => scrollTo(0, 0));
    await link.evaluate((element) => element.click());
    await eventually('the section is shown', () => isInWindow(heading));
  }

  await page.evaluate(() => scrollBy(0, -200));
  const left = await position();
  await page.getByRole('navigation').getByRole('link', { name: 'Nodes' }).click();
  await page.getByRole('heading', { name: 'Nodes', level: 1 }).waitFor();
  await page.goBack();
  await heading.waitFor();
  await eventually('the earlier position', async () => await position() === left);
});
