// Completes the last word of the command line, and finds the syntax of its command.

import { Failure, Task, call } from './api.js';
import { database } from './database.js';

/** The start of a word that can be completed: no quote, no escape and no pattern. */
const OPEN_WORD = /(?<=^|\s)[^\s"'\\*?[]*$/;
const WORDS = /(?:"(?:[^"\\]|\\.)*"?|'(?:\\'|[^'])*'?|\S)+/g;
/** The console cuts a name whose id has more digits. */
const ID_LENGTH_MAX = 2048;

const task = new Task();
/** @type {Hint[]} */
let hints = [];
/** The keys that were found for a line. `isComplete` is false if the scan has not seen all keys. */
let keys = { line: '', database: 0, names: /** @type {string[]} */ ([]), isComplete: true };

export function loadHints() {
  task.run('commands', {}, ({ commands }) => {
    hints = commands.sort((one, other) => (one.name < other.name ? -1 : 1));
  });
}

/** @param {string} line */
export function hintFor(line) {
  const start = `${line.trim().split(/\s+/, 2).join(' ').toUpperCase()} `;
  return hints.find(({ name }) => start.startsWith(`${name} `));
}

/**
 * Divides a line into its finished words and the word that is being typed. `word` is null if it cannot be completed.
 * @param {string} line
 */
function split(line) {
  const words = `${line}x`.match(WORDS) ?? [];
  const word = line.match(OPEN_WORD)?.[0];
  return { finished: words.slice(0, -1), word: `${word}x` === words.at(-1) ? word : null };
}

/** @param {string} line */
const hasKeysFor = (line) => keys.line === line && keys.database === database;

/**
 * Whether the last word is a key whose names have not been searched yet.
 * @param {string} line
 */
export function needsKeys(line) {
  const { finished, word } = split(line);
  const [first, last, step] = hintFor(line)?.keys ?? [0, 0, 0];
  const position = finished.length;
  const isKey =
    first > 0 && position >= first && (last < 0 || position <= last) && (position - first) % step === 0;
  return Boolean(word) && isKey && !hasKeysFor(line);
}

/**
 * Searches the names for the last word, in one short step of a scan. Returns the completed line.
 * @param {string} line
 */
export async function findKeys(line) {
  const wanted = { line, database };
  const result = await call('keys', { pattern: `${split(line).word}*`, database });
  const found = result instanceof Failure ? null : result;
  const usable = found?.keys.filter(({ id }) => id != null && id.length <= ID_LENGTH_MAX) ?? [];
  const names = usable.map(({ name }) => (/[\s"'\\]/.test(name) ? `"${name.replaceAll('"', '\\"')}"` : name));
  keys = {
    ...wanted,
    names: [...new Set(names)].sort(),
    isComplete: found?.cursors === null && found.missing.length === 0,
  };
  const longer = completed(line);
  if (keys.names.length > 1) keys.line = longer;
  return longer;
}

/**
 * The words that can replace the last one: commands, subcommands, keys or options.
 * @param {string} line
 * @returns {{ names: string[], isComplete: boolean, remark?: string }}
 */
export function candidates(line) {
  const { finished, word } = split(line);
  if (word == null || line.trim() === '') return { names: [], isComplete: true };
  if (hasKeysFor(line)) {
    const remark = !keys.isComplete
      ? 'More keys may match.'
      : keys.names.length === 0
        ? 'No key matches.'
        : '';
    return { ...keys, remark };
  }
  if (needsKeys(line)) return { names: [], isComplete: true, remark: 'Tab completes the key.' };
  const before = finished.map((one) => `${one.toUpperCase()} `).join('');
  const commands = hints
    .filter(({ name }) => name.startsWith(before))
    .map(({ name }) => name.slice(before.length).split(' ')[0]);
  const options = (word && hintFor(line)?.syntax.match(/(?<![\w-])[A-Z][A-Z\d_-]+/g)) || [];
  const names = (commands.length > 0 ? commands : options).filter((name) =>
    name.startsWith(word.toUpperCase()),
  );
  return { names: [...new Set(names)], isComplete: true };
}

/**
 * @param {string} line
 * @param {string} name
 */
export const withWord = (line, name) => line.replace(OPEN_WORD, () => name);

/**
 * Extends the last word as far as all candidates agree.
 * @param {string} line
 */
export function completed(line) {
  const { names, isComplete } = candidates(line);
  if (names.length === 0 || !isComplete) return line;
  if (names.length === 1) return withWord(line, `${names[0]} `);
  const letters = [...names[0]];
  while (!names.every((name) => name.startsWith(letters.join('')))) letters.pop();
  const common = letters.join('');
  return common.length > (split(line).word ?? '').length && !common.startsWith('"')
    ? withWord(line, common)
    : line;
}
