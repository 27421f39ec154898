/** Browsing znodes. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { before, test } from 'node:test';

import { ROOT, Site } from './steps.js';

const int = (number) => Buffer.from(Int32Array.of(number).buffer).reverse();
const field = (bytes) => Buffer.concat([int(Buffer.byteLength(bytes)), Buffer.from(bytes)]);

/** @type {Site} */
let site;
let agent;

before(async () => {
  site = await Site.start({ ports: { zookeeper: 2181 } });
  agent = site.agent;
});

/** Opens a session of ZooKeeper as the administrator. Returns a function that sends a request and waits for its reply. */
async function session(t) {
  const socket = connect(2181, new URL(agent.url).hostname);
  t.after(() => socket.destroy());
  const exchange = async (...parts) => {
    socket.write(field(Buffer.concat(parts)));
    return (await once(socket, 'data'))[0];
  };
  await exchange(Buffer.alloc(12), int(180_000), Buffer.alloc(8), field(Buffer.alloc(16)));
  await exchange(int(-4), int(100), int(0), field('muster'), field(ROOT));
  return async (operation, ...body) => assert.equal((await exchange(int(1), int(operation), ...body)).readInt32BE(16), 0);
}

const creator = (call) => (path, data, flags, scheme = 'world', id = 'anyone') =>
  call(1, field(path), field(data), int(1), int(31), field(scheme), field(id), int(flags));

test('znodes are browsed, and their names and data stay text', async (t) => {
  const call = await session(t);
  const create = creator(call);
  const name = '<img src=x onerror=alert(1)> a%2Fb?#';
  await create('/locks', Buffer.of(0, 255), 0);
  await create(`/locks/${name}`, '<b>holder</b>', 1);

  const page = await site.open(t, 'overview');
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
});

test('a refusal says whether the token or the znode’s own ACL is the reason', async (t) => {
  const create = creator(await session(t));
  await create('/private', 'secret', 0, 'ip', '127.9.9.9');
  await create('/private-too', 'secret', 0);
  const page = await site.open(t, 'znodes/private', await site.user('ann', 'znode "/private" { policy = "write" }'));
  await page.getByText('Seeing its data here needs acl:write').waitFor();

  await page.goto(`${agent.url}/ui/dc1/znodes/private-too`);
  await page.getByText('This needs znode:read').waitFor();
  await page.goto(`${agent.url}/ui/dc1/znodes`);
  await page.getByText(/children are not shown. They need znode:read/).waitFor();
});
