// Draws the page. Views describe elements with `h`, and `redraw` changes only what differs, so focus and selection stay.
// Strings always become text nodes or attribute values. No data is ever parsed as markup.

const SVG = 'http://www.w3.org/2000/svg';
const SVG_TAGS = new Set(['svg', 'path']);
/** These are set as properties, because the user changes them too. */
const PROPERTIES = new Set(['value', 'checked']);

/** The description from which each element was last drawn. */
const drawn = new WeakMap();
let root;
let describePage;
let isScheduled = false;

/**
 * Describes an element. `name` is a tag with classes, such as `td.number`. The attributes are optional.
 * An element with another `key` is replaced. An element with `autofocus` gets the focus when it appears.
 */
export function h(name, ...children) {
  const [tag, ...classes] = name.split('.');
  const hasAttributes = children[0]?.constructor === Object && !children[0].tag;
  const attributes = hasAttributes ? { ...children.shift() } : {};
  attributes.class = [...classes, attributes.class].filter(Boolean).join(' ') || null;
  return { tag, attributes, children: children.flat(Infinity) };
}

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

function patchChildren(parent, children) {
  const nodes = [...parent.childNodes];
  children.forEach((child, index) => patch(parent, nodes[index], child));
  nodes.slice(children.length).forEach((node) => node.remove());
}

function patch(parent, node, child) {
  const place = (fresh) => (node ? node.replaceWith(fresh) : parent.append(fresh));
  if (!child?.tag) {
    // An absent child is an empty text, so that its siblings keep their positions.
    const text = child === false ? '' : String(child ?? '');
    if (node?.nodeType !== Node.TEXT_NODE) place(document.createTextNode(text));
    else if (node.data !== text) node.data = text;
    return;
  }
  const old = node && drawn.get(node);
  const isKept = old?.tag === child.tag && old.attributes.key === child.attributes.key;
  const element = isKept ? node : create(child.tag);
  if (!isKept) place(element);
  // The value of a list needs its options, so the children come first.
  patchChildren(element, child.children);
  const before = isKept ? old.attributes : {};
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    if (before[name] !== child.attributes[name] || PROPERTIES.has(name))
      set(element, name, child.attributes[name]);
  }
  drawn.set(element, child);
  if (!isKept && child.attributes.autofocus) element.focus();
}

function create(tag) {
  return SVG_TAGS.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
}

function set(element, name, value) {
  if (name.startsWith('on')) {
    // A form can be submitted before the next frame, and its handler must then have the new values.
    const update = name === 'oninput' || name === 'onchange' ? draw : redraw;
    element[name] =
      value &&
      ((event) => {
        value(event);
        update();
      });
  } else if (PROPERTIES.has(name)) {
    if (element[name] !== value || element.tagName === 'OPTION') element[name] = value ?? '';
  } else if (name === 'style') {
    element.style.cssText = value ?? '';
  } else if (value === false || value == null || name === 'key') {
    element.removeAttribute(name);
  } else {
    element.setAttribute(name, value === true ? '' : value);
  }
}
