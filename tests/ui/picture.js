/** Takes the pictures of the web UI for the manual and the READMEs. `scripts/picture` runs it. */

import { execFileSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { before } from 'node:test';

import { Agent, eventually, inEachLanguage, open, signedIn } from './support.js';

const ROOT = '11111111-1111-1111-1111-111111111111';
const ACL = { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT, dns: ROOT } };

const takeInEachLanguage = inEachLanguage('appconfig', 'overview');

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
    agents.push(await Agent.start(node, { server: node.startsWith('server'), bootstrap: node === NODES[0], ui_config: { enabled: true }, acl: ACL }));
  }
  const machines = agents.slice(3);
  for (const service of SERVICES) {
    for (let number = 1; number <= service[3]; number += 1) {
      await register(machines[agentOf.size % machines.length], service, number);
    }
  }
  await eventually('the catalog is complete', async () => {
    const checks = await machines[0].get('/v1/health/state/any');
    return checks.length === NODES.length + agentOf.size;
  });
  return machines;
}

/** Returns the settings of the service `orders`. */
function settings(host, pool, timeout) {
  return `database:
  url: jdbc:postgresql://${host}:5432/orders
  pool: ${pool}
payments:
  timeout: ${timeout}
  retries: 2
`;
}

/** Creates the team `shop` with two environments, its services and its files. Returns the token of its owner. */
async function startTeam(agent) {
  for (const team of ['shop', 'shop-test']) {
    const command = ['team', 'create', team, '-user=ann', '-password-file=-', `-http-addr=${agent.url}`, `-token=${ROOT}`];
    execFileSync(process.env.MUSTER_BINARY, command, { input: 'picture', stdio: 'pipe' });
  }
  const login = await agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name: 'ann', Password: 'picture' }));
  const { SecretID } = await login.json();
  const owner = Object.assign(Object.create(agent), { token: SecretID });

  for (const [path, ns, comment, content] of [
    ['file/orders/application.yml', 'shop', 'First release', settings('db-1', 10, '2s')],
    ['file/gateway/routes.yml', 'shop', 'Add the route for orders', 'orders: /api/orders\n'],
    ['file/orders/application.yml', 'shop', 'Move to the new database', settings('db-2', 10, '2s')],
    ['file/orders/application.yml', 'shop', 'Give the bank more time', settings('db-2', 10, '5s')],
    ['draft/orders/application.yml', 'shop', '', settings('db-2', 25, '5s')],
    ['file/orders/application.yml', 'shop-test', 'First release', settings('db-test', 25, '5s')],
  ]) {
    await owner.request('PUT', `/v1/appconfig/${path}?${new URLSearchParams(comment ? { ns, comment } : { ns })}`, content);
  }
  for (const [ID, Status] of [['orders-1', 'passing'], ['orders-2', 'passing'], ['orders-3', 'critical']]) {
    const Check = { CheckID: ID, Name: 'Self-test', TTL: '1h', Status: 'passing' };
    await owner.put('/v1/agent/service/register?ns=shop', { ID, Name: 'orders', Check });
    await owner.put(`/v1/agent/check/update/${ID}?ns=shop`, { Status, Output: 'all 10 connections to the database are in use' });
  }
  return SecretID;
}

let machines;
let teamToken;

before(async () => {
  machines = await startShop();
  const findings = async () => (await machines[0].get('/v1/doctor/cluster')).Findings;
  await eventually('all agents could have reported', async () => (await findings()).some(({ Code }) => Code === 'agents-ok'));
});

/** Opens a page for a picture of this height. */
async function openPage(t, path, { locale }, token, height) {
  const agent = machines.at(-1);
  const page = await open(t, agent, path, {
    viewport: { width: 1200, height }, deviceScaleFactor: 1.25, colorScheme: 'light', bypassCSP: true, locale, ...signedIn(agent, token),
  });
  await page.addStyleTag({ content: `
    @font-face { font-family: Inter; font-weight: 100 900; src: url(data:font/woff2;base64,${await readFile(FONT, 'base64')}); }
    :root { --sans: Inter, sans-serif; }
    body::after { content: ''; position: fixed; inset: 0; z-index: 9; border: 1px solid var(--line); pointer-events: none; }` });
  return page;
}

/** Opens a page as the owner of the team. The first call creates the team, so that the start pages do not show it. */
async function openTeamPage(t, path, run, height) {
  teamToken ??= await startTeam(machines.at(-1));
  return openPage(t, path, run, teamToken, height);
}

async function save(page, name, { language }) {
  await page.mouse.move(0, 0);
  await page.screenshot({ path: `docs/pictures/${name}${language === 'en' ? '' : `.${language}`}.png`, animations: 'disabled' });
}

takeInEachLanguage('start', async (t, run) => {
  await report('payments-3', 'passing', '');
  await report('search-2', 'passing', '');
  await report('shipping-2', 'critical', 'no connection to the label printer');
  const page = await openPage(t, '/ui/', run, ROOT, 700);
  await page.getByText('label printer').waitFor();
  await eventually('the other instances are healthy', async () => await page.locator('.problems li').count() === 1);
  await page.getByText(run.say('Up to date')).nth(1).waitFor();

  // The page lists what changes while it is open.
  const changes = page.locator('.changes');
  for (const [service, id, status, output] of [
    ['shipping', 'shipping-2', 'passing', ''],
    ['payments', 'payments-3', 'warning', 'the bank needs 1.8 s to answer, usually 0.3 s'],
    ['search', 'search-2', 'critical', 'the index is damaged and is being rebuilt, 40% done'],
  ]) {
    await report(id, status, output);
    await changes.getByText(service).first().waitFor();
  }
  await page.getByText('40% done').waitFor();
  await save(page, 'start', run);
});

takeInEachLanguage('team', async (t, run) => {
  const page = await openTeamPage(t, '/ui/~shop/dc1/overview', run, 520);
  await page.getByText('are in use').waitFor();
  await page.locator('.team-tasks .file-changes').waitFor();
  await page.getByText('Give the bank more time').waitFor();
  await save(page, 'team', run);
});

takeInEachLanguage('publish', async (t, run) => {
  const page = await openTeamPage(t, '/ui/~shop/dc1/appconfig/orders/application.yml', run, 640);
  await page.getByRole('button', { name: run.say('Publish…'), exact: true }).click();
  const dialog = page.getByRole('dialog');
  await dialog.locator('.cm-changedLine').first().waitFor();
  await dialog.getByLabel(run.say('Comment')).fill('More connections for the sale');
  await save(page, 'publish', run);
});

takeInEachLanguage('history', async (t, run) => {
  const page = await openTeamPage(t, '/ui/~shop/dc1/appconfig/orders/application.yml', run, 670);
  await page.getByRole('link', { name: run.say('History') }).click();
  await page.locator('.cm-merge-b .cm-changedLine', { hasText: '5s' }).waitFor();
  await save(page, 'history', run);
});

takeInEachLanguage('compare', async (t, run) => {
  const page = await openTeamPage(t, '/ui/~shop-test/dc1/appconfig/orders', run, 560);
  await page.getByRole('link', { name: run.say('Compare namespaces') }).click();
  await page.getByLabel(run.say('Compare shop-test with', 'shop-test')).selectOption('shop');
  await page.getByRole('link', { name: 'application.yml' }).click();
  await page.locator('.cm-changedLine').first().waitFor();
  await save(page, 'compare', run);
});
