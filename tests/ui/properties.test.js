/** Properties as a table, public files, labels, and picking the clients of a grey rule. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { ports: { apollo: 8080, nacos: 8848 } });
});

const put = (path, body) => agent.request('PUT', `/v1/appconfig/${path}`, body);
const button = (part, name) => part.getByRole('button', { name, exact: true });
const onPort = (port, path) => fetch(agent.url.replace(':8500', `:${port}`) + path);

/** Presses the button that submits the dialog, and waits until the dialog has closed. */
async function submit(page, name) {
  await button(page.getByRole('dialog'), name).press('Enter');
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

test('keys are changed by keyboard, and all other lines keep their bytes', async (t) => {
  const head = `# caf\xe9\r\n\r\n!old\nlist : a,\\\r\n    b\\u0021\r\n#${MARKUP}\r\n`;
  await put('file/shop/a.properties', Buffer.from(`${head}pool = 1\r\n# stays\r\ngone=1\r\nlast\t2\r\n`, 'latin1'));
  const page = await open(t, agent, '/ui/dc1/appconfig/shop/a.properties');
  await page.getByRole('link', { name: 'Table' }).press('Enter');
  await page.getByRole('row', { name: 'list a,b!' }).waitFor();
  await page.keyboard.press('/');
  for (const key of ['ArrowDown', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
  await page.getByRole('dialog', { name: 'Change pool' }).getByLabel('Value').fill('2 ');
  await page.keyboard.press('Enter');
  await page.getByRole('row', { name: `pool 2 ${MARKUP}` }).waitFor();
  await button(page, 'Delete gone').press('Enter');
  await submit(page, 'Delete');
  await button(page, 'Add a key').press('Enter');
  await page.getByRole('dialog').getByLabel('Key').fill('pool');
  await page.keyboard.press('Enter');
  await page.getByText('This key exists already').waitFor();
  await page.getByRole('dialog').getByLabel('Key').fill('<b> c');
  await page.getByRole('dialog').getByLabel('Value').fill(`中${MARKUP}`);
  await submit(page, 'OK');
  await page.getByRole('row', { name: `<b> c 中${MARKUP}` }).waitFor();
  await button(page, 'Publish…').press('Enter');
  await submit(page, 'Publish');
  const stored = Buffer.from(await (await agent.request('GET', '/v1/appconfig/file/shop/a.properties')).arrayBuffer());
  assert.equal(stored.toString('latin1'), `${head}pool=2 \r\n# stays\r\nlast\t2\r\n<b>\\ c=\\u4E2D${MARKUP}\r\n`);
  assert.equal(await page.locator('main img, main b').count(), 0);
});

test('a public file is created, and another app overrides one of its keys, in Chinese', async (t) => {
  const page = await open(t, agent, '/ui/dc1/appconfig/base', { locale: 'zh-CN' });
  const dialog = page.getByRole('dialog');
  await button(page, '新建文件').press('Enter');
  await dialog.getByLabel('名称').fill('common.properties');
  await dialog.getByLabel('公共').press('Space');
  await submit(page, '创建');
  await page.locator('.heading').getByText('公共').waitFor();
  await put('file/base/common.properties', 'log=info\npool=1\n');

  await page.goto(`${agent.url}/ui/dc1/appconfig/cart`);
  await button(page, '关联公共文件…').press('Enter');
  await submit(page, '创建');
  await page.getByRole('link', { name: 'base/common.properties' }).waitFor();
  await page.getByRole('link', { name: 'log', exact: true }).press('Enter');
  await dialog.getByLabel('值').fill('debug');
  await submit(page, '确定');
  await page.getByRole('row', { name: 'log debug' }).waitFor();
  await page.getByRole('row', { name: /pool 来自 base\s*1/ }).waitFor();
  await button(page, '发布…').press('Enter');
  await submit(page, '发布');
  assert.deepEqual(await (await onPort(8080, '/configfiles/json/cart/default/common')).json(), { log: 'debug', pool: '1' });
});

test('labels are set, select files, and are the tags of Nacos', async (t) => {
  for (const name of ['a.txt', 'b.txt']) await put(`file/pay/${name}`, 'text');
  const page = await open(t, agent, '/ui/dc1/appconfig/pay/a.txt');
  await button(page, 'More actions').press('Enter');
  await page.getByText('Description, labels and sharing…').press('Enter');
  await page.getByRole('dialog').getByLabel('Labels').fill(`db，${MARKUP}`);
  await submit(page, 'Save');
  await page.getByRole('link', { name: MARKUP }).press('Enter');
  await page.getByRole('link', { name: 'pay/a.txt' }).waitFor();
  await page.goto(`${agent.url}/ui/dc1/appconfig/pay`);
  await page.getByRole('combobox', { name: 'Label' }).selectOption('db');
  await eventually('only a.txt is listed', async () => String(await page.locator('.row-link').allTextContents()) === 'a.txt');
  assert.equal(await page.locator('main img').count(), 0);
  const { pageItems } = await (await onPort(8848, '/nacos/v1/cs/configs?search=blur&dataId=&group=&config_tags=db&pageNo=1&pageSize=9')).json();
  assert.deepEqual(pageItems.map(({ dataId }) => dataId), ['a.txt']);
});

test('a grey rule takes connected clients and full-width separators', async (t) => {
  await put('file/grey/a.txt', 'old');
  const stop = new AbortController();
  t.after(() => stop.abort());
  const headers = { 'X-Muster-Client': `id=${encodeURIComponent(MARKUP)};app=web` };
  const stream = await fetch(`${agent.url}/v1/appconfig/watch`, { method: 'POST', headers, body: '{"Apps": ["grey"]}', signal: stop.signal });
  const { Address } = await eventually('the client is known', async () => (await agent.get('/v1/appconfig/subscribers/grey/a.txt'))[0]);
  const page = await open(t, agent, '/ui/dc1/appconfig/grey/a.txt?part=grey');
  await button(page, 'New grey rule').press('Enter');
  await page.getByLabel('Addresses').fill('10.0.0.1，10。0。0。2；１０.0.0.3');
  await button(page, 'Pick connected clients…').press('Enter');
  await page.getByRole('checkbox', { name: `${Address} web ${MARKUP}` }).press('Space');
  await button(page, 'Use these').press('Enter');
  await page.getByRole('dialog', { name: 'Connected clients' }).waitFor({ state: 'detached' });
  await page.getByLabel('Apps').fill('web、cart');
  await button(page, 'Add other clients').press('Enter');
  await page.getByRole('group', { name: 'And also' }).getByLabel('Labels').fill('zone＝a｜b，canary=true');
  await submit(page, 'Start');
  await page.getByRole('link', { name: '1 of 1 connected client' }).waitFor();
  const [{ Match }] = await agent.get('/v1/appconfig/grey/grey/a.txt');
  assert.deepEqual(Match, [
    { Addresses: ['10.0.0.1', '10.0.0.2', '10.0.0.3', Address], Apps: ['web', 'cart'] }, { Labels: { canary: ['true'], zone: ['a', 'b'] } },
  ]);
  assert.ok(stream.ok);
});
