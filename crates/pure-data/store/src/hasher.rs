//! The keyed hash of all tables.

/// SipHash-1-3 with a secret key, so that clients cannot choose keys that collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hasher {
    key0: u64,
    key1: u64,
}

impl Hasher {
    /// Creates a hasher with this key. The shell draws the key from the system's random source at startup.
    pub const fn new(key0: u64, key1: u64) -> Self {
        Self { key0, key1 }
    }

    /// The hash of a key, after [`spread`].
    #[inline]
    pub fn hash(&self, bytes: &[u8]) -> u64 {
        spread(self.sip_hash(bytes))
    }

    /// Source: Aumasson and Bernstein, "SipHash: a fast short-input PRF" (2012). Libraries keep a buffer for
    /// further input, which makes the hash of a short key half as expensive again.
    #[inline]
    fn sip_hash(&self, bytes: &[u8]) -> u64 {
        let mut state = [
            self.key0 ^ u64::from_be_bytes(*b"somepseu"),
            self.key1 ^ u64::from_be_bytes(*b"dorandom"),
            self.key0 ^ u64::from_be_bytes(*b"lygenera"),
            self.key1 ^ u64::from_be_bytes(*b"tedbytes"),
        ];
        let mut absorb = |word: u64| {
            state[3] ^= word;
            round(&mut state);
            state[0] ^= word;
        };
        bytes.as_chunks().0.iter().for_each(|word| absorb(u64::from_le_bytes(*word)));
        absorb(last_bytes(bytes) | (bytes.len() as u64) << 56);
        state[2] ^= 0xff;
        (0..3).for_each(|_| round(&mut state));
        state[0] ^ state[1] ^ state[2] ^ state[3]
    }
}

#[inline(always)]
fn round([a, b, c, d]: &mut [u64; 4]) {
    let mix = |sum: &mut u64, other: &mut u64, bits: u32| {
        *sum = sum.wrapping_add(*other);
        *other = other.rotate_left(bits) ^ *sum;
    };
    mix(a, b, 13);
    *a = a.rotate_left(32);
    mix(c, d, 16);
    mix(a, d, 21);
    mix(c, b, 17);
    *c = c.rotate_left(32);
}

/// The bytes after the last whole word, as a little-endian number.
#[inline(always)]
fn last_bytes(bytes: &[u8]) -> u64 {
    match bytes.last_chunk() {
        Some(word) => u64::from_le_bytes(*word).unbounded_shr(64 - bytes.len() as u32 % 8 * 8),
        None => bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// Spreads evenly distributed numbers so that the upper end of the range is twice as dense as the lower end.
///
/// The segments of a table own equal ranges of hashes. With evenly distributed hashes, all segments would
/// grow and split at the same time. Memory per item would then rise and fall with every doubling. The uneven
/// density gives segments of every size at any time. One segment frees the memory that another one needs, so
/// memory per item stays constant. Spiral storage uses the same idea (Martin 1979).
///
/// As a fraction of the range, `u` becomes `(4u - u²) / 3`.
/// This function grows from 0 to 1, and its slope falls from 4/3 to 2/3.
#[inline]
pub const fn spread(number: u64) -> u64 {
    let number = number as u128;
    ((4 * number - ((number * number) >> 64)) / 3) as u64
}

/// The share of all hashes that are below this fraction of the range. It is the inverse of [`spread`].
pub fn share_below(fraction: f64) -> f64 {
    2.0 - (4.0 - 3.0 * fraction).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_the_library() {
        let bytes: Vec<u8> = (0..=255).cycle().skip(200).take(300).collect();
        for length in 0..bytes.len() {
            let expected = siphasher::sip::SipHasher13::new_with_keys(3, 1 << 60).hash(&bytes[..length]);
            assert_eq!(Hasher::new(3, 1 << 60).sip_hash(&bytes[..length]), expected, "{length} bytes");
        }
    }

    #[test]
    fn spreading_keeps_the_order_and_the_range() {
        let numbers = (0..=1000u64).map(|step| step * (u64::MAX / 1000));
        let spread_numbers: Vec<u64> = numbers.map(spread).collect();
        assert!(spread_numbers.is_sorted());
        assert_eq!(spread_numbers[0], 0);
        assert!(spread(u64::MAX) > u64::MAX - 4);
        let below_the_middle = spread_numbers.iter().filter(|&&number| number < 1 << 63).count();
        assert!((410..440).contains(&below_the_middle), "{below_the_middle} of 1001 in the lower half");
        assert_eq!((share_below(0.5) * 1000.0).ceil(), below_the_middle as f64);
    }
}
