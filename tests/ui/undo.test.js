/** Taking back deletions, and the history of a key. */

import assert from 'node:assert/strict';
import { before, test } from 'node:test';

import { Agent, eventually, open, showsChanges } from './support.js';

const MARKUP = '<img src=x onerror="document.title=1">';

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1');
});

const put = (key, value) => agent.request('PUT', `/v1/kv/${key}`, value);

async function stored(key) {
  const response = await fetch(`${agent.url}/v1/kv/${key}${key.includes('?') ? '&' : '?'}raw`);
  return response.ok ? response.text() : undefined;
}

test('a deleted folder comes back, except for a key that was written since', async (t) => {
  for (const name of ['a', 'b', 'c']) await put(`shop/${name}`, 'old');
  const page = await open(t, agent, '/ui/dc1/kv/shop/');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'More actions', exact: true }).click();
  await page.getByRole('button', { name: 'Delete folder' }).click();
  await dialog.getByText('You can take this back on the page Undo.').waitFor();
  await dialog.getByLabel('Type').fill('shop/');
  await dialog.getByRole('button', { name: 'Delete 3 keys' }).click();
  await page.getByText('shop/ is deleted').waitFor();
  await put('shop/b', 'new');

  await page.getByRole('button', { name: 'Undo' }).click();
  await dialog.getByText('Keys to restore: 2').waitFor();
  await dialog.getByText('shop/b was changed since then').waitFor();
  assert.equal(await stored('shop/a'), undefined);
  await dialog.getByRole('button', { name: 'Undo' }).click();
  await page.getByText('Done: 2 changed, 1 skipped').waitFor();
  assert.deepEqual(await Promise.all(['a', 'b', 'c'].map((name) => stored(`shop/${name}`))), ['old', 'new', 'old']);
});

test('a deleted namespace comes back', async (t) => {
  await agent.put('/v1/namespace', { Name: 'team' });
  await put('k?ns=team', 'kept');
  const page = await open(t, agent, '/ui/dc1/namespaces');
  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: /team/ }).click();
  await page.getByRole('button', { name: 'Delete…' }).click();
  await dialog.getByLabel('Type').fill('team');
  await dialog.getByRole('button', { name: 'Delete' }).click();

  await page.getByRole('button', { name: 'Undo' }).click();
  await dialog.getByText('Namespaces to restore: 1').waitFor();
  await dialog.getByRole('button', { name: 'Undo' }).click();
  await page.getByRole('heading', { name: 'team' }).waitFor();
  assert.equal(await stored('k?ns=team'), 'kept');
});

test('the history of a deleted key shows its values as text, and restores one', async (t) => {
  await put('limit', MARKUP);
  await put('limit', 'second');
  await agent.request('DELETE', '/v1/kv/limit');
  const page = await open(t, agent, '/ui/dc1/kv?key=limit');
  await page.getByRole('button', { name: 'History…' }).click();

  const versions = page.getByRole('list', { name: 'History' }).getByRole('listitem');
  await versions.first().getByText('The key was deleted.').waitFor();
  assert.equal(await page.locator('img').count(), 0);
  await versions.filter({ hasText: MARKUP }).getByRole('button', { name: 'Restore…' }).click();
  await page.getByRole('button', { name: 'Restore', exact: true }).click();
  await eventually('the first value', async () => await stored('limit') === MARKUP);
});

test('the page lists a deletion that was made elsewhere, and its question names what returns', async (t) => {
  for (const name of ['a', 'b']) await put(`${encodeURIComponent(MARKUP)}/${name}`, 'old');
  await agent.request('DELETE', `/v1/kv/${encodeURIComponent(MARKUP)}/?recurse`);
  const page = await open(t, agent, '/ui/dc1/undo');
  const dialog = page.getByRole('dialog');
  const deletion = `Deleted 2 keys with the prefix ${MARKUP}/ in default`;

  await page.getByRole('listitem').filter({ hasText: deletion }).getByRole('button', { name: 'Undo…' }).click();
  await dialog.getByText(deletion).waitFor();
  await dialog.getByText(`${MARKUP}/a, ${MARKUP}/b`).waitFor();
  assert.equal(await page.locator('img').count(), 0);
  await dialog.getByRole('button', { name: 'Undo' }).click();
  await eventually('the keys', async () => await stored(`${encodeURIComponent(MARKUP)}/b`) === 'old');
});

test('the history compares the ends of long values, and follows a write that makes a restore fail', async (t) => {
  const long = (end) => `${'line\n'.repeat(500)}${end}`;
  for (const end of ['first', 'second']) await put('long', long(end));
  const page = await open(t, agent, '/ui/dc1/kv?key=long');
  await page.getByRole('button', { name: 'More actions for this key' }).click();
  await page.getByRole('button', { name: 'History…' }).click();
  const history = page.getByRole('dialog', { name: 'History of long' });
  const versions = history.getByRole('listitem');

  await versions.first().getByRole('button', { name: 'Show change' }).click();
  await showsChanges(history, ['first'], ['second']);

  await put('long', long('third'));
  await versions.last().getByRole('button', { name: 'Restore…' }).click();
  await history.getByRole('alert').waitFor();
  await versions.nth(2).waitFor();

  await versions.last().getByRole('button', { name: 'Restore…' }).click();
  const question = page.getByRole('dialog', { name: 'Restore long to its value' });
  await showsChanges(question, ['third'], ['first']);
  await question.getByRole('button', { name: 'Restore', exact: true }).click();
  await eventually('the first value', async () => await stored('long') === long('first'));
});
