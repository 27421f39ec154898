/** Takes the picture of the web UI for the README. `scripts/picture` runs it. */

import { readFile } from 'node:fs/promises';
import { test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const NODES = ['server-1', 'server-2', 'server-3', 'app-1', 'app-2', 'app-3', 'app-4'];

/** The services of a shop: name, port, tags, and number of instances. */
const SERVICES = [
  ['accounts', 8081, ['v2.8'], 2],
  ['cart', 8082, ['v3.1'], 3],
  ['catalog', 8083, ['v5.4'], 4],
  ['checkout', 8084, ['v4.0'], 3],
  ['inventory', 8085, ['v1.9', 'grpc'], 2],
  ['payments', 8086, ['v2.2', 'grpc'], 3],
  ['postgres', 5432, ['primary', 'replica'], 2],
  ['redis', 6379, ['cache'], 2],
  ['search', 8087, ['v1.5'], 3],
  ['shipping', 8088, ['v1.2'], 2],
  ['storefront', 8080, ['v7.3', 'public'], 4],
];

/** A font like those of most desktops. Without one, Chromium on a server uses a very wide font. */
const FONT = `${process.env.MUSTER_UI_TOOLS}/node_modules/@fontsource-variable/inter/files/inter-latin-wght-normal.woff2`;

/** The agent of each instance, by the ID of the instance. */
const agentOf = new Map();

async function register(agent, [Name, Port, Tags], number) {
  const ID = `${Name}-${number}`;
  const Check = { CheckID: ID, Name: 'Self-test', TTL: '1h', Status: 'passing' };
  await agent.put('/v1/agent/service/register', { ID, Name, Port, Tags, Check });
  agentOf.set(ID, agent);
}

/** Sets the result of the check of an instance. */
async function report(id, Status, Output) {
  await agentOf.get(id).put(`/v1/agent/check/update/${id}`, { Status, Output });
}

/** Starts the nodes, and registers all services. Returns the agents on which they run. */
async function startShop() {
  const agents = [];
  for (const node of NODES) {
    agents.push(await Agent.start(node, { server: node.startsWith('server'), bootstrap: node === NODES[0], ui_config: { enabled: true } }));
  }
  const machines = agents.slice(3);
  for (const service of SERVICES) {
    for (let number = 1; number <= service[3]; number += 1) {
      await register(machines[agentOf.size % machines.length], service, number);
    }
  }
  await report('shipping-2', 'critical', 'no connection to the label printer');
  await eventually('the catalog is complete', async () => {
    const checks = await machines[0].get('/v1/health/state/any');
    return checks.length === NODES.length + agentOf.size && checks.some(({ Status }) => Status === 'critical');
  });
  return machines;
}

test('picture', async (t) => {
  const machines = await startShop();
  const page = await open(t, machines.at(-1), '/ui/', {
    viewport: { width: 1200, height: 700 }, deviceScaleFactor: 1.5, colorScheme: 'light', bypassCSP: true,
  });
  await page.addStyleTag({ content: `
    @font-face { font-family: Inter; font-weight: 100 900; src: url(data:font/woff2;base64,${await readFile(FONT, 'base64')}); }
    :root { --sans: Inter; }
    body::after { content: ''; position: fixed; inset: 0; z-index: 9; border: 1px solid var(--line); }` });

  // The page lists what changes while it is open.
  const changes = page.locator('.changes');
  await page.getByText('Up to date').nth(1).waitFor();
  await register(machines[0], SERVICES.find(([name]) => name === 'checkout'), 4);
  await changes.getByText('has 4 instances').waitFor();
  await report('shipping-2', 'passing', '');
  await changes.getByText('is healthy again').waitFor();
  await report('payments-3', 'warning', 'the bank needs 1.8 s to answer, usually 0.3 s');
  await changes.getByText('has a warning').waitFor();
  await report('search-2', 'critical', 'the index is damaged and is being rebuilt, 40% done');
  await changes.getByText('is critical').waitFor();
  await page.getByText('40% done').waitFor();
  await page.screenshot({ path: 'docs/using/web-ui.png' });
});
