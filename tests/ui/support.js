/** Starts agents and a browser for the tests of the web UI. `scripts/test ui` sets the variables. */

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

const { MUSTER_BINARY, MUSTER_UI_DELAY, MUSTER_UI_DIR, MUSTER_UI_TOOLS, MUSTER_UI_NETWORK, CHROMIUM } = process.env;
const { chromium } = createRequire(`${MUSTER_UI_TOOLS}/`)('playwright-core');

/** Maximum time to wait for a condition, in milliseconds. */
const PATIENCE = 60_000;

/** Switches off features that the tests do not need, such as the browser's own requests. */
const BROWSER_FLAGS = [
  '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking',
  '--disable-component-update', '--disable-sync',
];

/** The first three numbers of the agents' addresses. */
const NETWORK = MUSTER_UI_NETWORK ?? '127.252.1';

/** Number of addresses for each file of tests. Files run at the same time. */
const ADDRESSES = 10;

/** Claims addresses that no other process uses. Returns the last number of the first address. */
async function claim() {
  for (let first = 0; first < 250; first += ADDRESSES) {
    // Listening on the first address claims the others until this process ends.
    const listener = createServer().unref();
    const isFree = await new Promise((resolve) => {
      listener.once('error', () => resolve(false));
      listener.listen(8999, `${NETWORK}.${first}`, () => resolve(true));
    });
    if (isFree) return first;
  }
  throw new Error(`all addresses in ${NETWORK}.0 are in use`);
}

const first = await claim();
let agents = 0;

/** Functions to call after all tests of the file, in reverse order. */
const cleanups = [];

let cleaning;

/** Stops everything. After a signal, this is called twice: the running test fails, too. */
function cleanUp() {
  cleaning ??= (async () => {
    while (cleanups.length > 0) await cleanups.pop()();
  })();
  return cleaning;
}

after(cleanUp);
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => cleanUp().finally(() => process.exit(1)));
}

/** An agent, which stops at the end of the tests. */
export class Agent {
  /**
   * Starts an agent. The first one is a server, with `-dev` unless it has the setting `bootstrap`. The others join it.
   *
   * @param {string} node
   * @param {object} [settings] in the form of a configuration file
   */
  static async start(node, settings = {}) {
    agents += 1;
    const ip = `${NETWORK}.${first + agents}`;
    const dir = await mkdtemp(join(tmpdir(), 'muster-ui-'));
    const isDev = agents === 1 && !settings.bootstrap;
    const role = isDev ? ['-dev'] : [`-data-dir=${dir}`, `-retry-join=${NETWORK}.${first + 1}`];
    const file = join(dir, 'settings.json');
    const ui = MUSTER_UI_DIR && { ui_config: { dir: MUSTER_UI_DIR } };
    await writeFile(file, JSON.stringify({ ...ui, ...settings }));
    const flags = [`-node=${node}`, `-bind=${ip}`, `-client=${ip}`, `-config-file=${file}`];
    const child = spawn(MUSTER_BINARY, ['agent', ...role, ...flags], { stdio: 'ignore' });
    const ended = new Promise((resolve) => child.once('exit', resolve));
    cleanups.push(async () => {
      child.kill('SIGKILL');
      await ended;
      await rm(dir, { recursive: true, force: true });
    });
    const agent = new Agent(ip, node, settings.ports?.http);
    agent.crash = () => child.kill('SIGKILL');
    agent.signal = (name) => child.kill(name);
    agent.token = settings.acl?.tokens?.initial_management ?? '';
    await eventually(`${node} is in the catalog`, async () =>
      (await agent.get(`/v1/health/node/${node}`)).some(({ CheckID }) => CheckID === 'serfHealth'));
    return agent;
  }

  constructor(ip, node, port = 8500) {
    this.url = `http://${ip}:${port}`;
    this.node = node;
    this.token = '';
    /** Kills the process, so that it cannot leave the cluster first. */
    this.crash = () => false;
    /** Sends a signal to the process, such as `SIGSTOP`. */
    this.signal = (_name) => false;
  }

  async get(path) {
    return (await this.request('GET', path)).json();
  }

  async put(path, body) {
    await this.request('PUT', path, JSON.stringify(body));
  }

  async request(method, path, body) {
    const headers = { 'X-Consul-Token': this.token };
    const response = await fetch(this.url + path, { method, body, headers });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return response;
  }
}

/**
 * Waits until a function returns a truthy value.
 *
 * @param {string} what
 * @param {() => unknown} look
 */
export async function eventually(what, look) {
  const end = Date.now() + PATIENCE;
  let last;
  while (Date.now() < end) {
    try {
      last = await look();
      if (last) return last;
    } catch (error) {
      last = error;
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new Error(`not within ${PATIENCE} ms: ${what}; last seen: ${last}`);
}

/**
 * Runs in the browser, and delays each response by a random time.
 *
 * @param {number} longest in milliseconds
 */
function delayResponses(longest) {
  const { fetch } = globalThis;
  const pause = () => new Promise((resolve) => setTimeout(resolve, Math.random() * longest));
  globalThis.fetch = (...request) => fetch(...request).finally(pause);
}

let browser;

/**
 * Opens a page of the UI in a new browser profile. Errors in scripts fail the test.
 *
 * @param {import('node:test').TestContext} test
 * @param {Agent} agent
 * @param {string} path
 * @param {object} [options] as for a context of Playwright
 */
export async function open(test, agent, path, options = {}) {
  if (!browser) {
    // Names below `.test` lead to the first agent.
    const args = [...BROWSER_FLAGS, `--host-resolver-rules=MAP *.test ${NETWORK}.${first + 1}`];
    browser = await chromium.launch({
      executablePath: CHROMIUM, args, timeout: PATIENCE, handleSIGINT: false, handleSIGTERM: false,
    });
    cleanups.push(() => browser.close());
  }
  const context = await browser.newContext({ locale: 'en-US', viewport: { width: 1400, height: 900 }, ...options });
  if (MUSTER_UI_DELAY) await context.addInitScript(delayResponses, Number(MUSTER_UI_DELAY));
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE);
  const errors = [];
  page.on('pageerror', (error) => errors.push(error));
  page.on('console', (message) => {
    // The browser logs each response with an error status. The pages show these errors.
    const isStatus = message.text().startsWith('Failed to load resource');
    if (message.type() === 'error' && !isStatus) errors.push(message.text());
  });
  test.after(async () => {
    await context.close();
    if (errors.length > 0) throw new Error(`errors in the browser: ${errors.join('\n')}`);
  });
  await page.goto(agent.url + path);
  return page;
}

/**
 * Returns the option of `open` for a browser that has signed in.
 *
 * @param {Agent} agent
 * @param {string} value the secret of a token
 */
export function signedIn(agent, value) {
  return { storageState: { cookies: [], origins: [{ origin: agent.url, localStorage: [{ name: 'muster.token', value }] }] } };
}

/** The browser's locale for each language of the UI. */
const LOCALES = { en: 'en-US', zh: 'zh-CN' };

/**
 * The language of one run of a test.
 *
 * @typedef {object} TestLanguage
 * @property {string} language `en` or `zh`, for names of data that must differ between the runs
 * @property {string} locale the option for `open`
 * @property {(english: string, ...values: unknown[]) => string} say translates a whole text of the UI.
 *   A text with values needs them again: `say('Line 7', 7)`
 */

/**
 * Returns a function like `test` that runs its body once in each language.
 *
 * @param {...string} files names in `agent/ui/js/text/`. If several have an English text, the first one translates it
 * @returns {(name: string, body: (t: import('node:test').TestContext, run: TestLanguage) => Promise<void>) => void}
 */
export function inEachLanguage(...files) {
  return (name, body) => {
    for (const [language, locale] of Object.entries(LOCALES)) {
      test(`${name} (${language})`, async (t) => body(t, { language, locale, say: await translator(files, language) }));
    }
  };
}

/**
 * Returns a function that translates English texts with the UI's own tables. It fails if there is no translation.
 *
 * @param {string[]} files
 * @param {string} language
 * @returns {Promise<TestLanguage['say']>}
 */
async function translator(files, language) {
  // `i18n.js` needs these two from a browser.
  globalThis.navigator ??= { languages: [] };
  globalThis.requestAnimationFrame ??= () => 0;
  const { setLanguage } = await import('../../agent/ui/js/i18n.js');
  const modules = await Promise.all(files.map((file) => import(`../../agent/ui/js/text/${file}.js`)));
  const tables = modules.flatMap((module) => Object.values(module));
  const textsIn = (/** @type {string} */ chosen, /** @type {unknown[]} */ values) => {
    setLanguage(chosen);
    return tables.flatMap((table) => Object.values(table)).map((phrase) => {
      try {
        return typeof phrase === 'function' ? phrase(...values) : phrase;
      } catch {
        // This phrase takes other values.
        return undefined;
      }
    });
  };
  return (english, ...values) => {
    // Pages add the dots to actions that open a dialog.
    const dots = english.endsWith('…') ? '…' : '';
    const text = textsIn(language, values)[textsIn('en', values).indexOf(english.replace(/…$/, ''))];
    assert.ok(text && (language === 'en' || text + dots !== english), `"${english}" has no text for ${language} in ${files}`);
    return text + dots;
  };
}

/** A phone, 400 pixels wide. */
export const PHONE = { viewport: { width: 400, height: 800 }, isMobile: true, hasTouch: true };

/** Replaces the text in a field or editor. `fill` would type before an editor has noticed what it has selected. */
export async function retype(editor, text) {
  await editor.press('Control+a');
  await editor.page().keyboard.insertText(text);
}

/**
 * Chooses an option of a `<select>` with the arrow keys.
 *
 * @param {import('playwright-core').Locator} select
 * @param {string} text of the option
 * @returns {Promise<void>}
 */
export async function choose(select, text) {
  await select.press('Home');
  const options = await select.getByRole('option').allTextContents();
  assert.ok(options.includes(text), `${text} is not among ${options}`);
  for (let i = 0; i < options.indexOf(text); i += 1) await select.press('ArrowDown');
}

/** Returns the text in an editor. It must be short, because an editor draws only the visible lines. */
export async function textIn(editor) {
  await editor.waitFor();
  return (await editor.locator('.cm-line').allTextContents()).join('\n');
}

/** Waits until the differences in this part of a page have exactly these removed and added lines. */
export function showsChanges(part, removed, added) {
  const lines = (selector) => part.locator(selector).allTextContents();
  return eventually(`${removed} is replaced by ${added}`, async () => {
    const shown = [await lines('.cm-merge-a .cm-changedLine, .cm-deletedLine:has(> del)'), await lines('.cm-merge-b .cm-changedLine')];
    assert.deepEqual(shown, [removed, added]);
    return true;
  });
}
