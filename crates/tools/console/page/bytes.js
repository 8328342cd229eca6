// Converts between bytes and the escaped text of requests and replies. `src/text.rs` has the same rules.

/** Control characters, invisible ones, and those that reorder text. */
const HIDDEN = /[\p{Cc}\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/u;
/** A sequence that may be a character of UTF-8, or one byte that is not printable ASCII, or a backslash. */
const UNUSUAL = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -[\]-~]/g;
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** The number of arguments of one call. */
const CHUNK_BYTES = 8192;

/** @param {number} byte */
export const hexByte = (byte) => byte.toString(16).padStart(2, '0');
/** @param {string} text */
export const encode = (text) => new TextEncoder().encode(text);

/**
 * Returns null unless the bytes are valid UTF-8.
 * @param {Uint8Array} bytes
 */
export function utf8(bytes) {
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

/**
 * Returns null unless the bytes are visible characters, tabs and line ends.
 * @param {Uint8Array} bytes
 */
export function plainText(bytes) {
  const text = utf8(bytes);
  return text == null || HIDDEN.test(text.replace(/\r?\n|\t/g, '')) ? null : text;
}

/**
 * Writes the hidden characters of a JSON text as escapes, which keeps its meaning.
 * @param {string} json
 */
export function visibleJson(json) {
  return json.replace(
    new RegExp(`(?!\\n)${HIDDEN.source}`, 'gu'),
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/**
 * @param {Uint8Array} bytes
 * @param {boolean} keepsLines Whether line feeds and tabs stay.
 */
export function escape(bytes, keepsLines) {
  let codes = '';
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
    codes += String.fromCharCode(...bytes.subarray(at, at + CHUNK_BYTES));
  }
  return codes.replace(UNUSUAL, (found) => {
    if (found === '\\') return '\\\\';
    if (keepsLines && (found === '\n' || found === '\t')) return found;
    const sequence = Array.from(found, (code) => code.charCodeAt(0));
    const character = sequence.length > 1 && utf8(new Uint8Array(sequence));
    return character && !HIDDEN.test(character)
      ? character
      : sequence.map((byte) => `\\x${hexByte(byte)}`).join('');
  });
}

/**
 * Whether each backslash begins an escape.
 * @param {string} text
 */
export const isEscaped = (text) => !text.replace(/\\(\\|x[\da-fA-F]{2})/g, '').includes('\\');

/** @param {string} text A text for which `isEscaped` holds. */
export function unescape(text) {
  const [bytes, backslash] = [encode(text), 0x5c];
  let length = 0;
  for (let at = 0; at < bytes.length; at++) {
    if (bytes[at] !== backslash || bytes[++at] === backslash) bytes[length++] = bytes[at];
    else bytes[length++] = parseInt(String.fromCharCode(bytes[++at], bytes[++at]), 16);
  }
  return bytes.subarray(0, length);
}
