/** The banner above every page while the servers do not work. */

import { agent } from '../agent.js';
import { h } from '../dom.js';
import { compareNames } from '../i18n.js';
import { outage } from '../outage.js';
import { say } from '../text/outage.js';
import { say as common } from '../text/shell.js';
import { icon } from './icon.js';
import { manualLink } from './manual-link.js';
import { relativeTime } from './time.js';

/** @param {import('../page.js').Page | undefined} page */
export function outageBanner(page) {
  const { kind, datacenter = '', failed = [] } = outage() ?? {};
  if (!kind) return '';
  const confirmed = page?.confirmed;
  return h('div.outage', icon('critical'), h('div',
    // Only the title is an alert. Screen readers would repeat the rest whenever a time changes.
    h('strong', { role: 'alert' }, say[kind](datacenter)),
    failed.length > 0 && h('ul', failed.toSorted((a, b) => compareNames(a.name, b.name)).map(({ name, since }) =>
      h('li', { key: name }, say.failed(h('code', name), since && relativeTime(since))))),
    h('p', datacenter === agent.datacenter && [discovery(kind), ' '], say.changesFail, ' ', manualLink('operating/troubleshooting#no-leader')),
    confirmed && h('p', say.dataAge([relativeTime(confirmed), kind === 'leaderless' && [' ', common.orEarlier]]))));
}

/** @param {import('../outage.js').Outage['kind']} kind */
function discovery(kind) {
  if (agent.usesPeers) return say.discoveryThroughPeers;
  return kind === 'leaderless' || agent.hasLastKnown ? say.discoveryContinues : say.discoveryFails;
}
