/** Why each instance of a service does or does not get the calls of a caller on the agent's node. */

import { pathOf } from '../../address.js';
import { followed } from '../../asked.js';
import { heading, subheading } from '../../components/heading.js';
import { icon } from '../../components/icon.js';
import { pairs } from '../../components/pairs.js';
import { shortcuts } from '../../components/shortcuts.js';
import { INSTANCE_RULES, empty, emptyList, loaded, notice, whenAnswered } from '../../components/state.js';
import { ADDRESS_WIDTH, table } from '../../components/table.js';
import { tags } from '../../components/tags.js';
import { h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { itemsOf, withPlainSeparators } from '../../lists.js';
import { translated } from '../../text/reported.js';
import { say as sayServices } from '../../text/services.js';
import { say } from '../../text/traffic.js';
import { hostAndPort } from './names.js';
import { failoverSummary, percent, remoteGroups, targetList } from './targets.js';

/** How long the typed labels must stay the same before the agent is asked, in milliseconds. */
const TYPING_PAUSE = 200;

/** The name of the rules that have the default failover of the namespace. */
const NAMESPACE_DEFAULT = '*';

/** @type {import('../../components/table.js').Column<ExplainedInstance>} */
const DATACENTER_COLUMN = {
  name: 'datacenter',
  title: () => say.datacenter,
  width: 'minmax(0, 1fr)',
  cell: ({ Datacenter }) => h('span', { title: Datacenter }, Datacenter),
  compare: (a, b) => compareNames(a.Datacenter, b.Datacenter) || compareNames(a.ID, b.ID),
  narrow: 'below',
};

/** @param {import('../../page.js').Page} page */
export default function traffic(page) {
  const { name = '' } = page.params;
  const unlabelled = page.watch('/v1/traffic/explain/', { name });
  const allRules = page.watch('/v1/traffic/rules');

  // The last argument makes the page ask again at once after a change of the catalog or the rules.
  const explained = followed(page, (/** @type {string} */ typed, /** @type {string} */ _version) => {
    const { label } = readLabels(typed);
    return page.get('/v1/traffic/explain/', { name, query: { stale: true, label } });
  }, TYPING_PAUSE);

  /** @param {boolean} hasTargets whether some instances may belong to other datacenters */
  const instanceTable = (hasTargets) => table(page, {
    label: () => sayServices.instances,
    key: (/** @type {ExplainedInstance} */ { Datacenter, Node, ID }) => `${Datacenter}/${Node}/${ID}`,
    href: ({ Datacenter, Node, ID }) => pathOf(Datacenter, ['services', name, 'instances', Node, ID], page.namespace),
    sort: 'share',
    columns: [
      { name: 'instance', title: () => sayServices.instance, width: `minmax(${ADDRESS_WIDTH}, 2fr)`, cell: instanceCell, compare: (a, b) => compareNames(a.ID, b.ID) },
      ...(hasTargets ? [DATACENTER_COLUMN] : []),
      { name: 'share', title: () => say.share, width: '11rem', cell: shareCell, compare: (a, b) => b.Share - a.Share || compareNames(a.ID, b.ID), narrow: 'side' },
      { name: 'reason', title: () => say.reason, width: 'minmax(0, 4fr)', cell: reasonCell, narrow: 'below' },
    ],
  });
  const localRows = instanceTable(false);
  const mixedRows = instanceTable(true);

  /** @param {string} service */
  const rulesOf = (service) => allRules.answer?.data.find(({ Service }) => Service.toLowerCase() === service.toLowerCase());

  /** @param {TrafficExplanation} explanation */
  function result({ Labels, Route, Limits, Instances, Failover, Drained, Targets }) {
    const labels = Object.entries(Labels).map(([key, value]) => `${key}=${value}`);
    const rows = Targets.length > 0 ? mixedRows : localRows;
    return [
      Drained && notice(say.drainedHere),
      pairs([
        [say.usedLabels, labels.length > 0 && tags(labels)],
        [say.route, Route],
        [say.remoteGroups, remoteGroups(rulesOf(name)?.Routes.find(({ Name }) => Name === Route))],
        [say.limits, Limits.length > 0 && tags(Limits)],
        [say.failover, failoverSummary(Failover, rulesOf(Failover === 'namespace' ? NAMESPACE_DEFAULT : name)?.Failover)],
        [say.targets, targetList(Targets)],
      ]),
      Instances.length > 0 ? rows(Instances) : emptyList(unlabelled, INSTANCE_RULES, empty(sayServices.noInstances), { service: name }),
    ];
  }

  /** @param {TrafficExplanation} plain the explanation for a caller without labels of its own */
  function view(plain) {
    if (!plain.HasRules) {
      const title = plain.Failover === 'namespace' ? say.noOwnRules : say.noRules;
      return h('div.traffic', h('p.muted', h('strong', title), ' ', say.noRulesText(name)), result(plain));
    }
    const typed = page.state('labels');
    const rules = rulesOf(name);
    const { ignored } = readLabels(typed);
    const { latest, error } = typed ? explained(typed, `${unlabelled.answer?.index}/${rules?.ModifyIndex}`) : { latest: plain, error: undefined };
    return h('div.traffic',
      rules && shortcuts(plain.Instances.length, [{ title: say.rules }]),
      h('label.caller', say.labels, h('input.code', {
        value: typed,
        placeholder: 'user=ann zone=a',
        spellcheck: 'false',
        autocomplete: 'off',
        oninput: (event) => page.setState({ labels: event.currentTarget.value }),
      })),
      h('p.muted', say.callerText),
      ignored.length > 0 && notice(say.ignoredLabels(ignored.join(' '))),
      whenAnswered({ data: latest, error }, result),
      rules && h('section.part', { 'aria-label': say.rules }, subheading(say.rules), h('pre', { tabindex: 0 }, JSON.stringify(rules, null, 2))));
  }

  return () => [
    heading(page, {
      title: say.title,
      parents: [{ title: sayServices.title, href: page.link('services') }, { title: name, href: page.link('services', name) }],
    }),
    loaded(unlabelled, view),
  ];
}

/**
 * Returns the typed labels in the form of the API, and the words that are no labels.
 *
 * @param {string} typed
 */
function readLabels(typed) {
  const items = itemsOf(withPlainSeparators(typed).replace(/\s*([=:])\s*/g, '$1'), /[\s,]/);
  const isPair = (/** @type {string} */ item) => /^[^=:]+[=:]/.test(item);
  return { label: items.filter(isPair).map((pair) => pair.replace(/[=:]/, ':')), ignored: items.filter((item) => !isPair(item)) };
}

/** @param {ExplainedInstance} instance */
function instanceCell({ ID, Node, Address, Port }) {
  // The id and the node of an instance of Nacos only repeat its address.
  return ID.startsWith('nacos:') ? h('span.address', { title: ID }, hostAndPort(Address, Port)) : [h('span', { title: ID }, ID), h('small', Node)];
}

/** @param {ExplainedInstance} instance */
function shareCell({ Share, Step }) {
  return Step === 'included'
    ? h('span.badge.passing', icon('passing'), percent(Share))
    : h('span.muted', say[Step === 'route' || Step === 'failover' ? 'notRouted' : Step]);
}

/** @param {ExplainedInstance} instance */
function reasonCell({ Reason }) {
  const text = Reason.split('; ').map(translated).join('; ');
  return h('span', { title: text }, text);
}
