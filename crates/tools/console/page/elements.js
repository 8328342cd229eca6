// The elements of a key as a table, with a filter and an order.

import { h } from './dom.js';
import { shownRow } from './edits.js';
import { DATE_MS_MAX, count, plural, seconds, utc } from './format.js';
import { button, empty, form, input, scroller, segments } from './parts.js';
import { spreadsheetText } from './spreadsheet.js';
import { copyButton, transferStatus } from './transfer.js';

/**
 * @typedef {object} Verbs What the user can do with an element.
 * @property {import('./edits.js').Edits | false} edits
 * @property {(title: string, address: ElementAddress) => void} open
 */

const NUMBER_COLUMNS = ['Index', 'Rank', 'Score', 'ID', 'Timestamp', 'Count', 'Longitude', 'Latitude'];
const LINK = { class: 'link' };
/** @type {Record<string, string>} */
const FILTERS = {
  hash: 'Filter the fields',
  list: 'Filter the elements',
  set: 'Filter the members',
  zset: 'Filter the members',
};
/**
 * The names of the ascending and of the descending order.
 * @type {Record<string, [string, string]>}
 */
const ORDERS = {
  list: ['Head first', 'Tail first'],
  zset: ['Lowest first', 'Highest first'],
  stream: ['Oldest first', 'Newest first'],
};
/** The score of a place has this number of bits for each coordinate. */
const GEO_BITS = 26;
const LATITUDE_MAX = 85.05112878;
/** Smaller scores are usually points or times. As places, they are in Antarctica. */
const GEO_SCORE_MIN = 1e13;
/** The ID of an entry counts as a time between the years 2001 and 2286. */
const ID_WITH_TIME = /^\d{13}(?=-)/;

export class Elements {
  #typed = '';
  #filter = '';
  /** The order stays from key to key. */
  #isDescending = localStorage.getItem('order') === 'descending';
  #showsPlaces = false;

  /** @param {() => void} restart Shows the first page again. */
  constructor(restart) {
    this.restart = restart;
  }

  /** The parameters of the request `value`. */
  get request() {
    return { filter: this.#filter || null, descending: this.#isDescending };
  }

  /**
   * @param {Value} value
   * @param {RowsPage} page
   * @param {Verbs} verbs
   */
  render(value, page, verbs) {
    const mayHavePlaces = value.type === 'zset' && arePlaces(page.rows.map((cells) => Number(cells[2])));
    const shown = mayHavePlaces && this.#showsPlaces ? withPlaces(page) : page;
    const { edits } = verbs;
    const togglePlaces = () => {
      this.#showsPlaces = !this.#showsPlaces;
    };
    return [
      h(
        'div.tools.strip',
        edits && button('Add an element', () => edits.add(value.type)),
        page.rows.length > 0 && copyButton('Copy rows', () => rowsText(shown)),
        mayHavePlaces && button(this.#showsPlaces ? 'Scores' : 'Coordinates', togglePlaces),
        Object.hasOwn(ORDERS, value.type) && this.#orderSegments(ORDERS[value.type]),
        Object.hasOwn(FILTERS, value.type) && this.#filterForm(FILTERS[value.type]),
        transferStatus(),
      ),
      page.searched &&
        h('p.padded.muted.small.searched', { role: 'status' }, progress(value, page, page.searched)),
      page.searched && page.rows.length === 0
        ? empty(page.next == null ? 'No match on this page.' : 'No match yet. Next continues the search.')
        : table(value, page, shown, verbs),
    ];
  }

  /** @param {string} label */
  #filterForm(label) {
    const apply = () => {
      this.#filter = this.#typed;
      this.restart();
    };
    /** @param {string} text */
    const type = (text) => {
      this.#typed = text;
      if (text === '' && this.#filter !== '') apply();
    };
    const title = 'A part of the text, or a pattern such as user:*. Case matters.';
    return form(
      apply,
      input(label, this.#typed, type, { type: 'search', title, maxlength: 64 }),
      h('button', 'Filter'),
    );
  }

  /** @param {[string, string]} names */
  #orderSegments([ascending, descending]) {
    /** @type {[boolean, string][]} */
    const orders = [
      [false, ascending],
      [true, descending],
    ];
    return segments('Order', orders, this.#isDescending, (chosen) => {
      this.#isDescending = chosen;
      localStorage.setItem('order', chosen ? 'descending' : 'ascending');
      this.restart();
    });
  }
}

/**
 * @param {Value} value
 * @param {RowsPage} page
 * @param {Searched} searched
 */
function progress({ length }, { next }, { elements, is_exact: isExact, partly }) {
  const all = plural(length ?? 0, 'element');
  return [
    next == null
      ? `Searched all ${all}.`
      : `Searched ${isExact ? '' : 'about '}${count(elements)} of ${all}.`,
    partly > 0 && ` The filter saw only the start of ${plural(partly, 'long element')}.`,
  ];
}

/**
 * @param {Value} value
 * @param {RowsPage} page
 * @param {RowsPage} shown The page with the columns that the user sees.
 * @param {Verbs} verbs
 */
function table({ type, length }, { rows, cut, ttls_ms: ttlsMs }, shown, { edits, open }) {
  const kinds = shown.columns.map((title) => (NUMBER_COLUMNS.includes(title) ? 'number' : 'data'));
  const hasExpiry = ttlsMs.some((ttlMs) => ttlMs != null && ttlMs >= 0);
  /** @type {(cells: string[], position: number) => Child} */
  const row = (cells, position) => {
    const cutColumns = cut.filter(([other]) => other === position).map(([, column]) => column);
    const [element, isStream, isCut] = [shownRow(type, cells), type === 'stream', cutColumns.length > 0];
    const openField = () => open(`Field ${cells[0]}`, { field: cells[0] });
    const openIndex = () => open(`Index ${cells[0]}`, { index: Number(cells[0]) });
    return h(
      'tr',
      shown.rows[position].map((cell, column) =>
        h('td', { class: kinds[column] }, h('div.clamp', cell), column === 0 && dateOf(type, cell)),
      ),
      hasExpiry && h('td.number', timeLeft(ttlsMs[position])),
      h(
        'td.verbs',
        type === 'hash' && !cutColumns.includes(0) && button('Open', openField, LINK),
        type === 'list' && button('Open', openIndex, LINK),
        edits &&
          !isCut &&
          !isStream &&
          button('Edit', () => edits.replace(element, cells[cells.length - 1]), LINK),
        edits &&
          (!isCut || isStream) &&
          button('Remove', () => edits.remove(element, length === 1 && !isStream), LINK),
      ),
    );
  };
  const titles = shown.columns.map((title, column) => h('th', { scope: 'col', class: kinds[column] }, title));
  return scroller(
    'Elements',
    h(
      'table.elements',
      { 'data-type': type },
      h('thead', h('tr', titles, hasExpiry && h('th.number', { scope: 'col' }, 'Expires in'), h('td'))),
      h('tbody', rows.map(row)),
    ),
  );
}

/** @param {number | null} ttlMs */
const timeLeft = (ttlMs) => (ttlMs == null ? 'unknown' : seconds(ttlMs < 0 ? null : ttlMs / 1000));

/**
 * Only an entry of a stream has several lines, one for each field. Each becomes a cell.
 * @param {RowsPage} page
 */
const rowsText = ({ rows }) =>
  spreadsheetText(rows.map((cells) => cells.flatMap((cell) => cell.split('\n'))));

/**
 * The date of an entry of a stream, or of a sample of a series.
 * @param {string} type
 * @param {string} position
 */
function dateOf(type, position) {
  const atMs = Number(type === 'stream' ? position.match(ID_WITH_TIME)?.[0] : position);
  const hasDate = (type === 'stream' || type === 'TSDB-TYPE') && atMs <= DATE_MS_MAX;
  return hasDate && h('time.small', { datetime: new Date(atMs).toISOString() }, utc(atMs));
}

/**
 * No command tells a geo set from another sorted set, so the page only offers the coordinates.
 * @param {number[]} scores
 */
const arePlaces = (scores) =>
  scores.some((score) => score >= GEO_SCORE_MIN) &&
  scores.every((score) => Number.isInteger(score) && score >= 0 && score < 4 ** GEO_BITS);

/**
 * Replaces the scores by the centres of their cells, as GEOPOS does. The bits of longitude and latitude alternate.
 * @param {RowsPage} page
 * @returns {RowsPage}
 */
function withPlaces(page) {
  /** @type {(score: string, shift: number, limit: number) => string} */
  const coordinate = (score, shift, limit) => {
    const bits = [
      ...Number(score)
        .toString(2)
        .padStart(2 * GEO_BITS, '0'),
    ].filter((_, index) => index % 2 === shift);
    return (((parseInt(bits.join(''), 2) + 0.5) / 2 ** GEO_BITS) * 2 * limit - limit).toFixed(6);
  };
  const rows = page.rows.map(([rank, member, score]) => [
    rank,
    member,
    coordinate(score, 0, 180),
    coordinate(score, 1, LATITUDE_MAX),
  ]);
  return { ...page, columns: ['Rank', 'Member', 'Longitude', 'Latitude'], rows };
}
