// The view "Keys": a tree or a list of keys, beside the value of one key.

import { h } from './dom.js';
import * as editor from './editor.js';
import { create } from './edits.js';
import { plural } from './format.js';
import { List } from './list.js';
import { button, databaseSelect, delimiterInput, form, heading, input, segments, select } from './parts.js';
import * as purge from './purge.js';
import { Tree } from './tree.js';
import * as value from './value.js';

const TYPES = ['string', 'hash', 'list', 'set', 'zset', 'stream', 'array'];

/** @type {Query} */
const query = { pattern: '', type: '', database: 0, delimiter: ':' };
let layout = 'tree';
/** @type {Tree | List | null} */
let results = null;

export function enter() {
  if (!results) search();
}

export function leave() {
  purge.stop();
  results?.stop();
}

/** @param {Partial<Query>} changes */
function search(changes = {}) {
  Object.assign(query, changes);
  results?.stop();
  // The list finds a whole name without a scan.
  const isName = /^[^*?[]+$/.test(query.pattern);
  results = layout === 'tree' && !isName ? new Tree({ ...query }, showList) : new List({ ...query });
}

/** @param {string} pattern */
function showList(pattern) {
  layout = 'list';
  search({ pattern });
}

function refresh() {
  results?.refresh();
}

/**
 * @param {KeyName} key
 * @param {number} database
 */
function showCreated(key, database) {
  value.open(key, database);
  refresh();
}

/** @param {Overview} overview */
export function render(overview) {
  const { allowed } = overview.actions;
  const tools = form(
    search,
    segments(
      'Layout',
      [
        ['tree', 'Tree'],
        ['list', 'List'],
      ],
      layout,
      (chosen) => {
        layout = chosen;
        search();
      },
    ),
    input(
      'Name or pattern, such as user:*',
      query.pattern,
      (text) => {
        query.pattern = text;
      },
      { type: 'search', class: 'wide' },
    ),
    select('Type', [['', 'All types'], ...TYPES.map((type) => [type, type])], query.type, (type) =>
      search({ type }),
    ),
    databaseSelect(overview, query.database, (database) => search({ database })),
    layout === 'tree' && delimiterInput(query),
    h('button.main', 'Search'),
    allowed && button('New key', () => create(overview, query.database, showCreated)),
  );
  return [
    heading(
      'Keys',
      `${plural(overview.totals.keys, 'key')} in all. Bytes that are not text appear as \\xff.`,
      tools,
    ),
    purge.render(),
    h(
      'div.browser',
      results?.render(overview, allowed && purge.purgeButton(results.query, refresh)),
      value.render(allowed && refresh),
    ),
    editor.render(),
  ];
}
