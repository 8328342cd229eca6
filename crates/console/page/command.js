// The view "Command line". The lines and their replies stay only in the memory of the page.

import { Failure, call } from './api.js';
import { chooseDatabase, database, onNewDatabase } from './database.js';
import { h, redraw } from './dom.js';
import { button, failures, form, heading, input, readOnlyNotice, select } from './parts.js';

/**
 * @typedef {object} Entry
 * @property {{ line: string, node: string | null, database: number }} request
 * @property {Replies['command'] | Failure | null} outcome Null while the command runs.
 */

/** The number of commands that the page keeps. */
const ENTRIES_MAX = 100;
/** The status with which the console asks for a confirmation. */
const UNCONFIRMED = 428;

/** @type {Entry[]} */
let entries = [];
const typed = { line: '', node: '', database: '0' };
/** The number of steps that the arrow keys have gone back. */
let back = 0;

onNewDatabase(() => {
  typed.database = String(database);
});

/** @param {string} text */
function typeDatabase(text) {
  typed.database = text;
  if (/^\d+$/.test(text)) chooseDatabase(Number(text));
}

const focusLine = () => document.getElementById('line')?.focus();

function submit() {
  if (typed.line.trim() === '' || entries[0]?.outcome === null) return;
  const request = { line: typed.line, node: typed.node || null, database: Number(typed.database) };
  entries = [{ request, outcome: null }, ...entries].slice(0, ENTRIES_MAX);
  [typed.line, back] = ['', 0];
  send(entries[0], false);
}

/**
 * @param {Entry} entry
 * @param {boolean} confirmed
 */
async function send(entry, confirmed) {
  entry.outcome = null;
  focusLine();
  entry.outcome = await call('command', { ...entry.request, confirmed });
  redraw();
}

/** @param {KeyboardEvent} event */
function recall(event) {
  const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
  if (!step || back + step < 0 || back + step > entries.length) return;
  event.preventDefault();
  back += step;
  typed.line = entries[back - 1]?.request.line ?? '';
}

/** @param {Overview} overview */
export function render(overview) {
  const title = heading(
    'Command line',
    'A command goes to the shard of its key. The newest reply comes first.',
    entries.length > 0 &&
      button('Clear', () => {
        [entries, back] = [[], 0];
      }),
  );
  if (!overview.actions.allowed) return [title, readOnlyNotice('run commands', overview)];
  const servers = overview.nodes.filter((node) => node.role !== 'sentinel');
  const nodes = [
    ['', 'Automatic node'],
    ...servers.map(({ address, role }) => [address, `${address}, ${role}`]),
  ];
  /** @type {(name: keyof typeof typed) => (value: string) => void} */
  const set = (name) => (value) => {
    typed[name] = value;
  };
  const line = {
    id: 'line',
    placeholder: 'GET user:1',
    autofocus: true,
    autocomplete: 'off',
    autocapitalize: 'off',
    onkeydown: recall,
  };
  return [
    title,
    h(
      'section.card.terminal',
      form(
        submit,
        input('Command', typed.line, set('line'), line),
        (servers.length > 1 || typed.node !== '') && select('Node', nodes, typed.node, set('node')),
        h(
          'label.muted',
          'Database',
          input('Database', typed.database, typeDatabase, { type: 'number', min: 0, required: true }),
        ),
        h('button.main', 'Run'),
      ),
      h(
        'ol',
        { role: 'log', 'aria-label': 'Replies' },
        entries.map((entry, index) =>
          h(
            'li',
            h('pre.asked', entry.request.database > 0 && `[${entry.request.database}] `, entry.request.line),
            outcome(entry, index === 0, servers.length > 1),
          ),
        ),
      ),
    ),
  ];
}

/**
 * @param {Entry} entry
 * @param {boolean} isNewest Only the newest command can be confirmed.
 * @param {boolean} namesNodes
 */
function outcome(entry, isNewest, namesNodes) {
  const { outcome } = entry;
  if (!outcome) return h('p.muted', 'Running…');
  if (!(outcome instanceof Failure)) {
    /** @param {Answer} answer */
    const answer = ({ node, text, is_error: isError, is_cut: isCut }) =>
      h(
        'div.answer',
        h('pre', { class: isError && 'error', tabindex: 0 }, text),
        namesNodes && h('span.muted.small', node),
        isCut && h('p.muted.small', 'This is only the start of the reply.'),
      );
    return [outcome.answers.map(answer), failures({ error: null }, outcome.missing)];
  }
  if (outcome.status !== UNCONFIRMED) return h('div.notice.critical', outcome.message);
  if (!isNewest) return h('p.muted', 'Not confirmed, so it did not run.');
  const cancel = () => {
    entries.shift();
    focusLine();
  };
  return h(
    'div.notice.warning.tools',
    outcome.message,
    button('Cancel', cancel),
    button('Run it', () => send(entry, true), { class: 'main danger' }),
  );
}
