// The view "Memory": the memory of keys by prefix and by type. Only the user starts a scan, because it measures each key.

import { database, databaseSelect, onNewDatabase } from './database.js';
import { h } from './dom.js';
import { bytes, count, percent, plural } from './format.js';
import { Level, keysIn, scanFooter } from './level.js';
import {
  Table,
  button,
  delimiterInput,
  empty,
  failures,
  figure,
  form,
  heading,
  meter,
  typeBadge,
} from './parts.js';

/** @typedef {Sum & { name: string, id?: string, share: number, mean: number, expiring_percent: number }} Row */

/** The table shows this number of the greatest prefixes. */
const ROWS_MAX = 100;

const query = { delimiter: ':' };
/**
 * The levels from all keys down to the shown prefix.
 * @type {{ name: string, level: Level }[]}
 */
let path = [];
/** @type {Table<Row>} */
const table = new Table('Memory by prefix', 'bytes', [
  { title: 'Prefix', field: 'name', class: 'data', show: (_, row) => prefixLink(row) },
  { title: 'Memory', field: 'bytes', class: 'number', show: (size, row) => meter(bytes(size), row.share) },
  { title: 'Share', field: 'share', class: 'number', show: (share) => percent(share * 100) },
  { title: 'Keys', field: 'keys', class: 'number', show: count },
  { title: 'Per key', field: 'mean', class: 'number', show: bytes },
  { title: 'With expiry', field: 'expiring_percent', class: 'number', show: percent },
]);

onNewDatabase(() => shorten(0));

export function leave() {
  path.at(-1)?.level.task.stop();
}

/** @param {number} length The number of levels that stay. */
function shorten(length) {
  leave();
  path = path.slice(0, length);
}

/**
 * @param {string} name
 * @param {object} parameters
 */
function descend(name, parameters) {
  leave();
  const level = new Level(parameters, (one, other) => other.bytes - one.bytes);
  path.push({ name, level });
  level.scan();
}

function start() {
  shorten(0);
  descend('All keys', { ...query, database, measures: true });
}

/** @param {Row} row */
function prefixLink({ name, id }) {
  const open = () => descend(name, { ...path[0].level.query, prefix: id });
  return id ? button(name, open, { class: 'link' }) : h('span.muted', name);
}

/** @param {Overview} overview */
export function render(overview) {
  const level = path.at(-1)?.level;
  const tools = form(
    start,
    databaseSelect(overview),
    delimiterInput(query),
    h('button.main', 'Measure the keys'),
  );
  return [
    heading(
      'Memory',
      'The memory of keys by prefix, over all primaries. Choose a prefix to divide it further.',
      tools,
    ),
    level
      ? [
          failures(level.task, level.missing),
          summary(level, keysIn(overview, database)),
          table.render(rows(level), level.task.isBusy ? 'Measuring…' : 'No key has been found.'),
        ]
      : h(
          'div.card',
          empty('A scan measures keys with MEMORY USAGE, in small steps. You can stop it at any time.'),
        ),
  ];
}

/**
 * @param {Level} level
 * @param {number} all The number of keys in the database.
 */
function summary(level, all) {
  const { total } = level;
  const crumbs = path.map(({ name }, index) =>
    index + 1 < path.length
      ? [button(name, () => shorten(index + 1), { class: 'link' }), h('span.muted', '›')]
      : h('strong', name),
  );
  const types = [...level.types].sort(([, one], [, other]) => other.bytes - one.bytes);
  const isEstimate = !level.hasEnded && level.scanned > 0 && all > level.scanned;
  return h(
    'section.card',
    { 'aria-label': 'Summary' },
    h('header', h('div.tools', crumbs)),
    h(
      'dl.figures.padded',
      figure('Measured', bytes(total.bytes)),
      figure('Keys', count(total.keys)),
      isEstimate &&
        figure('Estimate for a whole scan', `about ${bytes((total.bytes * all) / level.scanned)}`),
      types.map(([type, sum]) => h('div.minor', h('dt', typeBadge(type)), h('dd', bytes(sum.bytes)))),
    ),
    total.unmeasured > 0 &&
      h(
        'div.inset',
        h(
          'div.notice.warning',
          `The nodes refused MEMORY USAGE for ${plural(total.unmeasured, 'key')}. Their memory is missing.`,
        ),
      ),
    level.others.keys > 0 &&
      h(
        'p.padded.muted.small',
        'This level has too many prefixes to follow all. The figures of each are a minimum.',
      ),
    scanFooter([level], all),
  );
}

/**
 * @param {Level} level
 * @returns {Row[]}
 */
function rows(level) {
  const all = level.total.bytes;
  const rest = [
    { name: 'Further prefixes', ...level.sumFrom(ROWS_MAX) },
    { name: 'Keys without a further prefix', ...level.leaves },
  ];
  return [...level.folders.slice(0, ROWS_MAX), ...rest]
    .filter(({ keys }) => keys > 0)
    .map((sum) => ({
      ...sum,
      share: sum.bytes / all || 0,
      mean: sum.bytes / sum.keys,
      expiring_percent: (sum.expiring / sum.keys) * 100,
    }));
}
