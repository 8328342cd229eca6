// Writes rows as text that a spreadsheet can paste. Each table that leaves the page must take this way, because any
// client of the server can store a value that a spreadsheet would run as a formula.

/** A number as a server writes it. A spreadsheet would drop leading zeros, so those make a text. */
const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[-+]?\d+)?$/i;
/** A spreadsheet keeps 15 digits, so it would change a longer ID. */
const LONG_INTEGER = /^-?\d{16,}$/;
/** The start of a formula, also in the wide forms of East Asian scripts, or the apostrophe that marks a text. */
const SPECIAL_START = /^\s*[=+\-@＝＋－＠']/;
/** These can end a cell. Some spreadsheets also divide pasted text at commas and semicolons. */
const NEEDS_QUOTES = /["\t\r\n,;]/;

/**
 * One line for each row, with tabs between the cells. The quotes are those of RFC 4180.
 * @param {string[][]} rows
 */
export const spreadsheetText = (rows) => rows.map((cells) => cells.map(cellText).join('\t')).join('\n');

/** @param {string} cell */
function cellText(cell) {
  if (NUMBER.test(cell) && !LONG_INTEGER.test(cell)) return cell;
  // Quotes alone do not stop a formula.
  const text = SPECIAL_START.test(cell) || /^\d+$/.test(cell) ? `'${cell}` : cell;
  return NEEDS_QUOTES.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}
