// The view "Clients".

import { Task } from './api.js';
import { bytes, count, seconds } from './format.js';
import { Table, button, failures, heading, segments } from './parts.js';

const task = new Task();
/** @type {Replies['clients'] | null} */
let result = null;
let showsLinks = false;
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
  const rows = (showsLinks ? result?.links : result?.rows) ?? [];
  const total = (showsLinks ? result?.link_count : result?.count) ?? 0;
  const subject = showsLinks
    ? 'The links for replication, forwarding, transactions and migrations.'
    : 'The connections of applications to all nodes, without those of the console.';
  const part = total > rows.length ? ` The table has the ${count(rows.length)} with the most memory.` : '';
  const none = showsLinks ? 'The nodes have no links.' : 'No application is connected.';
  /** @type {[boolean, string][]} */
  const lists = [
    [false, `Applications (${count(result?.count)})`],
    [true, `Links of nodes (${count(result?.link_count)})`],
  ];
  return [
    heading(
      'Clients',
      subject + part,
      segments('List', lists, showsLinks, (chosen) => {
        showsLinks = chosen;
      }),
      table.filterInput(),
      button('Refresh', enter),
    ),
    failures(task, result?.missing),
    table.render(rows, result ? none : 'Asking the nodes…'),
  ];
}
