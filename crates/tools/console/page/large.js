// The view "Large keys". The scan runs in steps, until it ends or the user stops it or leaves the view.

import { Task } from './api.js';
import { database, databaseSelect, onNewDatabase } from './database.js';
import { bytes, count, plural, seconds } from './format.js';
import { Table, button, failures, heading, meter, typeBadge } from './parts.js';
import { keyLink } from './rows.js';

/** @typedef {{ rows: Key[], scanned: number, cursors?: Cursors | null, missing: Missing[] }} Scan */

const ROWS_MAX = 50;

const task = new Task();
/**
 * The largest keys so far.
 * @type {Scan | null}
 */
let scan = null;
/** @type {Table<Key>} */
const table = new Table('Large keys', 'bytes', [
  {
    title: 'Memory',
    field: 'bytes',
    class: 'number',
    show: (size) => meter(bytes(size), size / (scan?.rows[0].bytes ?? size)),
  },
  { title: 'Type', field: 'type', show: typeBadge },
  { title: 'Key', field: 'name', class: 'data', show: (_, key) => keyLink(key, database) },
  { title: 'Expires in', field: 'ttl_ms', class: 'number', show: (ms) => seconds(ms && ms / 1000) },
  { title: 'Node', field: 'node' },
]);

onNewDatabase(() => {
  task.stop();
  scan = null;
});

export function leave() {
  task.stop();
}

function step() {
  const before = scan;
  if (!before) return;
  task.run('large', { database, cursors: before.cursors }, ({ rows, scanned, cursors, missing }) => {
    const distinct = new Map([...before.rows, ...rows].map((key) => [key.node + (key.id ?? key.name), key]));
    const largest = [...distinct.values()]
      .sort((one, other) => (other.bytes ?? 0) - (one.bytes ?? 0))
      .slice(0, ROWS_MAX);
    scan = {
      rows: largest,
      scanned: before.scanned + scanned,
      cursors,
      missing: [...before.missing, ...missing],
    };
    if (cursors) step();
  });
}

function start() {
  scan = { rows: [], scanned: 0, cursors: undefined, missing: [] };
  step();
}

/** @param {Overview} overview */
export function render(overview) {
  let text = 'The keys with the most memory, over all primaries.';
  if (scan?.cursors === null) text = `The largest of all ${plural(scan.scanned, 'key')}.`;
  else if (scan)
    text = `The largest of the first ${count(scan.scanned)} of about ${plural(overview.totals.keys, 'key')}.`;
  const note = scan
    ? 'No key has been found.'
    : 'A scan measures each key with MEMORY USAGE, in small steps. You can stop it at any time.';
  return [
    heading(
      'Large keys',
      text,
      databaseSelect(overview),
      !task.isBusy && scan?.cursors && button('Continue', step),
      button(task.isBusy ? 'Stop' : 'Scan the keys', task.isBusy ? leave : start, { class: 'main' }),
    ),
    failures(task, scan?.missing),
    table.render(scan?.rows ?? [], note),
  ];
}
