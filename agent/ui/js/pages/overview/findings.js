/** The findings of `muster doctor`: about the servers, their security, and the other namespaces. */

import { pathOf } from '../../address.js';
import { icon } from '../../components/icon.js';
import { manualLink } from '../../components/manual-link.js';
import { skeleton } from '../../components/state.js';
import { relativeTime } from '../../components/time.js';
import { h } from '../../dom.js';
import { DEFAULT_NAMESPACE } from '../../namespaces.js';
import { explain } from '../../text/errors.js';
import { say } from '../../text/findings.js';
import { say as common } from '../../text/shell.js';

/** The findings about the services of one namespace. */
const OF_SERVICES = ['services-down', 'services-degraded'];

/** The finding that has a banner of its own. */
const DRAINED = 'datacenter-drained';

/** Class and icon of each level. */
const LOOKS = /** @type {const} */ ({
  failure: ['critical', 'critical'], warning: ['warning', 'warning'], unknown: ['muted', 'waiting'], ok: ['passing', 'passing'],
});

/** @param {import('../../page.js').Page} page */
export function findingPanel(page) {
  const watch = page.watch('/v1/doctor/cluster', { query: { ns: DEFAULT_NAMESPACE } });
  const all = () => (watch.error ? undefined : watch.answer?.data.Findings);

  /**
   * The page has a list of its own for the services of the shown namespace.
   *
   * @param {Finding} finding
   */
  const isShown = ({ Level, Code, Arguments }) =>
    Level !== 'ok' && Code !== DRAINED && !(OF_SERVICES.includes(Code) && Arguments.namespace === page.namespace);

  /** @param {Finding[]} equal the same finding about one or more servers */
  function row([finding, ...equal]) {
    if (!finding) return '';
    const [style, name] = LOOKS[finding.Level];
    const namespace = OF_SERVICES.includes(finding.Code) && finding.Arguments.namespace;
    return h('li', { key: finding.Message },
      h(`span.${style}`, { role: 'img', 'aria-label': say.level(finding.Level), title: say.level(finding.Level) }, icon(name)),
      h('p', withCode(say.message(finding)), equal.length > 0 && [' ', h('span.muted', say.also(equal.map(serverOf).join(', ')))]),
      h('p.muted', namespace
        ? h('a', { href: pathOf(page.datacenter, ['overview'], namespace) }, say.open(namespace))
        : [withCode(say.advice(finding)), finding.Manual && [' ', manualLink(finding.Manual)]]));
  }

  /** @param {Finding[]} findings */
  const list = (findings) => h('ul', [...Map.groupBy(findings, withoutServer).values()].map(row));

  return {
    /** Whether the services of all other namespaces that the user may read are known to be healthy. */
    areOthersHealthy() {
      const found = all()?.filter(({ Subject }) => Subject === 'services') ?? [];
      return found.length > 0 && found.filter(isShown).every(({ Code }) => Code === 'services-hidden');
    },
    /** Shows a banner while the datacenter is drained. */
    drain() {
      const finding = all()?.find(({ Code }) => Code === DRAINED);
      if (!finding) return false;
      const { datacenter = '', since = '', reason = '' } = finding.Arguments;
      return h('div.drain', icon('warning'), h('div',
        h('strong', { role: 'status' }, say.drained(datacenter)),
        h('p', say.drainDetails(relativeTime(new Date(since)), reason)),
        h('p', say.drainEffect, ' ', withCode(say.advice(finding)), ' ', manualLink(finding.Manual))));
    },
    /** Shows the failures of the cluster itself, if it has any. */
    failures() {
      const found = all()?.filter(isClusterFailure) ?? [];
      return found.length > 0 && h('section.panel.findings', { key: 'failures' }, h('h2', say.failures), list(found));
    },
    /** Shows all other findings. */
    view() {
      const shown = all()?.filter((finding) => isShown(finding) && !isClusterFailure(finding));
      return h('section.panel.findings', h('h2', say.title),
        watch.error ? h('p.muted', say.notChecked(watch.error.status === 0 ? common.offline : explain(watch.error).text))
          : !shown ? skeleton()
            : shown.length > 0 ? list(shown) : h('p.muted', say.none));
    },
  };
}

/** @param {Finding} finding */
function isClusterFailure({ Level, Subject }) {
  return Level === 'failure' && Subject !== 'services';
}

/** @param {Finding} finding */
function serverOf({ Arguments }) {
  return Arguments.server ?? Arguments.node;
}

/**
 * Returns all that a finding says, except for the server that it is about.
 *
 * @param {Finding} finding
 */
function withoutServer({ Code, Advice, Arguments }) {
  return JSON.stringify([Code, Advice, { ...Arguments, server: '', node: '' }]);
}

/**
 * Shows the parts between backticks as code, and a command for the manual as a link.
 *
 * @param {string} text
 */
function withCode(text) {
  return text.split('`').map((part, i) => {
    if (i % 2 === 0) return part;
    const topic = /^muster docs (\S+)$/.exec(part)?.[1];
    return topic ? manualLink(topic, h('code', part)) : h('code', part);
  });
}
