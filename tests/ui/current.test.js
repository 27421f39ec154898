/** Pages follow changes, and what the user copies, proposes or deletes is what the page has shown. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { ROOT, Site, closed, dialogOf, editorOf, press, shows, submit } from './steps.js';
import { eventually, retype, showsChanges } from './support.js';

const SHOP_IN_GBK = Buffer.from([0xc9, 0xcc, 0xb5, 0xea]);

/** @type {Site} */
let site;

before(async () => {
  site = await Site.start();
  await site.put('namespace', { Name: 'prod' });
});

test('a comparison follows both files, and copies only what it has shown', async (t) => {
  const file = 'appconfig/file/shop/db.properties';
  await site.put(file, 'pool=200\n');
  await site.put(`${file}?ns=prod`, 'pool=10\n');
  const page = await site.open(t, 'appconfig/~compare?app=shop&with=prod&file=/db.properties');
  await press(page, 'Copy keys…');
  await dialogOf(page).getByLabel('pool').check();
  await site.put(file, 'pool=20\n');
  await submit(page);
  await shows(dialogOf(page), 'This has changed since it was shown');
  await press(page, 'Cancel');
  await showsChanges(page, ['pool=10'], ['pool=20']);

  await press(page, 'Copy to prod…');
  await site.put(`${file}?ns=prod`, 'pool=11\n');
  await showsChanges(page, ['pool=11'], ['pool=20']);
  await submit(page);
  await shows(dialogOf(page), 'This has changed since it was shown');
  await press(page, 'Cancel', 'Copy to prod…');
  await submit(page);
  await closed(page);
  assert.equal(await site.text('appconfig/draft/shop/db.properties?ns=prod'), 'pool=20\n');
  assert.equal((await site.get('appconfig/draft/shop/db.properties?ns=prod&meta')).Base, 2);
});

test('a copy says that its target becomes secret', async (t) => {
  await site.put('appconfig/file/vault/a.txt?secret', 'hidden');
  await site.put('appconfig/file/vault/a.txt?ns=prod', 'open');
  const page = await site.open(t, 'appconfig/~compare?app=vault&with=prod&file=/a.txt');
  await press(page, 'Show the content', 'Copy to prod…');
  await shows(dialogOf(page), 'the file becomes secret too');
});

test('a renewed proposal shows that it undoes a rollback, and its review shows its mistakes', async (t) => {
  await site.put('appconfig/file/pay/a.json', '{"rate": 1}');
  await site.put('appconfig/file/pay/a.json', '{"rate": 2}');
  await site.put('appconfig/policy/pay', { Approvals: 1 });
  await site.put('appconfig/draft/pay/a.json', '{"rate": 2,');
  await site.put('appconfig/rollback/pay/a.json?to=1&override=outage');
  const page = await site.open(t, 'appconfig/pay/a.json');
  await press(page, 'Request approval…');
  await shows(dialogOf(page), 'Release 3 was published after this version was begun');
  await showsChanges(dialogOf(page), ['{"rate": 1}'], ['{"rate": 2,']);
  await submit(page);
  await closed(page);

  await page.getByRole('link', { name: 'Show the review' }).click();
  await page.locator('.entries .notice', { hasText: 'Line 1' }).waitFor();
});

test('a tag is not applied to other files than those that its dialog has named', async (t) => {
  await site.put('appconfig/file/tagged/a.txt', 'a');
  await site.put('appconfig/file/tagged/b.txt', 'a');
  await site.put('appconfig/tag/tagged/v1');
  await site.put('appconfig/file/tagged/a.txt', 'b');
  const page = await site.open(t, 'appconfig/tagged?part=tags');
  await press(page, 'Apply…');
  await shows(page, '1 file will change');
  await site.put('appconfig/file/tagged/b.txt', 'hotfix');
  await submit(page);
  await shows(page, '2 files will change');
  assert.equal(await site.text('appconfig/file/tagged/b.txt'), 'hotfix');
  await submit(page);
  await shows(page, '2 files were changed');
});

test('an old result of the search opens the line that it has shown', async (t) => {
  const lines = 'db-7 first\ndb-7 second\ndb-7 third\n';
  await site.put('appconfig/file/shop/moved.txt', lines);
  const page = await site.open(t, 'search?q=db-7');
  const address = await page.getByRole('link', { name: 'Line 2' }).getAttribute('href');
  await site.put('appconfig/file/shop/moved.txt', `new\n${lines}`);
  await page.goto(site.agent.url + address);
  await page.locator('.cm-activeLine', { hasText: 'db-7 second' }).waitFor();

  await site.put('appconfig/file/shop/moved.txt', 'nothing');
  await shows(page, 'no longer has the text');
});

test('the search and the table read GBK, and the table does not change it', async (t) => {
  await site.put('appconfig/file/shop/gbk.properties', Buffer.concat([Buffer.from('title='), SHOP_IN_GBK]));
  const page = await site.open(t, 'appconfig/shop/gbk.properties?view=table');
  await shows(page, '商店');
  assert.equal(await page.getByRole('button', { name: /Add a key|Delete title/ }).count(), 0);

  await page.goto(`${site.agent.url}/ui/dc1/search?q=商店`);
  await page.getByRole('link', { name: 'title=商店' }).waitFor();
});

test('the dialogs of bound files and keys name the twin that they delete', async (t) => {
  await site.put('appconfig/policy/bound', { Prefix: 'config/bound/' });
  await site.put('appconfig/file/bound/a.txt', 'a');
  const page = await site.open(t, 'appconfig/bound/a.txt');
  await press(page, 'More actions', 'Delete…');
  await shows(dialogOf(page), 'also the key config/bound/a.txt');

  await page.goto(`${site.agent.url}/ui/dc1/kv/config/?key=config/bound/a.txt`);
  for (const action of ['Rename…', 'Delete…']) {
    await press(page, /More actions for/, action);
    await shows(dialogOf(page), 'also the configuration file bound/a.txt');
    await press(page, 'Cancel');
  }
  await press(page, 'More actions', /^Delete folder/);
  await shows(dialogOf(page), 'also configuration files of bound');
});

test('promoting a rule ends the draft that has its content, and no other', async (t) => {
  for (const [name, draft, note] of [['same', 'b', 'it ends too'], ['other', 'c', 'It stays']]) {
    await site.put(`appconfig/file/shop/${name}.txt`, 'a');
    await site.put(`appconfig/grey/shop/${name}.txt`, { Match: [{ Percent: 5 }], Content: 'b' });
    await site.put(`appconfig/draft/shop/${name}.txt`, draft);
    const page = await site.open(t, `appconfig/shop/${name}.txt?part=grey`);
    await press(page, 'Promote…');
    await shows(dialogOf(page), note);
    await submit(page);
    await shows(page, 'is published');
  }
  await eventually('the end of the draft', async () => (await site.get('appconfig/file/shop/same.txt?meta')).Draft === 0);
  assert.equal(await site.text('appconfig/draft/shop/other.txt'), 'c');
});

test('an error about a size is in Chinese', async (t) => {
  await site.put('appconfig/file/shop/long.txt', 'a');
  const page = await site.open(t, 'appconfig/shop/long.txt', ROOT, { locale: 'zh-CN' });
  await retype(editorOf(page, '内容'), 'b');
  await press(page, '发布…');
  await submit(page, { comment: '长'.repeat(2_000) });
  await shows(dialogOf(page), '内容有 6000 字节');
});
