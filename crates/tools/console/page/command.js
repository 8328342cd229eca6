// The view "Command line". The replies stay only in the memory of the page.

import { Failure, call } from './api.js';
import { candidates, completed, findKeys, hintFor, loadHints, needsKeys, withWord } from './completion.js';
import { chooseDatabase, database, onNewDatabase } from './database.js';
import { h, redraw } from './dom.js';
import { forget, recall, remember, store } from './history.js';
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
/** The number of completions that the page offers. */
const CANDIDATES_MAX = 24;

/** @type {Entry[]} */
let entries = [];
const typed = { line: '', node: '', database: '0' };

export const enter = loadHints;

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
  remember(typed.line);
  typed.line = '';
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
  if (!(entry.outcome instanceof Failure) && !entry.outcome.has_secret) store(entry.request.line);
  redraw();
}

/**
 * Tab moves the focus as usual if the line has nothing to complete.
 * @param {At<HTMLElement, KeyboardEvent>} event
 */
function press(event) {
  const { line } = typed;
  const field = /** @type {HTMLInputElement} */ (event.target);
  const step = { ArrowUp: 1, ArrowDown: -1 }[event.key];
  const isTab = event.key === 'Tab' && !event.shiftKey && field.selectionStart === line.length;
  if (!step && !(isTab && (needsKeys(line) || candidates(line).names.length > 0))) return;
  event.preventDefault();
  if (step) setLine(recall(step, line));
  else if (needsKeys(line)) findKeys(line).then((longer) => typed.line === line && setLine(longer));
  else if (completed(line) !== line) setLine(completed(line));
  else document.querySelector('#hint')?.querySelector('button')?.focus();
}

/**
 * The field gets the line at once, because the next key can come before the next frame.
 * @param {string} line
 */
function setLine(line) {
  typed.line = line;
  Object.assign(document.getElementById('line') ?? {}, { value: line });
  redraw();
}

/** The syntax of the typed command, and the completions of its last word. */
function help() {
  const [hint, { names, remark }] = [hintFor(typed.line), candidates(typed.line)];
  /** @param {string} name */
  const offer = (name) =>
    button(name, () => {
      setLine(withWord(typed.line, `${name} `));
      focusLine();
    });
  return h(
    'div.hint',
    { id: 'hint' },
    hint && h('p', h('code', h('strong', hint.name), ` ${hint.syntax}`)),
    h(
      'p.muted.small',
      hint?.summary,
      ' ',
      remark,
      typed.line === '' && 'Tab completes a word. The arrow keys recall earlier lines.',
    ),
    h(
      'div.tools',
      names.slice(0, CANDIDATES_MAX).map(offer),
      names.length > CANDIDATES_MAX && h('span.muted.small', `and ${names.length - CANDIDATES_MAX} more`),
    ),
  );
}

/** @param {Overview} overview */
export function render(overview) {
  const title = heading(
    'Command line',
    'A command goes to the shard of its key. The newest reply comes first.',
    entries.length > 0 &&
      button('Clear', () => {
        entries = [];
        forget();
      }),
  );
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
    'aria-describedby': 'hint',
    onkeydown: press,
  };
  return [
    title,
    !overview.actions.allowed && readOnlyNotice('run commands that write', overview),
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
      help(),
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
        namesNodes && h('span.muted.small', node, outcome.is_forwarded && ', forwarding port'),
        isCut && h('p.muted.small', 'This is only the start of the reply.'),
      );
    return [
      outcome.answers.map(answer),
      outcome.forwarding_problem &&
        h('div.notice.warning', `Forwarding was not used. ${outcome.forwarding_problem}`),
      failures({ error: null }, outcome.missing),
    ];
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
