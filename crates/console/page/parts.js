// The elements that several views share.

import { h } from './dom.js';
import { count, plural, sentence } from './format.js';

/** The number of missing nodes that a result names. */
const MISSING_MAX = 3;

export function card(title, tools, ...content) {
  return h(
    'section.card',
    { 'aria-label': title },
    h('header', h('h2', title), h('div.tools', tools)),
    content,
  );
}

/** The title of a view, with one sentence about it. */
export function heading(title, text, ...tools) {
  return h('div.heading', h('div', h('h1', title), h('p.muted', text)), h('div.tools', tools));
}

export function button(text, onclick, attributes = {}) {
  return h('button', { type: 'button', onclick, ...attributes }, text);
}

/** A row of buttons, of which one is chosen. `choices` has pairs of a value and its text. */
export function segments(label, choices, chosen, choose) {
  const one = ([value, text]) =>
    button(text, () => choose(value), { 'aria-pressed': String(value === chosen) });
  return h('div.segments', { role: 'group', 'aria-label': label }, choices.map(one));
}

export function select(label, choices, chosen, choose) {
  const attributes = {
    'aria-label': label,
    value: String(chosen),
    onchange: (event) => choose(event.target.value),
  };
  return h(
    'select',
    attributes,
    choices.map(([value, text]) => h('option', { value: String(value) }, text)),
  );
}

export function input(label, value, change, attributes = {}) {
  const oninput = (event) => change(event.target.value);
  return h('input', {
    'aria-label': label,
    placeholder: label,
    spellcheck: 'false',
    value,
    oninput,
    ...attributes,
  });
}

export function form(submit, ...content) {
  return h(
    'form.tools',
    {
      onsubmit: (event) => {
        event.preventDefault();
        submit();
      },
    },
    content,
  );
}

/** A choice of the databases with keys. It is absent if only database 0 has keys. */
export function databaseSelect(overview, chosen, choose) {
  const used = overview.nodes.flatMap((node) => node.databases ?? []).map(([number]) => number);
  const numbers = [...new Set([0, chosen, ...used])].sort((one, other) => one - other);
  const choices = numbers.map((number) => [number, `Database ${number}`]);
  return numbers.length > 1 && select('Database', choices, chosen, (value) => choose(Number(value)));
}

export const empty = (text) => h('p.empty', text);
export const figure = (name, value) => h('div', h('dt', name), h('dd', value));
export const badge = (level, text) => h('span.badge', { class: level }, text);
export const typeBadge = (type) => h('span.type', { 'data-type': type }, type);

/** A figure above a bar that shows its share, from 0 to 1. */
export function meter(text, share) {
  return h('span.meter', text, h('span', { style: `--share: ${Math.min(share, 1) || 0}` }));
}

/** The error of a task, and the nodes that are missing in its result. */
export function failures(task, missing = []) {
  const named = missing
    .slice(0, MISSING_MAX)
    .map(({ address, problem }) => h('div', `Without ${address}. ${sentence(problem)}`));
  const more =
    missing.length > MISSING_MAX &&
    h('div', `Without ${plural(missing.length - MISSING_MAX, 'further node')}.`);
  return h(
    'div.failures',
    task.error && h('div.notice.critical', { role: 'alert' }, task.error),
    missing.length > 0 && h('div.notice.warning', named, more),
  );
}

/** A region that scrolls, also by keyboard. */
export function scroller(label, ...content) {
  return h('div.scroller', { tabindex: 0, role: 'region', 'aria-label': label }, content);
}

/**
 * A table that the user can sort and filter. A column has a `title`, the `field` of a row, and perhaps a `class` and a
 * function `show(value, row)`.
 */
export class Table {
  filter = '';
  #isAscending = false;

  /** `order` is the field by which the rows are sorted at first, the greatest value first. */
  constructor(label, order, columns) {
    Object.assign(this, { label, order, columns });
  }

  filterInput() {
    return input(
      'Filter',
      this.filter,
      (text) => {
        this.filter = text;
      },
      { type: 'search' },
    );
  }

  /** `note` replaces a table without rows. */
  render(rows, note) {
    const wanted = this.filter.toLowerCase();
    const matches = (row) =>
      this.columns.some(({ field }) =>
        String(row[field] ?? '')
          .toLowerCase()
          .includes(wanted),
      );
    const compare = ({ [this.order]: one }, { [this.order]: other }) => (one > other) - (one < other);
    const shown = rows
      .filter(matches)
      .sort((one, other) => (this.#isAscending ? compare(one, other) : compare(other, one)));
    if (shown.length === 0)
      return h('div.card', empty(rows.length ? `None of ${count(rows.length)} rows matches.` : note));
    const cell =
      (row) =>
      ({ field, show = (value) => value || '–', class: kind }) =>
        h('td', { class: kind }, show(row[field], row));
    return h(
      'div.card',
      scroller(
        this.label,
        h(
          'table',
          h(
            'thead',
            h(
              'tr',
              this.columns.map((column) => this.#header(column)),
            ),
          ),
          h(
            'tbody',
            shown.map((row) => h('tr', this.columns.map(cell(row)))),
          ),
        ),
      ),
    );
  }

  #header({ title, field, class: kind }) {
    const sort = () => {
      this.#isAscending = this.order === field ? !this.#isAscending : kind !== 'number';
      this.order = field;
    };
    const direction = this.order === field && (this.#isAscending ? 'ascending' : 'descending');
    return h(
      'th',
      { scope: 'col', class: kind, 'aria-sort': direction },
      button(title, sort, { class: 'plain' }),
    );
  }
}
