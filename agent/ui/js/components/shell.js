/** The frame around all pages: navigation, datacenter, namespace, account, settings, dialogs and messages. */

import { navigate, pathOf } from '../address.js';
import { agent } from '../agent.js';
import { ApiError, get } from '../api.js';
import { h, redraw } from '../dom.js';
import { DEFAULT_NAMESPACE, namespaceNames, namespaceTitle } from '../namespaces.js';
import { isMember, isOffered, mayUse } from '../rights.js';
import { UNKNOWN, current, currentTopic } from '../router.js';
import { NAMESPACED, groups } from '../routes.js';
import { account } from '../session.js';
import { say } from '../text/shell.js';
import { accountMenu, invalidTokenCover } from './account.js';
import { dialogs } from './dialog.js';
import { icon, logo } from './icon.js';
import { manualPath } from './manual-link.js';
import { outageBanner } from './outage-banner.js';
import { settingsMenu } from './settings.js';
import { empty, skeleton } from './state.js';
import { toasts } from './toast.js';

let datacenters = [agent.datacenter];

// Ctrl-K opens the search from any page.
document.addEventListener('keydown', (event) => {
  if (event.key !== 'k' || !(event.ctrlKey || event.metaKey) || event.defaultPrevented || document.querySelector('dialog')) return;
  event.preventDefault();
  const field = document.querySelector('[data-section=search] .search input');
  const link = document.querySelector('.search-all');
  if (field instanceof HTMLInputElement) field.select();
  else if (link instanceof HTMLElement) link.click();
});

/** Reads the names of all datacenters. If that fails, the user cannot choose another one. */
export async function loadDatacenters() {
  try {
    datacenters = (await get('/v1/catalog/datacenters')).data;
    redraw();
  } catch (error) {
    if (!(error instanceof ApiError)) throw error;
  }
}

export function shell() {
  const datacenter = current.page?.datacenter ?? agent.datacenter;
  const { section = '', selectedNamespace: namespace = DEFAULT_NAMESPACE } = current.page ?? {};
  return h('div.shell',
    h('button.skip', { type: 'button', onclick: () => document.getElementById('main')?.focus() }, say.skip),
    h('header.bar',
      h('button.quiet.square.narrow', {
        type: 'button', 'aria-label': say.navigation, popovertarget: 'navigation',
      }, icon('menu')),
      h('a.brand', { 'aria-label': 'Muster', href: namespace === DEFAULT_NAMESPACE ? agent.path : pathOf(datacenter, [], namespace) }, logo(), h('span', 'Muster')),
      datacenterChoice(datacenter, section, isMember() ? namespace : DEFAULT_NAMESPACE),
      current.page && namespaceChoice(current.page),
      h('div.actions', searchButton(pathOf(datacenter, ['search'], namespace)), accountMenu(), settingsMenu())),
    h('nav.navigation', {
      id: 'navigation',
      // On narrow screens, the navigation opens above the page.
      popover: 'auto',
      'aria-label': say.navigation,
      onclick: (event) => {
        if (event.currentTarget.matches(':popover-open')) event.currentTarget.hidePopover();
      },
    }, shownGroups(section).map(({ title, sections }) => sections.length > 0 && h('div', { key: title?.() ?? 'first', role: title && 'group', 'aria-label': title?.() },
      title && h('small', { 'aria-hidden': 'true' }, title()),
      sections.map(({ path, icon: name, title: text }) => h('a', {
        key: path,
        href: pathOf(datacenter, [path], namespace),
        'aria-current': path === section ? 'page' : undefined,
      }, icon(name), text())))),
    h('a.manual', { href: manualPath(currentTopic()), 'aria-current': section === 'manual' ? 'page' : undefined }, icon('book'), say.manual),
    !agent.hasAcl && h('a.unprotected', { href: pathOf(datacenter, ['acls'], namespace) }, icon('warning'), say.unprotected)),
    // The styles of a section apply only inside this element.
    h('div.section', { 'data-section': section },
      h('main', { id: 'main', tabindex: -1, key: current.path, class: current.page?.isOutdated && 'is-outdated' },
        outageBanner(current.page), (section !== 'manual' && invalidTokenCover()) || content()),
      dialogs(invalidTokenCover())),
    toasts());
}

/** @param {string} section that of the page, which is always shown */
function shownGroups(section) {
  return groups.map((group) => ({ ...group, sections: group.sections.filter(({ path }) => path === section || isUseful(path)) }));
}

/** @param {string} section */
function isUseful(section) {
  if (isMember() && section === 'datacenters') return false;
  // This section leads to the members of a team.
  if (isMember() && section === 'namespaces') return mayUse('acls') || account()?.Roles?.some(({ Name }) => Name.endsWith('-owner'));
  return !agent.off.includes(section) && mayUse(section);
}

/**
 * @param {string} datacenter
 * @param {string} section
 * @param {string} namespace the one to open in another datacenter
 */
function datacenterChoice(datacenter, section, namespace) {
  const names = new Set([...datacenters, datacenter]);
  if (names.size === 1) return h('span.datacenter', { title: say.datacenter }, datacenter);
  return h('select.datacenter', {
    'aria-label': say.datacenter,
    title: say.datacenter,
    value: datacenter,
    onchange: (event) => navigate(pathOf(event.currentTarget.value, [section], namespace)),
  }, [...names].map((name) => h('option', { value: name }, name)));
}

/**
 * Appears only if there is a choice, or to name the team of a member.
 *
 * @param {import('../page.js').Page} page
 */
function namespaceChoice(page) {
  const { section, selectedNamespace, params } = page;
  const names = [...new Set([...namespaceNames().filter(isOffered), selectedNamespace])];
  const isUsed = NAMESPACED.includes(section);
  return (names.length > 1 || isMember()) && h('select.datacenter.namespace', {
    class: !isUsed && 'is-unused',
    'aria-label': say.namespace,
    title: isUsed ? say.namespace : say.notNamespaced,
    value: selectedNamespace,
    // Environments usually have the same apps, so stay with the app.
    onchange: (event) => page.select(event.currentTarget.value, params.app ? [section, params.app] : [section]),
  }, names.map((name) => h('option', { key: name, value: name }, namespaceTitle(name))));
}

/** @param {string} href */
function searchButton(href) {
  return h('a.button.search-all', { href, 'aria-label': say.searchAll, 'aria-keyshortcuts': 'Control+K Meta+K' },
    icon('search'), h('span.wide', say.searchAll), h('kbd.wide', 'Ctrl K'));
}

/** Describes the page. A mistake in one page must not make the others unusable. */
function content() {
  if (!current.page) return skeleton();
  if (current.error === UNKNOWN) {
    return empty(say.unknownPage, say.unknownPageText, h('a.button', { href: agent.path }, say.home));
  }
  if (current.error) return broken(current.error);
  try {
    return current.view();
  } catch (error) {
    return broken(error);
  }
}

/** @param {unknown} error */
function broken(error) {
  const reload = h('button', { type: 'button', onclick: () => location.reload() }, say.reload);
  return empty(say.cannotOpen, [say.cannotOpenText, h('br'), h('code', String(error))], reload);
}
