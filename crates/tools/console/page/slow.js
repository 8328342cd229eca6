// The view "Slow commands".

import { Task } from './api.js';
import { micros, time } from './format.js';
import { Table, button, failures, heading, meter } from './parts.js';

const task = new Task();
/** @type {Replies['slow'] | null} */
let result = null;
/** @type {Table<SlowCommand>} */
const table = new Table('Slow commands', 'duration_us', [
  {
    title: 'Duration',
    field: 'duration_us',
    class: 'number',
    show: (us) => meter(micros(us), us / (result?.rows[0].duration_us ?? us)),
  },
  { title: 'Command', field: 'command', class: 'data' },
  { title: 'Time', field: 'at_ms', show: time },
  { title: 'Node', field: 'node' },
  { title: 'Client', field: 'client' },
  { title: 'Client name', field: 'name' },
]);

export function enter() {
  task.run('slow', {}, (found) => {
    result = found;
  });
}

export function render() {
  return [
    heading(
      'Slow commands',
      'The slow logs of all nodes. A node logs commands that exceed its slowlog-log-slower-than.',
      table.filterInput(),
      button('Refresh', enter),
    ),
    failures(task, result?.missing),
    table.render(result?.rows ?? [], result ? 'No node has logged a slow command.' : 'Asking the nodes…'),
  ];
}
