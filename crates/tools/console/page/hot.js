// The view "Hot keys". A sample costs the nodes some speed, so only the user starts it.

import { Task } from './api.js';
import { count, percent, plural, time } from './format.js';
import { Table, button, failures, heading, meter } from './parts.js';
import { keyLink } from './rows.js';

/** @typedef {HotKey & { write_percent: number }} Row */

const task = new Task();
/** @type {{ rows: Row[], commands: number, missing: Missing[], atMs: number } | null} */
let result = null;
/** @type {Table<Row>} */
const table = new Table('Hot keys', 'requests_per_s', [
  {
    title: 'Requests/s',
    field: 'requests_per_s',
    class: 'number',
    show: (rate) => meter(count(rate), rate / (result?.rows[0].requests_per_s ?? rate)),
  },
  { title: 'Key', field: 'name', class: 'data', show: (_, key) => keyLink(key, key.database) },
  { title: 'Writes', field: 'write_percent', class: 'number', show: percent },
  { title: 'Node', field: 'node' },
]);

function sample() {
  if (task.isBusy) return;
  task.run('hot', {}, (found) => {
    const rows = found.rows.map((key) => ({
      ...key,
      write_percent: (key.writes_per_s / key.requests_per_s) * 100,
    }));
    result = { ...found, rows, atMs: Date.now() };
  });
}

export function render() {
  const text = result
    ? `The keys with the most requests, in a sample of ${plural(result.commands, 'command')} at ${time(result.atMs)}.`
    : 'The keys with the most requests, over all nodes.';
  const note = result
    ? 'No command in the sample had a key.'
    : 'A sample runs MONITOR on each node for at most 2 seconds. Busy nodes are slower in that time.';
  return [
    heading('Hot keys', text, button(task.isBusy ? 'Sampling…' : 'Take a sample', sample, { class: 'main' })),
    failures(task, result?.missing),
    table.render(result?.rows ?? [], note),
  ];
}
