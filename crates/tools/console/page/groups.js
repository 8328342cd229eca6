// The consumer groups of a stream, with the consumers and the pending entries of one group.

import { Task } from './api.js';
import { h } from './dom.js';
import { count, seconds } from './format.js';
import { Pager, button, empty, failures, scroller } from './parts.js';

export class Groups {
  #task = new Task();
  #pager = new Pager(this.#task, () => this.load());
  /** @type {Replies['groups'] | null} */
  #result = null;
  /** @type {string | null | undefined} */
  #group;

  /** @param {OpenKey} key */
  constructor(key) {
    this.key = key;
    this.load();
  }

  load() {
    this.#task.run('groups', { ...this.key.target, group: this.#group, from: this.#pager.from }, (found) => {
      [this.#result, this.#group] = [found, found.chosen?.id];
    });
  }

  render() {
    if (this.#task.error) return h('div.inset', failures(this.#task));
    if (!this.#result) return empty('Asking the node…');
    const { groups, count: all, chosen } = this.#result;
    if (!chosen) return empty('This stream has no consumer group.');
    const consumerCount = groups.find(({ id }) => id === chosen.id)?.consumers ?? 0;
    return [
      table(
        titled('Groups', groups.length, all),
        ['Group', 'Consumers', 'Pending', 'Lag', 'Last delivered'],
        groups.map((group) => this.#groupRow(group)),
      ),
      table(
        titled(`Consumers of ${chosen.name}`, chosen.consumers.length, consumerCount),
        ['Consumer', 'Pending', 'Idle'],
        chosen.consumers.map(({ name, pending, idle_ms: idleMs }) =>
          row(false, name, count(pending), seconds(idleMs / 1000)),
        ),
      ),
      table(
        `Pending entries of ${chosen.name}`,
        ['Consumer', 'ID', 'Idle', 'Deliveries'],
        chosen.pending.map(({ id, consumer, idle_ms: idleMs, deliveries }) =>
          row(false, consumer, id, seconds(idleMs / 1000), count(deliveries)),
        ),
      ),
      this.#pager.render(chosen.next),
    ];
  }

  /** @param {Group} group */
  #groupRow({ id, name, consumers, pending, lag, last_delivered_id: last }) {
    const choose = () => {
      this.#group = id;
      this.#pager = new Pager(this.#task, () => this.load());
      this.load();
    };
    const link = id == null ? name : button(name || '(empty name)', choose, { class: 'link' });
    return row(
      id === this.#group,
      link,
      count(consumers),
      count(pending),
      lag == null ? 'unknown' : count(lag),
      last,
    );
  }
}

/**
 * @param {string} title
 * @param {number} shown
 * @param {number} all
 */
function titled(title, shown, all) {
  return shown < all ? `${title}: the ${count(shown)} of ${count(all)} with the most pending entries` : title;
}

/**
 * @param {boolean} isChosen
 * @param {Child} name
 * @param {...string} figures
 */
function row(isChosen, name, ...figures) {
  return h(
    'tr',
    { class: isChosen && 'chosen' },
    h('td.data', name),
    figures.map((text) => h('td.number', text)),
  );
}

/**
 * @param {string} title
 * @param {string[]} columns
 * @param {Child[]} rows
 */
function table(title, columns, rows) {
  const head = columns.map((text, index) => h(index === 0 ? 'th.data' : 'th.number', { scope: 'col' }, text));
  return h(
    'div.part',
    h('h3', title),
    rows.length === 0
      ? h('p.padded.muted', 'None.')
      : scroller(title, h('table', h('thead', h('tr', head)), h('tbody', rows))),
  );
}
