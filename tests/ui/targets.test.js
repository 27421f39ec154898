/** A button acts on an object that is on the screen, names it, and makes only changes that last. */

import assert from 'node:assert/strict';
import { readFileSync, readdirSync } from 'node:fs';
import { before, test } from 'node:test';

import { ROOT, Site, closed, dialogOf, press, refusedAt, shows, submit } from './steps.js';
import { Agent, eventually, inEachLanguage } from './support.js';

const testInEachLanguage = inEachLanguage('shell', 'services');

/** @type {Site} */
let site;

/** Registers an instance of Nacos that needs no heartbeats during the tests. */
async function register(serviceName, ip, enabled = true) {
  const metadata = 'preserved.heart.beat.timeout=3600000,preserved.ip.delete.timeout=3600000';
  const query = new URLSearchParams({ serviceName, ip, port: 80, enabled, metadata, accessToken: ROOT });
  const response = await fetch(`${site.agent.url.replace(':8500', ':8848')}/nacos/v1/ns/instance?${query}`, { method: 'POST' });
  return response.ok;
}

const inUse = async (name) => (await site.get(`health/service/${name}?passing`)).map(({ Service }) => Service.Address).sort();
const detailsOf = (page) => page.locator('.split-details');

before(async () => {
  site = await Site.start({ ports: { nacos: 8848 }, services: [{ name: 'filed', token: ROOT }] });
  await eventually('the adapter', () => register('first', '127.0.8.1'));
});

testInEachLanguage('maintenance after a search asks, and takes out the instance that was found', async (t, { language, locale, say }) => {
  const name = `pay-${language}`;
  const addresses = [1, 2, 3, 4, 5, 6, 7, 8].map((last) => `127.0.8.${last}`);
  for (const address of addresses) assert.ok(await register(name, address));
  const page = await site.open(t, `services/${name}`, ROOT, { locale });

  // Neither the first instance nor one that the user has chosen stays selected.
  await page.getByRole('link', { name: '127.0.8.2:80' }).click();
  await page.getByRole('searchbox').fill('127.0.8.8');
  await detailsOf(page).getByRole('heading', { name: '127.0.8.8:80' }).waitFor();
  await press(page, say('Start maintenance…'));
  await dialogOf(page).getByRole('heading', { name: '127.0.8.8:80' }).waitFor();
  await submit(page, { reason: 'new disk' });
  await shows(page.locator('.toast'), '127.0.8.8:80');
  await shows(detailsOf(page), 'new disk');
  assert.deepEqual(await inUse(name), addresses.slice(0, -1));

  await press(page, say('End maintenance…'));
  await dialogOf(page).getByRole('heading', { name: '127.0.8.8:80' }).waitFor();
  await submit(page);
  await closed(page);
  assert.deepEqual(await inUse(name), addresses);

  await page.getByRole('searchbox').fill('no such instance');
  await detailsOf(page).waitFor({ state: 'detached' });
});

test('the session that a search has found is the one that ends', async (t) => {
  for (const Name of ['alpha', 'beta']) {
    const { ID } = await site.put('session/create', { Name });
    await site.put(`kv/jobs/${Name}?acquire=${ID}`, '');
  }
  const page = await site.open(t, 'locks');
  await detailsOf(page).getByRole('heading', { name: 'jobs/alpha' }).waitFor();
  await page.getByRole('searchbox').fill('beta');
  await detailsOf(page).getByRole('heading', { name: 'jobs/beta' }).waitFor();
  await press(page, /End session/);
  await submit(page);
  await closed(page);
  assert.deepEqual((await site.get('session/list')).map(({ Name }) => Name), ['alpha']);
});

test('a client keeps its own switch, unless an operator overrules it until further notice', async (t) => {
  assert.ok(await register('cart', '127.0.8.9', false));
  const page = await site.open(t, 'services/cart');
  await shows(detailsOf(page), 'Its own client has taken this instance out');
  await press(page, 'More actions');
  assert.equal(await page.getByRole('button', { name: 'End maintenance' }).count(), 0);

  await press(page, 'Overrule the client…');
  await submit(page);
  await shows(detailsOf(page), 'An operator has set the status UP');
  assert.deepEqual(await inUse('cart'), ['127.0.8.9']);

  await press(page, 'More actions', 'Let the client decide…');
  await submit(page);
  await shows(detailsOf(page), 'Its own client has taken this instance out');
  assert.deepEqual(await inUse('cart'), []);

  // The end of a maintenance leaves the client's choice alone.
  const [{ Node, ServiceID }] = await site.get('catalog/instances/cart');
  await site.put('catalog/drain', { Node, ServiceID, Enable: true });
  await press(page, 'End maintenance…');
  await shows(dialogOf(page), 'It stays out until that client enables it');
  await submit(page);
  await closed(page);
  assert.equal((await site.get('catalog/instances/cart'))[0].Override?.Status, undefined);
});

test('an edit that would be undone is not offered, and the page says where to make it', async (t) => {
  const other = await Agent.start('n2', { acl: { enabled: true, default_policy: 'deny', tokens: { default: ROOT, agent: ROOT } } });
  await other.put('/v1/agent/service/register', { Name: 'far' });
  await site.put('catalog/register', { Node: 'copies', Address: '127.0.8.1', Service: { Service: 'copied', Meta: { 'muster-sync': 'eureka' } } });

  const page = await site.open(t, '/unused');
  for (const [name, place] of [['filed', 'In the configuration files of the agent s1'], ['far', 'At the agent n2'], ['copied', 'muster sync keeps this copy']]) {
    await page.goto(`${site.agent.url}/ui/dc1/services/${name}`);
    await shows(detailsOf(page), place);
    await press(page, 'More actions');
    assert.deepEqual(await detailsOf(page).locator('.menu-item').allTextContents(), ['Deregister…'], name);
  }
});

test('forms refuse what would have no effect, at its field', async (t) => {
  const page = await site.open(t, 'services');
  await press(page, 'Register service');
  await submit(page, { name: 'beating', check: 'TTL', ttl: '0' });
  await refusedAt(page, 'ttl', 'above 0');

  await page.goto(`${site.agent.url}/ui/dc1/acls/auth-methods`);
  await press(page, 'Create auth method');
  await submit(page, { name: 'ci', config: '{"JWKSURL": "https://127.0.0.1/keys", "Colour": "red"}' });
  await refusedAt(page, 'config', 'has no setting Colour');
  await submit(page, { config: '{}', lifetime: '1s' });
  await refusedAt(page, 'lifetime', 'at least');
});

test('users are not offered to delete themselves', async (t) => {
  await site.user('bob', '');
  const page = await site.open(t, 'acls/users', await site.user('ida', 'acl = "write"'));
  const offered = (name) => page.getByRole('row', { name }).locator('.menu-item').allTextContents();
  await eventually('only the other user can be deleted', async () => {
    assert.deepEqual([await offered('bob'), await offered('ida')], [['Edit…', 'Delete…'], ['Edit…']]);
    return true;
  });
});

test('no page has a message that is the same for all objects', () => {
  const root = new URL('../../agent/ui/js/pages/', import.meta.url);
  const files = readdirSync(root, { recursive: true }).filter((name) => name.endsWith('.js') && !/^(kv|appconfig)/.test(name));
  const fixed = files.flatMap((file) => readFileSync(new URL(file, root), 'utf8').match(/toast\(\w+\.\w+\)/g) ?? []);
  assert.deepEqual(fixed, ['toast(common.copied)']);
});
