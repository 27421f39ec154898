/** Starts the interface. */

import { ApiError } from './api.js';
import { completeSignIn, followOtherTabs, greetVisitor, showWarning } from './components/account.js';
import { applySettings } from './components/settings.js';
import { loadDatacenters, shell } from './components/shell.js';
import { failure } from './components/state.js';
import { toast } from './components/toast.js';
import { redraw, start } from './dom.js';
import { followServers, outage } from './outage.js';
import { loadRights } from './rights.js';
import { current, startRouter } from './router.js';
import { loadAccount } from './session.js';
import { secret } from './token.js';

/** How often relative times are drawn again, and permissions are read again, in milliseconds. */
const TICK = 10_000;

// Errors of event handlers arrive here, so that pages need not show them themselves.
addEventListener('unhandledrejection', (event) => {
  const { reason } = event;
  // The requests of a page end with this error when the user leaves the page.
  if (reason instanceof DOMException && reason.name === 'AbortError') event.preventDefault();
  else toast(reason instanceof ApiError ? failure(reason) : String(reason), { isError: true });
});

applySettings();
start(shell);
setInterval(tick, TICK);
followOtherTabs();
openPage();

async function openPage() {
  // Before the router, because the address that the provider opens is not a page.
  await completeSignIn();
  startRouter();
  showWarning();
  greetVisitor(loadAccount());
  loadDatacenters();
  followServers(() => current.page?.datacenter, readAgain);
}

function tick() {
  redraw();
  if (document.hidden || outage() || !secret() || !current.page) return;
  loadAccount();
  loadRights(current.page);
  current.page.refreshPermissions();
}

/** Ends the waits and pauses of the page when an outage begins or ends. */
function readAgain() {
  current.page?.refresh();
  if (outage()) return;
  loadAccount();
  loadDatacenters();
}
