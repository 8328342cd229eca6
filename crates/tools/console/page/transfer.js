// The buttons that take a value out of the page.

import { h, redraw } from './dom.js';
import { button } from './parts.js';

/** The time for which the result of a button stays, and for which the browser can read a download. */
const KEPT_MS = 8000;
const FILE_NAME_LENGTH_MAX = 100;

/** @type {{ text: string, isError: boolean } | null} */
let outcome = null;

/** @param {() => Promise<string>} work Returns the text that reports its success. */
async function report(work) {
  const own = await work().then(
    (text) => ({ text, isError: false }),
    (error) => ({ text: error.message, isError: true }),
  );
  outcome = own;
  redraw();
  setTimeout(() => {
    if (outcome === own) forgetTransfer();
    redraw();
  }, KEPT_MS);
}

export function forgetTransfer() {
  outcome = null;
}

export const transferStatus = () =>
  h('span.small', { role: 'status', class: outcome?.isError ? 'error' : 'muted' }, outcome?.text);

/**
 * @param {string} label
 * @param {() => string | Promise<string>} read
 */
export function copyButton(label, read) {
  return button(label, () =>
    report(async () => {
      await navigator.clipboard.writeText(await read());
      return 'Copied.';
    }),
  );
}

/**
 * @param {string} name
 * @param {() => Promise<Bytes>} read
 */
export function downloadButton(name, read) {
  return button('Download', () =>
    report(async () => {
      // With this type, the browser never shows the bytes as a page of the console.
      const href = URL.createObjectURL(new Blob([await read()], { type: 'application/octet-stream' }));
      const download = `${name.replace(/[^\p{L}\p{N}-]+/gu, '_').slice(0, FILE_NAME_LENGTH_MAX)}.bin`;
      Object.assign(document.createElement('a'), { href, download }).click();
      setTimeout(() => URL.revokeObjectURL(href), KEPT_MS);
      return `Saved as ${download}.`;
    }),
  );
}
