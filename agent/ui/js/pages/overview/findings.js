/** The findings of `muster doctor`: about the servers, their security, and the other namespaces. */

import { pathOf } from '../../address.js';
import { icon } from '../../components/icon.js';
import { skeleton } from '../../components/state.js';
import { h } from '../../dom.js';
import { say } from '../../text/findings.js';

/** The findings about the services of one namespace. */
const OF_SERVICES = ['services-down', 'services-degraded'];

/** Class and icon of each level. */
const LOOKS = /** @type {const} */ ({
  failure: ['critical', 'critical'], warning: ['warning', 'warning'], unknown: ['muted', 'waiting'], ok: ['passing', 'passing'],
});

/** @param {import('../../page.js').Page} page */
export function findingPanel(page) {
  const watch = page.watch('/v1/doctor/cluster', { query: { ns: undefined } });
  const all = () => (watch.error ? undefined : watch.answer?.data.Findings);

  /**
   * The page has a list of its own for the services of the shown namespace.
   *
   * @param {Finding} finding
   */
  const isShown = ({ Level, Code, Arguments }) =>
    Level !== 'ok' && !(OF_SERVICES.includes(Code) && Arguments.namespace === page.namespace);

  /** @param {Finding} finding */
  function row(finding) {
    const [style, name] = LOOKS[finding.Level];
    const namespace = OF_SERVICES.includes(finding.Code) && finding.Arguments.namespace;
    return h('li', { key: finding.Message },
      h(`span.${style}`, { role: 'img', 'aria-label': say.level(finding.Level), title: say.level(finding.Level) }, icon(name)),
      h('p', withCode(say.message(finding))),
      h('p.muted', namespace
        ? h('a', { href: pathOf(page.datacenter, ['overview'], namespace) }, say.open(namespace))
        : withCode(say.advice(finding))));
  }

  return {
    /** Whether the services of all other namespaces that the user may read are known to be healthy. */
    areOthersHealthy() {
      const found = all()?.filter(({ Subject }) => Subject === 'services') ?? [];
      return found.length > 0 && found.filter(isShown).every(({ Code }) => Code === 'services-hidden');
    },
    view() {
      const shown = all()?.filter(isShown);
      return h('section.panel.findings', h('h2', say.title),
        watch.error ? h('p.muted', say.notChecked(watch.error.text))
          : !shown ? skeleton()
            : shown.length > 0 ? h('ul', shown.map(row)) : h('p.muted', say.none));
    },
  };
}

/**
 * Shows the parts between backticks as code.
 *
 * @param {string} text
 */
function withCode(text) {
  return text.split('`').map((part, i) => (i % 2 === 1 ? h('code', part) : part));
}
