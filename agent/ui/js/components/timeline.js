/** The recent events of a service or a node, newest first. A service also has a chart of its healthy instances. */

import { h } from '../dom.js';
import { dateTime } from '../i18n.js';
import { say } from '../text/timeline.js';
import { badge } from './health.js';
import { growingList } from './partial.js';
import { INSTANCE_RULES, loaded, missingRules, skeleton } from './state.js';

/** Number of events that are shown at first. */
const SHOWN = 10;
/** Size of the chart's own coordinates. */
const WIDTH = 1_000;
const HEIGHT = 100;

/**
 * @param {import('../page.js').Page} page
 * @param {{ service: string } | { node: string }} subject
 * @returns {() => Child}
 */
export function timeline(page, subject) {
  const watch = page.watch('/v1/catalog/history', { query: subject });
  const isOfService = 'service' in subject;
  const newest = growingList(SHOWN);

  /** @param {Timeline} found */
  function view(found) {
    const { Events, More, KeptSince } = found;
    const missing = Events.length === 0 ? missingRules(watch, INSTANCE_RULES, subject) : [];
    if (!missing) return skeleton();
    if (missing.length > 0) return h('p', say.hidden, ' ', missing);

    const { shown, more } = newest(Events.toReversed());
    const begin = new Date((More && Events[0]?.Time) || KeptSince);
    return [
      isOfService && chart(found, begin),
      Events.length === 0 && h('p', say.none),
      h('ol', shown.map((event) => row(event, isOfService))),
      more,
      h('p.muted', (More ? say.cut : say.reach)(dateTime(begin))),
    ];
  }

  return () => h('section.panel.timeline', { 'aria-label': say.title }, h('h2', say.title), loaded(watch, view, { expectsFiltering: true }));
}

/**
 * @param {TimelineEvent} event
 * @param {boolean} isOfService
 */
function row(event, isOfService) {
  const { Time, Node, ServiceID, Status, By, Healthy } = event;
  return h('li',
    h('time', { datetime: Time }, dateTime(new Date(Time))),
    h('span', ServiceID || Node, isOfService && ServiceID && h('small', Node)),
    h('span.timeline-text', say.event(event), By && h('small', say.by(By)), Healthy === 0 && h('small.timeline-none', say.noneHealthy)),
    Status && badge(Status));
}

/**
 * Draws the number of healthy instances as steps. The numbers before a restore are unknown.
 *
 * @param {Timeline} found
 * @param {Date} begin
 */
function chart({ Events, HealthyBefore, Now }, begin) {
  const all = [{ Time: begin.toISOString(), Healthy: HealthyBefore }, ...Events];
  const steps = all.flatMap(({ Time, Healthy }) => (Healthy === null ? [] : [{ ms: Date.parse(Time), count: Healthy }]));
  const [first] = steps;
  if (!first) return undefined;

  const counts = steps.map(({ count }) => count);
  const most = Math.max(...counts);
  // The agent's clock can be behind the leader's.
  const span = Math.max(Date.parse(Now), ...steps.map(({ ms }) => ms), first.ms + 1) - first.ms;
  const x = (/** @type {number} */ ms) => (Math.max(ms - first.ms, 0) / span * WIDTH).toFixed(1);
  const y = (/** @type {number} */ count) => (HEIGHT - count / Math.max(most, 1) * HEIGHT).toFixed(1);
  const line = `M0 ${y(first.count)}${steps.map(({ ms, count }) => `H${x(ms)}V${y(count)}`).join('')}H${WIDTH}`;

  const title = say.chart(Math.min(...counts), most);
  return h('figure',
    h('figcaption', h('small', title)),
    h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': title },
      h('path.timeline-area', { d: `${line}V${HEIGHT}H0Z` }),
      h('path.timeline-line', { d: line })),
    h('div.timeline-axis', h('small', dateTime(new Date(first.ms))), h('small', say.now)));
}
