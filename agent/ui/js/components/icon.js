/** Icons, drawn with lines on a grid of 16 by 16. */

import { h } from '../dom.js';

const CIRCLE = 'M14 8A6 6 0 1 1 2 8a6 6 0 0 1 12 0Z';

const paths = {
  access: 'M8 2l5 2v3.5c0 3.2-2 5.3-5 6.5-3-1.2-5-3.3-5-6.5V4ZM6 8l1.5 1.5L10 6.8',
  agent: 'M2.5 3h11v10h-11ZM5 6.5 7 8l-2 1.5M8.5 10H11',
  back: 'M9.5 4 5.5 8l4 4',
  book: 'M8 4.5C6.5 3.3 4.7 3 2.5 3v9c2.2 0 4 .3 5.5 1.5 1.5-1.2 3.3-1.5 5.5-1.5V3c-2.2 0-4 .3-5.5 1.5ZM8 4.5v9',
  check: 'M3.5 8.5 6.5 11.5 12.5 5',
  close: 'M4 4l8 8M12 4l-8 8',
  copy: 'M5.5 5.5h8v8h-8ZM10.5 5.5v-3h-8v8h3',
  critical: `${CIRCLE}M6 6l4 4M10 6l-4 4`,
  datacenters: 'M8 2.5l6 3-6 3-6-3ZM2 8.2l6 3 6-3M2 10.9l6 3 6-3',
  down: 'M4.5 6.5 8 10l3.5-3.5',
  undo: 'M5.5 3 2.5 6l3 3M2.5 6H10a3.5 3.5 0 0 1 0 7H6',
  events: 'M4 9.5v-3a4 4 0 0 1 8 0v3l1.5 2h-11ZM6.5 13.5h3',
  file: 'M4 2.5h5l3 3v8H4ZM9 2.5v3h3',
  folder: 'M2.5 3.5H6L7.5 5h6v7.5h-11Z',
  intentions: 'M2.5 5h10M10 2.5 12.5 5 10 7.5M13.5 11h-10M6 8.5 3.5 11 6 13.5',
  keys: 'M6.5 5a2 2 0 1 1-4 0 2 2 0 0 1 4 0ZM6.5 11a2 2 0 1 1-4 0 2 2 0 0 1 4 0ZM9 5h4.5M9 11h4.5',
  lock: 'M3.5 7.5h9v6h-9ZM5.5 7.5v-2a2.5 2.5 0 0 1 5 0v2',
  maintenance: `${CIRCLE}M6.5 6v4M9.5 6v4`,
  menu: 'M2.5 4.5h11M2.5 8h11M2.5 11.5h11',
  more: 'M3 8a.5.5 0 1 0 1 0 .5.5 0 1 0-1 0M7.5 8a.5.5 0 1 0 1 0 .5.5 0 1 0-1 0M12 8a.5.5 0 1 0 1 0 .5.5 0 1 0-1 0',
  nodes: 'M2.5 3h11v4h-11ZM2.5 9h11v4h-11ZM5 5v.01M5 11v.01',
  overview: 'M2.5 11.5a5.5 5.5 0 1 1 11 0M8 11.5l2.6-3.4M2.5 13.5h11',
  passing: `${CIRCLE}M5.5 8.3l1.8 1.7 3.2-3.6`,
  plug: 'M6 2v3M10 2v3M4 5h8v2.5a4 4 0 0 1-8 0ZM8 11.5V14',
  plus: 'M8 3.5v9M3.5 8h9',
  queries: 'M2.5 4h11M2.5 8h3.5M2.5 12h3.5M12.5 9.8a2.3 2.3 0 1 1-4.6 0 2.3 2.3 0 0 1 4.6 0ZM11.9 11.5l1.9 1.9',
  right: 'M6.5 4.5 10 8l-3.5 3.5',
  search: 'M11.5 7a4.5 4.5 0 1 1-9 0 4.5 4.5 0 0 1 9 0ZM10.3 10.3l3.2 3.2',
  services: 'M2.5 2.5H7V7H2.5ZM9 2.5h4.5V7H9ZM2.5 9H7v4.5H2.5ZM9 9h4.5v4.5H9Z',
  settings: 'M2.5 5h5M10.5 5h3M2.5 11h3M8.5 11h5M10.5 5a1.5 1.5 0 1 1-3 0 1.5 1.5 0 0 1 3 0Z'
    + 'M8.5 11a1.5 1.5 0 1 1-3 0 1.5 1.5 0 0 1 3 0Z',
  tree: 'M2.5 2.5h5v3h-5ZM9 7h4.5v2.5H9ZM9 11h4.5v2.5H9ZM5 5.5v6.7h4M5 8.2h4',
  up: 'M4.5 9.5 8 6l3.5 3.5',
  user: 'M10.5 5.5a2.5 2.5 0 1 1-5 0 2.5 2.5 0 0 1 5 0ZM3 13.5c.4-2.6 2.2-4 5-4s4.6 1.4 5 4',
  waiting: `${CIRCLE}M8 4.8V8l2.2 1.6`,
  warning: 'M8 2.5l6 11H2ZM8 6.8v3M8 11.6v.01',
};

/** @typedef {keyof typeof paths} IconName */

/**
 * An icon next to a text. An icon that stands alone needs a label on its button.
 *
 * @param {IconName} name
 */
export function icon(name) {
  return h('svg.icon', { viewBox: '0 0 16 16', 'aria-hidden': 'true' }, h('path', { d: paths[name] }));
}

/** The mark of Muster: connected nodes in the form of an M. */
export function logo() {
  return h('svg.logo', { viewBox: '0 0 32 32', 'aria-hidden': 'true' },
    h('rect', { width: 32, height: 32, rx: 8 }),
    h('path', { d: 'M8.5 22.5v-12l7.5 8 7.5-8v12' }),
    [[8.5, 10.5], [16, 18.5], [23.5, 10.5]].map(([cx, cy]) => h('circle', { cx, cy, r: 2.6 })));
}
