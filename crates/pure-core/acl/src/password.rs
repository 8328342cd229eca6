//! Hashes of passwords.

use crate::RuleError;
use sha2::{Digest, Sha256};

/// The SHA-256 hash of a password. Users keep only this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordHash([u8; 32]);

impl PasswordHash {
    pub fn of(password: &[u8]) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Reads a hash from 64 hexadecimal digits in lower case.
    ///
    /// # Errors
    /// [`RuleError::InvalidHash`] for every other text.
    pub fn parse(digits: &[u8]) -> Result<Self, RuleError> {
        let value_of = |digit: u8| match digit {
            b'0'..=b'9' => Ok(digit - b'0'),
            b'a'..=b'f' => Ok(digit - b'a' + 10),
            _ => Err(RuleError::InvalidHash),
        };
        if digits.len() != 64 {
            return Err(RuleError::InvalidHash);
        }
        let mut hash = [0; 32];
        for (byte, &[high, low]) in hash.iter_mut().zip(digits.as_chunks().0) {
            *byte = value_of(high)? << 4 | value_of(low)?;
        }
        Ok(Self(hash))
    }

    /// Compares in constant time. The duration does not show the position of the first difference.
    pub fn matches(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).fold(0, |difference, (left, right)| difference | (left ^ right)) == 0
    }

    /// The 64 hexadecimal digits.
    pub fn digits(&self) -> String {
        let nibbles = self.0.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        nibbles.filter_map(|nibble| char::from_digit(u32::from(nibble), 16)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_read_and_written() {
        // The first example of FIPS 180-2.
        let digits = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        let hash = PasswordHash::of(b"abc");
        assert_eq!(hash.digits(), digits);
        assert!(PasswordHash::parse(digits.as_bytes()).is_ok_and(|parsed| parsed.matches(&hash)));
        assert!(!PasswordHash::of(b"abd").matches(&hash));
        for invalid in [&digits[1..], &digits.to_uppercase(), &digits.replace('a', "g"), ""] {
            assert_eq!(PasswordHash::parse(invalid.as_bytes()), Err(RuleError::InvalidHash), "{invalid}");
        }
    }
}
