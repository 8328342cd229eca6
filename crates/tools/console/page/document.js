// A JSON document as a tree. Each object and array is read when the user opens it.

import { Task } from './api.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { button, empty, failures, scroller } from './parts.js';

/**
 * @typedef {object} Verbs What the user can do with a value.
 * @property {import('./edits.js').Edits | false} edits
 * @property {(title: string, path: JsonStep[]) => void} showText
 */

const LINK = { class: 'link' };
/** @type {Record<string, string>} */
const UNITS = { object: 'member', array: 'element', string: 'byte' };

/** One value of a document, with a page of its children. */
export class Branch {
  #task = new Task();
  #from = 0;
  /**
   * The starts of the earlier pages.
   * @type {number[]}
   */
  #earlier = [];
  /** @type {Replies['branch'] | null} */
  #result = null;
  /** @type {Map<JsonStep, Branch>} */
  #opened = new Map();

  /**
   * @param {OpenKey} key
   * @param {JsonStep[]} path
   */
  constructor(key, path = []) {
    this.key = key;
    this.path = path;
    this.load();
  }

  /** Reads the value again, and then the children that are open and still exist. */
  load() {
    this.#task.run('branch', { ...this.key.target, path: this.path, from: this.#from }, (found) => {
      this.#result = found;
      const parents = found.children.filter(({ node }) => hasChildren(node)).map(({ step }) => step);
      this.#opened = new Map([...this.#opened].filter(([step]) => parents.includes(step)));
      this.#opened.forEach((child) => child.load());
    });
  }

  /** @param {Verbs} verbs */
  render(verbs) {
    if (this.#task.error) return h('div.inset', failures(this.#task));
    if (!this.#result) return empty('Asking the node…');
    const root = row({ path: [], node: this.#result.node, isLast: false }, '$', verbs);
    return scroller('Document', h('table.elements.keys.document', h('tbody', root, this.#rows(verbs))));
  }

  /**
   * @param {Verbs} verbs
   * @returns {Child}
   */
  #rows(verbs) {
    const depth = this.path.length + 1;
    if (this.#task.error) return remark(depth, h('span.error', this.#task.error));
    if (!this.#result) return remark(depth, 'Asking the node…');
    const { node: parent, children, next } = this.#result;
    const isLast = depth === 1 && parent.length === 1;
    const rows = children.map(({ step, label, node }) => {
      const opened = this.#opened.get(step);
      const attributes = { class: 'plain folder', 'aria-expanded': String(Boolean(opened)) };
      const name = hasChildren(node) ? button(label, () => this.#toggle(step), attributes) : label;
      return [row({ path: [...this.path, step], node, isLast }, name, verbs), opened && opened.#rows(verbs)];
    });
    const back = () => this.#turn(this.#earlier.pop() ?? 0);
    const onward = () => {
      this.#earlier.push(this.#from);
      this.#turn(next ?? 0);
    };
    return [
      this.#from > 0 && remark(depth, button('Show the previous ones', back, LINK)),
      rows,
      next != null && remark(depth, button('Show the next ones', onward, LINK)),
    ];
  }

  /** @param {JsonStep} step */
  #toggle(step) {
    if (!this.#opened.delete(step)) this.#opened.set(step, new Branch(this.key, [...this.path, step]));
  }

  /** @param {number} from */
  #turn(from) {
    this.#from = from;
    this.load();
  }
}

/** @param {JsonNode} node */
const hasChildren = ({ kind, length }) => kind !== 'string' && Boolean(length);

/**
 * @param {number} depth
 * @param {Child} content
 */
function remark(depth, content) {
  return h('tr', { style: `--depth: ${depth}` }, h('td.remark', { colspan: 3 }, content));
}

/**
 * @param {Omit<JsonPlace, 'title'>} place
 * @param {Child} name
 * @param {Verbs} verbs
 */
function row({ path, node, isLast }, name, { edits, showText }) {
  const { kind, length, text } = node;
  const title = `$${path.map((step) => `[${JSON.stringify(step)}]`).join('')}`;
  const place = { title, path, node, isLast };
  return h(
    'tr',
    { style: `--depth: ${path.length}` },
    h('td.data', name),
    text == null
      ? h('td.muted', `${kind} with ${plural(length ?? 0, UNITS[kind])}`)
      : h('td.data', { 'data-kind': kind }, h('div.clamp', text)),
    h(
      'td.verbs',
      text == null && button('Text', () => showText(title, path), LINK),
      edits && [
        (kind === 'object' || kind === 'array') && button('Add', () => edits.addNode(place), LINK),
        text != null && button('Edit', () => edits.replaceNode(place), LINK),
        path.length > 0 && button('Remove', () => edits.removeNode(place), LINK),
      ],
    ),
  );
}
