/** Ways to sign in other than with a known token: the first token of a cluster, and auth methods. */

import assert from 'node:assert/strict';
import { createPublicKey, createSign, generateKeyPairSync } from 'node:crypto';
import { createServer } from 'node:http';
import { before, test } from 'node:test';

import { Agent, eventually, open } from './support.js';

/** @type {Agent} */
let agent;

before(async () => {
  // Allow everything by default. No token exists yet, so with `deny` this test could not check
  // whether the agent is ready.
  agent = await Agent.start('s1', { acl: { enabled: true, default_policy: 'allow' } });
});

const { publicKey, privateKey } = generateKeyPairSync('rsa', {
  modulusLength: 2048, publicKeyEncoding: { type: 'spki', format: 'pem' },
});

/** Returns a JSON Web Token with these claims. */
function jwt(claims) {
  const now = Math.floor(Date.now() / 1000);
  const part = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const text = `${part({ alg: 'RS256', typ: 'JWT' })}.${part({ iat: now, exp: now + 600, ...claims })}`;
  return `${text}.${createSign('RSA-SHA256').update(text).sign(privateKey).toString('base64url')}`;
}

/**
 * Starts an OpenID Connect provider. Its only user is always signed in there, and belongs to the team
 * `ops`. Returns its address.
 */
async function startProvider(t) {
  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, issuer);
    if (pathname === '/login') {
      const back = new URL(searchParams.get('redirect_uri'));
      back.searchParams.set('code', searchParams.get('nonce'));
      back.searchParams.set('state', searchParams.get('state'));
      response.writeHead(302, { Location: back.href }).end();
      return;
    }
    let form = '';
    for await (const part of request) form += part;
    const nonce = new URLSearchParams(form).get('code');
    const answers = {
      '/.well-known/openid-configuration': {
        issuer, authorization_endpoint: `${issuer}/login`, token_endpoint: `${issuer}/token`, jwks_uri: `${issuer}/keys`,
      },
      '/keys': { keys: [createPublicKey(publicKey).export({ format: 'jwk' })] },
      '/token': { access_token: 'x', id_token: jwt({ iss: issuer, aud: 'muster', sub: 'u1', team: 'ops', nonce }) },
    };
    response.end(JSON.stringify(answers[pathname] ?? null));
  });
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve));
  const issuer = `http://127.0.0.1:${server.address().port}`;
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return issuer;
}

test('the first token is created once, and its secret is shown', async (t) => {
  const page = await open(t, agent, '/ui/dc1/acls');
  const dialog = page.getByRole('dialog');
  const createFirst = async () => {
    await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).click();
    await dialog.getByRole('button', { name: 'Use a token' }).click();
    await dialog.getByRole('button', { name: 'Create the first token' }).click();
    await dialog.getByText('It works only once').waitFor();
    await dialog.getByRole('button', { name: 'Sign in' }).click();
  };
  await createFirst();
  await dialog.getByText('Store this secret now').waitFor();
  agent.token = await dialog.locator('code').textContent();
  // A reload at this point must not lose it.
  assert.equal(await page.evaluate(() => localStorage.getItem('muster.token')), agent.token);
  await dialog.getByRole('button', { name: 'I have stored it' }).click();
  await page.getByRole('link', { name: 'Bootstrap Token' }).waitFor();
  await page.getByText('The default policy is allow').waitFor();
  assert.equal((await agent.get('/v1/acl/token/self')).SecretID, agent.token);

  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  await createFirst();
  await dialog.getByText('This cluster has its first token already').waitFor();
});

test('a login with an auth method creates a token, and signing out deletes it', async (t) => {
  await agent.put('/v1/acl/auth-method', { Name: 'ci', Type: 'jwt', Config: { JWTValidationPubKeys: [publicKey], ClaimMappings: { project: 'project' } } });
  await agent.put('/v1/acl/binding-rule', { AuthMethod: 'ci', BindType: 'service', BindName: '${value.project}', Selector: 'value.project != secret' });
  const page = await open(t, agent, '/ui/dc1/acls/tokens/self');
  const dialog = page.getByRole('dialog');
  const submit = dialog.getByRole('button', { name: 'Sign in' });
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).click();
  await dialog.getByRole('button', { name: 'Use an auth method' }).click();
  await dialog.getByLabel('Auth method').fill('other');
  await dialog.getByLabel('JWT', { exact: true }).fill(jwt({ project: 'secret' }));
  await submit.click();
  await dialog.getByText('There is no auth method with this name').waitFor();
  await dialog.getByLabel('Auth method').fill('ci');
  await submit.click();
  await dialog.getByText('no binding rule').waitFor();
  const file = { name: 'token', mimeType: 'text/plain', buffer: Buffer.from(`${jwt({ project: 'shop' })}\n`) };
  await dialog.getByLabel('choose a file').setInputFiles(file);
  await eventually('the field has the content of the file', async () =>
    await dialog.getByLabel('JWT', { exact: true }).inputValue() === String(file.buffer).trim());
  await submit.click();
  await page.getByText('Run service shop').first().waitFor();
  const logins = () => agent.get('/v1/acl/tokens?authmethod=ci');
  assert.equal((await logins()).length, 1);

  await page.reload();
  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByText('You are not signed in').waitFor();
  assert.deepEqual(await logins(), []);
  assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
});

test('a user signs in with a name and password, and signing out keeps the user', async (t) => {
  await agent.put('/v1/acl/user', { Name: 'ann', Password: ' pä ss ', ServiceIdentities: [{ ServiceName: 'cart' }] });
  const page = await open(t, agent, '/ui/dc1/acls/tokens/self');
  const dialog = page.getByRole('dialog');
  const submit = dialog.getByRole('button', { name: 'Sign in' });
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).click();
  await dialog.getByLabel('User name').fill('ann');
  assert.equal(await dialog.getByText('Create the first token').count(), 0);
  await dialog.getByLabel('Password', { exact: true }).fill('pä ss');
  await submit.click();
  await dialog.getByText('The name or the password is wrong').waitFor();
  await dialog.getByLabel('Password', { exact: true }).fill(' pä ss ');
  await submit.click();
  await page.getByText('Run service cart').first().waitFor();

  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByText('You are not signed in').waitFor();
  assert.equal((await agent.get('/v1/acl/users')).length, 1);
  assert.equal(await page.evaluate(() => localStorage.length + sessionStorage.length), 0);
});

test('a provider signs the user in, and sends the browser back to the same page', async (t) => {
  const issuer = await startProvider(t);
  await agent.put('/v1/acl/auth-method', {
    Name: 'staff',
    DisplayName: 'Example Login',
    Type: 'oidc',
    Config: {
      OIDCDiscoveryURL: issuer, OIDCClientID: 'muster', OIDCClientSecret: 'secret',
      AllowedRedirectURIs: [`${agent.url}/ui/oidc/callback`], ClaimMappings: { team: 'team' },
    },
  });
  await agent.put('/v1/acl/binding-rule', { AuthMethod: 'staff', BindType: 'service', BindName: '${value.team}' });
  const page = await open(t, agent, '/ui/dc1/acls/tokens/self');
  await page.getByRole('banner').getByRole('button', { name: 'Sign in' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Continue with Example Login' }).click();
  await page.getByText('Run service ops').first().waitFor();
  assert.equal(page.url(), `${agent.url}/ui/dc1/acls/tokens/self`);

  await page.getByRole('button', { name: 'Account' }).click();
  await page.getByRole('button', { name: 'Sign out' }).click();
  await page.getByText('You are not signed in').waitFor();
  assert.deepEqual(await agent.get('/v1/acl/tokens?authmethod=staff'), []);

  // The browser does not know this login.
  await page.goto(`${agent.url}/ui/oidc/callback?code=x&state=x`);
  await page.getByText('This login has ended').waitFor();

  // A website sends the browser here while the user has another login.
  await page.evaluate(() => {
    const login = { method: 'staff', nonce: 'x', state: 'own', stays: false, page: '/ui/dc1/services' };
    sessionStorage.setItem('muster.provider-login', JSON.stringify(login));
  });
  await page.goto(`${agent.url}/ui/oidc/callback?error=x&error_description=Call+us&state=x`);
  await page.getByText('This login has ended').waitFor();
  assert.equal(await page.getByText('Call us').count(), 0);
});

test('without access control, the page says how to switch it on', async (t) => {
  const page = await open(t, agent, '/unused');
  // The agent writes into the page whether access control is on. Replace this value.
  await page.route('**/ui/dc1/acls', async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, body: (await response.text()).replace('data-acl="on"', 'data-acl="off"') });
  });
  await page.goto(`${agent.url}/ui/dc1/acls`);
  await page.getByText('Access control is off').waitFor();
  await page.getByText('default_policy = "deny"').first().waitFor();
});
