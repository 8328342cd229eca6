// Reads MessagePack, as `spec.md` of the project msgpack describes it.

import { hexByte, utf8 } from './bytes.js';

const DEPTH_MAX = 100;
/** The type of the extension for times. */
const TIMESTAMP = -1;

/**
 * Writes one value as JSON. Integers keep all digits. Binary data and extensions become strings such as `<binary 00ff>`.
 * Keys that are not strings, and numbers that are not finite, appear as they are. Throws unless the bytes are one whole value.
 * @param {Uint8Array} bytes
 */
export function msgpackText(bytes) {
  const reader = new Reader(bytes);
  const text = reader.value(0);
  if (reader.at < bytes.length) throw new Error('Bytes follow the value.');
  return text;
}

class Reader {
  at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  }

  /**
   * @param {number} depth
   * @returns {string}
   */
  value(depth) {
    if (depth > DEPTH_MAX) throw new Error('The value is too deep.');
    const mark = Number(this.#unsigned(1));
    /** @param {number} first The mark of the form whose length has `width` bytes. Each further mark doubles that. */
    const length = (first, width = 1) => Number(this.#unsigned(width << (mark - first)));
    if (mark < 0x80 || mark >= 0xe0) return String((mark << 24) >> 24);
    if (mark < 0x90) return this.#children(mark - 0x80, true, depth);
    if (mark < 0xa0) return this.#children(mark - 0x90, false, depth);
    if (mark < 0xc0) return this.#string(mark - 0xa0);
    if (mark === 0xc1) throw new Error('The mark c1 is not in use.');
    if (mark < 0xc4) return mark === 0xc0 ? 'null' : String(mark === 0xc3);
    if (mark < 0xc7) return opaque('binary', this.#take(length(0xc4)));
    if (mark < 0xca) return this.#extension(length(0xc7));
    if (mark === 0xca) return String(this.view.getFloat32(this.#skip(4)));
    if (mark === 0xcb) return String(this.view.getFloat64(this.#skip(8)));
    if (mark < 0xd0) return String(this.#unsigned(1 << (mark - 0xcc)));
    if (mark < 0xd4) return String(BigInt.asIntN(8 << (mark - 0xd0), this.#unsigned(1 << (mark - 0xd0))));
    if (mark < 0xd9) return this.#extension(1 << (mark - 0xd4));
    if (mark < 0xdc) return this.#string(length(0xd9));
    return mark < 0xde
      ? this.#children(length(0xdc, 2), false, depth)
      : this.#children(length(0xde, 2), true, depth);
  }

  /** @param {number} length */
  #skip(length) {
    if (length > this.bytes.length - this.at) throw new Error('The value is incomplete.');
    return (this.at += length) - length;
  }

  /** @param {number} length */
  #take(length) {
    return this.bytes.subarray(this.#skip(length), this.at);
  }

  /** @param {number} width */
  #unsigned(width) {
    let number = 0n;
    for (let at = this.#skip(width); at < this.at; at++) number = (number << 8n) | BigInt(this.bytes[at]);
    return number;
  }

  /** @param {number} length */
  #string(length) {
    const bytes = this.#take(length);
    const text = utf8(bytes);
    return text == null ? opaque('binary', bytes) : JSON.stringify(text);
  }

  /** @param {number} length */
  #extension(length) {
    const type = this.view.getInt8(this.#skip(1));
    if (type !== TIMESTAMP || ![4, 8, 12].includes(length))
      return opaque(`extension ${type}`, this.#take(length));
    const [number, secondBits] = [this.#unsigned(length), length === 12 ? 64 : 34];
    const seconds = length === 12 ? BigInt.asIntN(secondBits, number) : BigInt.asUintN(secondBits, number);
    const date = new Date(Number(seconds) * 1000).toJSON()?.slice(0, -5) ?? seconds;
    return `"<time ${date}.${String(number >> BigInt(secondBits)).padStart(9, '0')}Z>"`;
  }

  /**
   * Each child takes a byte, so a false count ends at the end of the bytes.
   * @param {number} count
   * @param {boolean} isMap
   * @param {number} depth
   */
  #children(count, isMap, depth) {
    const parts = [];
    while (parts.length < count)
      parts.push((isMap ? `${this.value(depth + 1)}:` : '') + this.value(depth + 1));
    return isMap ? `{${parts.join()}}` : `[${parts.join()}]`;
  }
}

/**
 * @param {string} kind
 * @param {Uint8Array} bytes
 */
const opaque = (kind, bytes) => `"<${kind} ${Array.from(bytes, hexByte).join('')}>"`;
