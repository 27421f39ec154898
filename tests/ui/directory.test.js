/** A visitor gets the form to sign in, and uses the password of a real LDAP directory. */

import { spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';

import { Agent, eventually, open } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';

test('a visitor signs in with the account of the company', async (t) => {
  const agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } } });
  const [dir, ip] = [await mkdtemp(join(tmpdir(), 'muster-ldap-')), new URL(agent.url).hostname];
  const slapd = spawn(new URL('../support/directory/serve', import.meta.url).pathname, [dir, ip], { stdio: 'ignore' });
  t.after(async () => {
    slapd.kill('SIGKILL');
    await rm(dir, { recursive: true, force: true });
  });
  await eventually('slapd listens', () => new Promise((resolve, reject) => {
    const socket = connect(3389, ip, () => resolve(socket.destroy())).on('error', reject);
  }));
  const Config = {
    URLs: [`ldap://${ip}:3389`], AllowPlainText: true, BindDN: 'cn=muster,dc=example', BindPassword: 'search-secret', UserBaseDN: 'ou=people,dc=example',
  };
  await agent.put('/v1/acl/auth-method', { Name: 'company', DisplayName: 'Example Ltd', Type: 'ldap', Config });
  await agent.put('/v1/acl/binding-rule', { AuthMethod: 'company', Selector: 'ops in list.groups', BindType: 'policy', BindName: 'builtin/global-read-only' });

  const page = await open(t, agent, '/ui/');
  const dialog = page.getByRole('dialog');
  await dialog.getByText('Use your account of Example Ltd.').waitFor();
  const signIn = async (user, password) => {
    await dialog.locator('[name=user]').fill(user);
    await dialog.locator('[name=password]').fill(password);
    await dialog.getByRole('button', { name: 'Sign in', exact: true }).click();
  };
  await signIn('ann', 'wrong');
  await dialog.getByText(/password is wrong|wrong.* password/i).waitFor();
  await signIn('ann', 'first-secret');
  await page.locator('.servers li', { hasText: 's1' }).waitFor();

  await page.getByText('ann via company').first().click();
  await page.getByText('Sign out').click();
  await eventually('the token is deleted', async () => (await agent.get('/v1/acl/tokens?authmethod=company')).length === 0);
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).waitFor();
});
