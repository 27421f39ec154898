/** The search over services and files, and the page "Connect an application". */

import assert from 'node:assert/strict';
import { before } from 'node:test';

import { Agent, PHONE, eventually, inEachLanguage, open, retype } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

const testInEachLanguage = inEachLanguage('shell', 'search', 'connect');

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', { ports: { http: 8510, nacos: 8850, apollo: 8085 } });
  await agent.put('/v1/namespace', { Name: 'dev' });
  for (const [Service, Address] of [['orders', '10.1.2.3'], [`stock ${MARKUP}`, '10.1.2.4']]) {
    await agent.put('/v1/catalog/register', { Node: 'far', Address: '10.9.9.9', Service: { Service, Address, Port: 80 } });
  }
  await agent.request('PUT', '/v1/appconfig/file/shop/db.yml', `${'# filler\n'.repeat(200)}url: 10.1.2.3 ${MARKUP}\n`);
  await agent.request('PUT', '/v1/appconfig/file/shop/dev.yml?ns=dev', 'url: 10.1.2.3');
});

testInEachLanguage('the search opens from any page by keyboard, and leads to the matching line', async (t, { locale, say }) => {
  const page = await open(t, agent, '/ui/dc1/nodes', { locale });
  await page.getByRole('heading', { name: say('Nodes'), level: 1 }).waitFor();
  await page.keyboard.press('Control+k');
  await page.locator('[data-section=search] input:focus').waitFor();
  await page.keyboard.insertText('10.1.2.');
  await page.getByRole('link', { name: `stock ${MARKUP}` }).waitFor();
  const line = page.getByRole('link', { name: `${say('Line 201', 201)} url: 10.1.2.3 ${MARKUP}` });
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

testInEachLanguage('the search stays in its namespace, also on a phone', async (t, { locale, say }) => {
  const page = await open(t, agent, '/ui/~dev/dc1/appconfig', { ...PHONE, locale });
  await page.getByRole('heading', { name: say('Configuration'), level: 1 }).waitFor();
  await page.getByRole('link', { name: say('Search') }).press('Enter');
  await retype(page.getByRole('searchbox', { name: say('Service, address, file or text in a file') }), '10.1.2.3');
  await page.getByRole('link', { name: say('Line 1', 1) }).waitFor();
  assert.deepEqual(await page.locator('.match-name').allTextContents(), ['shop/dev.yml']);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});

testInEachLanguage('the lists of apps and services find files and addresses', async (t, { locale }) => {
  const page = await open(t, agent, '/ui/dc1/appconfig', { locale });
  await retype(page.getByRole('searchbox'), 'db.yml');
  await page.getByRole('link', { name: 'shop/db.yml' }).waitFor();
  await page.goto(`${agent.url}/ui/dc1/services`);
  await retype(page.getByRole('searchbox'), '10.1.2.3');
  await eventually('only orders is listed', async () => String(await page.locator('.row-link').allTextContents()) === 'orders');
});

testInEachLanguage('settings for applications have the ports and the namespace', async (t, { language, locale, say }) => {
  const host = new URL(agent.url).hostname;
  // Both runs use the same clipboard.
  const app = `cart-${language}`;
  const page = await open(t, agent, '/ui/dc1/connect', { locale });
  await retype(page.getByLabel(say('Name of the application')), app);
  const apollo = page.getByRole('region', { name: 'Apollo' });
  await apollo.getByText(`app.id=${app}`).waitFor();
  await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);
  await apollo.getByRole('button', { name: say('Copy') }).press('Enter');
  await apollo.getByRole('button', { name: say('Copied') }).waitFor();
  const settings = `spring.application.name=${app}\napp.id=${app}\napollo.meta=http://${host}:8085\napollo.bootstrap.enabled=true\n`;
  assert.equal(await page.evaluate(() => navigator.clipboard.readText()), settings);
  await page.getByText('ports { eureka = 8761 }').waitFor();
  for (const [name, setting] of [
    ['Dubbo', `dubbo.registry.address=nacos://${host}:8850`],
    ['Go', `config.Address = "http://${host}:8510"`],
    ['Python', `host="${host}", port=8510,`],
    ['Spring Boot', `spring.cloud.nacos.server-addr=${host}:8850`],
  ]) {
    await page.getByRole('link', { name, exact: true }).press('Enter');
    await page.getByText(setting).waitFor();
  }
  await page.getByRole('link', { name: 'Python', exact: true }).press('Enter');
  await page.getByText('pip install py-consul').waitFor();
  await page.getByText(say('The instance is critical until your application listens at that address and port.')).waitFor();
  await page.getByText(`tcp("${host}", 9000, "10s") client.agent.service.register("${app}", address="${host}"`).waitFor();
  await retype(page.getByLabel(say('Name of the application')), MARKUP);
  await page.getByText(say('Use letters, digits and _ - .')).waitFor();

  await page.goto(`${agent.url}/ui/~dev/dc1/connect`);
  await page.getByText('apollo { listeners = [{ port = 8080, namespace = "dev" }] }').waitFor();
  await page.getByText(say('Without access control, this client works only in the namespace default.')).waitFor();
  await page.getByRole('link', { name: 'Dubbo' }).press('Enter');
  await page.getByText(`dubbo.registry.address=nacos://${host}:8850?namespace=dev`).waitFor();
});
