// The two ways to type bytes in a dialog: as plain text, or with escapes. A change of the way never changes the bytes.
// A browser turns each line end of a field into LF. So CRLF is a setting of the dialog, and any other CR needs escapes.

import { isEscaped, plainText, unescape } from './bytes.js';
import { h } from './dom.js';
import { choice, lines } from './editor.js';
import { segments } from './parts.js';

/** @typedef {import('./editor.js').Inputs} Inputs */

/** The only field with several lines. */
const VALUE = 'Value';
/** The fields of elements. A dialog shows only those of the chosen type. */
const BYTE_FIELDS = /^(Field|Value|Member)( \d+)?$/;
const LINE_ENDS = 'Line ends';
const NOTATIONS = /** @type {[string, string][]} */ ([
  ['plain', 'Plain text'],
  ['escaped', 'Escaped'],
]);
const NEEDS_ESCAPES = 'The text needs escapes, because it has other bytes or mixed line ends.';

/** @param {Inputs} inputs */
const isPlain = (inputs) => inputs.notation !== 'escaped';
/** @param {string} text */
const hasOnlyCrlf = (text) => text.includes('\r') && !/[\r\n]/.test(text.replaceAll('\r\n', ''));

/**
 * The first inputs of a dialog that changes a text.
 * @param {string} label
 * @param {string} escaped
 */
export function inputsFor(label, escaped) {
  const inputs = { notation: 'escaped', [label]: escaped };
  switchTo('plain', inputs, [label]);
  return inputs;
}

/**
 * The bytes of a field, as requests need them.
 * @param {Inputs} inputs
 * @param {string} label
 */
export function escapedInput(inputs, label, text = inputs[label] ?? '') {
  if (!isPlain(inputs)) return text;
  const escaped = text.replaceAll('\\', '\\\\');
  return inputs[LINE_ENDS] === 'CRLF' ? escaped.replaceAll('\n', '\\x0d\n') : escaped;
}

/**
 * The choice of the notation, with a hint.
 * @param {Inputs} inputs
 * @param {string[]} labels The fields that hold bytes.
 */
export function notationFields(inputs, labels) {
  const hint = isPlain(inputs)
    ? 'The text is saved exactly as typed.'
    : 'Write a backslash as \\\\, and any byte as \\xff.';
  return [
    h(
      'div.tools',
      segments('Notation', NOTATIONS, inputs.notation ?? 'plain', (chosen) =>
        switchTo(chosen, inputs, labels),
      ),
      isPlain(inputs) &&
        labels.includes(VALUE) &&
        inputs[VALUE]?.includes('\n') &&
        choice(LINE_ENDS, ['LF', 'CRLF']),
    ),
    h('p.muted.small', { role: 'status' }, inputs.remark && `${inputs.remark} `, hint),
  ];
}

/**
 * The field for a value. It keeps the line ends of a pasted text.
 * @param {Inputs} inputs
 * @param {string[]} labels The fields that hold bytes.
 */
export function valueField(inputs, labels) {
  /** @param {At<HTMLInputElement, ClipboardEvent>} event */
  const onpaste = (event) => {
    const pasted = event.clipboardData?.getData('text') ?? '';
    const { value, selectionStart, selectionEnd } = event.target;
    const kept = [value.slice(0, selectionStart ?? 0), value.slice(selectionEnd ?? 0)];
    if (isPlain(inputs) && pasted.includes('\n') && !kept.join('').includes('\n')) {
      inputs[LINE_ENDS] = hasOnlyCrlf(pasted) ? 'CRLF' : 'LF';
    }
    const wantsCrlf = isPlain(inputs) && inputs[LINE_ENDS] === 'CRLF' && pasted.includes('\n');
    if (wantsCrlf ? hasOnlyCrlf(pasted) : !pasted.includes('\r')) return;
    event.preventDefault();
    const [before, after] = kept.map((text) => escapedInput(inputs, VALUE, text));
    const inserted = (isPlain(inputs) ? pasted.replaceAll('\\', '\\\\') : pasted).replaceAll('\r', '\\x0d');
    switchTo('escaped', inputs, labels);
    Object.assign(inputs, { [VALUE]: before + inserted + after, remark: NEEDS_ESCAPES });
  };
  return lines(VALUE, { onpaste });
}

/**
 * Converts all shown fields, or none. Hidden ones become empty, because they would return with other bytes.
 * @param {string} notation
 * @param {Inputs} inputs
 * @param {string[]} labels
 */
function switchTo(notation, inputs, labels) {
  if ((notation === 'plain') === isPlain(inputs)) return;
  /** @type {Inputs} */
  const converted = { notation, remark: '', [LINE_ENDS]: 'LF' };
  for (const label of labels) {
    const escaped = escapedInput(inputs, label);
    const text = notation === 'escaped' ? escaped : isEscaped(escaped) ? plainText(unescape(escaped)) : null;
    if (text == null || (label === VALUE ? text.includes('\r') && !hasOnlyCrlf(text) : text.includes('\n'))) {
      inputs.remark = isEscaped(escaped) ? NEEDS_ESCAPES : 'A backslash begins no escape.';
      return;
    }
    if (text.includes('\r')) converted[LINE_ENDS] = 'CRLF';
    converted[label] = text.replaceAll('\r\n', '\n');
  }
  for (const label of Object.keys(inputs)) if (BYTE_FIELDS.test(label)) inputs[label] = '';
  Object.assign(inputs, converted);
}
