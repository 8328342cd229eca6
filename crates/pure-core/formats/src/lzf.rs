//! LZF, the compression of strings in RDB files.
//!
//! A compressed text is a sequence of pieces:
//!
//! ```text
//! 000lllll  bytes…                 l + 1 literal bytes
//! lllooooo  oooooooo               l + 2 bytes (l = 1…6), copied from o + 1 bytes before
//! 111ooooo  llllllll  oooooooo     l + 9 bytes, copied from o + 1 bytes before
//! ```
//!
//! The format is that of LibLZF 3 (Marc Lehmann), as Redis uses it.

use crate::Malformed;
use crate::prospects::Prospects;

/// The maximum number of literal bytes in a piece.
const LITERAL_MAX: usize = 32;
/// The maximum distance of a back reference.
const DISTANCE_MAX: usize = 1 << 13;
/// The maximum length of a back reference.
const MATCH_MAX: usize = 264;
/// The minimum length of a back reference.
const MATCH_MIN: usize = 3;
/// The compressed size of the longest back reference.
const MATCH_PIECE_BYTES: usize = 3;
/// The size of the position table, as a number of hash bits.
/// The table grows with the longest text, within these limits.
const HASH_BITS_MIN: u32 = 10;
const HASH_BITS_MAX: u32 = 13;
/// The number of positions that a step of the search tries.
const STEP_POSITIONS: usize = 4;
/// After this many positions without a match, a step of the search skips one position for every
/// `SKIPPED_SHARE` further ones, but at most `SKIPPED_MAX`. So short texts have the same compressed form as
/// in Redis, mostly.
const SKIPPED_AFTER: usize = 256;
const SKIPPED_SHARE: usize = 32;
const SKIPPED_MAX: usize = 27;
/// Short pieces are copied with this fixed length, and the surplus is removed.
/// This needs neither a call nor a branch.
const COPY_BYTES: usize = 16;
/// A piece of up to this length is copied word by word, without a call. It may overlap its source.
const WORDS_MAX_BYTES: usize = 96;
const WORD_BYTES: usize = 8;
/// The output of a longer text grows step by step, because it may stay far shorter than the text.
const RESERVED_MAX_BYTES: usize = 128 * 1024;
/// The compressor collects about this many bytes before it appends them to its output.
const COLLECTED_BYTES: usize = 256;

/// Compresses texts. The compressor keeps its position table, so use one compressor for many texts.
#[derive(Debug, Default)]
pub struct Compressor {
    /// The lower bits of the last position of three bytes with this hash.
    /// Those of earlier texts are only wrong guesses.
    places: Vec<u16>,
    /// A buffer for compressed text. It is kept for the next text.
    pub(crate) scratch: Vec<u8>,
    pub(crate) prospects: Prospects,
}

impl Compressor {
    /// Creates a compressor. Its table is allocated with the first text.
    pub const fn new() -> Self {
        Self { places: Vec::new(), scratch: Vec::new(), prospects: Prospects::new() }
    }

    /// Appends the compressed form of `input` to `output` if it takes at most `max_bytes`.
    /// Otherwise `output` stays unchanged and the result is false.
    pub fn compress(&mut self, input: &[u8], max_bytes: usize, output: &mut Vec<u8>) -> bool {
        let bits = (usize::BITS - input.len().leading_zeros() + 1).clamp(HASH_BITS_MIN, HASH_BITS_MAX);
        if self.places.len() < 1 << bits {
            self.places = vec![0; 1 << bits];
        }
        let start = output.len();
        output.reserve(max_bytes.min(RESERVED_MAX_BYTES) + LITERAL_MAX);
        let rest = write_pieces(input, &mut self.places[..1 << bits], start + max_bytes, output);
        let fits = output.len() + rest.len() + rest.len().div_ceil(LITERAL_MAX) <= start + max_bytes;
        if fits {
            write_literals(rest, output);
        } else {
            output.truncate(start);
        }
        fits
    }
}

/// Writes all pieces up to the last back reference, or until `output` is longer than `limit`.
/// Returns the rest of the input.
fn write_pieces<'a>(input: &'a [u8], places: &mut [u16], limit: usize, output: &mut Vec<u8>) -> &'a [u8] {
    let mut pieces = [0; COLLECTED_BYTES + 2 * COPY_BYTES];
    let mut filled = 0;
    let mut done = 0;
    replace_place(places, word_at(input, 0), 0);
    let mut next = next_match(input, 1, places);
    while let Some(found) = next {
        let Match { at, offset, word, difference } = found;
        let count = at - done;
        if count > 0 || filled >= COLLECTED_BYTES {
            match input[done..].first_chunk::<COPY_BYTES>() {
                Some(literals) if count <= COPY_BYTES && filled < COLLECTED_BYTES => {
                    pieces[filled] = count as u8 - 1;
                    pieces[filled + 1..][..COPY_BYTES].copy_from_slice(literals);
                    filled += count + 1;
                }
                _ => {
                    output.extend_from_slice(&pieces[..std::mem::take(&mut filled)]);
                    if output.len() > limit {
                        break;
                    }
                    write_literals(&input[done..at], output);
                }
            }
        }
        // With this branch, the processor need not wait for the length of the shortest matches.
        if difference as u32 != 0 {
            filled += write_reference(offset, MATCH_MIN, &mut pieces[filled..]);
            done = at + MATCH_MIN;
            store_end(places, word >> 8, done);
        } else {
            let length = found.length(input);
            filled += write_reference(offset, length, &mut pieces[filled..]);
            done = at + length;
            store_end(places, word_at(input, done - 2), done);
        }
        next = next_match(input, done, places);
    }
    output.extend_from_slice(&pieces[..filled]);
    &input[done..]
}

/// At least [`MATCH_MIN`] bytes that the text also has earlier.
#[derive(Clone, Copy)]
struct Match {
    at: usize,
    /// The distance to the earlier bytes, less one.
    offset: usize,
    /// The word at `at`.
    word: u64,
    /// The bits in which the earlier word differs.
    difference: u64,
}

impl Match {
    #[inline(always)]
    fn length(self, input: &[u8]) -> usize {
        let Self { at, offset, mut difference, .. } = self;
        let longest = MATCH_MAX.min(input.len() - at);
        let mut length = 0;
        while length + WORD_BYTES < longest {
            if difference != 0 {
                return length + difference.trailing_zeros() as usize / 8;
            }
            length += WORD_BYTES;
            difference = word_at(input, at + length) ^ word_at(input, at + length - offset - 1);
        }
        (length + difference.trailing_zeros() as usize / 8).min(longest)
    }
}

/// The first match from `at` on, which is not 0.
/// Far from the last match, the search skips positions, so that an incompressible text costs little.
#[inline(always)]
fn next_match(input: &[u8], mut at: usize, places: &mut [u16]) -> Option<Match> {
    let first = at;
    loop {
        for _ in 0..STEP_POSITIONS {
            if at + MATCH_MIN > input.len() {
                return None;
            }
            let word = word_at(input, at);
            let before = replace_place(places, word, at);
            let offset = ((at - 1).wrapping_sub(before) % DISTANCE_MAX).min(at - 1);
            let difference = word ^ word_at(input, at - 1 - offset);
            if difference & 0xff_ffff == 0 {
                return Some(Match { at, offset, word, difference });
            }
            at += 1;
        }
        at += ((at - first).saturating_sub(SKIPPED_AFTER) / SKIPPED_SHARE).min(SKIPPED_MAX);
    }
}

/// Stores the position of the first three bytes of a word, and returns the position that was stored before.
/// The length of `places` is a power of two.
#[inline(always)]
fn replace_place(places: &mut [u16], word: u64, at: usize) -> usize {
    // Only the highest bits of the product depend on all three bytes.
    let bytes = (word as u32).swap_bytes() >> 8;
    let hash = bytes.wrapping_mul(0x9e37_79b1) >> (u32::BITS - places.len().ilog2());
    std::mem::replace(&mut places[hash as usize & (places.len() - 1)], at as u16).into()
}

/// Stores the two positions before the end of a match. `word` begins at the first of them.
#[inline(always)]
fn store_end(places: &mut [u16], word: u64, end: usize) {
    replace_place(places, word, end - 2);
    replace_place(places, word >> 8, end - 1);
}

/// The bytes from `at` on as a little-endian number. Bytes after the end are zero.
#[inline(always)]
fn word_at(input: &[u8], at: usize) -> u64 {
    match input.get(at..at + WORD_BYTES).and_then(<[u8]>::first_chunk) {
        Some(word) => u64::from_le_bytes(*word),
        None => partial_word_at(input, at),
    }
}

#[cold]
fn partial_word_at(input: &[u8], at: usize) -> u64 {
    match input.last_chunk() {
        Some(word) => u64::from_le_bytes(*word).unbounded_shr(8 * (at + WORD_BYTES - input.len()) as u32),
        None => input[at..].iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// Returns the size of the piece.
#[inline(always)]
fn write_reference(offset: usize, length: usize, room: &mut [u8]) -> usize {
    let [high, low] = (offset as u16).to_be_bytes();
    let (piece, size) = match length - 2 {
        short @ ..7 => ([(short as u8) << 5 | high, low, 0], 2),
        long => ([7 << 5 | high, (long - 7) as u8, low], MATCH_PIECE_BYTES),
    };
    room[..MATCH_PIECE_BYTES].copy_from_slice(&piece);
    size
}

fn write_literals(bytes: &[u8], output: &mut Vec<u8>) {
    for piece in bytes.chunks(LITERAL_MAX) {
        output.push(piece.len() as u8 - 1);
        output.extend_from_slice(piece);
    }
}

/// Whether `compressed_bytes` can hold a text of `length` bytes.
/// Callers check this before they reserve memory.
pub fn is_plausible(compressed_bytes: usize, length: usize) -> bool {
    length <= compressed_bytes.saturating_mul(MATCH_MAX).div_ceil(MATCH_PIECE_BYTES)
}

/// Decompresses `input` and appends the text to `output`. The text must have `length` bytes.
///
/// # Errors
/// The input is malformed or gives another length. `output` is then unchanged.
pub fn decompress(input: &[u8], length: usize, output: &mut Vec<u8>) -> Result<(), Malformed> {
    if !is_plausible(input.len(), length) {
        return Err(Malformed);
    }
    let start = output.len();
    if output.is_empty() && output.capacity() < length + MATCH_MAX {
        // Large blocks of zeros take no pages before they are written, so a wrong length costs nothing.
        *output = vec![0; length + MATCH_MAX];
    }
    output.resize(start + length + MATCH_MAX, 0);
    let is_whole = read_pieces(input, length, &mut output[start..]) == Some(length);
    output.truncate(if is_whole { start + length } else { start });
    if is_whole { Ok(()) } else { Err(Malformed) }
}

/// Returns the length of the text, unless it is above `limit`.
/// `text` has room for one more piece after the limit.
fn read_pieces(mut input: &[u8], limit: usize, text: &mut [u8]) -> Option<usize> {
    let mut at = 0;
    while let [control, rest @ ..] = input {
        let control = usize::from(*control);
        if control < LITERAL_MAX {
            match rest.first_chunk::<LITERAL_MAX>() {
                Some(literals) => text[at..][..LITERAL_MAX].copy_from_slice(literals),
                None => text[at..][..rest.len()].copy_from_slice(rest),
            }
            input = rest.get(control + 1..)?;
            at += control + 1;
        } else {
            let (count, low);
            (count, low, input) = match (control >> 5, rest) {
                (7, [more, low, rest @ ..]) => (9 + usize::from(*more), *low, rest),
                (short @ ..7, [low, rest @ ..]) => (2 + short, *low, rest),
                _ => return None,
            };
            let from = at.checked_sub(((control & 0x1f) << 8 | usize::from(low)) + 1)?;
            if count <= COPY_BYTES && from + count <= at {
                text.copy_within(from..from + COPY_BYTES, at);
            } else if count <= WORDS_MAX_BYTES && from + WORD_BYTES <= at {
                for offset in (0..count).step_by(WORD_BYTES) {
                    text.copy_within(from + offset..from + offset + WORD_BYTES, at + offset);
                }
            } else {
                repeat(&mut text[from..at + count], at - from);
            }
            at += count;
        }
        if at > limit {
            return None;
        }
    }
    Some(at)
}

/// Fills `text` with copies of its first `filled` bytes.
fn repeat(text: &mut [u8], mut filled: usize) {
    if text.len() - filled <= COPY_BYTES {
        return (filled..text.len()).for_each(|at| text[at] = text[at - filled]);
    }
    while filled < text.len() {
        let count = filled.min(text.len() - filled);
        text.copy_within(..count, filled);
        filled += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn round_trip(compressor: &mut Compressor, text: &[u8]) -> Option<usize> {
        let mut compressed = vec![1, 2];
        if !compressor.compress(text, text.len(), &mut compressed) {
            assert_eq!(compressed, [1, 2]);
            return None;
        }
        assert!(compressed.len() <= text.len() + 2);
        let mut back = vec![7];
        assert_eq!(decompress(&compressed[2..], text.len(), &mut back), Ok(()));
        assert!(back[1..] == *text);
        Some(compressed.len() - 2)
    }

    #[test]
    fn texts_come_back() {
        let mut compressor = Compressor::new();
        assert_eq!(round_trip(&mut compressor, &[b'x'; 1000]), Some(14));
        assert_eq!(round_trip(&mut compressor, b"abcdefghijklmnopqrstuvw"), None);
        let words = "the same words come again and again ".repeat(300);
        assert!(round_trip(&mut compressor, words.as_bytes()).unwrap() < words.len() / 20);
        let far: Vec<u8> =
            (0..9000u32).map(|number| (number.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        round_trip(&mut compressor, &[far.clone(), far].concat());
        // Positions beyond 16 bits repeat those before.
        let numbers: String = (0..40_000).map(|number| format!("{number} ")).collect();
        assert!(round_trip(&mut compressor, numbers.as_bytes()).is_some());
    }

    #[test]
    fn malformed_texts_are_refused() {
        for (input, length) in [
            (&b"\x05ab"[..], 6),
            (b"\x20\x00", 3),
            (b"\x00a\x20\x05", 4),
            (b"\x00a\x20", 4),
            (b"\xe0", 4),
            (b"\x00a", 2),
            (b"\x01ab", 1),
            (b"", 1),
            (b"\x00a", usize::MAX),
        ] {
            assert_eq!(decompress(input, length, &mut Vec::new()), Err(Malformed), "{input:?}");
        }
    }

    /// The plain way to decompress, byte by byte.
    fn expand(mut input: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        while !input.is_empty() {
            let mut next = || usize::from(*input.split_off_first().unwrap());
            let control = next();
            if control < LITERAL_MAX {
                (0..=control).for_each(|_| text.push(next() as u8));
                continue;
            }
            let length = 2 + (control >> 5) + if control >> 5 == 7 { next() } else { 0 };
            let distance = ((control & 0x1f) << 8 | next()) + 1;
            (0..length).for_each(|_| text.push(text[text.len() - distance]));
        }
        text
    }

    proptest! {
        /// Zeros matter, because the compressor also reads zeros after the end of a text.
        #[test]
        fn a_plain_reader_gets_the_text(
            runs in prop::collection::vec((0u8..3, 0usize..9), 0..200),
            long in 0usize..600,
        ) {
            let run = |&(byte, length)| vec![byte; if length == 8 { long } else { length }];
            let text: Vec<u8> = runs.iter().flat_map(run).collect();
            let mut compressor = Compressor::new();
            for end in (0..text.len().min(20)).chain([text.len()]) {
                let mut compressed = Vec::new();
                prop_assert!(compressor.compress(&text[..end], 2 * end, &mut compressed));
                prop_assert_eq!(expand(&compressed), &text[..end]);
            }
        }

        #[test]
        fn any_text_comes_back(texts in prop::collection::vec(prop::collection::vec(0u8..4, 0..600), 1..5)) {
            let mut compressor = Compressor::new();
            for text in &texts {
                round_trip(&mut compressor, text);
            }
        }

        #[test]
        fn any_input_is_read_safely(input in prop::collection::vec(any::<u8>(), 0..200), length in 0usize..5000) {
            let _ = decompress(&input, length, &mut Vec::new());
        }
    }
}
