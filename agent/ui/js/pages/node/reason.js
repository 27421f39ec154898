/** Why something is not healthy, in one line. */

import { URGENCY, healthOf, isMaintenance } from '../../components/health.js';
import { say } from '../../text/nodes.js';
import { translated } from '../../text/reported.js';

/** The check of a node with an agent. It is critical while the agent does not respond. */
export const AGENT_CHECK = 'serfHealth';

/** Number of characters of a check's output that a reason contains at most. */
const LINE_MAX = 300;

/** The output of an HTTP check that has got a response, with its status and its body. */
const HTTP_RESPONSE = /^HTTP [A-Z]+ \S+: (\d{3}[^\n]*?) Output:(.*)$/s;

/**
 * Says why a node is not healthy.
 *
 * @param {HealthCheck[]} checks those of the node itself
 * @param {import('./members.js').KnownMember} [member]
 */
export function reasonOf(checks, member) {
  const inMaintenance = healthOf(checks) === 'maintenance';
  const failing = checks.filter((check) => check.Status !== 'passing' && isMaintenance(check) === inMaintenance);
  const check = failing.find(({ CheckID }) => CheckID === AGENT_CHECK) ?? failing.toSorted(byUrgency)[0];
  if (inMaintenance) return check?.Notes ?? '';
  if (check && check.CheckID !== AGENT_CHECK) return summaryOf(check);
  return (member?.Status === 'failed' && member.Why) || say.noResponse;
}

/**
 * Returns the name of a check and the first line of its output. An HTTP response keeps its status and the
 * beginning of its body. Any other long line loses its middle, because the cause of an error usually stands
 * at its end.
 *
 * @param {HealthCheck} check
 * @param {number} [length] of the line
 */
export function summaryOf({ Name, CheckID, Output }, length = LINE_MAX) {
  const [, status, body] = HTTP_RESPONSE.exec(Output) ?? [];
  const [line = ''] = translated(Output.trim()).split('\n', 1);
  const response = status && [status, body?.replace(/\s+/g, ' ').trim()].filter(Boolean).join(': ');
  const short = response ? beginningOf(response, 2 * length) : endsOf(line, length);
  const title = translated(Name) || CheckID;
  return short ? `${title}: ${short}` : title;
}

/**
 * @param {string} text
 * @param {number} length
 */
function beginningOf(text, length) {
  return text.length > length ? `${text.slice(0, length)} …` : text;
}

/**
 * @param {string} text
 * @param {number} length
 */
function endsOf(text, length) {
  return text.length > length ? `${text.slice(0, length / 2)} … ${text.slice(-length / 2)}` : text;
}

/** The parts of a check's output that say what was tried, such as `Get "http://…": dial tcp …: `. */
const ATTEMPTS = /(?<=: )(?:[A-Z][a-z]+ "\S+"|HTTP [A-Z]+ \S+|(?:dial|read|write) (?:tcp|udp|unix) \S+|connect): /g;

/**
 * Shortens a reason for the cell of a table, which would otherwise end before the cause.
 *
 * @param {string} reason
 */
export function causeOf(reason) {
  return reason.replace(ATTEMPTS, '');
}

/**
 * @param {HealthCheck} a
 * @param {HealthCheck} b
 */
export function byUrgency(a, b) {
  return URGENCY.indexOf(a.Status) - URGENCY.indexOf(b.Status);
}
