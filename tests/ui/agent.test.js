/** The page about the templates and containers of the agent. */

import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

import { Agent, PHONE, open } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** Returns a container without ports, or with one, as Docker's API describes it. */
function container(Id, name, Ports) {
  return { Id, Name: `/${name}`, State: { Running: true, Status: 'running' }, Config: { Image: `${name}:1`, ExposedPorts: Ports }, HostConfig: {}, NetworkSettings: { Ports } };
}

test('templates and containers are shown with their states', async (t) => {
  const dir = await mkdtemp(join(tmpdir(), 'muster-ui-'));
  const containers = [
    container('a'.repeat(64), 'web', { '80/tcp': [{ HostIp: '0.0.0.0', HostPort: '8080' }] }), container('b'.repeat(64), 'batch', {}),
  ];
  const docker = createServer(({ url }, response) => {
    if (url.includes('/events')) response.flushHeaders();
    else response.end(JSON.stringify(containers.find(({ Id }) => url.includes(Id)) ?? containers.map(({ Id }) => ({ Id }))));
  }).listen(join(dir, 'docker.sock'));
  t.after(() => {
    docker.close().closeAllConnections();
    return rm(dir, { recursive: true });
  });
  const agent = await Agent.start('s1', {
    containers: { enabled: true, socket: join(dir, 'docker.sock') },
    template: [
      { contents: '{{ key "port" }}', destination: join(dir, 'port.conf') },
      { contents: '{{ key "count" | parseInt }}', destination: join(dir, 'count.conf') },
    ],
  });
  await agent.request('PUT', '/v1/kv/count', MARKUP);
  const page = await open(t, agent, '/ui/dc1/agent', PHONE);
  const entry = (hasText) => page.getByRole('listitem').filter({ hasText });
  await entry('port.conf').getByText('Waiting for data').waitFor();
  await agent.request('PUT', '/v1/kv/port', '80');
  await entry('port.conf').getByText('Up to date').waitFor();
  await entry('count.conf').getByText('Failed', { exact: true }).waitFor();
  await entry('web:1').getByRole('link', { name: 'web' }).waitFor();
  await entry('batch:1').getByText('Ignored', { exact: true }).waitFor();
  await page.getByText(/:8600 dns$/).waitFor();
  assert.equal(await page.locator('img').count(), 0);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400);
});
