/**
 * The dialog to sign in: with the secret of a token, with a password of Muster or of a directory, with an
 * auth method, at an OpenID Connect provider, or, in a new cluster, by creating the first token.
 */

import { ApiError, get, post, put, unless } from '../api.js';
import { drawNow, h, redraw } from '../dom.js';
import { once, randomId } from '../once.js';
import { explain } from '../text/errors.js';
import { say as common } from '../text/shell.js';
import { say } from '../text/sign-in.js';
import { copyable } from './copy.js';
import { showDialog, withoutPage } from './dialog.js';
import { FieldError, askForm, checkbox, field } from './form.js';
import { passwordError } from './password.js';
import { openProvider, providerMethods } from './provider.js';

/**
 * A way to sign in: the fields that the user must fill in, and the request that returns a token.
 *
 * @typedef {object} Way
 * @property {string} name
 * @property {() => string} title
 * @property {(form: import('./form.js').Form) => Child} fields
 * @property {(values: Record<string, string>) => Promise<AclToken>} getToken
 */

/** @type {Way} */
const withToken = {
  name: 'token',
  title: () => say.withToken,
  fields: (form) => field(form, { name: 'secret', label: common.secret, type: 'password', required: true, isCode: true }),
  getToken: readToken,
};

/** @type {Way} */
const withPassword = {
  name: 'password',
  title: () => say.withPassword,
  fields: (form) => [
    field(form, { name: 'user', label: say.user, required: true, autocomplete: 'username' }),
    field(form, { name: 'password', label: say.password, type: 'password', required: true, autocomplete: 'current-password' }),
  ],
  getToken: logInWithPassword,
};

/**
 * @param {ProviderMethod} method of type `ldap`
 * @returns {Way}
 */
function withDirectory({ Name: AuthMethod, DisplayName }) {
  return {
    name: `directory/${AuthMethod}`,
    title: () => say.withProvider(DisplayName || AuthMethod),
    fields: (form) => [h('p', { key: 'about' }, say.directoryText(DisplayName || AuthMethod)), withPassword.fields(form)],
    getToken: async ({ user: Username = '', password: Password = '' }) => {
      try {
        return (await post('/v1/acl/login', { body: { AuthMethod, Username, Password } })).data;
      } catch (error) {
        const isUnbound = error instanceof ApiError && error.text === 'Permission denied';
        throw isUnbound ? new FieldError('user', say.noBinding) : passwordError(error, say.wrongPassword);
      }
    },
  };
}

/** @returns {Way} */
function withMethod() {
  /** Credentials from a file. */
  let bearer = '';
  return {
    name: 'method',
    title: () => say.withMethod,
    fields: (form) => [
      h('p', { key: 'about' }, say.methodText),
      field(form, { name: 'method', label: say.method, hint: say.methodHint, required: true, isCode: true }),
      field(form, { name: 'bearer', label: say.bearer, type: 'password', value: bearer, required: true, isCode: true }),
      h('label.field', { key: 'file' }, h('span', say.bearerFile), h('input', {
        type: 'file',
        onchange: async ({ currentTarget: { files } }) => {
          bearer = (await files?.[0]?.text() ?? '').trim();
          form.touched.delete('bearer');
        },
      })),
    ],
    getToken: logIn,
  };
}

/** @type {Way} */
const withFirstToken = {
  name: 'first',
  title: () => say.first,
  fields: ({ error }) => h('div.first-token', { key: 'first' },
    say.firstText.map((text) => h('p', text)),
    error instanceof FieldError && h('p.error', { role: 'alert' }, error.message)),
  getToken: createFirstToken,
};

/**
 * @typedef {object} SignedIn
 * @property {AclToken} token
 * @property {boolean} stays whether the browser keeps the secret for all tabs
 * @property {boolean} isLogin whether the token was created for this sign-in
 * @property {boolean} [isFirst] whether it is the first token of the cluster
 * @property {string | undefined} [user] the name, after a login with a password
 */

/**
 * Asks how the user wants to sign in.
 *
 * @returns {Promise<SignedIn | undefined>} `undefined` if the user has cancelled it
 */
export async function askForToken() {
  const ways = [withPassword, withToken, withMethod(), withFirstToken];
  let chosen = withPassword;
  // Only the administrator of a new cluster needs the first token, and has no user yet.
  const isOffered = (/** @type {Way} */ way) => way !== chosen && (way !== withFirstToken || chosen === withToken);
  /** @type {ProviderMethod[]} */
  let methods = [];
  providerMethods('oidc').then((found) => {
    methods = found;
    redraw();
  });
  providerMethods('ldap').then((found) => {
    ways.unshift(...found.map(withDirectory));
    // Most people of a company use its directory. But do not take away what the user has begun to type.
    const hasTyped = /** @type {HTMLInputElement | null} */ (document.querySelector('dialog [name=user]'))?.value !== '';
    if (chosen === withPassword && !hasTyped) chosen = ways[0] ?? chosen;
    drawNow();
    if (found.length > 0 && !hasTyped) document.querySelector('dialog')?.querySelector('input')?.focus();
  });
  /** @type {SignedIn | undefined} */
  let result;
  await askForm(withoutPage, {
    title: common.signIn,
    action: common.signIn,
    isChanged: () => false,
    fields: (form) => [
      chosen.fields(form),
      checkbox({ name: 'stay', label: common.stay, hint: common.stayHint, isChecked: true }),
      h('div.providers', { key: 'providers' }, methods.map((method) => providerButton(form, method))),
      h('div.other-ways', { key: 'ways' }, ways.filter(isOffered).map((way) => h('button.quiet', {
        type: 'button',
        key: way.name,
        onclick: ({ currentTarget: { form: element } }) => {
          chosen = way;
          form.error = undefined;
          // This button disappears, so the focus moves to the first field.
          drawNow();
          element?.querySelector('input')?.focus();
        },
      }, way.title()))),
    ],
    submit: async (values) => {
      const token = await chosen.getToken(values);
      const isLogin = Boolean(token.AuthMethod) && chosen !== withToken;
      result = { token, stays: Boolean(values.stay), isLogin, isFirst: chosen === withFirstToken, user: chosen === withPassword ? values.user : undefined };
    },
  });
  return result;
}

/**
 * A button that opens the page of a provider.
 *
 * @param {import('./form.js').Form} form
 * @param {ProviderMethod} method
 */
function providerButton(form, { Name, DisplayName }) {
  return h('button', {
    type: 'button',
    key: Name,
    onclick: async ({ currentTarget }) => {
      const stays = new FormData(currentTarget.form ?? undefined).has('stay');
      try {
        await openProvider(Name, stays);
      } catch (error) {
        form.error = error;
      }
    },
  }, say.withProvider(DisplayName || Name));
}

/** @param {Record<string, string>} values */
async function readToken({ secret = '' }) {
  try {
    return (await get('/v1/acl/token/self', { token: secret })).data;
  } catch (error) {
    const isUnknown = error instanceof ApiError && error.status === 403;
    throw isUnknown ? new FieldError('secret', common.unknownToken) : error;
  }
}

/** @param {Record<string, string>} values */
export async function logInWithPassword({ user: Name = '', password: Password = '' }) {
  try {
    return (await post('/v1/acl/login/password', { query: { 'sign-in': true }, body: { Name, Password } })).data;
  } catch (error) {
    throw passwordError(error, say.wrongPassword);
  }
}

/**
 * Exchanges credentials of another system for a token.
 *
 * @param {Record<string, string>} values
 */
async function logIn({ method: AuthMethod = '', bearer: BearerToken = '' }) {
  try {
    return (await post('/v1/acl/login', { body: { AuthMethod, BearerToken } })).data;
  } catch (error) {
    if (!(error instanceof ApiError) || error.status === 0) throw error;
    if (/auth method .* not found/.test(error.text)) throw new FieldError('method', say.unknownMethod);
    throw new FieldError('bearer', error.text === 'Permission denied' ? say.noBinding : explain(error).text);
  }
}

/** Creates the token with all permissions. A cluster does this only once. */
async function createFirstToken() {
  try {
    // With a secret that the browser has chosen, the token is not lost with the answer.
    return await once('first token', {
      before: randomId,
      send: async (BootstrapSecret) => (await put('/v1/acl/bootstrap', { body: { BootstrapSecret } })).data,
      find: async (token) => (await unless([403], get('/v1/acl/token/self', { token })))?.data,
    });
  } catch (error) {
    const index = error instanceof ApiError && /reset index: (\d+)/.exec(error.text)?.[1];
    throw index ? new FieldError('first', say.firstExists(index)) : error;
  }
}

/**
 * Shows the secret of the first token. Later, only users who may manage tokens can see it.
 *
 * @param {string} secret
 */
export function showFirstSecret(secret) {
  return showDialog(say.firstCreated, (close) => [
    h('p', say.firstStore),
    h('p.new-secret', copyable(secret)),
    h('footer.dialog-foot', h('button.primary', { type: 'button', onclick: () => close() }, say.stored)),
  ]);
}
