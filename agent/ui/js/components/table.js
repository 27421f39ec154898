/**
 * A table for any number of rows. All rows have the same height, because only the visible rows are
 * drawn. A click on a heading sorts the table by this column. The arrow keys move from row to row.
 * Tab stops in one row only, so that it reaches what follows the table.
 */

import { VNode, cached, drawNow, h, redraw } from '../dom.js';
import { icon } from './icon.js';

/** Least width of a column whose cells have the class `address`. IPv4 fits on one line, and IPv6 on two. */
export const ADDRESS_WIDTH = '11.5rem';

/** Height of a row until one is drawn, in pixels. */
const ROW_HEIGHT = 40;
/** Number of rows that are drawn above and below the visible ones. */
const MARGIN = 12;
/** Height of the bars that cover the top of the page while the user scrolls, in pixels. */
const COVERED = 90;

/** How far each key moves the focus, in rows. */
const STEPS = new Map([
  ['ArrowUp', -1], ['ArrowDown', 1], ['PageUp', -10], ['PageDown', 10],
  ['Home', -Infinity], ['End', Infinity],
]);

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} name
 * @property {() => string} title
 * @property {string} width as in `grid-template-columns`
 * @property {(row: Row) => Child} cell
 * @property {(a: Row, b: Row) => number} [compare] sorts the rows; without it, the column cannot sort
 * @property {'side' | 'below' | 'hidden'} [narrow] place on narrow screens: at the end of the first
 *   line, in the second line, or nowhere. The first column begins the first line
 */

/**
 * Prepares a table. Returns the function that describes it with its current rows.
 *
 * @template Row
 * @param {import('../page.js').Page} page
 * @param {object} options
 * @param {() => string} options.label
 * @param {Column<Row>[]} options.columns the first one contains the link
 * @param {(row: Row) => string} options.key
 * @param {(row: Row) => string} options.href where a click on the row leads
 * @param {(row: Row) => unknown} [options.onopen] what that click does instead
 * @param {string} options.sort name of the column that sorts at first
 * @param {(row: Row) => Child} [options.actions] buttons at the end of the row
 * @returns {(rows: Row[], selected?: string) => Child} `selected` is the key of the selected row
 */
export function table(page, { label, columns, key, href, onopen, sort, actions }) {
  /** @type {HTMLElement | undefined} */
  let body;
  /** Key of the row that had the focus last. */
  let focused = '';
  const options = { passive: true, signal: page.signal };
  addEventListener('scroll', redraw, options);
  addEventListener('resize', redraw, options);

  const sorted = cached((/** @type {Row[]} */ rows, /** @type {string} */ order) => {
    const { compare } = columns.find(({ name }) => name === order.replace('-', '')) ?? {};
    if (!compare) return rows;
    const direction = order.startsWith('-') ? -1 : 1;
    return rows.toSorted((a, b) => direction * compare(a, b));
  });

  /** Returns the height of a row and the position of the first one in the window. */
  function measure() {
    const row = body?.querySelector('[role=row]');
    return {
      // An element that has left the document has no height.
      height: (row instanceof HTMLElement && row.offsetHeight) || ROW_HEIGHT,
      top: body?.getBoundingClientRect().top ?? 0,
    };
  }

  /** @param {KeyboardEvent & { currentTarget: HTMLElement }} event */
  function move(event) {
    const step = STEPS.get(event.key);
    const row = event.target instanceof Element ? event.target.closest('[data-index]') : null;
    if (step === undefined || !(row instanceof HTMLElement)) return;
    event.preventDefault();
    const last = Number(event.currentTarget.ariaRowCount) - 2;
    const index = Math.max(0, Math.min(last, Number(row.dataset.index) + step));
    const { height, top } = measure();
    const above = top + index * height - COVERED;
    const below = top + (index + 1) * height - innerHeight;
    if (above < 0) scrollBy(0, above);
    else if (below > 0) scrollBy(0, below);
    drawNow();
    const link = body?.querySelector(`[data-index="${index}"] a`);
    if (link instanceof HTMLElement) link.focus({ preventScroll: true });
    // The next key may be Tab.
    drawNow();
  }

  /**
   * @param {Event} event
   * @param {Row} row
   */
  function open(event, row) {
    event.preventDefault();
    return onopen?.(row);
  }

  /** @param {Column<Row>} column */
  function headCell({ name, title, compare, narrow }, order = '') {
    const direction = order === name ? 'ascending' : order === `-${name}` ? 'descending' : undefined;
    const next = direction === 'ascending' ? `-${name}` : name;
    return h('div', { role: 'columnheader', 'aria-sort': direction, class: narrow }, compare
      ? h('button.quiet', { type: 'button', onclick: () => page.setState({ sort: next === sort ? '' : next }) },
        title(), direction && icon(direction === 'ascending' ? 'up' : 'down'))
      : title());
  }

  /** @param {Row} row */
  function cells(row) {
    const data = columns.map(({ cell, narrow }, column) => h('div', { role: 'cell', class: narrow }, column === 0
      ? h('a.row-link', { href: href(row), onclick: onopen && ((event) => open(event, row)) }, cell(row))
      : cell(row)));
    return actions ? [...data, h('div.row-actions', { role: 'cell' }, actions(row))] : data;
  }

  return (unsorted, selected) => {
    const order = page.state('sort') || sort;
    const rows = sorted(unsorted, order);
    const { height, top } = measure();
    const first = Math.max(0, Math.min(rows.length, Math.floor(-top / height)) - MARGIN);
    const visible = rows.slice(first, first + Math.ceil(innerHeight / height) + 2 * MARGIN);
    const keys = visible.map(key);
    const tabStop = [focused, selected].find((wanted) => wanted && keys.includes(wanted)) ?? keys[0];
    const widths = columns.map(({ width }) => width).join(' ') + (actions ? ' 2.5rem' : '');
    return h('div.table', {
      role: 'table',
      'aria-label': label(),
      'aria-rowcount': rows.length + 1,
      style: { '--columns': widths },
      onkeydown: move,
    },
    h('div.table-head', { role: 'row' }, columns.map((column) => headCell(column, order))),
    h('div.table-body', {
      role: 'rowgroup',
      style: { height: `${rows.length * height}px`, 'padding-top': `${first * height}px` },
      oncreate: (element) => {
        body = element;
        // Draw the rows again, because the position of the table was not known the first time.
        redraw();
      },
    }, visible.map((row, i) => h('div.row', {
      key: key(row),
      role: 'row',
      'aria-rowindex': first + i + 2,
      'data-index': first + i,
      'aria-current': selected === key(row) ? 'true' : undefined,
      onfocusin: () => (focused = key(row)),
    }, key(row) === tabStop ? cells(row) : cells(row).map(withoutTabStops)))));
  };
}

/**
 * @param {VNode | string} node
 * @returns {VNode | string}
 */
function withoutTabStops(node) {
  if (typeof node === 'string') return node;
  const props = ['a', 'button', 'input'].includes(node.tag) ? { ...node.props, tabindex: -1 } : node.props;
  return new VNode(node.tag, props, node.children.map(withoutTabStops));
}
