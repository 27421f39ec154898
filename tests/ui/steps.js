/** Steps that the tests with several users share. */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after } from 'node:test';

import { Agent, eventually, open, signedIn } from './support.js';

export const ROOT = '5f3a1c9e-0b7d-4c52-9a61-2d8e4f7b6a10';

/** The password of all users. */
export const PASSWORD = 'first';

const dir = await mkdtemp(join(tmpdir(), 'muster-steps-'));
after(() => rm(dir, { recursive: true }));

const AUDIT_LOG = join(dir, 'audit.json');

/** A server with access control, a key for secret files, and an audit log. */
export class Site {
  auditLog = AUDIT_LOG;

  static async start(settings = {}) {
    const key = join(dir, 'master.key');
    await writeFile(key, `k1 ${randomBytes(32).toString('base64')}`, { mode: 0o600 });
    const acl = { enabled: true, default_policy: 'deny', tokens: { initial_management: ROOT, agent: ROOT } };
    const audit = { enabled: true, sink: { file: { path: AUDIT_LOG } } };
    return new Site(await Agent.start('s1', { acl, audit, appconfig: { master_key_file: key }, ...settings }));
  }

  constructor(agent) {
    this.agent = agent;
  }

  /** Sends a write as the administrator, and returns the answer. */
  async put(path, body) {
    const isRaw = typeof body === 'string' || Buffer.isBuffer(body);
    const text = await (await this.agent.request('PUT', `/v1/${path}`, isRaw ? body : JSON.stringify(body))).text();
    return text && JSON.parse(text);
  }

  get(path) {
    return this.agent.get(`/v1/${path}`);
  }

  async text(path) {
    return (await this.agent.request('GET', `/v1/${path}`)).text();
  }

  remove(path) {
    return this.agent.request('DELETE', `/v1/${path}`);
  }

  /** Creates a user with these rules, and returns the secret of its lasting token. */
  async user(Name, Rules) {
    await this.put('acl/policy', { Name, Rules });
    await this.put('acl/user', { Name, Password: PASSWORD, Policies: [{ Name }] });
    return this.secretOf(Name);
  }

  async secretOf(Name) {
    const answer = await this.agent.request('POST', '/v1/acl/login/password', JSON.stringify({ Name, Password: PASSWORD }));
    return (await answer.json()).SecretID;
  }

  /** Creates a team with a new user as its owner. */
  team(name, owner) {
    const command = ['team', 'create', name, `-user=${owner}`, '-password-file=-', `-http-addr=${this.agent.url}`, `-token=${ROOT}`];
    return eventually('the team', () => execFileSync(process.env.MUSTER_BINARY, command, { input: PASSWORD, stdio: 'pipe' }));
  }

  /** Opens a page, with a path below `/ui/dc1/` unless it begins with a slash. Without a secret, nobody is signed in. */
  open(t, path, secret = ROOT, options = {}) {
    return open(t, this.agent, path.startsWith('/') ? path : `/ui/dc1/${path}`, { ...secret && signedIn(this.agent, secret), ...options });
  }
}

export const dialogOf = (page) => page.getByRole('dialog').last();
export const editorOf = (part, name = 'Content') => part.getByRole('textbox', { name, exact: true });
export const shows = (part, text) => part.getByText(text).first().waitFor();
export const closed = (page) => eventually('no dialog is open', async () => await page.getByRole('dialog').count() === 0);

/** Presses the buttons with these names, one after the other. */
export async function press(part, ...names) {
  for (const name of names) await part.getByRole('button', { name, exact: true }).last().click();
}

/** Sets fields of the open dialog by their names. */
export async function fill(page, values) {
  for (const [name, value] of Object.entries(values)) {
    const field = dialogOf(page).locator(`[name="${name}"]`);
    await (await field.evaluate(({ tagName }) => tagName) === 'SELECT' ? field.selectOption(value) : field.fill(value));
  }
}

/** Sets fields of the open dialog, and submits it. */
export async function submit(page, values = {}) {
  await fill(page, values);
  await dialogOf(page).locator('button[type=submit]').click();
}

/** Waits until a field of the open dialog shows an error with this text. */
export function refusedAt(page, name, text) {
  return dialogOf(page).locator(`#field-${name}-text.error`, { hasText: text }).waitFor();
}

export async function signIn(page, user) {
  await press(page, 'Sign in');
  await submit(page, { user, password: PASSWORD });
}

/**
 * Lets the next write to a path take effect, and cuts the connection before its answer. Runs `act`, waits for the
 * message about that, and restores the connection.
 *
 * @param {import('playwright-core').Page} page
 * @param {string} path the beginning of the path, after `/v1/`
 * @param {() => Promise<unknown>} act
 * @returns {Promise<void>}
 */
export async function loseAnswer(page, path, act) {
  let isCut = false;
  await page.route('**/v1/**', async (route) => {
    const request = route.request();
    const isRead = request.method() === 'GET' || /dry-run/.test(request.url()) || request.postData()?.includes('get-or-empty');
    if (!isCut && (isRead || !new URL(request.url()).pathname.startsWith(`/v1/${path}`))) return route.continue();
    if (!isCut) {
      isCut = true;
      await route.fetch();
    }
    return route.abort();
  });
  await act();
  await shows(page, 'It is not known whether this has worked');
  await page.unrouteAll({ behavior: 'wait' });
}
