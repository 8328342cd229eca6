// The map of the slots, by owner, keys or load. Each cell shows consecutive slots.

import { Task } from './api.js';
import { h } from './dom.js';
import { count, micros, plural } from './format.js';
import { card, failures, segments } from './parts.js';
import { swatch } from './shards.js';

const SLOTS = 16384;
const CELL_SLOTS = 32;
const REFRESH_MS = 3000;
/** The number of owners and of single slots that are named below the map. */
const LEGEND_MAX = 48;
const BUSIEST_MAX = 3;

const task = new Task();
let mode = 'owner';
/** @type {number | undefined} */
let timer;
/**
 * The last result with its time, and the figure of each slot. The load is the difference of two results.
 * @type {(Replies['slots'] & { atMs: number }) | null}
 */
let last = null;
/** @type {(number | null)[] | null} */
let figures = null;

export function enter() {
  [last, figures] = [null, null];
  measure();
}

export function leave() {
  clearInterval(timer);
  task.stop();
}

function measure() {
  leave();
  if (mode === 'owner') return;
  const ask = () =>
    task.isBusy ||
    document.hidden ||
    task.run('slots', { by: mode }, (result) => {
      const [before, atMs] = [last, performance.now()];
      /** @type {(figure: number | null, slot: number) => number | null} */
      const rate = (figure, slot) =>
        figure == null || !before
          ? null
          : (Math.max(0, figure - (before.figures[slot] ?? figure)) * 1000) / (atMs - before.atMs);
      figures = mode === 'keys' ? result.figures : before && result.figures.map(rate);
      last = { ...result, atMs };
    });
  ask();
  timer = setInterval(ask, REFRESH_MS);
}

/** @param {Shard[]} shards */
export function slotsCard(shards) {
  /** @type {(Shard | null)[]} */
  const owners = new Array(SLOTS).fill(null);
  for (const shard of shards) {
    shard.primary.slots.forEach(([first, end]) => owners.fill(shard, first, end + 1));
  }
  /** @param {string} value */
  const choose = (value) => {
    mode = value;
    enter();
  };
  const tools = segments(
    'Colour the slots by',
    [
      ['owner', 'Owner'],
      ['keys', 'Keys'],
      ['load', 'Load'],
    ],
    mode,
    choose,
  );
  return card('Slots', tools, h('div.padded', mode === 'owner' ? byOwner(shards, owners) : byFigure(owners)));
}

/**
 * `describe(first)` gives the attributes of the cell that begins at a slot.
 * @param {string} label
 * @param {(first: number) => Attributes & { text: string }} describe
 */
function map(label, describe) {
  /**
   * @param {unknown} _
   * @param {number} index
   */
  const cell = (_, index) => {
    const first = index * CELL_SLOTS;
    const { text, ...attributes } = describe(first);
    return h('i', { title: `Slots ${first}–${first + CELL_SLOTS - 1}: ${text}`, ...attributes });
  };
  return h('div.map', { role: 'img', 'aria-label': label }, Array.from({ length: SLOTS / CELL_SLOTS }, cell));
}

/**
 * @param {Shard[]} shards
 * @param {(Shard | null)[]} owners
 */
function byOwner(shards, owners) {
  /** @param {Shard | null} shard */
  const isServed = (shard) => shard && !shard.primary.problem;
  const owning = shards.filter((shard) => shard.slotCount > 0);
  /** @param {Shard} shard */
  const entry = (shard) => h('li', swatch(shard.colour), shard.primary.address);
  return [
    map(`The slots of ${plural(owning.length, 'shard')}`, (first) => {
      const present = [...new Set(owners.slice(first, first + CELL_SLOTS))];
      const text = present.map((shard) => shard?.primary.address ?? 'no owner').join(', ');
      return present.every(isServed)
        ? { text, style: `background: ${present[0]?.colour}` }
        : { text, class: 'unserved' };
    }),
    h(
      'ul.legend',
      owning.slice(0, LEGEND_MAX).map(entry),
      owning.length > LEGEND_MAX && h('li', `and ${owning.length - LEGEND_MAX} more`),
      !owners.every(isServed) && h('li', h('span.swatch.unserved'), 'not served'),
    ),
  ];
}

/** @param {(Shard | null)[]} owners */
function byFigure(owners) {
  // Without statistics per slot, the requests of each shard are spread evenly over its slots.
  const isEstimate =
    mode === 'load' && last?.missing.some(({ problem }) => problem.includes('cluster-slot-stats-enabled'));
  const known = isEstimate
    ? owners.map((shard) => shard && (shard.primary.requests_per_s ?? 0) / shard.slotCount)
    : (figures ?? []);
  const values = known.map((value) => value || 0);
  /** @param {number} value */
  const format = (value) => {
    if (mode === 'keys') return plural(value, 'key');
    return isEstimate ? `about ${count(value)} requests/s` : `${micros(value)} of CPU per second`;
  };
  /** @param {number} first */
  const sumFrom = (first) => values.slice(first, first + CELL_SLOTS).reduce((sum, value) => sum + value, 0);
  const top = Math.max(
    ...Array.from({ length: SLOTS / CELL_SLOTS }, (_, index) => sumFrom(index * CELL_SLOTS)),
  );
  const busiest = [...values.keys()]
    .filter((slot) => values[slot] > 0)
    .sort((one, other) => values[other] - values[one]);
  /** @param {number} slot */
  const entry = (slot) =>
    h(
      'li',
      `Slot ${slot} at ${owners[slot]?.primary.address ?? 'no node'}: `,
      h('strong', format(values[slot])),
    );
  return [
    map(`The slots by ${mode}`, (first) => ({
      text: format(sumFrom(first)),
      class: 'heat',
      style: `--share: ${Math.sqrt(sumFrom(first) / top) || 0}`,
    })),
    h(
      'ul.legend',
      values.length === 0
        ? h('li', 'Measuring…')
        : h('li', '0', h('span.scale'), `${format(top)} in ${CELL_SLOTS} slots`),
    ),
    isEstimate
      ? h(
          'p.muted.small',
          'This is the load of whole shards. For single slots, set ',
          h('code', 'cluster-slot-stats-enabled yes'),
          '.',
        )
      : [h('ul.busiest.small', busiest.slice(0, BUSIEST_MAX).map(entry)), failures(task, last?.missing)],
  ];
}
