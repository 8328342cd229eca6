// Shows a page of a text, indented if it is JSON.

import { h } from './dom.js';
import { scroller, segments } from './parts.js';

/** Deeper levels of JSON get no further indentation. */
const DEPTH_MAX = 20;

let isIndented = true;

/** @param {TextPage} page */
export const isWhole = ({ range, total_bytes: total }) => range[0] === 0 && range[1] === total;

/**
 * @param {TextPage} page
 * @param {...Child} tools
 */
export function textView(page, ...tools) {
  const json = isWhole(page) && indented(page.text);
  /** @type {[boolean, string][]} */
  const formats = [
    [true, 'JSON'],
    [false, 'Raw'],
  ];
  return [
    h(
      'div.tools.strip',
      json &&
        segments('Format', formats, isIndented, (chosen) => {
          isIndented = chosen;
        }),
      tools,
    ),
    scroller('Text', h('pre', (isIndented && json) || page.text)),
  ];
}

/**
 * Indents a JSON object or array. Its tokens stay as they are, so large numbers keep their digits.
 * @param {string} escaped
 */
function indented(escaped) {
  const text = escaped.replaceAll('\\\\', '\\');
  try {
    if (!(JSON.parse(text) instanceof Object)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  /** @param {number} step */
  const line = (step) => `\n${'  '.repeat(Math.min((depth += step), DEPTH_MAX))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    return token === ':' ? ': ' : token.trim();
  });
}
