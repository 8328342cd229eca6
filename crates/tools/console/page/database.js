// The chosen database. All views share it, so that a change never goes to another one than the page names.

import { select } from './parts.js';

export let database = 0;
/** @type {(() => void)[]} */
const listeners = [];

/** @param {() => void} forget Drops what a view shows of the previous database. */
export function onNewDatabase(forget) {
  listeners.push(forget);
}

/** @param {number} chosen */
export function chooseDatabase(chosen) {
  if (chosen === database) return;
  database = chosen;
  listeners.forEach((forget) => forget());
}

/**
 * Offers the databases that have keys. Absent if there is no choice.
 * @param {Overview} overview
 * @param {() => void} [changed]
 */
export function databaseSelect(overview, changed) {
  const used = overview.nodes.flatMap((node) => node.databases ?? []).map(([number]) => number);
  const numbers = [...new Set([0, database, ...used])].sort((one, other) => one - other);
  const choices = numbers.map((number) => [number, `Database ${number}`]);
  /** @param {string} value */
  const choose = (value) => {
    chooseDatabase(Number(value));
    changed?.();
  };
  return numbers.length > 1 && select('Database', choices, database, choose);
}
