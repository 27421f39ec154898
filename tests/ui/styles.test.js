/** How pages look: the scope of their styles, and long texts. */

import assert from 'node:assert/strict';
import { readFile, readdir } from 'node:fs/promises';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const CSS = new URL('../../agent/ui/css/', import.meta.url);
/** The files whose styles apply to all pages. */
const GLOBAL = ['all.css', 'main.css', 'shared.css'];

const SERVICE = 'payments-reconciliation-worker-europe-west-production';
const NODE = 'ip-10-128-34-211.eu-central-1.compute.internal';
const OUTPUT = `Get "http://${NODE}:8080/internal/health/ready?verbose=true": dial tcp 10.128.34.211:8080: connect: connection refused`;

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  const failing = { Status: 'critical', Output: OUTPUT, Type: 'http' };
  await agent.put('/v1/catalog/register', {
    Node: NODE,
    Address: '127.0.0.1',
    NodeMeta: { [SERVICE]: NODE },
    Service: { Service: SERVICE, Tags: [SERVICE], Meta: { [SERVICE]: NODE } },
    Checks: [{ CheckID: 'ready', Name: `Service '${SERVICE}' check`, ServiceID: SERVICE, ...failing }, { CheckID: 'disk', Name: 'disk', ...failing }],
  });
  await agent.request('PUT', `/v1/kv/${SERVICE}/${NODE}`, 'text');
  await agent.request('PUT', `/v1/event/fire/${SERVICE}`, 'text');
  const session = await agent.request('PUT', '/v1/session/create', JSON.stringify({ Name: SERVICE, Node: NODE, NodeChecks: [] }));
  await agent.request('PUT', `/v1/kv/${SERVICE}/leader?acquire=${(await session.json()).ID}`, 'text');
  await agent.request('POST', '/v1/query', JSON.stringify({ Name: SERVICE, Service: { Service: SERVICE } }));
});

test('the styles of each section apply only to its pages', async (t) => {
  const page = await open(t, agent, '/ui/');
  await page.getByRole('heading', { name: 'Overview' }).waitFor();
  const sections = await page.locator('.navigation a').evaluateAll((all) => all.map(({ pathname }) => pathname.split('/')[3]));
  const turnedOff = (await page.locator('html').getAttribute('data-off')).split(' ');
  const unused = new Set([...sections, ...turnedOff].map((name) => `:where([data-section="${name}"])`));
  for (const file of (await readdir(CSS)).filter((name) => !GLOBAL.includes(name))) {
    const selectors = await page.evaluate((text) => {
      const sheet = new CSSStyleSheet();
      sheet.replaceSync(text);
      return [...sheet.cssRules].map((rule) => rule.selectorText ?? rule.cssText);
    }, await readFile(new URL(file, CSS), 'utf8'));
    assert.ok(selectors.length === 1 && unused.delete(selectors[0]), `${file} must be one block for a section of its own: ${selectors}`);
  }
});

test('a value has the colour of text', async (t) => {
  const page = await open(t, agent, `/ui/dc1/kv/${SERVICE}/${NODE}/edit`);
  const colourOf = (locator) => locator.evaluate((element) => getComputedStyle(element).color);
  assert.equal(await colourOf(page.locator('.lines > div')), await colourOf(page.locator('body')));
});

/** Runs in the page. Returns the texts that are squeezed into lines of a few letters. */
function squeezedTexts() {
  const found = [];
  const texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    const range = document.createRange();
    range.selectNodeContents(texts.currentNode);
    const lines = new Set([...range.getClientRects()].map(({ top }) => Math.round(top))).size;
    if (lines > 2 && texts.currentNode.length / lines < 12) found.push(texts.currentNode.data);
  }
  return found;
}

test('long names keep readable lines on a phone', async (t) => {
  const page = await open(t, agent, '/unused', PHONE);
  const [{ ID }] = await agent.get('/v1/query');
  for (const [path, last] of [
    ['overview', '.change-list'], [`services/${SERVICE}?instance=${NODE}/${SERVICE}`, '.checks'], [`nodes/${NODE}`, '.checks'],
    [`kv/${SERVICE}/${NODE}/edit`, '.lines'], [`locks?lock=${SERVICE}/leader`, '.pairs'], [`queries/${ID}`, '.finding'], ['events', '.events'],
  ]) {
    await page.goto(`${agent.url}/ui/dc1/${path}`);
    await page.locator(last).first().waitFor();
    assert.deepEqual(await page.evaluate(squeezedTexts), [], path);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400, path);
  }
});

test('the cause of a failing check is visible', async (t) => {
  for (const options of [{}, PHONE]) {
    const page = await open(t, agent, '/unused', options);
    for (const [path, selector] of [['overview', '.problems p'], ['nodes', '.row > .below']]) {
      await page.goto(`${agent.url}/ui/dc1/${path}`);
      const reason = page.locator(selector, { hasText: /connection refused$/ }).first();
      await eventually(`the whole reason in ${path}`, () => reason.evaluate((element) => element.scrollWidth <= element.clientWidth));
    }
  }
});
