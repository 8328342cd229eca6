// The value of one key, page by page.

import { Task } from './api.js';
import { h } from './dom.js';
import { bytes, count, seconds } from './format.js';
import { Groups } from './groups.js';
import { Pager, button, empty, failures, figure, scroller, segments, typeBadge } from './parts.js';
import { isWhole, textView } from './text.js';

/** @typedef {{ title: string, address: ElementAddress, pager: Pager }} OpenElement */

const NUMBER_COLUMNS = ['Index', 'Rank', 'Score', 'ID'];

const task = new Task();
/** @type {OpenKey | null} */
let key = null;
/** @type {Value | null} */
let result = null;
let keyPager = new Pager(task, load);
/**
 * The element whose text is shown instead of the rows.
 * @type {OpenElement | null}
 */
let element = null;
/**
 * The groups of a stream, while they are shown instead of its entries.
 * @type {Groups | null}
 */
let groups = null;

/**
 * @param {KeyName} key
 * @param {number} database
 */
export function open({ id, name, node }, database) {
  key = { name, target: { id, node, database } };
  keyPager = new Pager(task, load);
  groups = null;
  show(null);
  if (matchMedia('(max-width: 1000px)').matches) document.querySelector('.value')?.scrollIntoView();
}

/** @param {KeyName} other */
export const isOpen = (other) => key?.target.id === other.id && key.target.node === other.node;

/** @param {OpenElement | null} chosen */
function show(chosen) {
  [element, result] = [chosen, null];
  load();
}

function load() {
  groups?.load();
  const from = (element?.pager ?? keyPager).from;
  task.run('value', { ...key?.target, from, element: element?.address }, (found) => {
    result = found;
  });
}

export function render() {
  if (!key) return h('section.card.value', empty('Choose a key to see its value.'));
  const value = task.error ? null : result;
  return h(
    'section.card.value',
    { 'aria-label': 'Value' },
    h('header', h('h2.data', key.name), h('div.tools', button('Refresh', load))),
    h('div.inset', failures(task)),
    value && facts(value),
    element &&
      h(
        'div.tools.strip',
        button('Back', () => show(null)),
        h('code', element.title),
      ),
    value?.type === 'stream' && h('div.tools.strip', streamParts(key)),
    value && (value.type === 'stream' && groups ? groups.render() : content(value)),
  );
}

/** @param {Value} value */
function facts({ type, length, bytes: size, ttl_ms: ttlMs, node, slot }) {
  return h(
    'dl.figures.small.padded',
    figure('Type', typeBadge(type)),
    figure('Length', count(length)),
    figure('Memory', bytes(size)),
    figure('Expires', ttlMs == null ? 'never' : `in ${seconds(ttlMs / 1000)}`),
    figure('Node', node),
    slot != null && figure('Slot', slot),
  );
}

/** @param {OpenKey} stream */
function streamParts(stream) {
  return segments(
    'Part of the stream',
    [
      ['entries', 'Entries'],
      ['groups', 'Groups'],
    ],
    groups ? 'groups' : 'entries',
    (part) => {
      groups = part === 'groups' ? new Groups(stream) : null;
    },
  );
}

/** @param {Value} value */
function content({ page, type }) {
  if (!page) return empty(`The console cannot show values of the type ${type}.`);
  if ('rows' in page) return [table(type, page), keyPager.render(page.next)];
  const [first, end] = page.range;
  const part = !isWhole(page) && `Bytes ${count(first + 1)}–${count(end)} of ${count(page.total_bytes)}`;
  return [textView(page), (element?.pager ?? keyPager).render(page.next, part)];
}

/**
 * @param {string} type
 * @param {RowsPage} page
 */
function table(type, { columns, rows, cut }) {
  const kinds = columns.map((title) => (NUMBER_COLUMNS.includes(title) ? 'number' : 'data'));
  /** @type {(cells: string[], position: number) => Child} */
  const row = (cells, position) => {
    const cutColumns = cut.filter(([other]) => other === position).map(([, column]) => column);
    return h(
      'tr',
      cells.map((cell, column) => h('td', { class: kinds[column] }, h('div.clamp', cell))),
      h('td.verbs', !cutColumns.includes(0) && cutColumns.length > 0 && opener(type, cells[0])),
    );
  };
  return scroller(
    'Elements',
    h(
      'table.elements',
      h(
        'thead',
        h(
          'tr',
          columns.map((title, column) => h('th', { scope: 'col', class: kinds[column] }, title)),
          h('td'),
        ),
      ),
      h('tbody', rows.map(row)),
    ),
  );
}

/**
 * A button that shows the whole text of an element. Only the elements of hashes and lists have an address.
 * @param {string} type
 * @param {string} name The first cell of the row.
 */
function opener(type, name) {
  if (type !== 'hash' && type !== 'list') return null;
  const address = type === 'hash' ? { field: name } : { index: Number(name) };
  const title = `${type === 'hash' ? 'Field' : 'Index'} ${name}`;
  return button('Open', () => show({ title, address, pager: new Pager(task, load) }), { class: 'link' });
}
