//! The hash functions of predixy.

/// A value of the option `Hash`. The group of a key is the remainder of the hash and the number of groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupHash {
    /// The CRC16 of clusters.
    Crc16,
    /// The number at the beginning of the key.
    Atol,
}

impl GroupHash {
    pub fn hash(self, key: &[u8]) -> u64 {
        match self {
            Self::Crc16 => shoal_protocol::slot::crc16(key).into(),
            Self::Atol => leading_number(key),
        }
    }
}

/// The number at the beginning of a key, after an optional sign. It has 64 bits and wraps.
/// Without digits, it is 0.
fn leading_number(key: &[u8]) -> u64 {
    let (is_negative, digits) = match key {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    let digits = digits.iter().take_while(|byte| byte.is_ascii_digit());
    let number =
        digits.fold(0u64, |number, byte| number.wrapping_mul(10).wrapping_add(u64::from(byte - b'0')));
    if is_negative { number.wrapping_neg() } else { number }
}
