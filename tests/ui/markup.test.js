/** Text of clients must never become markup, whatever field it is in. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, open } from './support.js';

/** Markup that runs a script if a page parses it. */
const MARKUP = '<img src=x onerror="document.title=1">';
/** Returns a word with markup. An address can have neither spaces nor quotes. */
const marked = (word) => (['address', 'own'].includes(word) ? `${word}<img/src=x>` : `${word} ${MARKUP}`);

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  await agent.put('/v1/catalog/register', {
    Node: `node ${MARKUP}`,
    Address: marked('address'),
    NodeMeta: { key: MARKUP },
    Service: {
      Service: `service ${MARKUP}`, ID: `id ${MARKUP}`, Kind: `kind ${MARKUP}`, Tags: [`tag ${MARKUP}`],
      Address: marked('own'), Port: 1, Meta: { team: `meta ${MARKUP}` },
    },
    Checks: [
      { CheckID: 'a', ServiceID: `id ${MARKUP}`, Name: `check ${MARKUP}`, Status: 'critical', Notes: `notes ${MARKUP}`, Output: `output ${MARKUP}`, Type: `type ${MARKUP}` },
      { CheckID: `_service_maintenance:id ${MARKUP}`, ServiceID: `id ${MARKUP}`, Name: 'm', Status: 'critical', Notes: `reason ${MARKUP}` },
    ],
  });
});

/** Checks that a page shows these texts with their markup, and has no element from it. */
async function shows(page, words) {
  for (const word of words) await page.getByText(marked(word)).first().waitFor();
  assert.equal(await page.locator('img').count(), 0);
  assert.notEqual(await page.title(), '1');
}

test('text of a service is shown as it is', async (t) => {
  const page = await open(t, agent, '/ui/dc1/services');
  await shows(page, ['service', 'kind', 'tag']);
  await page.getByText(`service ${MARKUP}`).click();
  await shows(page, ['service', 'id', 'own', 'node', 'tag', 'meta', 'check', 'notes', 'output', 'reason']);
  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Deregister' }).click();
  await shows(page.getByRole('dialog').page(), ['id', 'node']);
  await page.keyboard.press('Escape');
  await page.goto(`${agent.url}/ui/dc1/services/${encodeURIComponent(MARKUP)}?q=${encodeURIComponent(MARKUP)}`);
  await page.getByText('This service has no instances').waitFor();
  assert.equal(await page.locator('img').count(), 0);
});

test('errors of the agent are shown as they are', async (t) => {
  const page = await open(t, agent, '/unused');
  await page.route('**/v1/internal/ui/services?*', (route) => route.fulfill({ status: 500, body: `error ${MARKUP}` }));
  await page.goto(`${agent.url}/ui/dc1/services`);
  await shows(page, ['error']);
});
