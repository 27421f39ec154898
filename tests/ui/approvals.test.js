/** One person proposes a change of a configuration file, and another approves it. */

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { Agent, PHONE, open, retype, showsChanges } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';
const REVIEWER = '7c1d2e3f-0b7d-4c52-9a61-2d8e4f7b6a11';
const MARKUP = '<img src=x onerror="document.title=1">';

const button = (part, name) => part.getByRole('button', { name, exact: true });

/** Opens a dialog with a button, fills in its fields, and submits it. */
async function act(page, name, fields = {}, action = name) {
  const dialog = page.getByRole('dialog');
  await page.getByText(`${name}…`, { exact: true }).click();
  for (const [label, text] of Object.entries(fields)) await dialog.locator(`[name=${label}]`).fill(text);
  await button(dialog, action).click();
  await dialog.waitFor({ state: 'detached' });
}

test('a change and a deletion are reviewed by a second person, in Chinese on a phone', async (t) => {
  const agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } } });
  const content = async () => (await agent.request('GET', '/v1/appconfig/file/pay/db.yml')).text();
  const openAs = (value, path, options) => open(t, agent, `/ui/dc1/appconfig${path}`, {
    storageState: { cookies: [], origins: [{ origin: agent.url, localStorage: [{ name: 'muster.token', value }] }] }, ...options,
  });
  await agent.put('/v1/acl/policy', { Name: 'pay', Rules: 'appconfig_prefix "pay/" { policy = "write" }' });
  await agent.put('/v1/acl/token', { SecretID: REVIEWER, Description: `bo ${MARKUP}`, Policies: [{ Name: 'pay' }] });
  await agent.request('PUT', '/v1/appconfig/file/pay/db.yml', 'pool: 1\n');

  const author = await openAs(ROOT, '/~approvals');
  await act(author, 'Edit', { approvals: '1' }, 'Save');
  await assert.rejects(agent.request('PUT', '/v1/appconfig/file/new/db.yml', 'a: 1'), /approv/);
  await author.goto(`${agent.url}/ui/dc1/appconfig/pay/db.yml`);
  await button(author, 'Request approval…').waitFor();
  await retype(author.getByRole('textbox', { name: 'Content', exact: true }), 'pool: 2\n');
  await act(author, 'Request approval', { comment: `sale ${MARKUP}` });
  await author.getByRole('link', { name: 'Show the review' }).click();
  await author.getByText('another person must review it').waitFor();

  const reviewer = await openAs(REVIEWER, '', { ...PHONE, locale: 'zh-CN' });
  await reviewer.getByRole('link', { name: '审批' }).click();
  await reviewer.getByText(`sale ${MARKUP}`).waitFor();
  await showsChanges(reviewer, ['pool: 1'], ['pool: 2']);
  await act(reviewer, '驳回', { comment: `why ${MARKUP}` });
  await author.getByText(`why ${MARKUP}`).waitFor();
  assert.equal(await author.locator('img').count(), 0);
  assert.equal(await reviewer.evaluate(() => document.documentElement.scrollWidth), 400);
  await act(reviewer, '批准');
  assert.equal(await content(), 'pool: 1\n');
  await act(author, 'Publish');
  assert.equal(await content(), 'pool: 2\n');
  await reviewer.getByText('没有待审批的变更').waitFor();

  await author.goto(`${agent.url}/ui/dc1/appconfig/pay/db.yml?part=history`);
  await author.getByText(`bo ${MARKUP}`).waitFor();
  await author.getByRole('main').getByRole('button', { name: 'More' }).click();
  await act(author, 'Delete', {}, 'Request approval');
  await reviewer.getByText('删除此文件').waitFor();
  await act(reviewer, '批准');
  await act(reviewer, '删除');
  await assert.rejects(content(), /404/);

  await agent.request('PUT', '/v1/appconfig/file/pay/rate?override=first', 'a: 1');
  await agent.request('PUT', '/v1/appconfig/draft/pay/rate?format=yaml', 'a: 1');
  await reviewer.getByText('格式将从 text 改为 yaml').waitFor();
  await agent.request('PUT', '/v1/appconfig/file/pay/rate?override=second', 'a: 2');
  await reviewer.getByText('已过时', { exact: true }).waitFor();
  assert.equal(await button(reviewer, '批准…').count(), 0);

  await author.goto(`${agent.url}/ui/dc1/appconfig/pay?part=settings`);
  await act(author, 'Edit', { approvals: '2' }, 'Save');
  assert.equal((await (await agent.request('GET', '/v1/appconfig/policy/pay')).json()).Approvals, 2);
});
