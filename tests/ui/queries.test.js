/** The pages about prepared queries. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  for (const [ID, Tags, Status] of [['db-1', ['primary'], 'critical'], ['db-2', ['replica'], 'passing'], ['db-3', ['replica'], 'warning']]) {
    await agent.put('/v1/agent/service/register', { ID, Name: 'db', Port: 5432, Tags, Check: { TTL: '1h', Status } });
  }
  await eventually('all instances', async () => (await agent.get('/v1/health/service/db')).length === 3);
});

/** Creates a query, and returns the address of its page. */
async function create(definition) {
  const answer = await agent.request('POST', '/v1/query', JSON.stringify(definition));
  return `/ui/dc1/queries/${(await answer.json()).ID}`;
}

async function stored(name) {
  return (await agent.get('/v1/query')).find(({ Name }) => Name === name);
}

function result(page) {
  return page.getByRole('region', { name: 'What clients get now' });
}

test('a query is created with the form, shows its result, and is deleted', async (t) => {
  const page = await open(t, agent, '/ui/');
  await page.getByRole('link', { name: 'Prepared queries' }).click();
  await page.getByText('No prepared queries yet').waitFor();
  await page.getByRole('button', { name: 'Create query' }).click();
  const form = page.getByRole('dialog');
  const submit = form.getByRole('button', { name: 'Create query' });
  await submit.click();
  await form.getByText('Required').waitFor();
  await form.getByLabel('Service', { exact: true }).fill('db');
  await form.getByLabel('Name').fill('db-read');
  await form.getByLabel('Tags').fill('replica\n!old');
  await form.getByLabel('Order').selectOption('node');
  await form.getByLabel('Node', { exact: true }).fill('s1');
  await form.getByLabel('Nearest datacenters').fill('some');
  await submit.click();
  await form.getByText('A whole number from 0').waitFor();
  await form.getByLabel('Nearest datacenters').fill('2');
  await form.getByLabel('Then these datacenters').fill('dc1');
  await form.getByLabel('DNS TTL').fill('soon');
  await submit.click();
  await form.getByText('Use a number with a unit').waitFor();
  await form.getByLabel('DNS TTL').fill('10s');
  await submit.click();
  await form.getByText('dc1 is the query’s own datacenter').waitFor();
  await form.getByLabel('Then these datacenters').fill('');
  await submit.click();

  await page.getByRole('heading', { name: 'db-read', level: 1 }).waitFor();
  await result(page).getByText('2 instances in dc1').waitFor();
  await result(page).getByText('db-read.query.consul').waitFor();
  await page.getByText('Try the 2 nearest datacenters').waitFor();
  const { Service, DNS } = await stored('db-read');
  assert.deepEqual([Service.Tags, Service.Near, DNS.TTL], [['replica', '!old'], 's1', '10s']);
  assert.deepEqual(Service.Failover, { NearestN: 2, Datacenters: [], Targets: null });

  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Delete' }).click();
  await page.getByText('No prepared queries yet').waitFor();
  assert.equal(await stored('db-read'), undefined);
});

test('the result is renewed within seconds', async (t) => {
  const page = await open(t, agent, '/unused');
  await page.clock.install();
  await page.goto(agent.url + await create({ Name: 'fresh', Service: { Service: 'fresh' } }));
  await result(page).locator('.finding.critical').waitFor();
  await page.clock.pauseAt(await page.evaluate(() => Date.now() + 1_000));
  await agent.put('/v1/catalog/register', { Node: 'ext', Address: '127.0.0.9', Service: { Service: 'fresh' } });

  const execution = page.waitForResponse(/execute/);
  await page.clock.runFor(3_500);
  assert.equal((await (await execution).json()).Nodes.length, 1);
});

test('the list shows which queries find nothing', async (t) => {
  await create({ Name: 'writer', Service: { Service: 'db', Tags: ['primary'] } });
  await create({ Name: 'reader', Service: { Service: 'db', Tags: ['replica'] } });
  const page = await open(t, agent, '/ui/dc1/queries');
  await page.locator('.row', { hasText: 'writer' }).getByText('No instance').waitFor();
  await page.locator('.row', { hasText: 'reader' }).getByText('dc1').waitFor();
  await page.getByRole('searchbox').fill('primary');
  await eventually('one query has this tag', async () => await page.locator('.row').count() === 1);
  await page.getByRole('link', { name: 'writer' }).click();
  await result(page).getByText('No suitable instance').waitFor();
  await agent.put('/v1/agent/check/update/service:db-1', { Status: 'passing' });
  await result(page).getByRole('button', { name: 'Run again' }).click();
  await result(page).getByText('1 instance in dc1').waitFor();
});

test('a template is tried with a name', async (t) => {
  const address = await create({
    Name: 'find-', Template: { Type: 'name_prefix_match', Regexp: '^find-(.*?)-(.*)$' }, Service: { Service: '${match(1)}', Tags: ['${match(2)}'] },
  });
  await create({ Name: 'find-exactly', Service: { Service: 'consul' } });
  const page = await open(t, agent, address);
  await result(page).getByText('answers all names that begin with').waitFor();
  await result(page).getByLabel('Try a name').fill('find-db-replica');
  await page.keyboard.press('Enter');
  await result(page).getByText('2 instances in dc1').waitFor();
  await result(page).getByText('This name leads to db').waitFor();
  await result(page).getByText('find-db-replica.query.consul').waitFor();
  await result(page).getByLabel('Try a name').fill('find-exactly');
  await page.keyboard.press('Enter');
  await result(page).getByText('Another query answers this name').waitFor();
});

test('a failover to another datacenter is shown', async (t) => {
  const address = await create({ Name: 'remote', Service: { Service: 'db', Failover: { NearestN: 3 } } });
  const found = await agent.get('/v1/query/remote/execute');
  const page = await open(t, agent, '/unused');
  await page.route('**/v1/query/*execute*', (route) => route.fulfill({ json: { ...found, Datacenter: 'dc3', Failovers: 2 } }));
  await page.goto(agent.url + address);
  await result(page).getByText('3 instances in dc3').waitFor();
  await result(page).getByText('No suitable instance in dc1 itself').waitFor();
  await result(page).getByText('2 other datacenters were tried').waitFor();
  assert.match(await result(page).getByRole('link').first().getAttribute('href'), /^\/ui\/dc3\/services\/db\//);
});

test('a change of somebody else is shown before it is replaced', async (t) => {
  const address = await create({ Name: 'shared', Service: { Service: 'db', ServiceMeta: { a: 'b' }, IgnoreCheckIDs: ['x'] } });
  const page = await open(t, agent, address);
  await page.getByRole('button', { name: 'Edit' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Tags').fill('mine');
  const query = await stored('shared');
  await agent.put(`/v1/query/${query.ID}`, { ...query, DNS: { TTL: '77s' } });
  await form.getByRole('button', { name: 'Save' }).click();
  await form.getByText('Somebody else has changed this').waitFor();
  await form.locator('.conflict').getByText('77s').waitFor();
  assert.equal((await stored('shared')).Service.Tags, null);
  await form.getByRole('button', { name: 'Save' }).click();
  await form.waitFor({ state: 'detached' });
  const after = await stored('shared');
  assert.deepEqual([after.Service.Tags, after.DNS.TTL], [['mine'], '77s']);
  // Fields that the form does not show keep their values.
  assert.deepEqual([after.Service.ServiceMeta, after.Service.IgnoreCheckIDs], [{ a: 'b' }, ['x']]);
});

test('text of clients is shown as it is', async (t) => {
  const Meta = { [`key ${MARKUP}`]: `value ${MARKUP}` };
  const address = await create({
    Name: `name ${MARKUP}`, Service: { Service: `service ${MARKUP}`, Near: `near ${MARKUP}`, Tags: [`tag ${MARKUP}`], IgnoreCheckIDs: [`check ${MARKUP}`], ServiceMeta: Meta },
  });
  const page = await open(t, agent, '/ui/dc1/queries', PHONE);
  await page.getByText(`service ${MARKUP}`).waitFor();
  await page.goto(agent.url + address);
  for (const text of ['name', 'service', 'near', 'tag', 'check', 'value']) await page.getByText(`${text} ${MARKUP}`).first().waitFor();
  await page.getByText('this name cannot be used in DNS').waitFor();
  assert.equal(await page.locator('img').count(), 0);
  assert.notEqual(await page.title(), '1');
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});

test('a query that does not exist is explained', async (t) => {
  const page = await open(t, agent, '/ui/dc1/queries/5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10');
  await page.getByText('This query does not exist').waitFor();
});
