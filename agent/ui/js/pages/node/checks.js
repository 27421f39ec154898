/** The checks of a node with their output, and those of its services that are not passing. */

import { isMaintenance } from '../../components/health.js';
import { growingList } from '../../components/partial.js';
import { h } from '../../dom.js';
import { say } from '../../text/nodes.js';
import { translated } from '../../text/reported.js';
import { checkDetails } from '../service/instance.js';
import { byUrgency } from './reason.js';

/** Number of checks that are shown at first. */
const SHOWN = 12;

/** Returns a function that describes these checks. */
export function nodeChecks() {
  const first = growingList(SHOWN);
  return (/** @type {HealthCheck[]} */ checks) => {
    const all = checks.filter((check) => !isMaintenance(check));
    const listed = all.filter(({ ServiceID, Status }) => ServiceID === '' || Status !== 'passing')
      .toSorted((a, b) => byUrgency(a, b) || a.ServiceID.localeCompare(b.ServiceID));
    const passing = all.length - listed.length;
    const { shown, more } = first(listed);
    return [
      shown.length > 0 && h('div.checks', shown.map((check) =>
        checkDetails(check.ServiceID === '' ? check : { ...check, Name: `${check.ServiceID}: ${translated(check.Name) || check.CheckID}` }))),
      more,
      passing > 0 && h('p.muted', say.otherChecks(passing)),
      all.length === 0 && h('p.muted', say.noChecks),
    ];
  };
}
