//! The digest into which keys and values mix their bytes.
//!
//! Two operations build a digest. [`Digest::xor`] combines it with the SHA-1 of some bytes, so the order does
//! not matter. [`Digest::mix`] also hashes the result, so the order matters.

use sha1_smol::Sha1;
use std::fmt;

/// A digest of 160 bits. It prints as 40 hexadecimal digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(pub [u8; 20]);

impl Digest {
    /// Adds bytes to the digest. The order of calls does not matter.
    pub fn xor(&mut self, bytes: &[u8]) {
        let hash = Sha1::from(bytes).digest().bytes();
        self.0.iter_mut().zip(hash).for_each(|(byte, other)| *byte ^= other);
    }

    /// Adds bytes to the digest. The order of calls matters.
    pub fn mix(&mut self, bytes: &[u8]) {
        self.xor(bytes);
        self.0 = Sha1::from(self.0).digest().bytes();
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}
