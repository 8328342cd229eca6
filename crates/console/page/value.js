// The value of one key, page by page.

import { Task } from './api.js';
import { h } from './dom.js';
import { bytes, count, seconds } from './format.js';
import { button, empty, failures, figure, scroller, segments, typeBadge } from './parts.js';

const task = new Task();
/**
 * The open key: its `id`, `name`, `node` and `database`, and the `starts` of the pages up to the shown one.
 * @type {KeyName & { database: number, starts: (string | null)[] }}
 */
let key;
/** @type {Value | null} */
let result = null;
let isIndented = true;

/**
 * @param {KeyName} key
 * @param {number} database
 */
export function open({ id, name, node }, database) {
  key = { id, name, node, database, starts: [null] };
  result = null;
  load();
  if (matchMedia('(max-width: 1000px)').matches) document.querySelector('.value')?.scrollIntoView();
}

/** @param {KeyName} other */
export const isOpen = (other) => key?.id === other.id && key.node === other.node;

function load() {
  const { id, node, database, starts } = key;
  task.run('value', { id, node, database, from: starts.at(-1) }, (found) => {
    result = found;
  });
}

export function render() {
  if (!key) return h('section.card.value', empty('Choose a key to see its value.'));
  return h(
    'section.card.value',
    { 'aria-label': 'Value' },
    h('header', h('h2.data', key.name), button('Refresh', load)),
    h('div.inset', failures(task)),
    result && !task.error && [facts(result), content(result), pager(result.page?.next ?? null)],
  );
}

/** @param {Value} value */
function facts({ type, length, bytes: size, ttl_ms: ttlMs, node, slot }) {
  return h(
    'dl.figures.small.padded',
    figure('Type', typeBadge(type)),
    figure('Length', count(length)),
    figure('Memory', bytes(size)),
    figure('Expires', ttlMs == null ? 'never' : `in ${seconds(ttlMs / 1000)}`),
    figure('Node', node),
    slot != null && figure('Slot', slot),
  );
}

/** @param {Value} value */
function content({ page, type }) {
  if (!page) return empty(`The console cannot show values of the type ${type}.`);
  if ('rows' in page) {
    /** @param {number} index */
    const kind = (index) =>
      ['Index', 'Rank', 'Score', 'ID'].includes(page.columns[index]) ? 'number' : 'data';
    return scroller(
      'Elements',
      h(
        'table.elements',
        h(
          'thead',
          h(
            'tr',
            page.columns.map((title, index) => h('th', { scope: 'col', class: kind(index) }, title)),
          ),
        ),
        h(
          'tbody',
          page.rows.map((cells) =>
            h(
              'tr',
              cells.map((cell, index) => h('td', { class: kind(index) }, cell)),
            ),
          ),
        ),
      ),
    );
  }
  const json = indented(page.text);
  return [
    json &&
      h(
        'div.inset',
        segments(
          'Format',
          [
            [true, 'JSON'],
            [false, 'Raw'],
          ],
          isIndented,
          (chosen) => {
            isIndented = chosen;
          },
        ),
      ),
    scroller('Text', h('pre', (isIndented && json) || page.text)),
  ];
}

/**
 * Indents a JSON object or array. Its tokens stay as they are, so large numbers keep their digits.
 * @param {string} escaped
 */
function indented(escaped) {
  const text = escaped.replaceAll('\\\\', '\\');
  try {
    if (!(JSON.parse(text) instanceof Object)) return null;
  } catch {
    return null;
  }
  const DEPTH_MAX = 20;
  let depth = 0;
  /** @param {number} step */
  const line = (step) => `\n${'  '.repeat(Math.min((depth += step), DEPTH_MAX))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    return token === ':' ? ': ' : token.trim();
  });
}

/** @param {string | null} next */
function pager(next) {
  /** @param {(string | null)[]} starts */
  const turn = (starts) => () => {
    if (task.isBusy) return;
    key.starts = starts;
    load();
  };
  return (
    (next != null || key.starts.length > 1) &&
    h(
      'footer.tools',
      button('Previous', turn(key.starts.slice(0, -1)), { disabled: key.starts.length === 1 }),
      h('span.muted', `Page ${key.starts.length}`),
      button('Next', turn([...key.starts, next]), { disabled: next == null }),
    )
  );
}
