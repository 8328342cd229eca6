//! A few hashes that similar values have in common.
//!
//! A *piece* is any run of 16 bytes. The features of a value are the pieces with the lowest hashes. So the
//! share of common features estimates the share of common bytes (Broder, "On the resemblance and containment
//! of documents", 1997).

pub(crate) const PIECE_BYTES: usize = 16;
/// A value has about this many features, or fewer if it repeats its own pieces.
const FEATURES_USUAL: u64 = 36;
const FEATURES_MAX: usize = 64;

#[derive(Clone, Copy)]
pub(crate) struct Features {
    /// The low bits of the hashes. Only these are evenly distributed.
    hashes: [u32; FEATURES_MAX],
    length: usize,
}

impl Features {
    pub fn of(bytes: &[u8]) -> Self {
        let mut features = Self { hashes: [0; FEATURES_MAX], length: 0 };
        let bound = (u64::MAX / bytes.len().max(1) as u64).saturating_mul(FEATURES_USUAL);
        for hash in bytes.array_windows().map(hash_of).filter(|hash| *hash < bound) {
            if features.length < FEATURES_MAX && !features.hashes[..features.length].contains(&(hash as u32))
            {
                features.hashes[features.length] = hash as u32;
                features.length += 1;
            }
        }
        features
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = u32> {
        self.hashes[..self.length].iter().copied()
    }
}

#[inline]
pub(crate) fn hash_of(piece: &[u8; PIECE_BYTES]) -> u64 {
    let number = u128::from_le_bytes(*piece);
    let low = number as u64 ^ 0x9e37_79b9_7f4a_7c15;
    let high = (number >> 64) as u64 ^ 0xf39c_c060_5ced_c835;
    let product = u128::from(low) * u128::from(high);
    product as u64 ^ (product >> 64) as u64
}
