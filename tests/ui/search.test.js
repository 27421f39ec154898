/** The search over services and files, and the page "Connect an application". */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { ports: { nacos: 8850, apollo: 8085 } });
  await agent.put('/v1/namespace', { Name: 'dev' });
  for (const [Service, Address] of [['orders', '10.1.2.3'], [`stock ${MARKUP}`, '10.1.2.4']]) {
    await agent.put('/v1/catalog/register', { Node: 'far', Address: '10.9.9.9', Service: { Service, Address, Port: 80 } });
  }
  await agent.request('PUT', '/v1/appconfig/file/shop/db.yml', `${'# filler\n'.repeat(200)}url: 10.1.2.3 ${MARKUP}\n`);
  await agent.request('PUT', '/v1/appconfig/file/shop/dev.yml?ns=dev', 'url: 10.1.2.3');
});

test('the search opens from any page by keyboard, and leads to the matching line', async (t) => {
  const page = await open(t, agent, '/ui/dc1/nodes');
  await page.getByRole('heading', { name: 'Nodes' }).waitFor();
  await page.keyboard.press('Control+k');
  await page.locator('[data-section=search] input:focus').waitFor();
  await page.keyboard.insertText('10.1.2.');
  await page.getByRole('link', { name: `stock ${MARKUP}` }).waitFor();
  const line = page.getByRole('link', { name: `Line 201 url: 10.1.2.3 ${MARKUP}` });
  assert.equal(await line.locator('mark').textContent(), '10.1.2.');
  assert.equal(await page.locator('main img').count(), 0);
  await page.keyboard.press('ArrowDown');
  await page.keyboard.press('Tab');
  await page.keyboard.press('Enter');
  await page.getByRole('heading', { name: 'orders', level: 1 }).waitFor();
  await page.goBack();
  await line.press('Enter');
  await page.locator('.cm-activeLine', { hasText: 'url: 10.1.2.3' }).waitFor();
});

test('the search stays in its namespace, also in Chinese on a phone', async (t) => {
  const page = await open(t, agent, '/ui/~dev/dc1/appconfig', { ...PHONE, locale: 'zh-CN' });
  await page.getByRole('heading', { name: '配置中心' }).waitFor();
  await page.getByRole('link', { name: '全局搜索' }).click();
  await page.getByRole('searchbox', { name: '服务、地址' }).fill('10.1.2.3');
  await page.getByRole('link', { name: '第 1 行' }).waitFor();
  assert.deepEqual(await page.locator('.match-name').allTextContents(), ['shop/dev.yml']);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});

test('the lists of apps and services find files and addresses', async (t) => {
  const page = await open(t, agent, '/ui/dc1/appconfig');
  await page.getByRole('searchbox').fill('db.yml');
  await page.getByRole('link', { name: 'shop/db.yml' }).waitFor();
  await page.goto(`${agent.url}/ui/dc1/services`);
  await page.getByRole('searchbox').fill('10.1.2.3');
  await eventually('only orders is listed', async () => String(await page.locator('.row-link').allTextContents()) === 'orders');
});

test('settings for applications have the ports and the namespace', async (t) => {
  const host = new URL(agent.url).hostname;
  const page = await open(t, agent, '/ui/dc1/connect');
  await page.getByLabel('Name of the application').fill('cart');
  const apollo = page.getByRole('region', { name: 'Apollo' });
  await apollo.getByText('app.id=cart').waitFor();
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await apollo.getByRole('button', { name: 'Copy' }).press('Enter');
  await apollo.getByRole('button', { name: 'Copied' }).waitFor();
  const settings = `spring.application.name=cart\napp.id=cart\napollo.meta=http://${host}:8085\napollo.bootstrap.enabled=true\n`;
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), settings);
  await page.getByText('ports { eureka = 8761 }').waitFor();
  await page.getByLabel('Name of the application').fill(MARKUP);
  await page.getByText('Use letters, digits').waitFor();

  const chinese = await open(t, agent, '/ui/~dev/dc1/connect', { locale: 'zh-CN' });
  await chinese.getByText('apollo { listeners = [{ port = 8080, namespace = "dev" }] }').waitFor();
  await chinese.getByText('此客户端只能用于 default').waitFor();
  await chinese.getByRole('link', { name: 'Dubbo' }).press('Enter');
  await chinese.getByText(`dubbo.registry.address=nacos://${host}:8850?namespace=dev`).waitFor();
});
