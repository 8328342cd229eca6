// The view "Keys": a list that grows page by page, beside the value of one key.

import { Task } from './api.js';
import { h } from './dom.js';
import { bytes, count, plural, seconds } from './format.js';
import {
  button,
  card,
  databaseSelect,
  empty,
  failures,
  form,
  heading,
  input,
  scroller,
  select,
  typeBadge,
} from './parts.js';
import * as value from './value.js';

/** A search continues by itself until it has found this many further keys. */
const PAGE_KEYS = 50;
/** The list drops its oldest keys beyond this number. */
const KEYS_MAX = 2000;
const TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream', 'array'];

const task = new Task();
const query = { pattern: '', type: '', database: 0 };
/**
 * The search that the list shows.
 * @type {{ query: typeof query, keys: Key[], found: number, cursors?: Cursors | null, missing: Missing[] }}
 */
let list;

export function enter() {
  if (!list) search();
}

export function leave() {
  task.stop();
}

/**
 * A button that shows a key in this view.
 * @param {KeyName} key
 * @param {number} database
 */
export function keyLink(key, database) {
  const open = () => {
    value.open(key, database);
    location.hash = '#keys';
  };
  return key.id == null ? key.name : button(key.name || '(empty name)', open, { class: 'link' });
}

function search() {
  list = { query: { ...query }, keys: [], found: 0, cursors: undefined, missing: [] };
  more();
}

function more(wanted = list.found + PAGE_KEYS) {
  task.run('keys', { ...list.query, cursors: list.cursors }, ({ keys, cursors, missing }) => {
    // SCAN can return a key twice.
    const known = new Set(list.keys.map((key) => key.node + key.id));
    const fresh = keys.filter((key) => key.id == null || !known.has(key.node + key.id));
    fresh.sort((one, other) => one.name.localeCompare(other.name, 'en', { numeric: true }));
    list.keys = [...list.keys, ...fresh].slice(-KEYS_MAX);
    list.found += fresh.length;
    list.cursors = cursors;
    list.missing.push(...missing);
    if (cursors && list.found < wanted) more(wanted);
  });
}

/** @param {Overview} overview */
export function render(overview) {
  /** @type {(name: string) => (chosen: string | number) => void} */
  const change = (name) => (chosen) => {
    Object.assign(query, { [name]: chosen });
    search();
  };
  const tools = form(
    search,
    input(
      'Name or pattern, such as user:*',
      query.pattern,
      (text) => {
        query.pattern = text;
      },
      { type: 'search', class: 'wide' },
    ),
    select('Type', [['', 'All types'], ...TYPES.map((type) => [type, type])], query.type, change('type')),
    databaseSelect(overview, query.database, change('database')),
    h('button.main', 'Search'),
  );
  const isComplete = list.cursors === null;
  const progress = isComplete ? plural(list.found, 'key') : `${count(list.found)} found so far`;
  const next =
    !isComplete &&
    button(task.isBusy ? 'Stop searching' : 'Load more', () => (task.isBusy ? task.stop() : more()));
  return [
    heading(
      'Keys',
      `${plural(overview.totals.keys, 'key')} in all. Bytes that are not text appear as \\xff.`,
      tools,
    ),
    failures(task, list.missing),
    h(
      'div.browser',
      card(
        'Results',
        [h('span.muted', progress), next],
        list.keys.length > 0
          ? table()
          : empty(isComplete ? 'No key matches.' : task.isBusy ? 'Searching…' : 'No key has matched yet.'),
      ),
      value.render(),
    ),
  ];
}

function table() {
  /** @param {Key} key */
  const row = (key) =>
    h(
      'tr',
      { class: value.isOpen(key) && 'chosen' },
      h('td', typeBadge(key.type)),
      h('td.data', keyLink(key, list.query.database)),
      h('td.number.muted', seconds(key.ttl_ms && key.ttl_ms / 1000)),
      h('td.number.muted', bytes(key.bytes)),
    );
  return scroller(
    'List of keys',
    h(
      'table',
      { onkeydown: moveFocus },
      h(
        'thead',
        h('tr', h('th', 'Type'), h('th.data', 'Key'), h('th.number', 'Expires in'), h('th.number', 'Memory')),
      ),
      h('tbody', list.keys.map(row)),
    ),
  );
}

/**
 * The arrow keys move between the rows.
 * @param {At<HTMLElement, KeyboardEvent>} event
 */
function moveFocus(event) {
  const row = event.target.closest('tr');
  const target = { ArrowUp: row?.previousElementSibling, ArrowDown: row?.nextElementSibling }[event.key];
  if (!target) return;
  event.preventDefault();
  target.querySelector('button')?.focus();
}
