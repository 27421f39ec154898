/** The findings of `muster doctor` on the start page. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, open } from './support.js';

let first;

test('the start page names another namespace that is down, and that access control is off', async (t) => {
  const agent = await Agent.start('s1');
  first = agent;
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
  await page.locator('.problems').getByRole('link', { name: Service, exact: true }).waitFor();
  await page.locator('.servers li', { hasText: 's1' }).getByText('Leader').waitFor();
  assert.match(page.url(), /~prod\/dc1\/overview$/);

  const chinese = await open(t, agent, '/ui/', { locale: 'zh-CN' });
  await chinese.getByText(`命名空间 prod 中有 1 个服务没有正常的实例：${Service}`).waitFor();
  await chinese.getByText('s1 未启用访问控制').waitFor();
});

test('failures of the cluster are on the first screen, and equal ones of several servers are one', async (t) => {
  // A file is in the place of the folder.
  const settings = { server: true, snapshot_schedule: { interval: '1h', path: '/dev/null' } };
  await Agent.start('s2', settings);
  await Agent.start('s3', settings);
  for (let number = 0; number < 15; number += 1) {
    const Service = `service-${number}`;
    const Check = { Name: Service, ServiceID: Service, Status: 'warning', Output: JSON.stringify(Array(99).fill('slow')) };
    await first.put('/v1/catalog/register', { Node: 'x', Address: '10.0.0.7', Service: { Service }, Check });
  }
  const page = await open(t, first, '/ui/', { viewport: { width: 1440, height: 900 } });
  const failure = page.locator('.findings li', { hasText: 'cannot save scheduled snapshots' });
  await failure.getByText('(also on s3)').waitFor();
  const { y, height } = await failure.boundingBox();
  assert.ok(y + height < 900, `it ends at ${y + height}`);
  const problem = page.locator('.problems li').first();
  await problem.getByText('1 of 1 instance with a warning').waitFor();
  assert.ok((await problem.boundingBox()).height < 70);

  const navigation = page.getByRole('navigation');
  await navigation.getByRole('group', { name: 'Cluster' }).getByRole('link', { name: 'This agent' }).click();
  await page.getByText(new URL(first.url).host).waitFor();
  assert.equal(await navigation.getByRole('link', { name: 'Znodes' }).count(), 0);
});

test('work that fails on a server is shown with its remedy in both languages', async (t) => {
  const Arguments = { node: 's2', task: 'reload', since: 'noon', action: 'reload', error: '<b>line 3', remedy: 'Correct it.' };
  const Message = 'Since noon, s2 cannot reload: <b>line 3';
  const finding = { Level: 'failure', Subject: 'tasks', Code: 'task-failing', Message, Advice: Arguments.remedy, Arguments };
  for (const [locale, message, remedy] of [
    ['en-US', Message, 'Correct it.'],
    ['zh-CN', 's2 自 noon 起无法重新加载设置：<b>line 3', '请修正文件后重新加载'],
  ]) {
    const page = await open(t, first, '/ui/', { locale });
    await page.route('**/v1/doctor/cluster*', (route) => route.fulfill({ json: { Level: 'failure', Findings: [finding] } }));
    await page.reload();
    await page.locator('.findings li', { hasText: message }).getByText(remedy).waitFor();
  }
});

test('the problem of client agents takes one line in both languages', async (t) => {
  const settings = { watches: [{ type: 'nodes', args: ['false'] }] };
  await Agent.start('c1', settings);
  await Agent.start('c2', settings);
  for (const [locale, message, remedy] of [
    ['en-US', 'An agent cannot run the handler of a watch. Nodes (2): c1, c2', 'Correct the handler.'],
    ['zh-CN', 'Agent 无法运行 watch 的处理程序。节点（2）：c1, c2', '请修正处理程序'],
  ]) {
    const page = await open(t, first, '/ui/', { locale });
    await page.locator('.findings li', { hasText: message }).getByText(remedy).waitFor();
  }
});
