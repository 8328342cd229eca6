// The compressions and the formats in which the page shows bytes.

import { escape, hexByte, plainText, utf8, visibleJson } from './bytes.js';
import { msgpackText } from './msgpack.js';

/** The longest value that the console gives at once, and the longest result of a decompression. */
export const WHOLE_BYTES_MAX = 8 << 20;
/** Deflate expands a byte to at most 1,032. The browser expands each chunk whole, so the chunks are small. */
const CHUNK_BYTES = 1024;
/** Deeper levels of JSON get no further indentation. */
const DEPTH_MAX = 20;
/** A longer JSON text gets no indentation, which could multiply its length. */
const INDENTED_LENGTH_MAX = 2 << 20;
const HEX_LINE_BYTES = 16;

/** @type {[Compression, string][]} */
export const COMPRESSIONS = [
  ['none', 'Not compressed'],
  ['gzip', 'gzip'],
  ['deflate', 'zlib'],
  ['deflate-raw', 'raw deflate'],
];

/**
 * Each function returns null if the bytes do not have its format. `first` is the offset of the bytes in their value.
 * @type {Record<string, (bytes: Uint8Array, first: number) => string | null>}
 */
export const FORMATS = {
  Text: plainText,
  Escaped: (bytes) => escape(bytes, true),
  Hex: hexLines,
  JSON: (bytes) =>
    orNull(() => {
      const text = utf8(bytes) ?? '';
      JSON.parse(text);
      return indented(text);
    }),
  MessagePack: (bytes) => orNull(() => indented(msgpackText(bytes))),
};

/** @param {Uint8Array} bytes */
export const mayBeJson = (bytes) =>
  /^\s*[[{]/.test(String.fromCharCode(...bytes.subarray(0, HEX_LINE_BYTES)));

/**
 * The formats to try if the user has chosen none. A digit is also valid JSON and MessagePack, so these need a map or an array.
 * @param {Uint8Array} bytes
 * @param {boolean} isWhole
 */
export function likelyFormats(bytes, isWhole) {
  const isContainer = (bytes[0] & 0xe0) === 0x80 || (bytes[0] & 0xfc) === 0xdc;
  return [
    ...(isWhole && mayBeJson(bytes) ? ['JSON'] : []),
    'Text',
    ...(isWhole && isContainer ? ['MessagePack'] : []),
    'Escaped',
  ];
}

/**
 * @param {Uint8Array} bytes
 * @returns {Compression}
 */
export function likelyCompression([first, second]) {
  if (first === 0x1f && second === 0x8b) return 'gzip';
  return first === 0x78 && [0x01, 0x5e, 0x9c, 0xda].includes(second) ? 'deflate' : 'none';
}

/**
 * Returns null if the bytes do not have this compression. Throws if the result is too long.
 * @param {Bytes} bytes
 * @param {CompressionFormat} compression
 */
export async function decompress(bytes, compression) {
  let [at, length] = [0, 0];
  const source = new ReadableStream({
    pull: (queue) =>
      at < bytes.length ? queue.enqueue(bytes.subarray(at, (at += CHUNK_BYTES))) : queue.close(),
  });
  const limit = new TransformStream({
    transform: (chunk, queue) =>
      (length += chunk.length) > WHOLE_BYTES_MAX ? queue.error() : queue.enqueue(chunk),
  });
  try {
    const stream = source.pipeThrough(new DecompressionStream(compression)).pipeThrough(limit);
    return new Uint8Array(await new Response(stream).arrayBuffer());
  } catch {
    if (length <= WHOLE_BYTES_MAX) return null;
    throw new Error(`The value expands to more than ${WHOLE_BYTES_MAX >> 20} MiB. Download it instead.`);
  }
}

/** @param {() => string} convert */
function orNull(convert) {
  try {
    return convert();
  } catch {
    return null;
  }
}

/**
 * @param {Uint8Array} bytes
 * @param {number} first
 */
function hexLines(bytes, first) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += HEX_LINE_BYTES) {
    const line = bytes.subarray(at, at + HEX_LINE_BYTES);
    const digits = Array.from(line, hexByte)
      .join(' ')
      .padEnd(3 * HEX_LINE_BYTES);
    const letters = String.fromCharCode(...line).replace(/[^ -~]/g, '.');
    lines.push(`${(first + at).toString(16).padStart(6, '0')}  ${digits} ${letters}`);
  }
  return lines.join('\n');
}

/**
 * Indents JSON. Its tokens stay as they are, so large numbers keep their digits.
 * @param {string} text
 */
function indented(text) {
  let depth = 0;
  /** @param {number} step */
  const line = (step) =>
    text.length > INDENTED_LENGTH_MAX ? '' : `\n${'  '.repeat(Math.min((depth += step), DEPTH_MAX))}`;
  const spaced = text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === '{' || token === '[') return token + line(1);
    if (token === '}' || token === ']') return line(-1) + token;
    if (token === ',') return token + line(0);
    if (token === ':') return ': ';
    return token.startsWith('"') ? token : token.replace(/\s/g, '');
  });
  return visibleJson(spaced);
}
