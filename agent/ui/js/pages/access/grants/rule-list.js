/** The effective rules of a token, each with the policy that contains the rule. */

import { growingList } from '../../../components/partial.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/access.js';
import { colored } from '../rules/colors.js';
import { ruleText } from '../rules/read.js';

/** Number of rules that are shown at first. */
const SHOWN = 50;

/** @returns {(rules: { policy: AclPolicy, rule: PolicyRule }[], source: (policy: AclPolicy) => Child) => Child} */
export function ruleList() {
  const first = growingList(SHOWN);
  return (rules, source) => {
    if (rules.length === 0) return h('p.muted', say.noRules);
    const { shown, more } = first(rules);
    return [
      h('ul.rules', shown.map(({ rule, policy }) =>
        h('li', h('code', colored(ruleText(rule))), h('span', source(policy))))),
      more,
    ];
  };
}
