// The earlier lines of the command line. The tab keeps them through a reload, except those that can have a password.

const LINES_MAX = 100;
/** Longer lines stay only in memory. */
const STORED_LENGTH_MAX = 4096;

/** The lines that the tab keeps, the newest first. */
const stored = () => sessionStorage.getItem('lines')?.split('\n') ?? [];
/** @type {(line: string, lines: string[]) => string[]} */
const withNewest = (line, lines) => [line, ...lines.filter((other) => other !== line)].slice(0, LINES_MAX);

let lines = stored();
/** The position of the recalled line, from 1. It is 0 while the user types a new line. */
let back = 0;
/** The line that the user was typing before the first recall. */
let draft = '';

/** @param {string} line */
export function remember(line) {
  [lines, back] = [withNewest(line, lines), 0];
}

/** @param {string} line A line without a password. */
export function store(line) {
  if (line.length <= STORED_LENGTH_MAX)
    sessionStorage.setItem('lines', withNewest(line, stored()).join('\n'));
}

export function forget() {
  [lines, back] = [[], 0];
  sessionStorage.removeItem('lines');
}

/**
 * Returns an older or a newer line, or the present one at the end of the history.
 * @param {number} step 1 or -1.
 * @param {string} present
 */
export function recall(step, present) {
  if (back + step < 0 || back + step > lines.length) return present;
  if (back === 0) draft = present;
  back += step;
  return lines[back - 1] ?? draft;
}
