/** The findings of `muster doctor` on the start page. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, open } from './support.js';

test('the start page names another namespace that is down, and that access control is off', async (t) => {
  const agent = await Agent.start('s1');
  const page = await open(t, agent, '/ui/');
  const findings = page.locator('.findings');
  await findings.getByText('Access control is off on s1').waitFor();
  await page.getByText('All services and nodes are healthy').waitFor();

  const Service = '<img src=x>pay';
  await agent.put('/v1/namespace', { Name: 'prod' });
  await agent.put('/v1/catalog/register?ns=prod',
    { Node: 'x', Address: '10.0.0.7', Service: { Service }, Check: { Name: 'beat', ServiceID: Service, Status: 'critical' } });
  await findings.getByText(`in the namespace prod (1): ${Service}`).waitFor();
  assert.equal(await page.getByText(/All (services and nodes are )?healthy/).count(), 0);
  await findings.getByRole('link', { name: 'Open prod' }).press('Enter');
  await page.locator('.problems').getByRole('link', { name: Service }).waitFor();
  await page.locator('.servers li', { hasText: 's1' }).getByText('Leader').waitFor();
  assert.match(page.url(), /~prod\/dc1\/overview$/);

  const chinese = await open(t, agent, '/ui/', { locale: 'zh-CN' });
  await chinese.getByText(`命名空间 prod 中有 1 个服务没有正常的实例：${Service}`).waitFor();
  await chinese.getByText('s1 未启用访问控制').waitFor();
});
