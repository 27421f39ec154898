/** No form replaces what its user has not seen. Each form of the UI must be in one of the three lists. */

import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync, readdirSync } from 'node:fs';
import { before, test } from 'node:test';

import { Site, closed, dialogOf, editorOf, fill, press, refusedAt, shows, submit } from './steps.js';
import { eventually, retype, textIn } from './support.js';

const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256', publicKeyEncoding: { type: 'spki', format: 'pem' } });
const METHOD = { Type: 'jwt', Config: { JWTValidationPubKeys: [publicKey], JWTSupportedAlgs: ['ES256'] } };
const NUMBERS = ['3', '4', '5'];
const PAIRS = ['a=first', 'a=theirs', 'a=mine'];

/** @type {Site} */
let site;
/** Ids that the servers have chosen. */
const ids = {};

before(async () => {
  site = await Site.start({ ports: { eureka: 8761, nacos: 8848 } });
  await site.team('shop', 'ann');
  await site.user('bob', 'acl = "read"');
  await site.put('acl/auth-method', { Name: 'ci', ...METHOD });
  ids.binding = (await site.put('acl/binding-rule', { AuthMethod: 'ci', BindType: 'service', BindName: 'web' })).ID;
  ids.role = (await site.put('acl/role', { Name: 'ops' })).ID;
  ids.policy = (await site.put('acl/policy', { Name: 'ops' })).ID;
  ids.token = (await site.put('acl/token', {})).AccessorID;
  ids.query = (await (await site.agent.request('POST', '/v1/query', JSON.stringify({ Name: 'near', Service: { Service: 'web' } }))).json()).ID;
  await site.put('agent/service/register', { Name: 'web' });
  await site.put('appconfig/file/shop/a.txt', 'a');
  await site.put('appconfig/tag/shop/v1');

  const instance = { instanceId: 'h7', app: 'ORDERS', hostName: 'h7', ipAddr: '10.0.0.7', dataCenterInfo: { name: 'MyOwn' }, leaseInfo: { durationInSecs: 3600 } };
  const headers = { 'Content-Type': 'application/json', Authorization: `Bearer ${site.agent.token}` };
  const address = `${site.agent.url.replace(':8500', ':8761')}/eureka/apps/ORDERS`;
  await eventually('the registration', async () => (await fetch(address, { method: 'POST', headers, body: JSON.stringify({ instance }) })).ok);
  const [{ Node, ServiceID }] = await site.get('catalog/instances/orders');
  ids.orders = { Node, ServiceID };

  const metadata = 'preserved.heart.beat.timeout=3600000,preserved.ip.delete.timeout=3600000';
  const cart = new URLSearchParams({ serviceName: 'cart', ip: '127.0.0.8', port: '80', metadata, accessToken: site.agent.token });
  const nacos = `${site.agent.url.replace(':8500', ':8848')}/nacos/v1/ns/instance?${cart}`;
  await eventually('the instance of Nacos', async () => (await fetch(nacos, { method: 'POST' })).ok);
});

const metaOf = (pair) => Object.fromEntries([pair.split('=')]);
const pairOf = ({ a }) => `a=${a}`;

/** The part of a case for an object with a description. */
const described = (path, rest = () => ({})) => ({
  field: 'description',
  store: (Description) => site.put(path(), { Description, ...rest() }),
  read: async () => (await site.get(path())).Description,
});

/** The part of a case for an instance of the service `name`. */
const tagged = (name, store) => ({
  path: () => `services/${name}`,
  buttons: ['More actions', 'Edit…'],
  field: 'tags',
  store: (tag) => store({ Tags: [tag], Locality: { Region: 'eu', Zone: 'a' } }),
  read: async () => {
    const [{ Service }] = await site.get(`health/service/${name}`);
    assert.equal(Service.Locality.Region, 'eu');
    return Service.Tags.join();
  },
});

/**
 * The forms that edit something. `store` changes the object, and `read` returns its value. The three `values` are
 * the first one, that of somebody else, and the user's. `form` names the function that shows the form.
 */
const EDITS = [
  { form: 'namespaces edit', path: () => 'namespaces', buttons: [/shop/, 'Edit…'], ...described(() => 'namespace/shop') },
  { form: 'access/forms/user-form editUser', path: () => 'acls/users', buttons: ['Actions for bob', 'Edit…'], ...described(() => 'acl/user/bob') },
  { form: 'access/forms/role-form editRole', path: () => `acls/roles/${ids.role}`, buttons: ['Edit'], ...described(() => `acl/role/${ids.role}`, () => ({ Name: 'ops' })) },
  { form: 'access/forms/token-form editToken', path: () => `acls/tokens/${ids.token}`, buttons: ['Edit'], ...described(() => `acl/token/${ids.token}`) },
  { form: 'access/forms/method-form editMethod', path: () => 'acls/auth-methods/ci', buttons: ['Edit'], ...described(() => 'acl/auth-method/ci', () => METHOD) },
  {
    form: 'access/forms/method-form askBinding', path: () => 'acls/auth-methods/ci', within: '.binding', buttons: ['More actions', 'Edit…'],
    ...described(() => `acl/binding-rule/${ids.binding}`, () => ({ AuthMethod: 'ci', BindType: 'service', BindName: 'web' })),
  },
  {
    form: 'intentions/edit editIntention', path: () => 'intentions', buttons: [/web.*db/, 'Edit…'],
    ...described(() => 'connect/intentions/exact?source=web&destination=db', () => ({ Action: 'deny' })),
  },
  {
    form: 'members edit', path: () => 'namespaces/shop', buttons: ['Actions for bob', 'Change role…'], field: 'role', values: ['reader', 'editor', 'publisher'],
    store: (Role) => site.put('acl/members/shop', { User: 'bob', Role }),
    read: async () => (await site.get('acl/members/shop')).find(({ User }) => User === 'bob').Role,
  },
  {
    form: 'queries/edit editQuery', path: () => `queries/${ids.query}`, buttons: [/^Edit/], field: 'tags',
    store: (tag) => site.put(`query/${ids.query}`, { Name: 'near', Service: { Service: 'web', Tags: [tag] } }),
    read: async () => (await site.get(`query/${ids.query}`))[0].Service.Tags.join(),
  },
  { form: 'service/edit editInstance', ...tagged('local', (more) => site.put('agent/service/register', { Name: 'local', ...more })) },
  { form: 'service/edit editInstance', ...tagged('far', (more) => site.put('catalog/register', { Node: 'far', Address: '127.0.0.9', Service: { Service: 'far', ...more } })) },
  {
    form: 'service/metadata edit', path: () => 'services/cart', within: '.service-metadata[aria-label*="etadata"]', buttons: ['Edit…'], field: 'meta', values: PAIRS,
    store: (pair) => site.put('catalog/metadata/cart', metaOf(pair)),
    read: async () => pairOf(await site.get('catalog/metadata/cart')),
  },
  {
    form: 'service/threshold edit', path: () => 'services/cart', within: '.service-metadata[aria-label*="hreshold"]', buttons: ['Edit…'], field: 'threshold', values: ['0.1', '0.2', '0.3'],
    store: (text) => site.put('catalog/threshold/cart', { Threshold: Number(text) }),
    read: async () => String((await site.get('catalog/threshold/cart')).Threshold),
  },
  {
    form: 'service/registration changeWeight', path: () => 'services/orders', buttons: ['More actions', 'Change weight…'], field: 'weight', values: NUMBERS,
    store: (text) => site.put('catalog/override', { ...ids.orders, Weight: Number(text) }),
    read: async () => String((await site.get('catalog/instances/orders'))[0].Weight),
  },
  {
    form: 'service/registration changeMetadata', path: () => 'services/orders', buttons: ['More actions', 'Edit metadata…'], field: 'meta', values: PAIRS,
    store: (pair) => site.put('catalog/override', { ...ids.orders, Meta: metaOf(pair) }),
    read: async () => pairOf((await site.get('catalog/instances/orders'))[0].Meta),
  },
  {
    form: 'appconfig/settings edit', path: () => 'appconfig/shop?part=settings', buttons: ['Edit…'], field: 'releases', values: NUMBERS,
    store: (text) => site.put('appconfig/policy/shop', { KeepReleases: Number(text) }),
    read: async () => String((await site.get('appconfig/policy/shop')).KeepReleases),
  },
  {
    form: 'appconfig/namespace-approvals edit', path: () => '/ui/~shop/dc1/appconfig/~approvals', buttons: ['Edit…'], field: 'approvals', values: NUMBERS,
    store: (text) => site.put('appconfig/policy/*?ns=shop', { Approvals: Number(text) }),
    read: async () => String((await site.get('appconfig/policy/*?ns=shop')).Approvals),
  },
  {
    form: 'appconfig/describe describe', path: () => 'appconfig/shop/a.txt', buttons: ['More actions', 'Description, labels and sharing…'], field: 'description',
    store: (text) => site.put(`appconfig/file/shop/a.txt?description=${text}`, 'a'),
    read: async () => (await site.get('appconfig/file/shop/a.txt?meta')).Description,
  },
  {
    form: 'appconfig/file/rule-form changeRule', path: () => 'appconfig/shop/a.txt?part=grey', buttons: ['Change…'], field: 'comment',
    store: (Comment) => site.put('appconfig/grey/shop/a.txt?rule=r', { Match: [{ Percent: 5 }], Content: 'b', Comment }),
    read: async () => (await site.get('appconfig/file/shop/a.txt?meta')).Rules[0].Comment,
  },
  {
    form: 'kv/editor keyEditor', path: () => 'kv/?key=edited', buttons: ['Edit'], editor: 'Value', saves: ['Save…'],
    store: (text) => site.put('kv/edited', text),
    read: () => site.text('kv/edited?raw'),
  },
  {
    form: 'access/editor/policy-editor policyEditor', path: () => `acls/policies/${ids.policy}`, buttons: ['Edit'], editor: 'Rules', saves: ['Save'],
    values: ['acl = "read"', 'mesh = "read"', 'operator = "read"'],
    store: (Rules) => site.put(`acl/policy/${ids.policy}`, { Name: 'ops', Rules }),
    read: async () => (await site.get(`acl/policy/${ids.policy}`)).Rules,
  },
  {
    form: 'appconfig/file/release askApproval', path: () => 'appconfig/asked/a.txt', buttons: [], editor: 'Content', saves: ['Request approval…', 'Request approval'],
    store: async (text) => {
      await site.put('appconfig/policy/asked', { Approvals: 1 });
      await site.put('appconfig/draft/asked/a.txt', text);
    },
    read: () => site.text('appconfig/draft/asked/a.txt'),
  },
];

/** The forms that create something under a name that the user chooses, which is in use. */
const CREATES = [
  { form: 'namespaces create', path: 'namespaces', button: 'Create namespace', typed: { name: 'shop' }, kept: 'namespace/shop' },
  { form: 'members add', path: 'namespaces/shop', button: 'Add member', typed: { user: 'ann' }, kept: 'acl/members/shop' },
  { form: 'access/forms/user-form createUser', path: 'acls/users', button: 'Create user', typed: { name: 'bob', 'new-password': 'x', 'repeated-password': 'x' }, kept: 'acl/user/bob' },
  { form: 'access/forms/role-form createRole', path: 'acls/roles', button: 'Create role', typed: { name: 'ops' }, kept: 'acl/role/name/ops' },
  { form: 'access/forms/method-form createMethod', path: 'acls/auth-methods', button: 'Create auth method', typed: { name: 'ci', config: JSON.stringify(METHOD.Config) }, kept: 'acl/auth-method/ci' },
  { form: 'intentions/edit createIntention', path: 'intentions', button: 'Create intention', typed: { source: 'a', destination: 'b' }, kept: 'connect/intentions' },
  { form: 'queries/edit createQuery', path: 'queries', button: 'Create query', typed: { name: 'near', service: 'db' }, kept: 'query' },
  { form: 'service/register registerService', path: 'services', button: 'Register service', typed: { id: 'web', name: 'other' }, kept: 'agent/service/web' },
  { form: 'appconfig/new-file createFile', path: 'appconfig/shop', button: 'New file', typed: { name: 'a.txt' }, kept: 'appconfig/file/shop/a.txt?meta' },
  { form: 'appconfig/tags create', path: 'appconfig/shop?part=tags', button: 'New tag', typed: { name: 'v1' }, kept: 'appconfig/tag/shop/v1' },
];

/** The other forms, by the reason why they have no stored values to replace. */
const OTHERS = Object.values({
  'are the mechanism': ['components/edit askEdit', 'components/form askForm', 'components/form confirm'],
  'store nothing': [
    'components/sign-in askForToken', 'events/send sendEvent', 'appconfig/transfer/actions exportFiles', 'appconfig/file/client-picker pickClients',
    'appconfig/file/properties edit', 'appconfig/file/properties remove', 'queries/test-run testRun',
  ],
  'create something with a new id': [
    'access/forms/token-form createToken', 'access/forms/token-form cloneToken', 'access/forms/method-form askBinding', 'appconfig/file/rule-form createRule',
  ],
  'create only what does not exist, with cas=0 or a preview': [
    'appconfig/new-file linkFile', 'appconfig/new-file createVariant', 'appconfig/compare copy', 'appconfig/transfer/keys copyKeys', 'appconfig/transfer/actions cloneFiles',
    'appconfig/transfer/drafts offerDrafts', 'appconfig/transfer/import importFiles', 'kv/folder createFolder', 'kv/folder renameFolder', 'kv/actions renameKey',
  ],
  'confirm an action': [
    'components/undo takeBack', 'components/password askForNewPassword', 'locks/end endSession', 'service/override askOverride',
    'components/maintenance askStart', 'components/maintenance askEnd',
    'appconfig/approvals vote', 'appconfig/file proposeRemoval', 'appconfig/file/release removeFile', 'appconfig/tags restore',
    'appconfig/transfer/actions deleteFiles', 'appconfig/transfer/actions proposeDeletions',
  ],
  'is the second step of the editor of keys': ['kv/save saveDraft'],
  'has its own test below': ['appconfig/file/release askRelease'],
}).flat();

/** Finds the functions that show a form. */
function formsInSources() {
  const root = new URL('../../agent/ui/js/', import.meta.url);
  const files = readdirSync(root, { recursive: true }).filter((name) => name.endsWith('.js') && !name.startsWith('vendor'));
  return files.flatMap((file) => {
    const enclosing = [];
    return readFileSync(new URL(file, root), 'utf8').split('\n').flatMap((line) => {
      const depth = line.search(/\S/);
      if (depth < 0 || /^\s*\/?[*/]/.test(line)) return [];
      while (enclosing.at(-1)?.depth >= depth) enclosing.pop();
      const name = /function (\w+)\(/.exec(line)?.[1];
      if (name) enclosing.push({ name, depth });
      const call = !name && /\b(?:(askForm|askEdit|new Form)\(|(h)\('form\b)/.exec(line)?.findLast(Boolean);
      return call ? [{ form: `${file.replace(/^pages\/|\.js$/g, '')} ${enclosing.at(-1)?.name}`, call }] : [];
    });
  });
}

test('each form of the UI is in a list', () => {
  const found = formsInSources();
  const edits = EDITS.map(({ form }) => form);
  const listed = [...edits, ...CREATES.map(({ form }) => form), ...OTHERS];
  assert.deepEqual(found.filter(({ form, call }) => !(call === 'askEdit' ? edits : listed).includes(form)), []);
  assert.deepEqual(listed.filter((form) => !found.some((one) => one.form === form)), []);
});

for (const { form, path, within, buttons, field, editor, saves, store, read, values = ['first', 'theirs', 'mine'] } of EDITS) {
  test(`a change behind the form is a conflict, which loses neither version: ${form}`, async (t) => {
    const [first, theirs, mine] = values;
    await store(first);
    const page = await site.open(t, path());
    await press(page.locator(within ?? 'main'), ...buttons);
    if (editor) await eventually('the first value', async () => await textIn(editorOf(page, editor)) === first);
    await (editor ? retype(editorOf(page, editor), mine) : fill(page, { [field]: mine }));

    await store(theirs);
    if (editor) await press(page, ...saves);
    else await submit(page);
    // The dialog of a key finds the change when it saves, unless the page has learned of it before.
    if (form.startsWith('kv/')) await dialogOf(page).locator('button[type=submit]').evaluate((button) => button.matches('.primary') && button.click());
    await page.getByRole('button', { name: 'Save mine' }).waitFor();
    await page.locator('.cm-merge-a, .cm-merge-b').getByText(theirs.replace('a=', '')).locator('visible=true').first().waitFor();
    assert.equal(await read(), theirs);

    await press(page, 'Save mine');
    await eventually('my value is stored', async () => await read() === mine);
  });
}

for (const { form, path, button, typed, kept } of CREATES) {
  test(`a name that is in use is refused at its field: ${form}`, async (t) => {
    await site.put('connect/intentions/exact?source=a&destination=b', { Action: 'deny' });
    const before = await site.get(kept);
    const page = await site.open(t, path);
    await press(page, button);
    await submit(page, typed);
    await refusedAt(page, Object.keys(typed)[0], /exists|in use|already|Another/);
    assert.deepEqual(await site.get(kept), before);
  });
}

test('publishing does not replace a release that the dialog has not shown', async (t) => {
  await site.put('appconfig/file/shop/b.txt', 'first');
  const page = await site.open(t, 'appconfig/shop/b.txt');
  await retype(editorOf(page), 'mine');
  await press(page, 'Publish…');
  await shows(dialogOf(page), 'Release 1, current');
  await site.put('appconfig/file/shop/b.txt', 'theirs');
  await submit(page);
  await shows(dialogOf(page), 'Release 2, current');
  assert.equal(await site.text('appconfig/file/shop/b.txt'), 'theirs');
  await submit(page);
  await closed(page);
  assert.equal(await site.text('appconfig/file/shop/b.txt'), 'mine');
});

test('a change between the last look and the write is a conflict too', async (t) => {
  await site.put('namespace/raced', { Description: 'first' });
  const page = await site.open(t, 'namespaces');
  await page.route((url) => url.pathname === '/v1/namespace/raced' && url.searchParams.has('if-index'), async (route) => {
    await site.put('namespace/raced', { Description: 'first', Meta: { owner: 'bob' } });
    await route.continue();
  }, { times: 1 });
  await press(page, /raced/, 'Edit…');
  await submit(page, { description: 'mine' });
  await press(page, 'Save mine');
  await closed(page);
  const { Description, Meta } = await site.get('namespace/raced');
  assert.deepEqual([Description, Meta], ['mine', { owner: 'bob' }]);
});
