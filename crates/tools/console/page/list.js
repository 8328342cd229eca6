// The keys as a list that grows page by page.

import { Task } from './api.js';
import { h } from './dom.js';
import { plural } from './format.js';
import { NAME_ORDER } from './level.js';
import { button, card, empty, failures } from './parts.js';
import { keyRow, keyTable } from './rows.js';

/** A search continues by itself until it has found this many further keys. */
const PAGE_KEYS = 50;
/** The list drops its oldest keys beyond this number. */
const KEYS_MAX = 2000;

export class List {
  #task = new Task();
  /** @type {Key[]} */
  #keys = [];
  #found = 0;
  /** @type {Cursors | null | undefined} */
  #cursors;
  /** @type {Missing[]} */
  #missing = [];

  /** @param {Query} query */
  constructor(query) {
    this.query = query;
    this.#more();
  }

  refresh() {
    [this.#keys, this.#found, this.#cursors, this.#missing] = [[], 0, undefined, []];
    this.#more();
  }

  stop() {
    this.#task.stop();
  }

  /**
   * @param {Overview} _overview
   * @param {Child} tools
   */
  render(_overview, tools) {
    const [isComplete, isBusy] = [this.#cursors === null, this.#task.isBusy];
    const note = isComplete ? 'No key matches.' : isBusy ? 'Searching…' : 'No key has matched yet.';
    return card(
      plural(this.#found, 'key') + (isComplete ? '' : ' so far'),
      [
        this.#found > 0 && tools,
        !isComplete &&
          button(isBusy ? 'Stop searching' : 'Load more', () => (isBusy ? this.stop() : this.#more())),
      ],
      h('div.inset', failures(this.#task, this.#missing)),
      this.#keys.length > 0
        ? keyTable(this.#keys.map((key) => keyRow(key, this.query.database)))
        : empty(note),
    );
  }

  #more(wanted = this.#found + PAGE_KEYS) {
    this.#task.run('keys', { ...this.query, cursors: this.#cursors }, ({ keys, cursors, missing }) => {
      // SCAN can return a key twice.
      const known = new Set(this.#keys.map((key) => key.node + key.id));
      const fresh = keys.filter((key) => key.id == null || !known.has(key.node + key.id));
      fresh.sort((one, other) => NAME_ORDER.compare(one.name, other.name));
      this.#keys = [...this.#keys, ...fresh].slice(-KEYS_MAX);
      this.#found += fresh.length;
      this.#cursors = cursors;
      this.#missing.push(...missing);
      if (cursors && this.#found < wanted) this.#more(wanted);
    });
  }
}
