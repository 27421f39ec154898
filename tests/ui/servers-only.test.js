/** A server with TLS and ACLs but no token of its own: the settings for its applications, and its list of clients. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { after, before, test } from 'node:test';

import { Agent, eventually, open, retype } from './support.js';

const ROOT = randomUUID();

/** @type {Agent} */
let agent;
const folder = mkdtempSync(`${tmpdir()}/muster-servers-only-`);
after(() => rmSync(folder, { recursive: true, force: true }));

before(async () => {
  for (const command of [['ca', 'create'], ['cert', 'create', '-server']]) {
    execFileSync(process.env.MUSTER_BINARY, ['tls', ...command], { cwd: folder });
  }
  agent = await Agent.start('s1', {
    ports: { nacos: 8848, apollo: 18080 },
    nacos: { tls: true },
    apollo: { tls: true },
    tls: { https: { cert_file: `${folder}/dc1-server-consul-0.pem`, key_file: `${folder}/dc1-server-consul-0-key.pem` } },
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT } },
  });
  await agent.put('/v1/acl/policy', { Name: 'files', Rules: 'appconfig_prefix "" { policy = "write" }' });
  await agent.put('/v1/acl/token/00000000-0000-0000-0000-000000000002', { Policies: [{ Name: 'files' }] });
});

test('servers only: the options for TLS name the servers, or a load balancer', async (t) => {
  const host = new URL(agent.url).hostname;
  const page = await open(t, agent, '/ui/dc1/connect');
  await page.getByText(`-Dapollo.meta=https://${host}:18080`).waitFor();
  await page.getByText('keytool -importcert').waitFor();

  await retype(page.getByLabel('Load balancer'), 'registry.example.com');
  await page.getByText('-Dspring.cloud.nacos.server-addr=https://registry.example.com:8848').waitFor();
  await page.getByRole('link', { name: 'Dubbo' }).click();
  await page.getByText('&serverAddr=https://registry.example.com:8848').waitFor();
  await page.getByText('-extra-name=registry.example.com').waitFor();

  await retype(page.getByLabel('Load balancer'), 'registry:8848');
  await page.getByText('without a port').waitFor();
});

test('servers only: clients that their agent cannot report are not called absent', async (t) => {
  await agent.request('PUT', '/v1/appconfig/file/shop/a.txt', 'old');
  const stop = new AbortController();
  t.after(() => stop.abort());
  const stream = await fetch(`${agent.url}/v1/appconfig/watch`, { method: 'POST', body: '{"Apps": ["shop"]}', signal: stop.signal });
  await eventually('the leader knows of the gap', async () => {
    const { headers } = await fetch(`${agent.url}/v1/appconfig/subscribers/shop/a.txt`);
    return headers.get('x-muster-incomplete-because')?.includes('cannot report');
  });

  const page = await open(t, agent, '/ui/dc1/appconfig/shop/a.txt?part=grey');
  await page.getByRole('button', { name: 'New grey rule' }).click();
  await page.getByRole('button', { name: 'Pick connected clients…' }).click();
  await page.getByRole('dialog', { name: 'Connected clients' }).getByText('the agent s1 cannot report its clients').waitFor();
  assert.equal(await page.getByText('No client follows this file').count(), 0);
  assert.ok(stream.ok);
});
