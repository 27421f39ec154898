/** The pages about keys and values. */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open, retype, showsChanges, textIn } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  await put('app/db/host', '10.0.0.7');
  await put('app/db/port', '5432');
  await put('app/motd', 'hello');
});

/** Writes a key with a transaction, because a URL cannot contain all names. */
async function put(Key, value, more = {}) {
  const Value = Buffer.from(value).toString('base64');
  await agent.put('/v1/txn', [{ KV: { Verb: 'set', Key, Value, ...more } }]);
}

/** Returns a key as it is stored; `undefined` if there is none. */
async function stored(Key) {
  const response = await agent.request('PUT', '/v1/txn', JSON.stringify([{ KV: { Verb: 'get-or-empty', Key } }]));
  const [{ KV }] = (await response.json()).Results;
  return KV.ModifyIndex > 0 ? { ...KV, text: Buffer.from(KV.Value ?? '', 'base64').toString() } : undefined;
}

/** Returns the address that shows a key next to its folder. */
function address(folder, key) {
  return `/ui/dc1/kv/${folder}?key=${encodeURIComponent(key)}`;
}

/** Returns the element that shows the value of the selected key. */
function shown(page) {
  return page.getByRole('region', { name: 'Value', exact: true });
}

/** Opens the editor of the selected key, and returns its text field. */
async function edit(page) {
  await page.getByRole('button', { name: 'Edit', exact: true }).click();
  return page.getByRole('textbox', { name: 'Value' });
}

/** Delays the answers when the page reads single keys, until the returned function is called. */
async function delayReads(page) {
  let end;
  const isOver = new Promise((resolve) => (end = resolve));
  await page.route('**/v1/txn*', async (route) => {
    if (route.request().postData().includes('get-or-empty')) await isOver;
    await route.fallback();
  });
  return end;
}

/** Opens the comparison before saving, and returns its dialog. */
async function review(page) {
  await page.getByRole('button', { name: 'Save…' }).click();
  return page.getByRole('dialog');
}

test('folders open in their place with the keyboard, and stay open', async (t) => {
  const page = await open(t, agent, '/ui/');
  await page.getByRole('link', { name: 'Key/value' }).click();
  await page.getByRole('link', { name: 'app/' }).focus();
  await page.keyboard.press('ArrowRight');
  await page.getByRole('link', { name: 'db/' }).waitFor();
  await page.getByText('hello').waitFor();
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('ArrowRight');
  await page.getByRole('link', { name: 'host' }).click();
  await shown(page).getByText('10.0.0.7').waitFor();
  await page.getByRole('link', { name: 'db/' }).click();
  await page.getByRole('heading', { name: 'db/', level: 1 }).waitFor();
  await page.getByRole('link', { name: 'port' }).waitFor();
  await page.goBack();
  await shown(page).getByText('10.0.0.7').waitFor();
  await page.getByRole('link', { name: 'app/' }).press('ArrowLeft');
  await page.getByRole('link', { name: 'db/' }).waitFor({ state: 'detached' });
});

test('addresses of Consul show the same folder, key, and form', async (t) => {
  const page = await open(t, agent, '/ui/dc1/kv/app/db/port/edit');
  await shown(page).getByText('5432').waitFor();
  await page.getByRole('link', { name: 'host' }).click();
  await shown(page).getByText('10.0.0.7').waitFor();
  await page.goto(`${agent.url}/ui/dc1/kv/app/create`);
  await page.getByText('In app/').waitFor();
});

test('changes appear by themselves', async (t) => {
  await put('live/a', 'first');
  const page = await open(t, agent, address('live/', 'live/a'));
  const value = shown(page);
  await value.getByText('first').waitFor();
  await put('live/a', 'second');
  await value.getByText('second').waitFor();
  await page.getByRole('button', { name: 'Show changes' }).click();
  await showsChanges(page, ['first'], ['second']);
  await put('live/b', '');
  await page.getByRole('link', { name: 'b' }).waitFor();
  await agent.request('DELETE', '/v1/kv/live/?recurse');
  await page.getByText('This key does not exist').waitFor();
  await page.getByText('This folder is empty').waitFor();
});

test('a value is edited with its mistakes shown, and keeps its flags and its lock', async (t) => {
  const { ID } = await (await agent.request('PUT', '/v1/session/create', JSON.stringify({ Name: 'worker-7' }))).json();
  const flags = '18446744073709551615';
  await agent.request('PUT', `/v1/kv/edit/config.json?acquire=${ID}&flags=${flags}`, '{"a": 1}');
  const page = await open(t, agent, address('edit/', 'edit/config.json'));
  await page.getByText('Locked by worker-7 on node s1').waitFor();
  const text = await edit(page);
  await retype(text, '{\n  "a": one\n}');
  await page.getByRole('button', { name: 'Line 2, column 8' }).click();
  assert.equal(await text.evaluate((field) => String(field.getRootNode().getSelection())), 'one');
  assert.equal(await text.locator('.cm-lintRange-error').textContent(), 'one');
  await page.keyboard.press('Control+s');
  const dialog = page.getByRole('dialog');
  await dialog.getByText('You can save it anyway').waitFor();
  await dialog.getByRole('button', { name: 'Continue editing' }).click();
  await retype(text, '{\n  "a": 2\n}');
  await page.getByText('No mistakes found').waitFor();
  await review(page);
  await showsChanges(dialog, ['{"a": 1}'], ['{', '  "a": 2', '}']);
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.getByText('edit/config.json is saved').waitFor();
  await shown(page).getByText('"a": 2').waitFor();
  assert.equal(await page.getByText('changed while you were looking').count(), 0);
  const { text: saved, Session } = await stored('edit/config.json');
  assert.deepEqual([saved, Session], ['{\n  "a": 2\n}', ID]);
  assert.ok((await (await agent.request('GET', '/v1/kv/edit/config.json')).text()).includes(flags));
});

test('a change by somebody else is shown before it is overwritten', async (t) => {
  await put('conflict', 'port: 1\n');
  const page = await open(t, agent, address('', 'conflict'));
  await retype(await edit(page), 'port: 2\n');
  const dialog = await review(page);
  await dialog.getByRole('button', { name: 'Save' }).waitFor();
  await put('conflict', 'port: 3\n');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await dialog.getByText('Somebody has changed this key').waitFor();
  assert.equal((await stored('conflict')).text, 'port: 3\n');
  await dialog.getByText('What has changed since you began').click();
  await showsChanges(dialog, ['port: 1', 'port: 3'], ['port: 3', 'port: 2']);
  await dialog.getByRole('button', { name: 'Save mine' }).click();
  await eventually('my version is stored', async () => (await stored('conflict')).text === 'port: 2\n');

  await retype(await edit(page), 'port: 4\n');
  await agent.request('DELETE', '/v1/kv/conflict');
  await page.getByText('Somebody has deleted this key').waitFor();
  await (await review(page)).getByText('Saving creates it again').waitFor();
  await dialog.getByRole('button', { name: 'Save mine' }).click();
  await eventually('it exists again', async () => (await stored('conflict'))?.text === 'port: 4\n');
});

test('after saving, the old value is not shown or edited again', async (t) => {
  await put('late', 'old');
  const page = await open(t, agent, address('', 'late'));
  await retype(await edit(page), 'new');
  const dialog = await review(page);
  const endDelay = await delayReads(page);
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.locator('.is-editable').waitFor({ state: 'detached' });
  assert.equal(await shown(page).count(), 0);
  assert.equal(await page.getByRole('button', { name: 'Edit', exact: true }).count(), 0);
  endDelay();
  assert.equal(await textIn(await edit(page)), 'new');
});

test('a draft stays while the user looks at other pages', async (t) => {
  const page = await open(t, agent, address('app/', 'app/motd'));
  await retype(await edit(page), 'good morning');
  await page.getByRole('link', { name: 'Services' }).click();
  await page.getByRole('heading', { name: 'Services' }).waitFor();
  await page.getByRole('link', { name: 'Key/value' }).click();
  const endDelay = await delayReads(page);
  await page.goBack();
  await page.goBack();
  assert.equal(await textIn(page.getByRole('textbox', { name: 'Value' })), 'good morning');
  endDelay();
  await page.getByRole('button', { name: 'Cancel' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Discard' }).click();
  await shown(page).getByText('hello').waitFor();
});

test('saving a key keeps the draft of another one', async (t) => {
  await put('drafts/first', '1');
  await put('drafts/second', '1');
  const page = await open(t, agent, address('drafts/', 'drafts/first'));
  await retype(await edit(page), 'draft');
  await page.getByRole('link', { name: 'second' }).click();
  await retype(await edit(page), '2');
  const dialog = await review(page);
  await dialog.getByRole('button', { name: 'Save' }).waitFor();
  await page.goBack();
  const text = page.locator('.is-editable');
  await eventually('the first draft is shown', async () => await textIn(text) === 'draft');
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.getByText('drafts/second is saved').waitFor();
  assert.equal((await stored('drafts/second')).text, '2');
  assert.equal(await textIn(text), 'draft');
});

test('a new key does not replace one that exists', async (t) => {
  await put('create/old', 'old value');
  const page = await open(t, agent, '/ui/dc1/kv/create/');
  await page.getByRole('button', { name: 'New key' }).click();
  await page.getByRole('button', { name: 'Save…' }).click();
  await page.getByText('Required').waitFor();
  await page.getByLabel('Name').fill('old');
  await retype(page.getByRole('textbox', { name: 'Value' }), 'new value');
  const dialog = await review(page);
  await dialog.getByRole('button', { name: 'Save' }).click();
  await page.getByText('This name exists already').waitFor();
  assert.equal((await stored('create/old')).text, 'old value');
  await page.getByLabel('Name').fill('sub/');
  await page.getByRole('button', { name: 'Save…' }).click();
  await page.getByText('A name that ends with a slash is a folder').waitFor();
  await page.getByLabel('Name').fill('sub/new');
  await (await review(page)).getByRole('button', { name: 'Save' }).click();
  await shown(page).getByText('new value').waitFor();
  assert.equal((await stored('create/sub/new')).text, 'new value');
});

test('bytes are shown, downloaded and replaced with a file, and line breaks are kept', async (t) => {
  const bytes = Buffer.from([0, 1, 0xff, 0x4d, 0x55]);
  await put('files/tool.bin', bytes);
  await put('files/dos.txt', 'one\r\ntwo\r\n');
  const page = await open(t, agent, address('files/', 'files/tool.bin'));
  await page.getByText('00 01 ff 4d 55').waitFor();
  assert.equal(await page.getByRole('button', { name: 'Edit', exact: true }).count(), 0);
  await page.getByRole('button', { name: 'More actions for this key' }).click();
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: 'Download' }).click()]);
  assert.equal(download.suggestedFilename(), 'tool.bin');
  assert.deepEqual(await readFile(await download.path()), bytes);

  const [chooser] = await Promise.all([page.waitForEvent('filechooser'), page.getByRole('button', { name: 'Replace with a file' }).click()]);
  await chooser.setFiles({ name: 'other.bin', mimeType: '', buffer: Buffer.from([0xfe, 0xfd]) });
  await (await review(page)).getByText('from 5 bytes to 2 bytes').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await eventually('the file is stored', async () => (await stored('files/tool.bin')).Value === '/v0=');

  await page.getByRole('link', { name: 'dos.txt' }).click();
  await retype(await edit(page), 'one\n2\n');
  await (await review(page)).getByRole('button', { name: 'Save' }).click();
  await eventually('it is saved', async () => (await stored('files/dos.txt')).text === 'one\r\n2\r\n');
});

test('keys are renamed and deleted', async (t) => {
  await put('move/a', 'x', { Flags: 7 });
  await put('move/b', 'y');
  const page = await open(t, agent, address('move/', 'move/a'));
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'More actions for this key' }).click();
  await page.getByRole('button', { name: 'Rename…' }).click();
  await dialog.getByLabel('New name').fill('move/b');
  await dialog.getByRole('button', { name: 'Rename' }).click();
  await dialog.getByText('This name exists already').waitFor();
  await dialog.getByLabel('New name').fill('moved/c');
  await dialog.getByRole('button', { name: 'Rename' }).click();
  await page.getByRole('heading', { name: 'moved/', level: 1 }).waitFor();
  const moved = await stored('moved/c');
  assert.deepEqual([await stored('move/a'), moved.text, moved.Flags], [undefined, 'x', 7]);

  await page.getByRole('button', { name: 'More actions for this key' }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.getByText('moved/c is deleted').waitFor();
  assert.equal(await stored('moved/c'), undefined);
});

test('folders are created, renamed and deleted', async (t) => {
  for (let i = 0; i < 70; i += 1) await put(`tree/in/${i}`, String(i));
  const page = await open(t, agent, '/ui/dc1/kv/tree/in/');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'More actions', exact: true }).click();
  await page.getByRole('button', { name: 'New folder' }).click();
  await dialog.getByLabel('Name').fill('empty');
  await dialog.getByRole('button', { name: 'Create' }).click();
  await page.getByText('This folder is empty').waitFor();
  await page.getByRole('link', { name: 'in', exact: true }).click();

  await page.getByRole('button', { name: 'More actions', exact: true }).click();
  await page.getByRole('button', { name: 'Rename or move folder' }).click();
  await dialog.getByLabel('New name').fill('tree/out');
  await dialog.getByRole('button', { name: 'Rename' }).click();
  await page.getByRole('heading', { name: 'out/', level: 1 }).waitFor();
  assert.equal((await agent.get('/v1/kv/tree/?keys')).filter((key) => key.startsWith('tree/out/')).length, 71);
  assert.equal((await stored('tree/out/69')).text, '69');

  await page.getByRole('button', { name: 'More actions', exact: true }).click();
  await page.getByRole('button', { name: 'Delete folder' }).click();
  await dialog.getByText('71 keys will be deleted').waitFor();
  await put('tree/out/late', '');
  await dialog.getByLabel('Type').fill('tree/out/');
  await dialog.getByRole('button', { name: 'Delete 71 keys' }).click();
  await dialog.getByText('1 key was added in the meantime').waitFor();
  assert.equal((await stored('tree/out/69')).text, '69');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.getByText('tree/out/ is deleted').waitFor();
  assert.deepEqual(await agent.get('/v1/kv/?keys').then((keys) => keys.filter((key) => key.startsWith('tree/'))), []);
});

test('names and values may contain any characters', async (t) => {
  const names = ['100% ?&#+', 'odd//two', 'odd/../up', '..', '.', '/first', 'line\nbreak', '中文/键', '\u202eevil', `key ${MARKUP}`];
  for (const name of names) await put(name, `value ${MARKUP}`);
  for (const name of names) {
    const page = await open(t, agent, `/ui/dc1/kv?q=${encodeURIComponent(name.replaceAll(/[\n\u202e]/g, ' '))}&key=${encodeURIComponent(name)}`);
    await shown(page).getByText(`value ${MARKUP}`).waitFor();
    assert.equal(await page.locator('img').count(), 0);
    await retype(await edit(page), `saved ${MARKUP}`);
    const dialog = await review(page);
    await dialog.locator('.cm-merge-b').getByText('saved').waitFor();
    assert.equal(await page.locator('img').count(), 0);
    await dialog.getByRole('button', { name: 'Save' }).click();
    await eventually(`${name} is saved`, async () => (await stored(name)).text === `saved ${MARKUP}`);
    assert.notEqual(await page.title(), '1');
    await page.context().close();
  }
  const page = await open(t, agent, '/ui/dc1/kv');
  await page.getByRole('link', { name: 'odd/', exact: true }).click();
  await page.getByRole('link', { name: '/', exact: true }).click();
  await page.getByRole('link', { name: 'two' }).waitFor();
  await page.reload();
  await page.getByRole('link', { name: 'two' }).click();
  await shown(page).waitFor();
  await page.getByRole('link', { name: 'Key/value' }).first().click();
  await page.getByRole('link', { name: '/', exact: true }).click();
  await page.getByRole('link', { name: 'first' }).click();
  await shown(page).waitFor();
});

test('a name that is not UTF-8 is explained', async (t) => {
  await agent.request('PUT', '/v1/kv/bytes/%FFz', 'x');
  const page = await open(t, agent, '/ui/dc1/kv/bytes/');
  await page.getByRole('main').getByRole('link', { name: 'z' }).click();
  await page.getByText('A browser cannot read this key').waitFor();
});

test('a search in 100,000 keys is fast', async (t) => {
  const keys = Array.from({ length: 100_000 }, (_, i) => `many/team-${i % 100}/setting-${i}`);
  const page = await open(t, agent, '/unused');
  await page.route('**/v1/kv/?*', (route) => (route.request().url().includes('separator')
    ? route.fallback()
    : route.fulfill({ json: keys, headers: { 'X-Consul-Index': '9' } })));
  await page.goto(`${agent.url}/ui/dc1/kv`);
  await page.getByRole('link', { name: 'app/' }).waitFor();
  await page.keyboard.press('/');
  await page.keyboard.type('team-7/ 4207');
  await page.getByText('10 of 100,000 keys').waitFor();
  await page.getByRole('searchbox').fill('setting');
  await page.getByText('100,000 of 100,000 keys').waitFor();
  assert.ok(await page.locator('.row').count() < 100);
  // The fastest of several searches counts, because other programs may interrupt the browser.
  const duration = await page.evaluate(async () => {
    const field = document.querySelector('[type=search]');
    let fastest = Infinity;
    for (const text of ['setting-99996', 'setting-99997', 'setting-99998', 'setting-99999']) {
      const start = performance.now();
      field.value = text;
      field.dispatchEvent(new Event('input', { bubbles: true }));
      await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
      fastest = Math.min(fastest, performance.now() - start);
    }
    return fastest;
  });
  assert.ok(duration < 2_000, `${duration} ms`);
  await page.getByText('1 of 100,000 keys').waitFor();
});

test('a large value is shown, edited and renamed', async (t) => {
  const lines = Array.from({ length: 12_000 }, (_, i) => `setting-${i}: "a value of some length"`);
  await put('large', lines.join('\n').slice(0, 380_000));
  const page = await open(t, agent, address('', 'large'));
  await shown(page).getByText('setting-0:').waitFor();
  const text = await edit(page);
  await text.press('Control+End');
  await page.keyboard.insertText('\nlast: 1');
  await (await review(page)).locator('.cm-merge-b').getByText('last: 1').waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Save' }).click();
  await eventually('it is saved', async () => (await stored('large')).text.endsWith('\nlast: 1'));
  await shown(page).getByText('last: 1').waitFor({ state: 'attached' });
  await page.getByRole('button', { name: 'More actions for this key' }).click();
  await page.getByRole('button', { name: 'Rename…' }).click();
  await page.getByLabel('New name').fill('larger');
  await page.getByRole('dialog').getByRole('button', { name: 'Rename' }).click();
  // The page selects the key after it was renamed. Unlike the message about it, this stays.
  await page.getByRole('heading', { name: 'larger', exact: true }).waitFor();
  assert.equal(await stored('large'), undefined);
  assert.ok((await stored('larger')).text.endsWith('\nlast: 1'));
});

test('a lost connection leaves the text in its field', async (t) => {
  const page = await open(t, agent, address('app/', 'app/motd'));
  const text = await edit(page);
  await retype(text, 'offline');
  await page.context().setOffline(true);
  const dialog = await review(page);
  await dialog.getByRole('button', { name: 'Save' }).click();
  await dialog.getByText('The agent cannot be reached').waitFor();
  await page.context().setOffline(false);
  await dialog.getByRole('button', { name: 'Save' }).click();
  await eventually('it is saved', async () => (await stored('app/motd')).text === 'offline');
});

test('a version that was saved without an answer is not a change by somebody else', async (t) => {
  await put('answer', 'old');
  const page = await open(t, agent, address('', 'answer'));
  await retype(await edit(page), 'new');
  const dialog = await review(page);
  let isLost = false;
  await page.route('**/v1/txn*', async (route) => {
    const body = route.request().postData();
    if (isLost || !body.includes('"cas"')) return route.fallback();
    isLost = true;
    await agent.request('PUT', '/v1/txn', body);
    return route.abort();
  });
  await dialog.getByRole('button', { name: 'Save' }).click();
  await dialog.waitFor({ state: 'detached' });
  await shown(page).getByText('new').waitFor();
});

test('a phone shows the folder, then the key', async (t) => {
  const page = await open(t, agent, '/ui/dc1/kv/app/db/', { ...PHONE, locale: 'zh-CN' });
  await page.getByRole('link', { name: 'host' }).click();
  await page.getByRole('region', { name: '值', exact: true }).getByText('10.0.0.7').waitFor();
  await page.getByRole('link', { name: 'port' }).waitFor({ state: 'hidden' });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  await page.getByRole('button', { name: '编辑' }).click();
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  await page.getByRole('button', { name: '取消' }).click();
  await page.getByRole('link', { name: '全部键' }).click();
  await page.getByRole('link', { name: 'port' }).waitFor();
});
