//! The server or group of each key.
//!
//! ```text
//! key ──▶ hash_part: the text in the hash tag, or the whole key
//!             ├──▶ KeyHash ──▶ Ring: one of the live servers (twemproxy)
//!             └──▶ GroupHash ──▶ remainder: one of the groups (predixy)
//! ```
//!
//! Keys that twemproxy or predixy has stored must be found again. So all results are equal to those of these
//! programs, also where they differ from the usual definition of a hash. `vectors.json` has recorded results.

mod group_hash;
mod key_hash;
mod ring;

pub use group_hash::GroupHash;
pub use key_hash::KeyHash;
pub use ring::{Distribution, Ring, Server};

/// The pair of characters around the part of a key that is hashed, such as `{}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashTag {
    pub open: u8,
    pub close: u8,
}

/// The part of a key that is hashed: the text between the first opening character and the next closing one,
/// or the whole key if that text is missing or empty.
#[inline]
pub fn hash_part(key: &[u8], hash_tag: Option<HashTag>) -> &[u8] {
    let find = || {
        let HashTag { open, close } = hash_tag?;
        let after = &key[memchr::memchr(open, key)? + 1..];
        Some(&after[..memchr::memchr(close, after)?])
    };
    find().filter(|text| !text.is_empty()).unwrap_or(key)
}

#[cfg(test)]
mod tests;
