/**
 * Draws the interface. Pages describe elements with `h`, and `redraw` makes the document match.
 *
 * A new description is compared with the one before it, and only the differences are written to the
 * document. Elements remain the same objects. So everything that the user does survives an update:
 * focus, selection, scroll positions, typed text, and open `<details>`.
 *
 * Everything is drawn again after each event handler, after the promise that it returns, and when
 * new data arrives. So pages keep their state in plain variables, and never change the document
 * themselves. Drawing is cheap, because long lists describe only the rows that are visible.
 *
 * Text always becomes a text node. Nothing in the interface parses markup.
 */

const SVG = 'http://www.w3.org/2000/svg';

/**
 * Attributes that users can change. Afterwards, only writing the property changes the element. And
 * `settings`, which is an object for an editor (`code/views.js`).
 */
const PROPERTIES = new Set(['value', 'checked', 'selected', 'settings']);

/** Description of an element. */
export class VNode {
  /**
   * @param {string} tag
   * @param {Record<string, any>} props
   * @param {(VNode | string)[]} children
   */
  constructor(tag, props, children) {
    this.tag = tag;
    this.props = props;
    this.children = children;
  }
}

/**
 * Describes an element: `h('a.button', { href: '/ui/' }, 'Home')`. The properties may be omitted.
 *
 * @template {string} Selector
 * @param {Selector} selector tag and classes
 * @param {...(Props<ElementOf<Selector>> | Child)} parts properties, then children
 * @returns {VNode}
 */
export function h(selector, ...parts) {
  const [tag = 'div', ...classes] = selector.split('.');
  const first = parts[0];
  const hasProps = typeof first === 'object' && first !== null
    && !(first instanceof VNode) && !Array.isArray(first);
  const props = hasProps ? { .../** @type {Record<string, any>} */ (first) } : {};
  if (props.class) classes.push(props.class);
  if (classes.length > 0) props.class = classes.join(' ');
  const children = /** @type {any[]} */ (hasProps ? parts.slice(1) : parts);
  return new VNode(tag, props, children.flat(Infinity).map(described));
}

/**
 * A child that is left out becomes an empty text, so that its siblings keep their positions.
 *
 * @param {any} child
 * @returns {VNode | string}
 */
function described(child) {
  if (child instanceof VNode) return child;
  return child === null || child === undefined || typeof child === 'boolean' ? '' : String(child);
}

/**
 * A part of the document, with the description that it was drawn from.
 *
 * @typedef {object} Drawn
 * @property {VNode | string} from
 * @property {Node} node
 * @property {Drawn[]} children
 */

/** @type {Drawn | undefined} */
let root;
/** @type {() => VNode} */
let describe;
let isScheduled = false;
/** @type {(() => void)[]} */
let created = [];

/**
 * Replaces the body of the document with this view, and draws it again after each `redraw`.
 *
 * @param {() => VNode} view
 */
export function start(view) {
  describe = view;
  drawNow();
}

/** Draws everything again before the browser shows its next frame. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(drawNow);
}

/** Like `redraw`, but at once, for code that then reads positions or moves the focus. */
export function drawNow() {
  isScheduled = false;
  const focused = document.activeElement;
  const parts = partsAround(focused);
  const view = describe();
  if (root) {
    root = update(root, view);
  } else {
    root = create(view, false);
    document.body.replaceChildren(root.node);
  }
  // An element loses the focus when it is moved, removed or disabled.
  const isLost = document.activeElement === document.body || (document.activeElement === focused && focused?.matches(':disabled'));
  if (isLost && focused !== document.body) focusNear(focused, parts);
  const callbacks = created;
  created = [];
  for (const callback of callbacks) callback();
}

/**
 * Gives the focus to an element. If that cannot take it, the nearest part of the page around it does, so that the
 * keyboard goes on from there.
 *
 * @param {Element | null} element
 * @param {Element[]} [parts] those around it, if it may have been removed from them
 */
export function focusNear(element, parts = partsAround(element)) {
  for (const next of [element, ...parts, document.querySelector('main')]) {
    if (!(next instanceof HTMLElement) || !next.isConnected) continue;
    if (next !== element) next.tabIndex = -1;
    next.focus({ preventScroll: true });
    if (document.activeElement === next && !next.matches(':disabled, body')) return;
  }
}

/**
 * Returns the parts of the page that contain an element, the smallest first.
 *
 * @param {Element | null} element
 * @returns {Element[]}
 */
function partsAround(element) {
  const part = element?.parentElement?.closest('form, section, dialog, .editor');
  return part ? [part, ...partsAround(part)] : [];
}

/**
 * @param {VNode | string} from
 * @param {boolean} inSvg
 * @returns {Drawn}
 */
function create(from, inSvg) {
  if (typeof from === 'string') {
    return { from, node: document.createTextNode(from), children: [] };
  }
  const isSvg = inSvg || from.tag === 'svg';
  const node = isSvg ? document.createElementNS(SVG, from.tag) : document.createElement(from.tag);
  const children = from.children.map((child) => create(child, isSvg));
  node.append(...children.map((child) => child.node));
  // Set the properties after adding the children, because the value of a `<select>` needs its
  // options.
  setProps(node, {}, from.props);
  if (from.props.oncreate) created.push(() => from.props.oncreate(node));
  return { from, node, children };
}

/**
 * Makes a part of the document match a new description. Returns a new part if the element must be
 * replaced.
 *
 * @param {Drawn} drawn
 * @param {VNode | string} next
 * @returns {Drawn}
 */
function update(drawn, next) {
  const { from, node } = drawn;
  if (from === next) return drawn;
  if (typeof from === 'string' && typeof next === 'string') {
    node.textContent = next;
  } else if (typeof from !== 'string' && typeof next !== 'string' && from.tag === next.tag
    && from.props.key === next.props.key && node instanceof Element) {
    drawn.children = updateChildren(node, drawn.children, next.children);
    setProps(node, from.props, next.props);
  } else {
    const replacement = create(next, node.parentNode instanceof SVGElement);
    node.parentNode?.replaceChild(replacement.node, node);
    return replacement;
  }
  drawn.from = next;
  return drawn;
}

/**
 * Matches the children with their new descriptions: by their key, or without a key by their
 * position.
 *
 * @param {Element} parent
 * @param {Drawn[]} before
 * @param {(VNode | string)[]} next
 * @returns {Drawn[]}
 */
function updateChildren(parent, before, next) {
  const keyed = new Map();
  /** @type {Drawn[]} */
  const unkeyed = [];
  for (const drawn of before) {
    const key = keyOf(drawn.from);
    if (key === undefined) unkeyed.push(drawn);
    else keyed.set(key, drawn);
  }
  let position = 0;
  const after = next.map((child) => {
    const key = keyOf(child);
    const known = key === undefined ? unkeyed[position++] : keyed.get(key);
    // If two children have the same key, the second one is created anew.
    keyed.delete(key);
    return known ? update(known, child) : create(child, parent instanceof SVGElement);
  });
  const kept = new Set(after.map((drawn) => drawn.node));
  for (const { node } of before) {
    if (!kept.has(node)) node.parentNode?.removeChild(node);
  }
  let place = parent.firstChild;
  for (const { node } of after) {
    if (node === place) place = place.nextSibling;
    else parent.insertBefore(node, place);
  }
  return after;
}

/** @param {VNode | string} from */
function keyOf(from) {
  return typeof from === 'string' ? undefined : from.props.key;
}

/**
 * @param {HTMLElement | SVGElement | Element} element
 * @param {Record<string, any>} before
 * @param {Record<string, any>} next
 */
function setProps(element, before, next) {
  for (const name of new Set([...Object.keys(before), ...Object.keys(next)])) {
    const value = next[name];
    if (value === before[name] || name === 'key' || name === 'oncreate') continue;
    if (name === 'style') setStyle(element, before.style, value);
    else if (name.startsWith('on')) setHandler(element, name.slice(2), value);
    else if (PROPERTIES.has(name)) setProperty(element, name, value);
    else setAttribute(element, name, value);
  }
}

/**
 * @param {any} element
 * @param {string} name
 * @param {unknown} value
 */
function setProperty(element, name, value) {
  // Writing an equal value would move the cursor of a text field to its end. An option only seems to have
  // the value: without one of its own, it reports its text, which can change.
  if (element[name] !== value || element.tagName === 'OPTION') element[name] = value ?? '';
}

/**
 * @param {Element} element
 * @param {string} name
 * @param {unknown} value
 */
function setAttribute(element, name, value) {
  // Keep ARIA attributes with the value `false`. A missing attribute would have another meaning.
  const isMissing = value === null || value === undefined
    || (value === false && !name.startsWith('aria-'));
  if (isMissing) element.removeAttribute(name);
  else element.setAttribute(name, value === true && !name.startsWith('aria-') ? '' : String(value));
}

/**
 * @param {any} element
 * @param {Record<string, string>} [before]
 * @param {Record<string, string>} [next]
 */
function setStyle(element, before = {}, next = {}) {
  for (const name of Object.keys(before)) {
    if (!(name in next)) element.style.removeProperty(name);
  }
  for (const [name, value] of Object.entries(next)) element.style.setProperty(name, value);
}

/** @type {WeakMap<EventTarget, Map<string, (event: Event) => unknown>>} */
const handlers = new WeakMap();

/**
 * @param {Element} element
 * @param {string} type
 * @param {((event: Event) => unknown) | false | undefined} handler
 */
function setHandler(element, type, handler) {
  const known = handlers.get(element) ?? new Map();
  handlers.set(element, known);
  if (handler) known.set(type, handler);
  else known.delete(type);
  // Adding the same function again has no effect.
  element.addEventListener(type, handle);
}

/**
 * Runs the handler of an event. If it fails, its error becomes an unhandled rejection, which
 * `main.js` shows to the user.
 *
 * @param {Event} event
 */
async function handle(event) {
  const target = /** @type {EventTarget} */ (event.currentTarget);
  const handler = handlers.get(target)?.get(event.type);
  if (!handler) return;
  try {
    const running = handler(event);
    redraw();
    await running;
  } finally {
    redraw();
  }
}

/**
 * Returns a function that remembers its last result, and computes a new one only if an argument has
 * changed. For work that is too slow to repeat at each update, such as sorting.
 *
 * @template {unknown[]} Arguments
 * @template Result
 * @param {(...values: Arguments) => Result} compute
 * @returns {(...values: Arguments) => Result}
 */
export function cached(compute) {
  /** @type {Arguments | undefined} */
  let last;
  /** @type {Result} */
  let result;
  return (...values) => {
    if (!last || last.length !== values.length || values.some((value, i) => value !== last?.[i])) {
      result = compute(...values);
      last = values;
    }
    return result;
  };
}
