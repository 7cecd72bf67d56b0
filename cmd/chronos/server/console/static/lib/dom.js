// Builds and updates DOM trees. Strings always become text nodes, so user data is never markup.

/** @typedef {Node | string | number | false | null | undefined} Leaf */
/** @typedef {Leaf | {readonly [index: number]: Child, readonly length: number}} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: never) => void)>} Props */

/** The event handlers that patch carries over to an existing element. */
const handlers = /** @type {const} */ ([
  'onclick',
  'onchange',
  'oninput',
  'onsubmit',
  'onkeydown',
  'onfocus',
  'onblur',
  'onpointerdown',
  'onpointermove',
  'onpointerup',
  'onpointerleave',
  'onpointercancel',
]);

/**
 * @param {HTMLElement | SVGElement} element
 * @param {string} name
 * @param {string} value
 */
function setAttribute(element, name, value) {
  // The Content-Security-Policy refuses the style attribute, but allows the style object.
  if (name === 'style') element.style.cssText = value;
  else element.setAttribute(name, value);
}

/**
 * @param {Element} parent
 * @param {Child} child
 */
function append(parent, child) {
  if (child === false || child === null || child === undefined) return;
  if (child instanceof Node) parent.append(child);
  else if (typeof child === 'object') Array.from(child).forEach((one) => append(parent, one));
  else parent.append(String(child));
}

/**
 * @template {HTMLElement | SVGElement} E
 * @param {E} element
 * @param {Props} props
 * @param {Child[]} children
 */
function fill(element, props, children) {
  for (const [name, value] of Object.entries(props)) {
    if (typeof value === 'function') Object.assign(element, { [name]: value });
    else if (value === true) setAttribute(element, name, '');
    else if (value !== false && value !== undefined) setAttribute(element, name, String(value));
  }
  children.forEach((child) => append(element, child));
  return element;
}

/**
 * Creates an HTML element.
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Props} props
 * @param {Child[]} children
 */
export function h(tag, props = {}, ...children) {
  return fill(document.createElement(tag), props, children);
}

/**
 * Creates an SVG element.
 * @param {keyof SVGElementTagNameMap} tag
 * @param {Props} props
 * @param {Child[]} children
 */
export function svg(tag, props = {}, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), props, children);
}

/**
 * Returns the first descendant that matches the selector, which must exist.
 * @param {string} selector
 * @param {ParentNode} root
 */
export function find(selector, root = document) {
  const element = root.querySelector(selector);
  if (!(element instanceof HTMLElement)) throw new Error(`the page has no element ${selector}`);
  return element;
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof HTMLElement ? node.dataset['key'] : undefined);

/**
 * @param {Node} old
 * @param {Node} wanted
 */
function patchNode(old, wanted) {
  if (!(old instanceof HTMLElement || old instanceof SVGElement)) {
    if (old.nodeValue !== wanted.nodeValue) old.nodeValue = wanted.nodeValue;
    return;
  }
  const source = /** @type {HTMLElement} */ (wanted);
  for (const name of handlers) Object.assign(old, { [name]: source[name] });
  // Event handlers control an element with data-own, and one with data-busy while it has that.
  // Its property onpatch may bring it up to date.
  if (old.className === source.className && old.matches('[data-own], [data-busy]')) {
    Reflect.get(source, 'onpatch')?.(old);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!source.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of source.attributes) {
    if (old.getAttribute(name) !== value) setAttribute(old, name, value);
  }
  patchChildren(old, source);
}

/**
 * Moves a node to the place of an earlier sibling, and returns the node that then follows it.
 * @param {ChildNode} node
 * @param {ChildNode | null} place
 */
function moveUp(node, place) {
  if (node !== place && !node.contains(document.activeElement)) {
    place?.before(node);
    return place;
  }
  // A node loses the focus when it is moved, so the siblings move instead.
  const between = [];
  for (let one = place; one && one !== node; one = one.nextSibling) between.push(one);
  node.after(...between);
  return node.nextSibling;
}

/**
 * @param {Element} parent
 * @param {Element} source
 */
function patchChildren(parent, source) {
  const wanted = [...source.childNodes];
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, ChildNode>} */
  const keyed = new Map();
  for (const child of [...parent.childNodes]) {
    const key = keyOf(child);
    if (key === undefined) continue;
    if (keys.has(key)) keyed.set(key, child);
    else child.remove();
  }
  let next = parent.firstChild;
  for (const node of wanted) {
    const key = keyOf(node);
    const unkeyed = next && keyOf(next) === undefined ? next : undefined;
    const old = key === undefined ? unkeyed : keyed.get(key);
    if (key !== undefined) keyed.delete(key);
    if (old?.nodeName === node.nodeName) {
      patchNode(old, node);
      next = moveUp(old, next);
      continue;
    }
    parent.insertBefore(node, next);
    if (old && old === next) next = old.nextSibling;
    old?.remove();
  }
  while (next) {
    const extra = next;
    next = next.nextSibling;
    extra.remove();
  }
}

/**
 * Makes the children of parent equal to content. It reuses the existing elements, so a refresh
 * keeps the focus, the selection and typed text. Siblings with data-key are matched by that key.
 *
 * The elements of content may be discarded, so an event handler must not refer to them. It finds
 * its element through the event instead.
 * @param {Element} parent
 * @param {Child} content
 */
export function patch(parent, content) {
  patchChildren(parent, h('div', {}, content));
}
