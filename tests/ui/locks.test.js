/** The page about locks and sessions. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
  await agent.put('/v1/catalog/register', {
    Node: 'worker', Address: '10.0.0.9', Check: { CheckID: 'disk', Name: 'disk', Status: 'passing' },
  });
  await session('idle');
});

/** Creates a session that does not depend on checks, and returns its id. */
async function session(Name, more = {}) {
  const answer = await agent.request('PUT', '/v1/session/create', JSON.stringify({ Name, Checks: [], ...more }));
  return (await answer.json()).ID;
}

/** Creates a session with a name like those that `muster lock` gives to its sessions. */
function command(program, prefix) {
  return session(`Consul lock for '${program}' at '${prefix}'`, { LockDelay: '0s' });
}

async function change(key, action, id) {
  const answer = await agent.request('PUT', `/v1/kv/${encodeURIComponent(key)}?${action}=${id}`, 'x');
  assert.equal(await answer.json(), true, `${action} ${key}`);
}

function details(page) {
  return page.getByRole('region', { name: 'Details' });
}

test('the page shows who holds a lock and who waits, and follows changes', async (t) => {
  const [first, second] = [await command('./first', 'jobs/nightly'), await command('./second', '/jobs/nightly/')];
  await change('jobs/nightly/.lock', 'acquire', first);
  const page = await open(t, agent, '/ui/');
  await page.getByRole('link', { name: 'Locks' }).click();
  const row = page.locator('.row', { hasText: 'jobs/nightly' });
  await row.getByText('./first').waitFor();
  await row.getByRole('img', { name: '1 session waits' }).waitFor();
  await row.getByRole('link').click();
  await details(page).getByText('acquired before you opened this page').waitFor();
  await details(page).getByRole('link', { name: './second' }).waitFor();

  await change('jobs/nightly/.lock', 'release', first);
  await agent.put(`/v1/session/destroy/${first}`);
  await change('jobs/nightly/.lock', 'acquire', second);
  await row.getByText('./second').waitFor();
  await details(page).getByText(/acquired (now|\d+ seconds? ago)$/).waitFor();
  await details(page).getByText('No session is known to wait').waitFor();
  await agent.put(`/v1/session/destroy/${second}`);
  await details(page).getByText('Nobody holds this lock any more').waitFor();
});

test('a semaphore shows its places, holders, and who waits', async (t) => {
  const ids = [];
  for (const program of ['a', 'b', 'c']) {
    const id = await command(program, 'pool');
    await change(`pool/${id}`, 'acquire', id);
    ids.push(id);
  }
  await agent.put('/v1/kv/pool/.lock', { Limit: 2, Holders: { [ids[0]]: true, [ids[2]]: true } });
  const page = await open(t, agent, '/ui/dc1/locks?lock=pool%2F.lock');
  await details(page).getByText('2 of 2 places taken').waitFor();
  await eventually('holders come before those who wait', async () =>
    (await details(page).locator('.links a').allTextContents()).join() === 'a,c,b');
  await details(page).getByRole('link', { name: 'b', exact: true }).click();
  await details(page).getByText('This session holds no locks').waitFor();
  await details(page).getByText('Waits for').waitFor();
  await Promise.all(ids.map((id) => agent.put(`/v1/session/destroy/${id}`)));
});

test('a session ends after a confirmation that names what it loses', async (t) => {
  const id = await session('billing', { Node: 'worker', LockDelay: '90s' });
  await change('billing/leader', 'acquire', id);
  await change('billing/shard/7', 'acquire', id);
  await agent.request('POST', '/v1/query', JSON.stringify({ Name: 'billing-db', Session: id, Service: { Service: 'db' } }));
  await agent.put('/v1/catalog/register', {
    Node: 'worker', Address: '10.0.0.9', Check: { CheckID: 'disk', Name: 'disk', Status: 'critical' },
  });
  const page = await open(t, agent, `/ui/dc1/locks?lock=${encodeURIComponent('billing/leader')}`);
  await details(page).getByText('Critical').waitFor();
  await details(page).getByText('Only when someone ends it').waitFor();
  await details(page).getByRole('button', { name: 'End session' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByText('It loses 2 locks').waitFor();
  await dialog.getByText('billing/shard/7').waitFor();
  await dialog.getByText('lock-delay of 60 s').waitFor();
  await dialog.getByText('billing-db').waitFor();
  await dialog.getByRole('button', { name: 'End session' }).click();
  await details(page).getByText('Nobody holds this lock any more').waitFor();
  assert.deepEqual(await agent.get(`/v1/session/info/${id}`), []);
});

test('locks are found among thousands of keys, with any names', async (t) => {
  const id = await session('seeker', { Behavior: 'delete' });
  const names = Array.from({ length: 2_000 }, (_, i) => `many/${i}`);
  for (let at = 0; at < names.length; at += 125) {
    await agent.put('/v1/txn', names.slice(at, at + 125).map((Key) => ({ KV: { Verb: 'set', Key, Value: '' } })));
  }
  const strange = 'many/.., current session "x" != ""';
  await change('many/1999', 'acquire', id);
  await agent.put('/v1/txn', [{ KV: { Verb: 'lock', Key: strange, Value: '', Session: id } }]);
  await agent.request('PUT', `/v1/kv/many/%FFbytes?acquire=${id}`, 'x');
  const page = await open(t, agent, `/ui/dc1/locks?view=sessions&session=${id}`);
  await details(page).getByRole('link', { name: 'many/1999' }).waitFor();
  await details(page).getByRole('link', { name: strange }).waitFor();
  await details(page).getByRole('link', { name: 'many/\ufffdbytes' }).waitFor();
  const requests = await page.evaluate(() => performance.getEntriesByType('resource').map(({ name }) => name));
  assert.deepEqual(requests.filter((url) => url.includes('/v1/kv/')), [], 'the other keys are not read');
  await details(page).getByText('The locked keys are deleted').waitFor();
  await page.getByRole('searchbox').fill('many/1999');
  await eventually('one session is left', async () => await page.locator('.row').count() === 1);
  await agent.put(`/v1/session/destroy/${id}`);
  await details(page).getByText('This session has ended').waitFor();
});

test('if the servers do not know the locks, the page says why, and shows the sessions', async (t) => {
  const page = await open(t, agent, '/unused');
  const body = 'rpc error making call: malformed; if a server runs an older release, upgrade it';
  await page.route('**/v1/internal/ui/locks*', (route) => route.fulfill({ status: 500, body }));
  await page.goto(`${agent.url}/ui/dc1/locks`);
  await page.getByText('once all servers have been upgraded').waitFor();
  assert.equal(await page.getByText('No lock is held').count(), 0);
  await page.getByRole('link', { name: /^Sessions/ }).click();
  await page.locator('.row', { hasText: 'idle' }).getByRole('link').click();
  await details(page).getByText('Not all locks are known').waitFor();
});

test('text of clients is shown as it is', async (t) => {
  const id = await session(`session ${MARKUP}`);
  const waiting = await session(`Consul lock for 'program ${MARKUP}' at '${MARKUP}'`);
  await change(`${MARKUP}/.lock`, 'acquire', id);
  const page = await open(t, agent, `/ui/dc1/locks?lock=${encodeURIComponent(`${MARKUP}/.lock`)}`);
  for (const text of [MARKUP, `session ${MARKUP}`, `program ${MARKUP}`]) await details(page).getByText(text).first().waitFor();
  await details(page).getByRole('button', { name: 'End session' }).click();
  await page.getByRole('dialog').getByText(MARKUP).first().waitFor();
  assert.equal(await page.locator('img').count(), 0);
  assert.notEqual(await page.title(), '1');
  for (const each of [id, waiting]) await agent.put(`/v1/session/destroy/${each}`);
});

test('while the connection is lost, the page says so and keeps its list', async (t) => {
  const id = await session('steady');
  await change('steady/leader', 'acquire', id);
  const page = await open(t, agent, '/ui/dc1/locks');
  await page.locator('.row', { hasText: 'steady/leader' }).waitFor();
  await page.context().setOffline(true);
  await page.getByText('The agent cannot be reached').first().waitFor();
  await page.locator('.row', { hasText: 'steady/leader' }).waitFor();
  await page.context().setOffline(false);
  await page.getByText('The agent cannot be reached').waitFor({ state: 'detached' });
  await agent.put(`/v1/session/destroy/${id}`);
});

test('a phone shows the list, then the details', async (t) => {
  const id = await session('a-session-with-a-name-that-is-much-too-long-for-the-narrow-screen-of-a-phone');
  await change(`${'long/'.repeat(30)}leader`, 'acquire', id);
  const page = await open(t, agent, '/ui/dc1/locks', PHONE);
  await page.locator('.row-link', { hasText: 'long/' }).click();
  await details(page).getByText('a-session-with').first().waitFor();
  await page.locator('.row').first().waitFor({ state: 'hidden' });
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
  await page.getByRole('link', { name: 'Back to the list' }).click();
  await page.locator('.row').first().waitFor();
  await agent.put(`/v1/session/destroy/${id}`);
});

test('without sessions, the page says what they are for', async (t) => {
  for (const { ID } of await agent.get('/v1/session/list')) await agent.put(`/v1/session/destroy/${ID}`);
  const page = await open(t, agent, '/ui/dc1/locks');
  await page.getByText('No sessions').waitFor();
  const id = await session('first');
  await page.getByText('No lock is held').waitFor();
  await page.getByRole('link', { name: 'Sessions 1' }).click();
  await page.getByRole('link', { name: 'first' }).waitFor();
  await agent.put(`/v1/session/destroy/${id}`);
});

test('a waiting command is shown whatever its session is named', async (t) => {
  const run = (...flags) => {
    const child = spawn(process.env.MUSTER_BINARY, ['lock', `-http-addr=${agent.url}`, ...flags, 'jobs/named', 'sleep', '120'], { stdio: 'ignore' });
    t.after(() => child.kill());
  };
  run('-name=holder');
  const page = await open(t, agent, '/ui/dc1/locks');
  const row = page.locator('.row', { hasText: 'jobs/named' });
  await row.getByRole('link').click();
  run('-name=competing');
  run('-name=queued', '-queue');
  await row.getByRole('img', { name: '1 session waits' }).waitFor();
  await page.getByText('1 more session may be waiting').waitFor();
  await eventually('both are named', async () => /Waiting.*queued.*Possibly waiting.*competing/.test(await details(page).textContent()));
});
