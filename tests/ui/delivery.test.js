/** Which clients have a release, the marks of changed keys, the reason of a failed check, and tags in a row. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { after, before } from 'node:test';

import { Agent, eventually, inEachLanguage, open } from './support.js';

const LONG_KEY = 'spring.cloud.nacos.discovery.metadata.preserved.register.source';

const testInEachLanguage = inEachLanguage('appconfig', 'overview');

/** @type {Agent} */
let agent;
const folder = mkdtempSync(`${tmpdir()}/muster-delivery-`);
after(() => rmSync(folder, { recursive: true, force: true }));

before(async () => {
  const template = ['en', 'zh'].map((language) => ({
    contents: `{{ appconfig "edge-${language}/a.txt" }}`,
    destination: `${folder}/${language}.txt`,
    check_cmd: 'grep -q good {{.src}}',
  }));
  agent = await Agent.start('s1', { template });
});

const put = (path, body) => agent.request('PUT', `/v1/appconfig/${path}`, body);

testInEachLanguage('delivery: the page of a file names the clients that lack its release', async (t, { language, locale, say }) => {
  const file = `edge-${language}/a.txt`;
  await put(`file/${file}`, 'good');
  const stop = new AbortController();
  t.after(() => stop.abort());
  const body = JSON.stringify({ Apps: [`edge-${language}`] });
  const stream = await fetch(`${agent.url}/v1/appconfig/watch`, { method: 'POST', headers: { 'X-Muster-Client': 'id=web-1' }, body, signal: stop.signal });
  await eventually('both have it', async () => (await agent.get(`/v1/appconfig/subscribers/${file}`)).filter(({ Release }) => Release === 1).length === 2);
  await put(`file/${file}`, 'bad');

  const page = await open(t, agent, `/ui/dc1/appconfig/${file}`, { locale });
  await page.getByText(say('Clients with their release: 1 of 2', 1, 2)).waitFor();
  await page.getByRole('link', { name: `${say('Without it:')} s1` }).click();
  await page.getByRole('row').filter({ hasText: 'the check command has failed' }).getByText(say('out of date')).waitFor();
  assert.equal(await page.getByRole('row', { name: 'web-1' }).count(), 0);

  // After a change, nobody is named before the agents can have reported it.
  await put(`grey/${file}`, JSON.stringify({ Match: [{ Percent: 100 }], Content: 'good again' }));
  await page.getByText(say('Waiting for the reports of the clients')).waitFor();
  await page.getByText(say('Clients with their release: 2 of 2', 2, 2)).waitFor();
  assert.ok(stream.ok);
});

testInEachLanguage('delivery: the table marks what a draft changes, and shows long keys', async (t, { language, locale, say }) => {
  const file = `marks-${language}/a.properties`;
  await put(`file/${file}`, `same=1\n${LONG_KEY}=1\ngone=1\n`);
  await put(`draft/${file}`, `same=1\n${LONG_KEY}=2\nadded=1\n`);

  const page = await open(t, agent, `/ui/dc1/appconfig/${file}?view=table`, { locale });
  await page.getByRole('row', { name: `${LONG_KEY} 2 ${say('changed')}` }).waitFor();
  await page.getByRole('row', { name: `added 1 ${say('new')}` }).waitFor();
  await page.getByText(`${say('removed')} gone`).waitFor();
  assert.equal(await page.getByRole('row', { name: 'same' }).locator('.tag').count(), 0);
  const isWhole = (key) => key.scrollHeight <= key.clientHeight + 1 && key.scrollWidth <= key.clientWidth;
  assert.ok(await page.getByText(LONG_KEY).evaluate(isWhole));
});

testInEachLanguage('delivery: a failed check shows its status and the beginning of its body, and a row its tags', async (t, { language, locale }) => {
  const report = { status: 'DOWN', components: { db: { status: 'DOWN', details: { error: 'Connection refused' } }, disk: 'x'.repeat(300) } };
  const server = createServer((_, response) => response.writeHead(503).end(JSON.stringify(report, null, 1)));
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.after(() => server.close());
  const Check = { HTTP: `http://127.0.0.1:${server.address().port}/actuator/health`, Interval: '1s', Status: 'passing' };
  await agent.put('/v1/agent/service/register', { Name: `cart-${language}`, Port: 80, Tags: ['canary', 'v2'], Check });
  t.after(() => agent.request('PUT', `/v1/agent/service/deregister/cart-${language}`));

  const page = await open(t, agent, '/ui/dc1/overview', { locale });
  await page.getByText(/503 Service Unavailable: \{ "status": "DOWN".*Connection refused/).waitFor();
  assert.equal(await page.getByText('actuator').count(), 0);
  await page.getByRole('link', { name: `cart-${language}` }).first().click();
  await page.getByRole('row', { name: `cart-${language}` }).getByText('canary').waitFor();
});
