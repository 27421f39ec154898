/** Browsing znodes. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';

import { Agent, open } from './support.js';

const int = (number) => Buffer.from(Int32Array.of(number).buffer).reverse();
const field = (bytes) => Buffer.concat([int(Buffer.byteLength(bytes)), Buffer.from(bytes)]);

/** Opens a session of ZooKeeper. Returns a function that sends a request and waits for its reply. */
async function session(t, agent) {
  const socket = connect(2181, new URL(agent.url).hostname);
  t.after(() => socket.destroy());
  const exchange = async (...parts) => {
    socket.write(field(Buffer.concat(parts)));
    return (await once(socket, 'data'))[0];
  };
  await exchange(Buffer.alloc(12), int(180_000), Buffer.alloc(8), field(Buffer.alloc(16)));
  return async (operation, ...body) => assert.equal((await exchange(int(1), int(operation), ...body)).readInt32BE(16), 0);
}

test('znodes are browsed, and their names and data stay text', async (t) => {
  const agent = await Agent.start('s1', { ports: { zookeeper: 2181 } });
  const call = await session(t, agent);
  const create = (path, data, flags) => call(1, field(path), field(data), int(1), int(31), field('world'), field('anyone'), int(flags));
  const name = '<img src=x onerror=alert(1)> a%2Fb?#';
  await create('/locks', Buffer.of(0, 255), 0);
  await create(`/locks/${name}`, '<b>holder</b>', 1);

  const page = await open(t, agent, '/ui/dc1/overview');
  const data = page.getByRole('region', { name: 'Data' });
  await page.getByRole('link', { name: 'Znodes' }).click();
  await page.getByRole('table').getByRole('link', { name: 'locks' }).click();
  await data.getByText('00 ff').waitFor();
  await page.getByRole('row').filter({ hasText: 'ephemeral' }).getByRole('link', { name }).click();
  await data.getByText('<b>holder</b>').waitFor();
  await page.reload();
  await page.getByRole('heading', { name, level: 1 }).waitFor();
  await page.getByText('world:anyone:cdrwa').waitFor();
  assert.equal(await page.locator('main img, main b').count(), 0);

  // Closing the session deletes its znode.
  await call(-11);
  await page.getByText('This znode does not exist').waitFor();
  await page.goto(`${agent.url}/ui/dc1/znodes?after=locks`);
  await page.getByRole('button', { name: 'First page' }).click();
  await page.getByRole('table').getByRole('link', { name: 'locks' }).waitFor();
  await page.goBack();
  await page.getByRole('button', { name: 'First page' }).click();

  // The servers leave out the data of a znode with a private ACL.
  await page.route('**/v1/znodes/locks*', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...await response.json(), Data: undefined } });
  }, { times: 1 });
  await page.getByRole('table').getByRole('link', { name: 'locks' }).click();
  await page.getByText('Seeing its data here needs acl:write').waitFor();
  await page.getByText('No children').waitFor();
});
