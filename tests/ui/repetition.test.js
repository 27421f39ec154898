/** A write that the user repeats after its answer was lost has its effect once, and the page says what has happened. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Site, closed, dialogOf, editorOf, fill, loseAnswer, press, shows, submit } from './steps.js';
import { eventually, retype } from './support.js';

const ALREADY = 'Your earlier attempt had worked';

/** @type {Site} */
let site;

before(async () => {
  site = await Site.start();
  for (const name of ['grey', 'gone', 'saved', 'published', 'quick']) await site.put(`appconfig/file/shop/${name}.txt`, 'a');
  for (const key of ['old', 'tree/a', 'tree/b']) await site.put(`kv/${key}`, 'v');
  await site.put('namespace', { Name: 'doomed' });
});

const count = async (path, isWanted) => (await site.get(path)).filter(isWanted).length;

/** `effects` counts how often the write has taken effect. */
const FORMS = [
  {
    what: 'starting a grey rule', path: 'appconfig/shop/grey.txt?part=grey', buttons: [/New grey/], typed: { 'Percent-0': '5' }, write: 'appconfig/grey',
    effects: async () => (await site.get('appconfig/file/shop/grey.txt?meta')).Rules.length,
  },
  {
    what: 'creating a file', path: 'appconfig/shop', buttons: ['New file'], typed: { name: 'new.txt' }, write: 'appconfig/draft',
    effects: async () => (await site.get('appconfig/file/shop/new.txt?meta')).Draft,
  },
  {
    what: 'deleting a file', path: 'appconfig/shop/gone.txt', buttons: ['More actions', 'Delete…'], write: 'appconfig/file',
    effects: () => count('appconfig/history/shop/gone.txt', ({ Kind }) => Kind === 'delete'),
  },
  {
    what: 'creating a token', path: 'acls/tokens', buttons: ['Create token'], typed: { description: 'lost' }, write: 'acl/token',
    effects: () => count('acl/tokens', ({ Description }) => Description === 'lost'),
  },
  {
    what: 'creating a query', path: 'queries', buttons: ['Create query'], typed: { name: 'near', service: 'web' }, write: 'query',
    effects: () => count('query', ({ Name }) => Name === 'near'),
  },
  {
    what: 'creating an intention', path: 'intentions', buttons: ['Create intention'], typed: { source: 'a', destination: 'b' }, write: 'connect/intentions',
    effects: () => count('connect/intentions', ({ SourceName }) => SourceName === 'a'),
  },
  {
    what: 'registering a service', path: 'services', buttons: ['Register service'], typed: { name: 'web', port: '80' }, write: 'agent/service',
    effects: async () => Object.keys(await site.get('agent/services')).length,
  },
  {
    what: 'renaming a key', path: 'kv/?key=old', buttons: [/More actions for/, 'Rename…'], typed: { name: 'new' }, write: 'txn',
    effects: () => count('kv/?keys', (key) => key === 'new'),
  },
  {
    what: 'deleting a folder', path: 'kv/tree/', buttons: ['More actions', /^Delete/], typed: { typed: 'tree/' }, write: 'txn', undoes: true,
    effects: async () => (await site.get('undo')).Events.filter(({ Prefix }) => Prefix === 'tree/').length,
  },
  {
    what: 'deleting a namespace', path: 'namespaces', buttons: [/doomed/, 'Delete…'], typed: { typed: 'doomed' }, write: 'namespace/', undoes: true,
    effects: async () => (await site.get('undo')).Events.filter(({ Namespace }) => Namespace === 'doomed').length,
  },
];

for (const { what, path, buttons, typed, write, undoes, effects } of FORMS) {
  test(`${what} has its effect once`, async (t) => {
    const page = await site.open(t, path);
    await press(page.getByRole('main'), ...buttons);
    await loseAnswer(page, write, () => submit(page, typed));

    await submit(page);
    await shows(page, ALREADY);
    await closed(page);
    if (undoes) await page.locator('.toast').getByRole('button', { name: 'Undo' }).waitFor();
    assert.equal(await effects(), 1);
  });
}

test('an event is received once', async (t) => {
  const page = await site.open(t, 'events');
  await press(page, 'Send event');
  await loseAnswer(page, 'event/fire', () => submit(page, { name: 'deploy' }));
  await submit(page);
  await closed(page);

  await site.put('event/fire/last', '');
  await eventually('the last event', () => count('event/list', ({ Name }) => Name === 'last'));
  assert.equal(await count('event/list', ({ Name }) => Name === 'deploy'), 1);
});

test('an edit is no conflict with itself, also after further changes', async (t) => {
  const { ID } = await site.put('acl/role', { Name: 'ops' });
  const page = await site.open(t, `acls/roles/${ID}`);
  await press(page, 'Edit');
  await loseAnswer(page, 'acl/role', () => submit(page, { description: 'first' }));
  await submit(page, { description: 'second' });
  await closed(page);
  assert.equal((await site.get(`acl/role/${ID}`)).Description, 'second');
});

test('a draft is no conflict with itself, also after further changes', async (t) => {
  const page = await site.open(t, 'appconfig/shop/saved.txt');
  await retype(editorOf(page), 'first');
  await loseAnswer(page, 'appconfig/draft', async () => {
    await press(page, 'Save draft');
    await shows(page, 'It is not known whether this has worked');
    // Afterwards, the page would find the draft by itself.
    await retype(editorOf(page), 'second');
  });
  await press(page, 'Save draft');
  await shows(page, 'The draft is saved');
  assert.equal(await site.text('appconfig/draft/shop/saved.txt'), 'second');
});

test('a repeated publication names its release', async (t) => {
  const page = await site.open(t, 'appconfig/shop/published.txt');
  await retype(editorOf(page), 'b');
  await press(page, 'Publish…');
  await loseAnswer(page, 'appconfig/file', () => submit(page));
  await submit(page);
  await shows(page, 'Release 2 is published');
  assert.equal((await site.get('appconfig/file/shop/published.txt?meta')).Release, 2);
});

test('a write whose answer alone is lost needs no repetition, and one that never arrived is sent again', async (t) => {
  const page = await site.open(t, 'appconfig/shop/quick.txt?part=grey');
  await press(page, /New grey/);
  await fill(page, { 'Percent-0': '5' });
  await page.route('**/v1/appconfig/grey/**', (route) => route.abort(), { times: 1 });
  await submit(page);
  await shows(dialogOf(page), 'It is not known whether this has worked');

  await page.route('**/v1/appconfig/grey/**', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await submit(page);
  await closed(page);
  assert.equal((await site.get('appconfig/file/shop/quick.txt?meta')).Rules.length, 1);
});
