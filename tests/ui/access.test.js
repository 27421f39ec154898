/** The pages about access control: tokens, policies, roles and auth methods. */

import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { before, test } from 'node:test';

import { Agent, PHONE, eventually, open, retype, textIn } from './support.js';

const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';
/** Markup that runs a script if a page parses it. */
const MARKUP = '<img src=x onerror="document.title=1">';

/** A key that auth methods accept. */
const { publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048, publicKeyEncoding: { type: 'spki', format: 'pem' } });

/** @type {Agent} */
let agent;

before(async () => {
  agent = await Agent.start('s1', {
    acl: { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } },
  });
  await create('policy', { Name: 'deploy', Description: 'Deployments', Rules: 'key_prefix "app/" { policy = "write" }\nkey "app/secret" { policy = "deny" }' });
  await create('role', { Name: 'ops', Policies: [{ Name: 'deploy' }], ServiceIdentities: [{ ServiceName: 'web' }] });
});

/** Creates an object, and returns it. */
async function create(kind, body) {
  return (await agent.request('PUT', `/v1/acl/${kind}`, JSON.stringify(body))).json();
}

/** Opens a page with a token, without the dialog to sign in. */
async function openAs(t, secret, path, options) {
  const page = await open(t, agent, '/unused', options);
  await page.evaluate((value) => localStorage.setItem('muster.token', value), secret);
  await page.goto(agent.url + path);
  return page;
}

test('a token is created, changed, cloned and deleted', async (t) => {
  const page = await openAs(t, ROOT, '/ui/dc1/acls');
  await page.getByRole('button', { name: 'Create token' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Description').fill('Backup');
  await form.getByLabel('Name').fill('deploy');
  await page.keyboard.press('Enter');
  await form.getByText('Policy deploy').waitFor();
  await form.getByLabel('Kind of permission').selectOption('service');
  // The form uses the typed name even without a click on `Add`.
  await form.getByLabel('Name').fill('backup');
  await form.getByLabel('Valid for').selectOption('24h');
  await form.getByRole('button', { name: 'Create token' }).click();
  await page.getByRole('heading', { name: 'Backup' }).waitFor();
  await page.getByText('Change keys app/* · No access to key app/secret').waitFor();
  await page.getByText(/^(tomorrow|in 23 hours)$/).waitFor();
  const id = page.url().split('/').at(-1);
  const read = () => agent.get(`/v1/acl/token/${id}`);
  const { SecretID, Policies, ServiceIdentities } = await read();
  assert.deepEqual([Policies.map(({ Name }) => Name), ServiceIdentities], [['deploy'], [{ ServiceName: 'backup' }]]);
  await page.getByText(`••••${SecretID.slice(-4)}`).waitFor();
  await page.getByRole('button', { name: 'Show' }).click();
  await page.getByText(SecretID).waitFor();

  await page.getByRole('button', { name: 'Edit' }).click();
  await form.getByRole('button', { name: 'Take away backup' }).click();
  await form.getByLabel('Description').fill('Old backup');
  await agent.put(`/v1/acl/token/${id}`, { Description: 'Changed by another', Policies });
  await form.getByRole('button', { name: 'Save' }).click();
  await form.getByText('Somebody else has changed this').waitFor();
  await form.getByRole('button', { name: 'Save' }).click();
  await page.getByRole('heading', { name: 'Old backup' }).waitFor();
  assert.equal((await read()).ServiceIdentities, undefined);

  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Clone' }).click();
  await form.getByLabel('Description').fill('Copy');
  await form.getByRole('button', { name: 'Clone' }).click();
  await page.getByRole('heading', { name: 'Copy' }).waitFor();
  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Delete' }).click();
  await form.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('link', { name: 'Old backup' }).waitFor();
  await page.getByRole('link', { name: 'Copy' }).waitFor({ state: 'detached' });
});

test('the list says what tokens may do, and marks the own one', async (t) => {
  await create('token', { Description: 'Team', Roles: [{ Name: 'ops' }] });
  const page = await openAs(t, ROOT, '/ui/dc1/acls');
  const row = (name) => page.locator('.row', { hasText: name });
  await row('Team').getByText('Role ops').waitFor();
  await row('yours').getByText('global-management').waitFor();
  await row('yours').getByText('Everything').waitFor();
  await row('requests without a token').getByText('Nothing').waitFor();
  await page.getByRole('searchbox').fill('ops');
  await eventually('one token has this role', async () => await page.locator('.row').count() === 1);
});

test('a permission is checked, and the rule that decides is named', async (t) => {
  const token = await create('token', { Description: 'Checked', Roles: [{ Name: 'ops' }] });
  const page = await openAs(t, ROOT, `/ui/dc1/acls/tokens/${token.AccessorID}`);
  const check = page.getByRole('group', { name: 'Check a permission' });
  await check.getByLabel('Access').selectOption('write');
  await check.getByLabel('Name').fill('app/x');
  await check.getByText('Allowed').waitFor();
  await check.getByText('key_prefix "app/" { policy = "write" }').waitFor();
  await check.getByRole('link', { name: 'ops' }).waitFor();
  await check.getByLabel('Name').fill('app/secret');
  await check.getByText('Denied').waitFor();
  await check.getByText('key "app/secret" { policy = "deny" }').waitFor();
  await check.getByLabel('Resource').selectOption('service');
  await check.getByLabel('Name').fill('web');
  await check.getByText('Run service web').waitFor();
  await check.getByLabel('Resource').selectOption('operator');
  await check.getByText('The default policy decides: deny').waitFor();
  await check.getByText('operator = "write"').waitFor();

  await agent.put('/v1/namespace', { Name: 'dev' });
  const policy = await create('policy', { Name: 'in-dev', Rules: 'namespace "dev" { appconfig_prefix "shop/" { policy = "read" } }' });
  await page.goto(`${agent.url}/ui/dc1/acls/policies/${policy.ID}`);
  await page.getByText('Read files shop/* in namespace dev').waitFor();
  await check.getByLabel('Resource').selectOption('appconfig');
  await check.getByLabel('Name', { exact: true }).fill('shop/db.yml');
  await check.getByText('Denied').waitFor();
  await check.getByLabel('Namespace').selectOption('dev');
  await check.getByText('Allowed').waitFor();
});

test('a policy is written with a template, its mistakes are shown, and it is deleted', async (t) => {
  const page = await openAs(t, ROOT, '/ui/dc1/acls/policies');
  await page.getByRole('button', { name: 'Create policy' }).click();
  const save = page.getByRole('button', { name: 'Save' });
  await save.click();
  await page.getByText('Required').waitFor();
  await page.getByLabel('Name', { exact: true }).first().fill('shop');
  await page.getByRole('button', { name: 'Insert rules' }).click();
  await page.getByRole('button', { name: 'Register a service' }).click();
  await page.keyboard.type('shop');
  await page.getByText('Register service shop').waitFor();
  const rules = page.getByRole('textbox', { name: 'Rules' });
  const text = await textIn(rules);
  await retype(rules, `${text}\nkeys "a" { policy = "read" }`);
  await page.getByText('Line 11: the unknown rule "keys" has no effect').waitFor();
  await retype(rules, `${text}\nkey "a" = 1`);
  await rules.locator('.cm-lintRange-error').getByText('key').waitFor();
  await retype(rules, `${text}\nkey "a" {\n  policy = "rw"\n}`);
  await save.click();
  await page.getByText('Line 12, column 12: Invalid key policy').waitFor();

  // The form keeps its text while the user visits another page.
  await page.getByRole('link', { name: 'Policies' }).click();
  await page.getByRole('button', { name: 'Create policy' }).click();
  await retype(rules, text);
  await save.click();
  await page.getByRole('heading', { name: 'shop', level: 1 }).waitFor();
  await page.getByText('No token, role or login uses it').waitFor();

  await page.getByRole('button', { name: 'Edit' }).click();
  const id = page.url().split('/').at(-1);
  await agent.put(`/v1/acl/policy/${id}`, { Name: 'shop', Rules: 'acl = "read"' });
  await retype(rules, 'operator = "read"');
  await save.click();
  await page.getByText('Somebody else has changed this in the meantime').waitFor();
  assert.equal((await agent.get(`/v1/acl/policy/${id}`)).Rules, 'acl = "read"');
  await page.getByRole('button', { name: 'Save mine' }).click();
  await page.getByText('See the state of the servers').waitFor();

  await create('token', { Description: 'Shop', Policies: [{ Name: 'shop' }] });
  await page.getByRole('link', { name: 'Shop', exact: true }).waitFor();
  await page.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Delete' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByText('used by 1 token').waitFor();
  await dialog.getByLabel('Type').fill('shop');
  await dialog.getByRole('button', { name: 'Delete' }).click();
  await page.getByRole('link', { name: 'deploy' }).waitFor();
  await page.getByRole('link', { name: 'shop' }).waitFor({ state: 'detached' });
});

test('a role is created and changed', async (t) => {
  const page = await openAs(t, ROOT, '/ui/dc1/acls/roles');
  await page.getByRole('button', { name: 'Create role' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Name', { exact: true }).first().fill('dns');
  await form.getByLabel('Kind of permission').selectOption('builtin/dns');
  await form.getByRole('button', { name: 'Add', exact: true }).click();
  await form.getByRole('button', { name: 'Create role' }).click();
  await page.getByRole('heading', { name: 'dns' }).waitFor();
  await page.getByText('Answer DNS queries').waitFor();
  await page.getByRole('button', { name: 'Edit' }).click();
  await form.getByLabel('Description').fill('For resolvers');
  await form.getByRole('button', { name: 'Save' }).click();
  await page.getByText('For resolvers').waitFor();
  const role = await agent.get('/v1/acl/role/name/dns');
  assert.deepEqual(role.TemplatedPolicies.map(({ TemplateName }) => TemplateName), ['builtin/dns']);
});

test('an auth method and its binding rules are created, changed and deleted', async (t) => {
  const page = await openAs(t, ROOT, '/ui/dc1/acls/auth-methods');
  await page.getByRole('button', { name: 'Create auth method' }).click();
  const form = page.getByRole('dialog');
  await form.getByLabel('Name').fill('gitlab');
  await form.getByLabel('Configuration').fill('{');
  const submit = form.getByRole('button', { name: 'Create auth method' });
  await submit.click();
  await form.getByText('This is not a JSON object').waitFor();
  await form.getByLabel('Configuration').fill(JSON.stringify({ JWTValidationPubKeys: [publicKey], ClaimMappings: { project: 'project' } }));
  await form.getByLabel('Tokens expire after').fill('8h');
  await submit.click();
  await page.getByText('Nobody can log in yet').waitFor();
  await page.getByText('After 8h').waitFor();

  await page.getByRole('button', { name: 'Add binding rule' }).click();
  await form.getByLabel('For logins with').fill('value.project ==');
  await form.getByLabel('Name').fill('ops');
  await form.getByRole('button', { name: 'Save' }).click();
  await form.locator('#field-selector-text.error', { hasText: /have no value|not a condition/ }).waitFor();
  await form.getByLabel('For logins with').fill('value.project == shop');
  await form.getByRole('button', { name: 'Save' }).click();
  await page.getByText('Role ops').waitFor();
  const rule = page.getByRole('listitem').filter({ hasText: 'value.project == shop' });
  await rule.getByRole('button', { name: 'More actions' }).click();
  await page.getByRole('button', { name: 'Edit…' }).click();
  await form.getByLabel('Gives').selectOption('policy');
  await form.getByLabel('Name').fill('deploy');
  await form.getByRole('button', { name: 'Save' }).click();
  await rule.getByRole('link', { name: 'deploy' }).waitFor();
  await rule.getByRole('button', { name: 'More actions' }).click();
  await rule.getByRole('button', { name: 'Delete' }).click();
  await form.getByRole('button', { name: 'Delete' }).click();
  await page.getByText('Nobody can log in yet').waitFor();

  await page.locator('.heading').getByRole('button', { name: 'More actions' }).click();
  await page.locator('.heading').getByRole('button', { name: 'Delete' }).click();
  await form.getByRole('button', { name: 'Delete' }).click();
  await page.getByText('No auth methods yet').or(page.getByRole('link', { name: 'markup' })).waitFor();
  assert.equal((await agent.get('/v1/acl/auth-methods')).some(({ Name }) => Name === 'gitlab'), false);
});

test('the secret of an OIDC client is only in the form that edits its auth method', async (t) => {
  const Config = {
    OIDCDiscoveryURL: 'https://login.example.com', OIDCClientID: 'muster', OIDCClientSecret: 'hush',
    AllowedRedirectURIs: [`${agent.url}/ui/oidc/callback`],
  };
  await create('auth-method', { Name: 'staff', Type: 'oidc', Config });
  const page = await openAs(t, ROOT, '/ui/dc1/acls/auth-methods/staff');
  const settings = page.getByRole('region', { name: 'Configuration' });
  await settings.getByText('OIDCClientSecret').waitFor();
  assert.doesNotMatch(await settings.textContent(), /hush/);
  await page.getByRole('button', { name: 'Edit' }).click();
  assert.match(await page.getByRole('dialog').getByLabel('Configuration').inputValue(), /hush/);
  await agent.request('DELETE', '/v1/acl/auth-method/staff');
});

test('who may only read sees no actions, and who may not read sees what is missing', async (t) => {
  const reader = await create('token', { Policies: [{ Name: 'builtin/global-read-only' }] });
  const page = await openAs(t, reader.SecretID, '/ui/dc1/acls');
  await page.getByText('changes need acl:write').waitFor();
  assert.equal(await page.getByRole('button', { name: 'Create token' }).count(), 0);
  await page.getByRole('link', { name: 'yours' }).click();
  await page.getByRole('heading', { name: 'Permissions' }).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Edit' }).count(), 0);

  const nobody = await create('token', { ServiceIdentities: [{ ServiceName: 'web' }] });
  const other = await openAs(t, nobody.SecretID, '/ui/dc1/acls');
  await other.getByText('This needs acl:read').waitFor();
  await other.getByRole('link', { name: 'See what you may do' }).click();
  await other.getByText('Run service web').first().waitFor();

  const anonymous = await open(t, agent, '/ui/dc1/acls/tokens/self');
  await anonymous.getByText('You are not signed in').waitFor();
  await anonymous.getByLabel('Name').fill('app/x');
  await anonymous.getByText('Denied').waitFor();
});

test('10,000 tokens can be searched', async (t) => {
  const tokens = Array.from({ length: 10_000 }, (_, i) => ({
    AccessorID: `${String(i).padStart(8, '0')}-0000-0000-0000-000000000000`, Description: `Token ${i}`, CreateIndex: i,
    CreateTime: '2026-01-01T00:00:00Z', Policies: [{ ID: '00000000-0000-0000-0000-000000000001', Name: 'global-management' }],
  }));
  const page = await openAs(t, ROOT, '/unused');
  await page.route('**/v1/acl/tokens?*', (route) => (route.request().url().includes('index=')
    ? undefined
    : route.fulfill({ json: tokens, headers: { 'X-Consul-Index': '9', 'X-Consul-Default-Acl-Policy': 'deny' } })));
  await page.goto(`${agent.url}/ui/dc1/acls`);
  await page.getByText('Token 9999').waitFor();
  assert.ok(await page.locator('.row').count() < 100);
  await page.getByRole('searchbox').fill('00004321-');
  await eventually('one row is left', async () => await page.locator('.row').count() === 1);
});

test('text in tokens, policies, roles and auth methods never becomes markup', async (t) => {
  const policy = await create('policy', { Name: 'markup', Description: `policy ${MARKUP}`, Rules: `# comment ${MARKUP}\nkey ${JSON.stringify(`key ${MARKUP}`)} { policy = "read" }` });
  const token = await create('token', { Description: `token ${MARKUP}`, Policies: [{ Name: 'markup' }] });
  const role = await create('role', { Name: 'markup', Description: `role ${MARKUP}`, Policies: [{ Name: 'markup' }] });
  const Config = { JWTValidationPubKeys: [publicKey], BoundIssuer: `issuer ${MARKUP.replaceAll('"', '')}`, ClaimMappings: { project: 'project' } };
  await create('auth-method', { Name: 'markup', Type: 'jwt', DisplayName: `display ${MARKUP}`, Description: `method ${MARKUP}`, Config });
  await create('binding-rule', { AuthMethod: 'markup', BindType: 'service', BindName: 'web', Description: `rule ${MARKUP}`, Selector: `value.project == \`selector ${MARKUP}\`` });
  const page = await openAs(t, ROOT, '/unused');
  for (const [path, words] of [
    ['tokens', ['token']],
    [`tokens/${token.AccessorID}`, ['token', 'key']],
    ['policies', ['policy', 'key']],
    [`policies/${policy.ID}`, ['policy', 'comment', 'token', 'key']],
    ['roles', ['role', 'key']],
    [`roles/${role.ID}`, ['role', 'key']],
    ['auth-methods', ['method', 'display']],
    ['auth-methods/markup', ['method', 'display', 'rule', 'selector', 'issuer']],
  ]) {
    await page.goto(`${agent.url}/ui/dc1/acls/${path}`);
    for (const word of words) await page.getByText(`${word} <img src=x onerror=`).first().waitFor();
    assert.equal(await page.locator('img').count(), 0, path);
    assert.notEqual(await page.title(), '1', path);
  }
});

test('all pages fit on a phone', async (t) => {
  const token = await create('token', { Description: 'x'.repeat(200), Policies: [{ Name: 'deploy' }] });
  const policy = await create('policy', { Name: 'a'.repeat(128), Rules: `key "${'k'.repeat(300)}" { policy = "write" }` });
  const page = await openAs(t, ROOT, '/unused', PHONE);
  for (const [path, text] of [
    ['tokens', 'Create token'], [`tokens/${token.AccessorID}`, 'Resulting rules'], [`policies/${policy.ID}`, 'Used by'],
    ['policies/create', 'Insert rules'], ['roles', 'Create role'], ['auth-methods', 'Create auth method'],
  ]) {
    await page.goto(`${agent.url}/ui/dc1/acls/${path}`);
    await page.getByText(text).first().waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 400, path);
  }
});
