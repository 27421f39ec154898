/** Two people edit one configuration file, and nobody's text is lost. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { merged } from '../../agent/ui/js/code/merge.js';
import { Site, closed, dialogOf, editorOf, fill, press, shows, submit } from './steps.js';
import { eventually, retype, showsChanges, textIn } from './support.js';

/** @type {Site} */
let site;
const secrets = {};

before(async () => {
  site = await Site.start();
  for (const name of ['bob', 'cat']) secrets[name] = await site.user(name, 'appconfig_prefix "" { policy = "write" }');
});

const contains = (page, text) => eventually(`the editor has ${text}`, async () => await textIn(editorOf(page)) === text);

test('changes of different lines are merged, and those of one line are not', () => {
  assert.equal(merged('a\nb\nc', 'A\nb\nc', 'a\nb\nC\nd'), 'A\nb\nC\nd');
  assert.equal(merged('a\nb\nc', 'b\nc', 'b\nC'), 'b\nC');
  assert.equal(merged('a\nb', 'a\nB', 'a\nβ'), undefined);
  assert.equal(merged('a', 'a\nb', 'a\nc'), undefined);
});

test('a conflict names the other editor, who learns that his draft was replaced', async (t) => {
  await site.put('appconfig/file/shop/two.txt', 'a\nb\nc');
  const bob = await site.open(t, 'appconfig/shop/two.txt', secrets.bob);
  const cat = await site.open(t, 'appconfig/shop/two.txt', secrets.cat);
  await retype(editorOf(cat), 'a\nb\ncat');
  await retype(editorOf(bob), 'bob\nb\nc');
  await press(bob, 'Save draft');
  await shows(bob, 'The draft is saved');
  await press(cat, 'Save draft');
  await shows(dialogOf(cat), 'bob has saved the draft');
  await press(cat, 'Save mine');

  await shows(bob, 'cat has replaced the draft that you saved');
  await contains(bob, 'a\nb\ncat');
  // Undo ends at the text that has come from somebody else.
  await editorOf(bob).pressSequentially('x');
  for (let step = 0; step < 3; step += 1) await bob.keyboard.press('Control+z');
  await contains(bob, 'a\nb\ncat');
  await press(bob, 'Bring back mine…');
  await showsChanges(dialogOf(bob), ['a', 'cat'], ['bob', 'c']);
  await press(bob, 'Edit only mine');
  await contains(bob, 'bob\nb\nc');

  await site.remove('appconfig/draft/shop/two.txt');
  await shows(cat, 'The draft that you saved is gone');
});

test('a conflict offers the text with both changes', async (t) => {
  await site.put('appconfig/file/shop/both.txt', 'a\nb\nc');
  const page = await site.open(t, 'appconfig/shop/both.txt', secrets.cat);
  await retype(editorOf(page), 'a\nb\ncat');
  await site.put('appconfig/draft/shop/both.txt', 'root\nb\nc');
  await press(page, 'Save draft', 'Edit with both changes', 'Save draft');
  await eventually('both changes', async () => await site.text('appconfig/draft/shop/both.txt') === 'root\nb\ncat');
});

for (const [what, replace] of Object.entries({
  replaced: (name) => site.put(`appconfig/draft/shop/${name}`, 'a\nb\nroot\nd\ne'),
  dropped: (name) => site.remove(`appconfig/draft/shop/${name}`),
})) {
  test(`both changes include those of the user's saved draft, which was ${what}`, async (t) => {
    await site.put(`appconfig/file/shop/${what}.txt`, 'a\nb\nc\nd\ne');
    const page = await site.open(t, `appconfig/shop/${what}.txt`, secrets.cat);
    await retype(editorOf(page), 'saved\nb\nc\nd\ne');
    await press(page, 'Save draft');
    await shows(page, 'The draft is saved');
    await retype(editorOf(page), 'saved\nb\nc\nd\ntyped');
    await replace(`${what}.txt`);
    await press(page, 'Save draft', 'Edit with both changes');
    await contains(page, `saved\nb\n${what === 'replaced' ? 'root' : 'c'}\nd\ntyped`);
  });
}

test('an author whose change was merged is not told that it is lost', async (t) => {
  await site.put('appconfig/file/shop/kept.txt', 'a\nb\nc');
  const page = await site.open(t, 'appconfig/shop/kept.txt', secrets.bob);
  await retype(editorOf(page), 'bob\nb\nc');
  await press(page, 'Save draft');
  await shows(page, 'The draft is saved');
  await eventually('the focus near the disabled button', () => page.evaluate(() => document.activeElement.matches('.editor')));
  await site.put('appconfig/draft/shop/kept.txt', 'bob\nb\nroot');
  await contains(page, 'bob\nb\nroot');
  assert.equal(await page.getByText('has replaced the draft').count(), 0);
});

test('after a refusal, the button keeps the focus, and every way to close the dialog asks first', async (t) => {
  await site.put('appconfig/file/shop/refused.json', '{}');
  const page = await site.open(t, 'appconfig/shop/refused.json?part=grey', secrets.cat);
  await press(page, /New grey/);
  await retype(editorOf(page, 'Content for these clients'), '{');
  await submit(page, { 'Percent-0': '5' });
  await shows(page, 'Nothing was changed');
  assert.equal(await page.evaluate(() => document.activeElement.type), 'submit');

  const escapeWithoutFocus = () => page.evaluate(() => document.activeElement.blur()).then(() => page.keyboard.press('Escape'));
  for (const close of [() => page.keyboard.press('Escape'), escapeWithoutFocus, () => press(dialogOf(page), 'Close')]) {
    await close();
    await shows(page, 'Discard what you have typed?');
    await page.keyboard.press('Escape');
    await page.getByText('Discard what you have typed?').waitFor({ state: 'detached' });
  }
  assert.equal(await textIn(editorOf(page, 'Content for these clients')), '{');
});

test('the focus stays on the page when its button is deleted with its object', async (t) => {
  await site.put('appconfig/tag/shop/v1');
  const page = await site.open(t, 'appconfig/shop?part=tags', secrets.cat);
  await press(page, 'Delete…', 'Delete');
  await shows(page, 'No tags yet');
  assert.ok(await page.evaluate(() => document.activeElement.closest('main') !== null));
});

test('typed text stays when the draft of a new file is dropped', async (t) => {
  await site.put('appconfig/draft/shop/new.txt', 'begun');
  const page = await site.open(t, 'appconfig/shop/new.txt', secrets.bob);
  await retype(editorOf(page), 'typed');
  await site.remove('appconfig/draft/shop/new.txt');
  await shows(page, 'Somebody has dropped the draft');
  await press(page, 'Save draft');
  await eventually('the draft', async () => await site.text('appconfig/draft/shop/new.txt') === 'typed');
});

test('a grey rule that has ended is not started again, and Escape asks first', async (t) => {
  await site.put('appconfig/file/shop/grey.txt', 'a');
  await site.put('appconfig/grey/shop/grey.txt?rule=r', { Match: [{ Percent: 5 }], Content: 'b', Comment: 'old' });
  const page = await site.open(t, 'appconfig/shop/grey.txt?part=grey', secrets.cat);
  const rules = async () => (await site.get('appconfig/file/shop/grey.txt?meta')).Rules;
  await press(page, 'Change…');
  await submit(page, { comment: '' });
  await closed(page);
  assert.equal((await rules())[0].Comment.trim(), '');

  await press(page, 'Change…');
  await retype(editorOf(page, 'Content for these clients'), 'bad');
  await fill(page, { comment: 'typed' });
  await page.keyboard.press('Escape');
  await shows(page, 'Discard what you have typed?');
  await press(dialogOf(page), 'Cancel');
  await site.remove('appconfig/grey/shop/grey.txt?rule=r');
  await submit(page);
  await shows(page, 'Somebody has deleted this in the meantime');
  assert.equal(await textIn(editorOf(page, 'Content for these clients')), 'bad');
  assert.deepEqual(await rules(), []);
});

test('a hit of the search opens its line in the release, whatever the draft has', async (t) => {
  await site.put('appconfig/file/shop/big.txt', `${'filler\n'.repeat(449)}db-9\n`);
  await site.put('appconfig/draft/shop/big.txt', `${'filler\n'.repeat(509)}db-9\n`);
  const page = await site.open(t, 'search?q=db-9');
  await page.getByRole('link', { name: 'Line 450' }).click();
  await page.locator('.cm-activeLine', { hasText: 'db-9' }).waitFor();
  await shows(page, 'found this line in release 1');
});

test('a hit of the search opens its line in a release that is newer than the one last shown, also in GBK', async (t) => {
  await site.put('appconfig/file/shop/moved.txt', 'short');
  const page = await site.open(t, 'appconfig/shop/moved.txt');
  await contains(page, 'short');
  await page.getByRole('banner').getByRole('link', { name: 'Search' }).click();
  const shopInGbk = Buffer.from([0xc9, 0xcc, 0xb5, 0xea]);
  await site.put('appconfig/file/shop/moved.txt', Buffer.concat([Buffer.from(`${'filler\n'.repeat(300)}db-7 `), shopInGbk]));
  await page.getByRole('searchbox', { name: 'Service, address, file' }).fill('db-7');
  await page.getByRole('link', { name: 'Line 301' }).click();
  await page.locator('.cm-activeLine', { hasText: 'db-7 商店' }).waitFor();
});

test('files in Latin-1 and GBK are compared before they are approved', async (t) => {
  const files = { latin: [[0xe9], [0xe8], 'k=é', 'k=è'], gbk: [[0xc9, 0xcc, 0xb5, 0xea], [0xc9, 0xcc, 0xc6, 0xb7], 'k=商店', 'k=商品'] };
  for (const [app, [old, changed, removed, added]] of Object.entries(files)) {
    const content = (bytes) => Buffer.from([...Buffer.from('k='), ...bytes, 10]);
    await site.put(`appconfig/file/${app}/a.properties`, content(old));
    await site.put(`appconfig/policy/${app}`, { Approvals: 1 });
    await site.put(`appconfig/draft/${app}/a.properties`, content(changed));
    const page = await site.open(t, `appconfig/${app}/a.properties`, secrets.bob);
    await page.getByRole('link', { name: 'Show the review' }).click();
    await showsChanges(page, [removed], [added]);
  }
});
