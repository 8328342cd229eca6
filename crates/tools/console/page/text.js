// Shows a string or one element in a format. The page guesses the format until the user chooses one.

import { Failure, call } from './api.js';
import { unescape } from './bytes.js';
import {
  COMPRESSIONS,
  FORMATS,
  WHOLE_BYTES_MAX,
  decompress,
  likelyCompression,
  likelyFormats,
  mayBeJson,
} from './decode.js';
import { h, redraw } from './dom.js';
import { count } from './format.js';
import { empty, failures, scroller, segments, select } from './parts.js';
import { copyButton, downloadButton, transferStatus } from './transfer.js';

/**
 * @typedef {object} Decoded
 * @property {string | null} format
 * @property {Compression} compression
 * @property {boolean} isWhole Whether the text comes from the whole value, and not from one page.
 * @property {string} text
 * @property {boolean} [isCut] Whether the text lacks the end of the value.
 * @property {string | null} error
 */

/** The page shows this number of characters of a decoded value. */
const SHOWN_LENGTH_MAX = 1 << 20;
/** Escaped and Hex are slow, so the page formats only this number of bytes until the user copies them. */
const SHOWN_BYTES_MAX = 1 << 18;
/** The page reads a value up to this length without being asked, if it begins like JSON. */
const GUESSED_BYTES_MAX = 1 << 20;

/** @param {TextPage} page */
export const isWhole = ({ range, total_bytes: total }) => range[0] === 0 && range[1] === total;

export class TextView {
  /** @type {string | null} */
  #format = null;
  /** @type {Compression | null} */
  #compression = null;
  /** @type {Decoded | null} */
  #decoded = null;
  #turn = 0;

  /**
   * @param {string} name
   * @param {object} request The parameters that name the text in the request `value`.
   */
  constructor(name, request) {
    this.name = name;
    this.request = request;
  }

  /** Whether the view shows more than one page, so that it needs no pager. */
  get showsWhole() {
    return this.#decoded?.isWhole ?? false;
  }

  /** @param {TextPage} page */
  async show(page) {
    const turn = ++this.#turn;
    const decoded = await this.#decode(page, false);
    if (turn === this.#turn) this.#decoded = decoded;
    redraw();
  }

  /**
   * @param {TextPage} page
   * @param {...Child} tools
   */
  render(page, ...tools) {
    if (!this.#decoded) return empty('Reading the value…');
    const { format, compression, text, isCut, error } = this.#decoded;
    /** @type {[string | null, string][]} */
    const formats = Object.keys(FORMATS).map((name) => [name, name]);
    return [
      h(
        'div.tools.strip',
        segments('Format', formats, format, (chosen) => {
          this.#format = chosen;
          this.show(page);
        }),
        select('Compression', COMPRESSIONS, compression, (chosen) => {
          this.#compression =
            this.#decoded && (this.#decoded.compression = /** @type {Compression} */ (chosen));
          this.show(page);
        }),
      ),
      h(
        'div.tools.strip',
        tools,
        copyButton('Copy', () => this.#wholeText(page)),
        downloadButton(this.name, () => this.#wholeBytes(page)),
        transferStatus(),
      ),
      h('div.inset', failures({ error })),
      !error &&
        scroller('Text', h('pre', { class: format === 'Hex' && 'hex' }, text.slice(0, SHOWN_LENGTH_MAX))),
      (isCut || text.length > SHOWN_LENGTH_MAX) &&
        h(
          'footer.muted.small',
          `These are the first ${count(Math.min(text.length, SHOWN_LENGTH_MAX))} characters. Copy takes all.`,
        ),
    ];
  }

  /** @param {TextPage} page */
  async #wholeBytes(page) {
    if (isWhole(page)) return unescape(page.text);
    const result = await call('value', { ...this.request, whole: true });
    if (result instanceof Failure) throw result;
    if (!result.page || 'rows' in result.page) throw new Error('The key has another type now. Refresh it.');
    return unescape(result.page.text);
  }

  /** @param {TextPage} page */
  async #wholeText(page) {
    const { text, error } =
      this.#decoded?.isWhole && !this.#decoded.isCut
        ? this.#decoded
        : await this.#decode(page, true, this.#decoded?.format);
    if (error) throw new Error(error);
    return text;
  }

  /**
   * @param {TextPage} page
   * @param {boolean} wantsWhole
   * @returns {Promise<Decoded>}
   */
  async #decode(page, wantsWhole, format = this.#format) {
    let bytes = unescape(page.text);
    const mayGuess = page.range[0] === 0 && page.total_bytes <= WHOLE_BYTES_MAX;
    const compression = this.#compression ?? (mayGuess ? likelyCompression(bytes) : 'none');
    const isStructured = format
      ? format === 'JSON' || format === 'MessagePack'
      : mayGuess && page.total_bytes <= GUESSED_BYTES_MAX && mayBeJson(bytes);
    const readsWhole = wantsWhole || isWhole(page) || compression !== 'none' || isStructured;
    /** @type {Decoded} */
    const decoded = { format, compression, isWhole: readsWhole, text: '', error: null };
    try {
      if (readsWhole) bytes = await this.#wholeBytes(page);
      const expanded = compression === 'none' ? bytes : await decompress(bytes, compression);
      if (!expanded && this.#compression)
        throw new Error('The value does not have this compression, or is damaged.');
      if (!expanded) decoded.compression = 'none';
      const all = expanded ?? bytes;
      const isTooLong = !format && !wantsWhole && all.length > GUESSED_BYTES_MAX;
      for (const name of format ? [format] : isTooLong ? ['Text', 'Hex'] : likelyFormats(all, readsWhole)) {
        const isCut = !wantsWhole && (name === 'Escaped' || name === 'Hex');
        const part = isCut ? all.subarray(0, SHOWN_BYTES_MAX) : all;
        const text = FORMATS[name](part, readsWhole ? 0 : page.range[0]);
        if (text != null) return { ...decoded, format: name, text, isCut: part.length < all.length };
      }
      throw new Error(`The value does not have the format ${format}. Escaped and Hex show all bytes.`);
    } catch (error) {
      return { ...decoded, error: /** @type {Error} */ (error).message };
    }
  }
}
