// The view "Clients".

import { Task } from './api.js';
import { bytes, count, plural, seconds } from './format.js';
import { Table, button, failures, heading } from './parts.js';

const task = new Task();
/** @type {Replies['clients'] | null} */
let result = null;
/** @type {Table<Connection>} */
const table = new Table('Clients', 'bytes', [
  { title: 'Client', field: 'address' },
  { title: 'Name', field: 'name' },
  { title: 'Kind', field: 'kind' },
  { title: 'User', field: 'user' },
  { title: 'Library', field: 'library' },
  { title: 'Node', field: 'node' },
  { title: 'Last command', field: 'command' },
  { title: 'Age', field: 'age_s', class: 'number', show: seconds },
  { title: 'Idle', field: 'idle_s', class: 'number', show: seconds },
  { title: 'Memory', field: 'bytes', class: 'number', show: bytes },
]);

export function enter() {
  task.run('clients', {}, (found) => {
    result = found;
  });
}

export function render() {
  const all = result ? plural(result.count, 'connection') : 'The connections';
  const part =
    result && result.count > result.rows.length
      ? ` The table has the ${count(result.rows.length)} with the most memory.`
      : '';
  return [
    heading(
      'Clients',
      `${all} to all nodes, without those of the console.${part}`,
      table.filterInput(),
      button('Refresh', enter),
    ),
    failures(task, result?.missing),
    table.render(result?.rows ?? [], result ? 'No client is connected.' : 'Asking the nodes…'),
  ];
}
