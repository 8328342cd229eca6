// The table of keys, which the list and the tree share.

import { chooseDatabase } from './database.js';
import { h } from './dom.js';
import { bytes, seconds, shortened } from './format.js';
import { button, scroller, typeBadge } from './parts.js';
import * as value from './value.js';

/**
 * A button that shows a key in the view "Keys".
 * @param {KeyName} key
 * @param {number} database
 */
export function keyLink(key, database) {
  const open = () => {
    chooseDatabase(database);
    value.open(key);
    location.hash = value.address();
  };
  const name = shortened(key.name);
  return key.id == null
    ? name
    : button(name || '(empty name)', open, { class: 'link', title: name !== key.name && key.name });
}

/** @param {Child} rows */
export function keyTable(rows) {
  return scroller(
    'List of keys',
    h(
      'table.keys',
      { onkeydown: moveFocus },
      h(
        'thead',
        h('tr', h('th.data', 'Key'), h('th', 'Type'), h('th.number', 'Expires in'), h('th.number', 'Memory')),
      ),
      h('tbody', rows),
    ),
  );
}

/**
 * @param {Key} key
 * @param {number} database
 */
export function keyRow(key, database, depth = 0) {
  const isOpen = value.isOpen(key);
  if (isOpen) value.update(key);
  return h(
    'tr',
    { class: isOpen && 'chosen', style: `--depth: ${depth}` },
    h('td.data', keyLink(key, database)),
    h('td', typeBadge(key.type)),
    h('td.number.muted', seconds(key.ttl_ms && key.ttl_ms / 1000)),
    h('td.number.muted', bytes(key.bytes)),
  );
}

/**
 * The arrow keys move between the rows, and open and close prefixes.
 * @param {At<HTMLElement, KeyboardEvent>} event
 */
function moveFocus(event) {
  const state = event.target.getAttribute('aria-expanded');
  if (state && event.key === (state === 'true' ? 'ArrowLeft' : 'ArrowRight')) event.target.click();
  const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  if (!step) return;
  event.preventDefault();
  const buttons = [...event.currentTarget.querySelectorAll('button')];
  buttons[buttons.findIndex((other) => other === event.target) + step]?.focus();
}
