// The view "Search": the indexes, and a query on one of them.

import { Task } from './api.js';
import { database, databaseSelect, onNewDatabase } from './database.js';
import { h } from './dom.js';
import { bytes, count, percent, plural, sentence } from './format.js';
import {
  Pager,
  Table,
  badge,
  button,
  card,
  empty,
  failures,
  form,
  heading,
  input,
  meter,
  scroller,
} from './parts.js';
import { keyLink } from './rows.js';

/** The pause between two requests for the list, while an index scans the keys. */
const PROGRESS_MS = 1000;

const listTask = new Task();
const queryTask = new Task();
/** @type {Replies['indexes'] | null} */
let list = null;
/** @type {SearchIndex | null} */
let chosen = null;
/** @type {Replies['search'] | null} */
let matches = null;
let typed = '';
/** The query of the shown pages. The user can type another one meanwhile. */
let query = '*';
let pager = new Pager(queryTask, loadPage);
let timer = 0;

/** @type {Table<SearchIndex>} */
const table = new Table('Indexes', 'documents', [
  {
    title: 'Index',
    field: 'name',
    class: 'data',
    show: (name, index) => button(name || '(empty name)', () => choose(index), { class: 'link' }),
  },
  { title: 'Documents', field: 'documents', class: 'number', show: count },
  {
    title: 'State',
    field: 'progress',
    show: (share) => (share == null ? badge('ok', 'ready') : meter(`${percent(share * 100)} scanned`, share)),
  },
  {
    title: 'Failures',
    field: 'failures',
    class: 'number',
    show: (number) => (number > 0 ? badge('warning', count(number)) : '0'),
  },
  { title: 'Memory', field: 'bytes', class: 'number', show: bytes },
]);

onNewDatabase(() => {
  leave();
  queryTask.stop();
  list = chosen = matches = null;
});

export function enter() {
  clearTimeout(timer);
  listTask.run('indexes', { database }, (result) => {
    list = result;
    const named = result.rows.filter(({ id }) => id === chosen?.id);
    chosen = named.find(({ node }) => node === chosen?.node) ?? named.at(0) ?? null;
    if (result.rows.some(({ progress }) => progress != null)) timer = setTimeout(enter, PROGRESS_MS);
  });
}

export function leave() {
  clearTimeout(timer);
  listTask.stop();
}

/** @param {SearchIndex} index */
function choose(index) {
  chosen = index;
  typed = '';
  run();
}

function run() {
  query = typed.trim() ? typed : '*';
  matches = null;
  pager = new Pager(queryTask, loadPage);
  loadPage();
}

function loadPage() {
  queryTask.stop();
  const parameters = { id: chosen?.id, node: chosen?.node, database, query, from: Number(pager.from) };
  queryTask.run('search', parameters, (result) => {
    matches = result;
  });
}

/** @param {SearchIndex} index */
function definition(index) {
  const patterns = index.prefixes.map((prefix) => `${prefix}*`).join(', ') || '*';
  const titles = ['Field', 'Source', 'Type', 'Options'].map((title) => h('th', { scope: 'col' }, title));
  const rows = index.fields.map(([name, source, type, options]) =>
    h(
      'tr',
      h('td', h('code', `@${name}`)),
      h('td', h('code', source)),
      h('td', type),
      h('td.remark', options),
    ),
  );
  return card(
    `Fields of ${index.name}`,
    null,
    h('p.padded.muted', `${index.key_type} keys that match `, h('code', patterns)),
    index.failures > 0 &&
      h(
        'div.inset',
        h(
          'div.notice.warning.data',
          `Indexing has failed ${plural(index.failures, 'time')}.`,
          index.last_failed && [
            ' The last key was ',
            keyLink(index.last_failed, database),
            `. ${sentence(index.last_error)}`,
          ],
        ),
      ),
    scroller('Fields', h('table', h('thead', h('tr', titles)), h('tbody', rows))),
  );
}

/** @param {SearchMatch} match */
function matchItem(match) {
  return h(
    'li',
    h('code.data', keyLink(match, database)),
    h(
      'dl',
      match.fields.map(([name, value]) => [h('dt.muted', name), h('dd.data', h('code', value))]),
    ),
    match.omitted > 0 && h('p.remark', `The key has ${plural(match.omitted, 'further field')}.`),
  );
}

/** @param {SearchIndex} index */
function results(index) {
  const shown = queryTask.error ? null : matches;
  /** @param {string} text */
  const type = (text) => {
    typed = text;
  };
  return card(
    `Query on ${index.name}`,
    h(
      'span.muted',
      { role: 'status' },
      queryTask.isBusy ? 'Searching…' : shown && plural(shown.total, 'document'),
    ),
    h(
      'div.padded',
      form(
        run,
        input('Query', typed, type, { key: index.id, placeholder: 'lamp @price:[10 50]', autofocus: true }),
        h('button.main', 'Run'),
      ),
    ),
    h('div.inset', failures(queryTask)),
    shown &&
      (shown.rows.length > 0 ? h('ol.matches', shown.rows.map(matchItem)) : empty('No document matches.')),
    pager.render(shown?.next == null ? null : String(shown.next)),
  );
}

/** @param {Overview} overview */
export function render(overview) {
  const part =
    list && list.count > list.rows.length && `${count(list.rows.length)} of ${count(list.count)} indexes. `;
  let note = list ? 'This database has no index. FT.CREATE creates one.' : 'Loading…';
  if (listTask.error || list?.missing.length) note = 'No index could be read.';
  return [
    heading(
      'Search',
      `${part || ''}Choose an index to see its fields and to run a query.`,
      table.filterInput(),
      databaseSelect(overview, enter),
      button('Refresh', enter),
    ),
    failures(listTask, list?.missing),
    table.render(list?.rows ?? [], note),
    chosen && h('div.browser.search', results(chosen), definition(chosen)),
  ];
}
