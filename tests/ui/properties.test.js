/** Properties as a table, public files, labels, and picking the clients of a grey rule. */

import assert from 'node:assert/strict';
import { before } from 'node:test';

import { Agent, choose, eventually, inEachLanguage, open, retype } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

const testInEachLanguage = inEachLanguage('grey', 'appconfig');

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { ports: { apollo: 8080, nacos: 8848 } });
});

const put = (path, body) => agent.request('PUT', `/v1/appconfig/${path}`, body);
const button = (part, name) => part.getByRole('button', { name, exact: true });
const field = (part, name) => part.getByLabel(name, { exact: true });
const onPort = (port, path) => fetch(agent.url.replace(':8500', `:${port}`) + path);

/** Presses the button that submits the dialog, and waits until the dialog has closed. */
async function submit(page, name) {
  await button(page.getByRole('dialog'), name).press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

testInEachLanguage('keys are changed by keyboard, and all other lines keep their bytes', async (t, { language, locale, say }) => {
  const file = `shop-${language}/a.properties`;
  const head = `# caf\xe9\r\n\r\n!old\nlist : a,\\\r\n    b\\u0021\r\n#${MARKUP}\r\n`;
  await put(`file/${file}`, Buffer.from(`${head}pool = 1\r\n# stays\r\ngone=1\r\nlast\t2\r\n`, 'latin1'));
  const page = await open(t, agent, `/ui/dc1/appconfig/${file}`, { locale });
  const dialog = page.getByRole('dialog');
  await page.getByRole('link', { name: say('Table') }).press('Enter');
  await page.getByRole('row', { name: 'list a,b!' }).waitFor();
  await page.keyboard.press('/');
  for (const key of ['ArrowDown', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
  await retype(field(page.getByRole('dialog', { name: say('Change pool', 'pool') }), say('Value')), '2 ');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: `pool 2 ${say('changed')} ${MARKUP}` }).waitFor();
  await button(page, say('Delete gone', 'gone')).press('Enter');
  await submit(page, say('Delete'));
  await page.getByRole('row', { name: 'gone' }).waitFor({ state: 'detached' });
  await button(page, say('Add a key')).press('Enter');
  await retype(field(dialog, say('Key')), 'pool');
  await page.keyboard.press('Enter');
  await page.getByText(say('This key exists already')).waitFor();
  await retype(field(dialog, say('Key')), '<b> c');
  await retype(field(dialog, say('Value')), `中${MARKUP}`);
  await submit(page, say('OK'));
  await page.getByRole('row', { name: `<b> c 中${MARKUP}` }).waitFor();
  await button(page, say('Publish…')).press('Enter');
  await submit(page, say('Publish'));
  const stored = Buffer.from(await (await agent.request('GET', `/v1/appconfig/file/${file}`)).arrayBuffer());
  assert.equal(stored.toString('latin1'), `${head}pool = 2 \r\n# stays\r\nlast\t2\r\n<b>\\ c=\\u4E2D${MARKUP}\r\n`);
  assert.equal(await page.locator('main img, main b').count(), 0);
});

testInEachLanguage('a public file is created, and another app overrides one of its keys', async (t, { language, locale, say }) => {
  const name = `common-${language}`;
  const page = await open(t, agent, '/ui/dc1/appconfig/base', { locale });
  const dialog = page.getByRole('dialog');
  await button(page, say('New file')).press('Enter');
  await retype(field(dialog, say('Name')), `${name}.properties`);
  await dialog.getByLabel(say("Public: Apollo's clients of other apps get it too")).press('Space');
  await submit(page, say('Create'));
  await page.locator('.heading').getByText(say('public'), { exact: true }).waitFor();
  await put(`file/base/${name}.properties`, 'log=info\npool=1\n');

  await page.goto(`${agent.url}/ui/dc1/appconfig/cart`);
  await button(page, say('Link a public file…')).press('Enter');
  await choose(field(dialog, say('Public file')), `base/${name}.properties`);
  await submit(page, say('Create'));
  await page.getByRole('link', { name: `base/${name}.properties` }).waitFor();
  await page.getByRole('link', { name: 'log', exact: true }).press('Enter');
  await retype(field(dialog, say('Value')), 'debug');
  await submit(page, say('OK'));
  await page.getByRole('row', { name: 'log debug' }).waitFor();
  await page.getByRole('row', { name: new RegExp(`pool ${say('from base', 'base')}\\s*1`) }).waitFor();
  await button(page, say('Publish…')).press('Enter');
  await submit(page, say('Publish'));
  assert.deepEqual(await (await onPort(8080, `/configfiles/json/cart/default/${name}`)).json(), { log: 'debug', pool: '1' });
});

testInEachLanguage('labels are set, select files, and are the tags of Nacos', async (t, { language, locale, say }) => {
  const [app, label] = [`pay-${language}`, `db-${language}`];
  for (const name of ['a.txt', 'b.txt']) await put(`file/${app}/${name}`, 'text');
  const page = await open(t, agent, `/ui/dc1/appconfig/${app}/a.txt`, { locale });
  await button(page, say('More actions')).press('Enter');
  await button(page, say('Description, labels and sharing…')).press('Enter');
  await retype(field(page.getByRole('dialog'), say('Labels')), `${label}，${MARKUP}`);
  await submit(page, say('Save'));
  await page.getByRole('link', { name: MARKUP }).press('Enter');
  await page.getByRole('link', { name: `${app}/a.txt` }).waitFor();
  await page.goto(`${agent.url}/ui/dc1/appconfig/${app}`);
  await choose(page.getByRole('combobox', { name: say('Label') }), label);
  await page.waitForURL(`**/${app}?label=${label}`);
  await eventually('only a.txt is listed', async () => String(await page.locator('.row-link').allTextContents()) === 'a.txt');
  assert.equal(await page.locator('main img').count(), 0);
  const { pageItems } = await (await onPort(8848, `/nacos/v1/cs/configs?search=blur&dataId=&group=&config_tags=${label}&pageNo=1&pageSize=9`)).json();
  assert.deepEqual(pageItems.map(({ dataId }) => dataId), ['a.txt']);
});

testInEachLanguage('a grey rule takes connected clients and full-width separators', async (t, { language, locale, say }) => {
  const app = `grey-${language}`;
  await put(`file/${app}/a.txt`, 'old');
  const stop = new AbortController();
  t.after(() => stop.abort());
  const headers = { 'X-Muster-Client': `id=${encodeURIComponent(MARKUP)};app=web` };
  const stream = await fetch(`${agent.url}/v1/appconfig/watch`, { method: 'POST', headers, body: JSON.stringify({ Apps: [app] }), signal: stop.signal });
  const { Address } = await eventually('the client is known', async () => (await agent.get(`/v1/appconfig/subscribers/${app}/a.txt`))[0]);
  const page = await open(t, agent, `/ui/dc1/appconfig/${app}/a.txt?part=grey`, { locale });
  await button(page, say('New grey rule')).press('Enter');
  await retype(field(page, say('Addresses')), '10.0.0.1，10。0。0。2；１０.0.0.3');
  await button(page, say('Pick connected clients…')).press('Enter');
  await page.getByRole('checkbox', { name: `${Address} web ${MARKUP}` }).press('Space');
  await button(page, say('Use these')).press('Enter');
  await page.getByRole('dialog', { name: say('Connected clients') }).waitFor({ state: 'detached' });
  await retype(field(page, say('Apps')), 'web、cart');
  await button(page, say('Add other clients')).press('Enter');
  await retype(field(page.getByRole('group', { name: say('And also clients that match these') }), say('Labels')), 'zone＝a｜b，canary=true');
  await submit(page, say('Start'));
  await page.getByRole('link', { name: say('1 of 1 connected client', 1, 1) }).waitFor();
  const [{ Match }] = await agent.get(`/v1/appconfig/grey/${app}/a.txt`);
  assert.deepEqual(Match, [
    { Addresses: ['10.0.0.1', '10.0.0.2', '10.0.0.3', Address], Apps: ['web', 'cart'] }, { Labels: { canary: ['true'], zone: ['a', 'b'] } },
  ]);
  assert.ok(stream.ok);
});
