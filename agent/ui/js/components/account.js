/** Signing in and out, and the menu of the account. */

import { pathOf, replaceAddress } from '../address.js';
import { agent } from '../agent.js';
import { ApiError, post } from '../api.js';
import { h } from '../dom.js';
import { DEFAULT_NAMESPACE, readableNamespace } from '../namespaces.js';
import { outage } from '../outage.js';
import { current, placeOf, reopen } from '../router.js';
import { NAMESPACED } from '../routes.js';
import { account, adoptToken, clearTab, isTokenInvalid } from '../session.js';
import { read, write } from '../stored.js';
import { translated } from '../text/reported.js';
import { say } from '../text/shell.js';
import { say as sayUsers } from '../text/users.js';
import { forget, isForTab, keep, onChange, secret, tokenOrigin } from '../token.js';
import { hasUnsaved } from '../unsaved.js';
import { forgetAnswers } from '../watch.js';
import { copyable } from './copy.js';
import { hasPageDialog, withoutPage } from './dialog.js';
import { confirm } from './form.js';
import { icon } from './icon.js';
import { action, menu } from './menu.js';
import { pairs } from './pairs.js';
import { askForNewPassword } from './password.js';
import { returnedFromProvider } from './provider.js';
import { askForToken, logInWithPassword, showFirstSecret } from './sign-in.js';
import { failure, problem } from './state.js';
import { relativeTime } from './time.js';
import { toast } from './toast.js';
import { titleOf } from './token-title.js';

/** Name under which the tab keeps a warning for the time after it was cleared. */
const WARNING = 'warning';

/** Longest wait for the deletion of a token, in milliseconds. */
const LOGOUT_TIMEOUT = 10_000;

/** Lets the user sign in, and shows the page again with the new permissions. */
export async function signIn() {
  const result = await askForToken();
  if (result) await use(result);
}

/**
 * Keeps the user signed in whose password has just been replaced.
 *
 * @param {string} user
 * @param {string} password
 */
export async function signInAgain(user, password) {
  await useOwn(user, await logInWithPassword({ user, password }));
}

/**
 * @param {string} user
 * @param {AclToken} token
 */
function useOwn(user, token) {
  return use({ token, stays: !isForTab(), isLogin: Boolean(token.AuthMethod), user });
}

/** @param {import('./sign-in.js').SignedIn} result */
async function use(result) {
  const { token, stays, user, isLogin, isFirst } = result;
  const ended = token.SecretID === secret() ? undefined : logOut();
  keep(token.SecretID, stays ? 'browser' : 'tab', result);
  if (isFirst) await showFirstSecret(token.SecretID);
  await ended;
  if (user && !isLogin) write(WARNING, 'lastingToken', 'tab');

  if (!hasUnsaved() && !hasPageDialog()) await moveToReadable();
  // The answer to a sign-in has the accessor id of the sign-in, and not that of the user.
  await followToken(user && isLogin ? undefined : token);
  showWarning();
}

/** @param {AclToken} [known] */
async function followToken(known) {
  const isSame = await adoptToken(known);
  if (!isSame) forgetAnswers();
  // A new page would close the dialog, with all that the user has typed there.
  if (isSame && hasPageDialog()) current.page?.refresh();
  else if (current.page) await reopen();
}

/** Shows the warning that signing in or out has left. */
export function showWarning() {
  const name = read(WARNING, 'tab');
  write(WARNING, undefined, 'tab');
  if (name === 'lastingToken' || name === 'notEnded') toast(say[name], { isError: true });
}

/** Whether the address is that of the start page. */
const isStartPage = () => ['', 'overview'].includes(placeOf(location.pathname).parts[0] ?? '');

/**
 * Shows the form to a visitor who arrives at the start page, and may read nothing without signing in.
 * Takes a member who is still signed in to the start page of the team.
 *
 * @param {Promise<void>} accountLoaded
 */
export async function greetVisitor(accountLoaded) {
  if (!isStartPage()) return;
  await accountLoaded;
  if (secret() && account() && isStartPage() && await moveToReadable()) await reopen();
  if (!agent.hasAcl || secret() || account()) return;
  const body = ['service', 'node', 'appconfig', 'key'].map((Resource) => ({ Resource, Segment: '', Access: 'read-some' }));
  // If the agent cannot tell, the page says why.
  const verdicts = await post('/v1/internal/acl/authorize', { body, query: { ns: DEFAULT_NAMESPACE } }).catch(() => undefined);
  if (isStartPage() && verdicts?.data.every(({ Allow }) => !Allow) && !document.querySelector('dialog')) await signIn();
}

/** Changes the address if the user may read nothing there, but something elsewhere. Returns whether it did. */
async function moveToReadable() {
  const path = location.pathname;
  const { datacenter, namespace, parts: [section = ''] } = placeOf(path);
  // Other sections, such as access control, are the same in all namespaces.
  if (outage() || !['', 'overview', ...NAMESPACED].includes(section)) return false;
  const found = await readableNamespace(datacenter, namespace);
  if (!found || location.pathname !== path) return false;

  // In `default`, the start page shows only the catalog.
  const start = found.name === DEFAULT_NAMESPACE && !found.sections.includes('services') ? found.sections[0] : undefined;
  if (found.name === namespace && !(start && isStartPage())) return false;
  replaceAddress(pathOf(datacenter, [found.sections.includes(section) ? section : start ?? 'overview'], found.name));
  return true;
}

/** @param {string} user */
async function changePassword(user) {
  const changed = await askForNewPassword(user);
  if (!changed) return;
  await useOwn(user, changed);
  toast(sayUsers.passwordChanged);
}

/** Signs the user in who returns from an OpenID Connect provider. Does nothing on other pages. */
export async function completeSignIn() {
  try {
    const result = await returnedFromProvider();
    if (result) await use(result);
  } catch (error) {
    const isOurs = error instanceof Error && !(error instanceof ApiError);
    toast(isOurs ? error.message : failure(error), { isError: true });
  }
}

async function signOut() {
  const question = { title: say.signOut, text: say.signOutUnsaved, action: say.signOut, run: async () => undefined };
  if (hasUnsaved() && !await confirm(withoutPage, question)) return;

  const ended = logOut();
  forget();
  await clearTab(ended.then((isEnded) => isEnded || write(WARNING, 'notEnded', 'tab')));
}

/** Deletes the stored token if it exists only for this sign-in. Returns `false` if that has failed. */
async function logOut() {
  if (!secret() || !tokenOrigin().isLogin) return true;
  try {
    await post('/v1/acl/logout', { token: secret(), timeout: LOGOUT_TIMEOUT });
    return true;
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
    // The token has expired already.
    return error.status === 403;
  }
}

/** Updates this tab when the user signs in or out in another tab, also while the browser keeps it frozen. */
export function followOtherTabs() {
  onChange(() => followToken());
  addEventListener('pageshow', ({ persisted }) => persisted && followToken());
}

/** Stands in the place of the page and of its dialogs while the token is not valid. */
export function invalidTokenCover() {
  return isTokenInvalid() && problem('lock', say.unknownSession,
    [say.unknownSessionText, (hasUnsaved() || hasPageDialog()) && [' ', say.unsavedStays]],
    h('div.actions',
      h('button', { type: 'button', onclick: signIn }, say.signIn),
      h('button', { type: 'button', onclick: signOut }, say.signOut)));
}

/** Describes the menu of the account. Without access control, there is none. */
export function accountMenu() {
  const token = account();
  if (!agent.hasAcl || isTokenInvalid()) return '';
  // Only a server can describe the token, but the user is still signed in.
  if (!token && secret()) return h('button', { type: 'button', onclick: signOut }, say.signOut);
  if (!token) return h('button', { type: 'button', onclick: signIn }, say.signIn);

  const names = (/** @type {AclLink[] | null | undefined} */ links) => links?.map(({ Name }) => Name).join(', ');
  const { user, isLogin } = tokenOrigin();
  const title = translated(user ? `User ${user}` : titleOf(token));
  return menu({ name: 'account', label: say.account, class: 'quiet', button: [icon('user'), h('span.wide', title)] }, [
    h('div.menu-text',
      h('strong', secret() ? title : say.defaultToken),
      pairs([
        [say.accessor, copyable(token.AccessorID)],
        [say.policies, names(token.Policies)],
        [say.roles, names(token.Roles)],
        [say.signInEnds, token.ExpirationTime && relativeTime(new Date(token.ExpirationTime))],
      ]),
      user && !isLogin && h('p.warning', say.lastingToken)),
    h('a.button.menu-item', { href: pathOf(agent.datacenter, ['acls', 'tokens', 'self'], placeOf(location.pathname).namespace) }, say.ownAccess),
    user && action(`${sayUsers.changePassword}…`, () => changePassword(user)),
    secret() ? action(say.signOut, signOut) : action(say.signIn, signIn),
  ]);
}
