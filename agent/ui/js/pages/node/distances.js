/** Round-trip times from a node to all others. */

import { matcher, search } from '../../components/search.js';
import { empty, emptyList, loaded } from '../../components/state.js';
import { table } from '../../components/table.js';
import { milliseconds, roundTrip } from '../../coordinates.js';
import { cached, h } from '../../dom.js';
import { compareNames } from '../../i18n.js';
import { say } from '../../text/nodes.js';

/** Status with which an agent answers that coordinates are turned off. */
const TURNED_OFF = 401;
/** Minimum number of nodes for which the search field is shown. */
const MANY = 10;

/** @typedef {{ name: string, time: number, share: number }} Distance `share` of the longest time */

/**
 * Returns a function that describes the times. Its first call begins to read the coordinates.
 *
 * @param {import('../../page.js').Page} page
 * @param {string} name
 */
export function distances(page, name) {
  const watch = cached(() => page.watch('/v1/coordinate/nodes'));
  const rows = table(page, {
    label: () => say.distances,
    key: (distance) => distance.name,
    href: (distance) => page.link('nodes', distance.name),
    sort: 'time',
    columns: [
      { name: 'name', title: () => say.node, width: 'minmax(0, 1fr)', cell: (distance) => distance.name, compare: byName },
      { name: 'time', title: () => say.time, width: 'minmax(0, 1fr)', cell: timeCell, compare: byTime, narrow: 'side' },
    ],
  });
  const measured = cached((/** @type {NodeCoordinate[]} */ all) => distancesOf(all, name));
  const found = cached((/** @type {Distance[]} */ all, /** @type {string} */ searched) => {
    const matches = matcher(searched);
    return all.filter((distance) => matches(distance.name));
  });

  return () => {
    const coordinates = watch();
    if (coordinates.error?.status === TURNED_OFF) return empty(say.turnedOff, say.turnedOffText);
    return loaded(coordinates, (nodes) => {
      const all = measured(nodes);
      if (all.length === 0) return emptyList(coordinates, 'node:read', empty(say.noDistances, say.noDistancesText));
      const shown = found(all, page.state('q'));
      return [
        all.length >= MANY && h('div.filters', search(page, say.searchNodes)),
        shown.length > 0 ? rows(shown) : empty(say.noMatches),
      ];
    });
  };
}

/**
 * @param {NodeCoordinate[]} coordinates
 * @param {string} name
 * @returns {Distance[]} the nearest first
 */
function distancesOf(coordinates, name) {
  const own = coordinates.find(({ Node }) => Node === name);
  if (!own) return [];
  // Only coordinates of the same segment can be compared.
  const others = coordinates.filter(({ Node, Segment }) => Node !== name && Segment === own.Segment);
  const times = others.map(({ Node, Coord }) => ({ name: Node, time: roundTrip(own.Coord, Coord) }));
  const longest = times.reduce((most, { time }) => Math.max(most, time), 0);
  return times.map((distance) => ({ ...distance, share: distance.time / longest })).sort(byTime);
}

/** @param {Distance} distance */
function timeCell({ time, share }) {
  return h('span.distance', h('span.distance-bar', { style: { width: `${share * 100}%` } }), milliseconds(time));
}

/**
 * @param {Distance} a
 * @param {Distance} b
 */
function byName(a, b) {
  return compareNames(a.name, b.name);
}

/**
 * @param {Distance} a
 * @param {Distance} b
 */
function byTime(a, b) {
  return a.time - b.time || byName(a, b);
}
