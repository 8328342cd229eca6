//! Estimates whether a new dictionary could help a value, from the pieces that it shares with recent ones.
//!
//! A large frame alone does not show that. Random tokens have large frames with any dictionary, and must
//! neither cause trainings nor delay them.

const PIECE_BYTES: usize = 6;
/// Only the beginning of a value is read.
const READ_BYTES: usize = 512;
const PLACES: usize = 1 << 13;
/// A value with a smaller share of known pieces is noise.
const KNOWN_MIN: f32 = 0.1;
/// The part of the unknown bytes that a frame keeps, and the part of all bytes that it needs in addition.
const UNKNOWN_SHARE: f32 = 0.7;
const OVERHEAD_SHARE: f32 = 0.1;

/// The hashes of recent pieces. It has no memory before its first use.
#[derive(Default)]
pub(crate) struct Likeness(Vec<u16>);

impl Likeness {
    /// Remembers the value. `share` is the part of its bytes that its present frame keeps.
    pub fn promises_gain(&mut self, value: &[u8], share: f32) -> bool {
        self.0.resize(PLACES, 0);
        let hashes = || {
            value[..value.len().min(READ_BYTES)].windows(PIECE_BYTES).map(|piece| {
                let number = piece.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
                let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
                ((hash >> 48) as usize % PLACES, (hash >> 32) as u16)
            })
        };
        let known =
            hashes().filter(|(place, tag)| self.0[*place] == *tag).count() as f32 / hashes().len() as f32;
        hashes().for_each(|(place, tag)| self.0[place] = tag);
        known >= KNOWN_MIN && share > (1.0 - known) * UNKNOWN_SHARE + OVERHEAD_SHARE
    }

    pub fn size_bytes(&self) -> usize {
        self.0.capacity() * size_of::<u16>()
    }
}

impl std::fmt::Debug for Likeness {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Likeness")
    }
}
