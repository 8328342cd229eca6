// Draws the page. Views describe elements with `h`, and `redraw` changes only what differs, so focus and selection stay.
// Strings always become text nodes or attribute values. No data is ever parsed as markup.

const SVG = 'http://www.w3.org/2000/svg';
const SVG_TAGS = new Set(['svg', 'path']);
/** These are set as properties, because the user changes them too. */
const PROPERTIES = new Set(['value', 'checked']);

/**
 * The description from which each element was last drawn.
 * @type {WeakMap<Node, Described>}
 */
const drawn = new WeakMap();
/** @type {HTMLElement} */
let root;
/** @type {() => Leaf[]} */
let describePage;
let isScheduled = false;

/**
 * Describes an element. `name` is a tag with classes, such as `td.number`. The attributes are optional.
 * An element with another `key` is replaced. An element with `autofocus` gets the focus when it appears.
 * A `dialog` is modal.
 * @param {string} name
 * @param {[Attributes, ...Child[]] | Child[]} parts
 * @returns {Described}
 */
export function h(name, ...parts) {
  const [tag, ...classes] = name.split('.');
  const [first] = parts;
  const hasAttributes = first instanceof Object && !Array.isArray(first) && !('tag' in first);
  /** @type {Attributes} */
  const attributes = hasAttributes ? { ...first } : {};
  attributes.class = [...classes, attributes.class].filter(Boolean).join(' ') || null;
  const children = /** @type {unknown[]} */ (parts).slice(hasAttributes ? 1 : 0).flat(Infinity);
  return { tag, attributes, children: /** @type {Leaf[]} */ (children) };
}

/**
 * @param {HTMLElement} element
 * @param {() => Leaf[]} describe
 */
export function mount(element, describe) {
  [root, describePage] = [element, describe];
  redraw();
}

/** Draws the page again before the next frame. Event handlers need not call it. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(draw);
}

function draw() {
  isScheduled = false;
  patchChildren(root, describePage());
}

/**
 * @param {Element} parent
 * @param {Leaf[]} children
 */
function patchChildren(parent, children) {
  const nodes = [...parent.childNodes];
  children.forEach((child, index) => patch(parent, nodes[index], child));
  nodes.slice(children.length).forEach((node) => node.remove());
}

/**
 * @param {Element} parent
 * @param {ChildNode | undefined} node
 * @param {Leaf} child
 */
function patch(parent, node, child) {
  /** @param {Node} fresh */
  const place = (fresh) => (node ? node.replaceWith(fresh) : parent.append(fresh));
  if (!(child instanceof Object)) {
    // An absent child is an empty text, so that its siblings keep their positions.
    const text = child === false ? '' : String(child ?? '');
    if (!(node instanceof Text)) place(document.createTextNode(text));
    else if (node.data !== text) node.data = text;
    return;
  }
  const old = node && drawn.get(node);
  const isKept = old?.tag === child.tag && old.attributes.key === child.attributes.key;
  const element = isKept ? /** @type {HTMLElement} */ (node) : create(child.tag);
  if (!isKept) place(element);
  // The value of a list needs its options, so the children come first.
  patchChildren(element, child.children);
  const before = isKept ? old.attributes : {};
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    if (before[name] !== child.attributes[name] || PROPERTIES.has(name))
      set(element, name, child.attributes[name]);
  }
  drawn.set(element, child);
  if (!isKept && element instanceof HTMLDialogElement) element.showModal();
  if (!isKept && child.attributes.autofocus) element.focus();
}

/** @param {string} tag */
function create(tag) {
  return SVG_TAGS.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

/**
 * @param {HTMLElement | SVGElement} element
 * @param {string} name
 * @param {unknown} value
 */
function set(element, name, value) {
  if (name.startsWith('on')) {
    // A form can be submitted before the next frame, and its handler must then have the new values.
    const update = name === 'oninput' || name === 'onchange' ? draw : redraw;
    /** @param {Event} event */
    const handle = (event) => {
      if (value instanceof Function) value(event);
      update();
    };
    Reflect.set(element, name, value ? handle : null);
  } else if (PROPERTIES.has(name)) {
    if (Reflect.get(element, name) !== value || element.tagName === 'OPTION')
      Reflect.set(element, name, value ?? '');
  } else if (name === 'style') {
    element.style.cssText = String(value ?? '');
  } else if (value === false || value == null || name === 'key') {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? '' : String(value));
  }
}
