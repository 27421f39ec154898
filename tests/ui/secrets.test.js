/** Whatever is made from a secret draft stays secret, and is marked so. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Site, closed, dialogOf, editorOf, press, shows, submit } from './steps.js';
import { eventually, retype, textIn } from './support.js';

/** @type {Site} */
let site;
const secrets = {};

before(async () => {
  site = await Site.start();
  secrets.publisher = await site.user('bob', 'appconfig_prefix "" { policy = "write" }');
  secrets.reader = await site.user('rex', 'appconfig_prefix "" { policy = "read" }');
});

async function plainFileWithSecretDraft(name) {
  await site.put(`appconfig/file/shop/${name}`, 'password=CHANGE_ME');
  await site.put(`appconfig/draft/shop/${name}?secret`, 'password=hunter2');
}

test('a secret draft stays secret through a grey rule and its promotion', async (t) => {
  await plainFileWithSecretDraft('db.txt');
  const page = await site.open(t, 'appconfig/shop/db.txt');
  await shows(page, 'secret draft');
  await shows(page, 'This content is secret');
  assert.ok(!(await page.content()).includes('hunter2'));
  await press(page, 'Show the content');
  await eventually('the draft', async () => await textIn(editorOf(page)) === 'password=hunter2');

  await page.getByRole('link', { name: 'Grey releases' }).click();
  await press(page, 'New grey rule');
  await shows(dialogOf(page), 'so the rule is too');
  await submit(page, { 'Percent-0': '100' });
  await closed(page);
  await shows(page, 'secret grey release');
  const reader = await site.open(t, 'appconfig/shop/db.txt?part=history&release=2', secrets.reader);
  await shows(reader, 'appconfig_secret:read');
  assert.ok(!(await reader.content()).includes('hunter2'));

  await press(page, 'Promote…');
  await shows(dialogOf(page), 'the file becomes secret too');
  await submit(page);
  await closed(page);
  assert.equal((await site.get('appconfig/file/shop/db.txt?meta')).Secret, true);
  await assert.rejects(site.text(`appconfig/file/shop/db.txt?token=${secrets.reader}`), /403/);
  assert.deepEqual((await site.get(`search?q=hunter2&token=${secrets.reader}`)).Files, []);
});

test('text that began as a secret draft stays secret when that draft is dropped', async (t) => {
  await plainFileWithSecretDraft('dropped.txt');
  const page = await site.open(t, 'appconfig/shop/dropped.txt');
  await press(page, 'Show the content');
  await eventually('the draft', async () => await textIn(editorOf(page)) === 'password=hunter2');
  await retype(editorOf(page), 'password=hunter2\nuser=a');
  await site.remove('appconfig/draft/shop/dropped.txt');
  await shows(page, 'Somebody has changed the draft');
  await press(page, 'Publish…', 'Save mine');
  await shows(dialogOf(page), 'the file becomes secret too');
  await submit(page);
  await closed(page);
  assert.equal((await site.get('appconfig/file/shop/dropped.txt?meta')).Secret, true);
});

test('a publisher is told which permission a secret needs', async (t) => {
  await plainFileWithSecretDraft('other.txt');
  const page = await site.open(t, 'appconfig/shop/other.txt', secrets.publisher);
  await shows(page, 'Seeing it needs appconfig_secret:read');
  await page.getByRole('button', { name: 'Drop draft…' }).waitFor();

  await page.goto(`${site.agent.url}/ui/dc1/appconfig/shop`);
  await press(page, 'New file');
  await dialogOf(page).locator('[name=secret]').check();
  await submit(page, { name: 'own.txt' });
  await shows(dialogOf(page), 'You could not open this file again');
  await assert.rejects(site.get('appconfig/file/shop/own.txt?meta'), /404/);
});
