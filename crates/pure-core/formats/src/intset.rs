//! Intsets. An intset keeps a small set of sorted integers in one block.
//! Memory, files and DUMP payloads use the same bytes.
//!
//! ```text
//! ┌ bytes per integer 32 ┬ integers 32 ┬ integer … ┐      little endian; 2, 4 or 8 bytes each, ascending
//! ```
//!
//! Source of the format: files written by Redis 7.0.

use crate::Malformed;
use crate::thin_bytes::ThinBytes;
use std::fmt;

const HEADER_BYTES: usize = 8;
/// The maximum size of an intset.
pub const MAX_BYTES: usize = 1 << 30;

/// A set of integers that owns its bytes, which are always well-formed.
#[derive(Clone)]
pub struct Intset {
    bytes: ThinBytes,
}

impl Default for Intset {
    fn default() -> Self {
        Self::new()
    }
}

impl Intset {
    pub fn new() -> Self {
        Self { bytes: ThinBytes::new(&[2, 0, 0, 0, 0, 0, 0, 0]) }
    }

    /// Creates a set of integers in any order, which may repeat.
    ///
    /// # Panics
    /// The set would be longer than [`MAX_BYTES`].
    pub fn from_integers(mut integers: Vec<i64>) -> Self {
        integers.sort();
        integers.dedup();
        let ends = [integers.first(), integers.last()];
        let width = ends.into_iter().flatten().map(|integer| width_of(*integer)).max().unwrap_or(2);
        Self::with_width(width, integers.into_iter())
    }

    /// The integers that both sets have. The time is in proportion to both lengths together, unless `other`
    /// is far longer.
    pub fn intersection(&self, other: &Self) -> Self {
        /// A binary search takes about as long as this many steps through a set.
        const STEPS_PER_SEARCH: usize = 8;
        let mut common = Vec::with_capacity(self.len());
        let mut others = other.iter().peekable();
        let searches = other.len() / STEPS_PER_SEARCH > self.len();
        common.extend(self.iter().filter(|&integer| {
            if searches {
                return other.contains(integer);
            }
            while others.next_if(|&next| next < integer).is_some() {}
            others.peek() == Some(&integer)
        }));
        Self::from_integers(common)
    }

    /// Creates a set of ascending integers that fit into `width` bytes.
    fn with_width(width: usize, integers: impl ExactSizeIterator<Item = i64>) -> Self {
        let count = integers.len();
        let length = HEADER_BYTES + integers.len() * width;
        assert!(length <= MAX_BYTES, "an intset of {count} integers");
        // Each integer is written with eight bytes, and the next one overwrites those beyond the width.
        let mut bytes = vec![0; length + 8];
        bytes[0] = width as u8;
        bytes[4..HEADER_BYTES].copy_from_slice(&(count as u32).to_le_bytes());
        for (index, integer) in integers.enumerate() {
            bytes[HEADER_BYTES + index * width..][..8].copy_from_slice(&integer.to_le_bytes());
        }
        Self { bytes: ThinBytes::new(&bytes[..length]) }
    }

    /// Copies an intset from a file or a payload. All integers are checked for ascending order.
    ///
    /// # Errors
    /// The bytes are not a valid intset.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Malformed> {
        let Some((header, integers)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Err(Malformed);
        };
        let [a, b, c, d, e, f, g, h] = *header;
        let width = u32::from_le_bytes([a, b, c, d]) as usize;
        let count = u32::from_le_bytes([e, f, g, h]) as usize;
        if !matches!(width, 2 | 4 | 8)
            || bytes.len() > MAX_BYTES
            || count.checked_mul(width) != Some(integers.len())
        {
            return Err(Malformed);
        }
        let set = Self { bytes: ThinBytes::new(bytes) };
        let ascends = set.iter().zip(set.iter().skip(1)).all(|(before, after)| before < after);
        if ascends { Ok(set) } else { Err(Malformed) }
    }

    /// See [`ThinBytes::address`].
    #[inline]
    pub fn address(&self) -> *const u8 {
        self.bytes.address()
    }

    /// The bytes, as files keep them.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Bytes taken from the allocator.
    pub fn size_bytes(&self) -> usize {
        self.bytes.size_bytes()
    }

    #[inline]
    fn width(&self) -> usize {
        usize::from(self.bytes[0])
    }

    #[inline]
    pub fn len(&self) -> usize {
        (self.bytes.len() - HEADER_BYTES) / self.width()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.len() == HEADER_BYTES
    }

    /// The integer with this index, in ascending order.
    #[inline]
    pub fn get(&self, index: usize) -> Option<i64> {
        let width = self.width();
        let at = HEADER_BYTES + index.checked_mul(width)?;
        self.bytes.get(at..at + width).map(decode)
    }

    /// All integers in ascending order.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = i64> + ExactSizeIterator + '_ {
        self.bytes[HEADER_BYTES..].chunks_exact(self.width()).map(decode)
    }

    /// The index of an integer, or the index at which to insert it.
    fn search(&self, integer: i64) -> Result<usize, usize> {
        fn among<const WIDTH: usize>(bytes: &[u8], integer: i64) -> Result<usize, usize> {
            let integers = bytes.as_chunks::<WIDTH>().0;
            // Integers often come in ascending order.
            if integers.last().is_some_and(|last| decode(last) < integer) {
                return Err(integers.len());
            }
            integers.binary_search_by_key(&integer, |bytes| decode(bytes))
        }
        let bytes = &self.bytes[HEADER_BYTES..];
        match self.width() {
            2 => among::<2>(bytes, integer),
            4 => among::<4>(bytes, integer),
            _ => among::<8>(bytes, integer),
        }
    }

    pub fn contains(&self, integer: i64) -> bool {
        width_of(integer) <= self.width() && self.search(integer).is_ok()
    }

    /// Inserts an integer. False if the set already has it.
    ///
    /// # Panics
    /// The set would be longer than [`MAX_BYTES`]. Callers keep sets far smaller.
    pub fn insert(&mut self, integer: i64) -> bool {
        if width_of(integer) > self.width() {
            *self = Self::with_width(width_of(integer), self.iter());
        }
        let Err(index) = self.search(integer) else { return false };
        let width = self.width();
        assert!(self.bytes.len() + width <= MAX_BYTES, "an intset of {} integers", self.len());
        self.bytes.splice(HEADER_BYTES + index * width, 0, &[&integer.to_le_bytes()[..width]]);
        self.write_count();
        true
    }

    /// Removes an integer. False if the set does not have it. The width stays, as in Redis.
    pub fn remove(&mut self, integer: i64) -> bool {
        if width_of(integer) > self.width() {
            return false;
        }
        let Ok(index) = self.search(integer) else { return false };
        let width = self.width();
        self.bytes.splice(HEADER_BYTES + index * width, width, &[]);
        self.write_count();
        true
    }

    fn write_count(&mut self) {
        let count = self.len() as u32;
        self.bytes[4..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
    }
}

impl fmt::Debug for Intset {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.iter()).finish()
    }
}

/// Reads an integer of 2, 4 or 8 bytes.
#[inline]
fn decode(bytes: &[u8]) -> i64 {
    match *bytes {
        [a, b] => i64::from(i16::from_le_bytes([a, b])),
        [a, b, c, d] => i64::from(i32::from_le_bytes([a, b, c, d])),
        _ => bytes.first_chunk().copied().map_or(0, i64::from_le_bytes),
    }
}

/// Bytes that an integer takes.
fn width_of(integer: i64) -> usize {
    if i16::try_from(integer).is_ok() {
        2
    } else if i32::try_from(integer).is_ok() {
        4
    } else {
        8
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn intersections_have_the_common_integers() {
        let set = |integers: &[i64]| Intset::from_integers(integers.to_vec());
        for other in [set(&[-3, 0, 5, 9, 1 << 40]), Intset::from_integers((-3..6).chain(100..900).collect())]
        {
            let common = set(&[-70_000, -3, 5, 7]).intersection(&other);
            assert_eq!(common.as_bytes(), set(&[-3, 5]).as_bytes());
        }
    }

    #[test]
    fn the_bytes_are_those_of_redis() {
        // The bytes come from DUMP of Redis 7.0, for `SADD s 1 -2` and for the same set with 70000 added.
        let mut set = Intset::new();
        assert!(set.insert(1) && set.insert(-2) && !set.insert(1));
        assert_eq!(set.as_bytes(), b"\x02\0\0\0\x02\0\0\0\xfe\xff\x01\0");
        assert!(set.insert(70_000));
        assert_eq!(set.as_bytes(), b"\x04\0\0\0\x03\0\0\0\xfe\xff\xff\xff\x01\0\0\0\x70\x11\x01\0");
    }

    #[test]
    fn damage_is_refused() {
        for bytes in [
            &b""[..],
            b"\x02\0\0\0\x01\0\0\0",
            b"\x03\0\0\0\0\0\0\0",
            b"\x02\0\0\0\x02\0\0\0\x02\0\x01\0",
            b"\x02\0\0\0\x02\0\0\0\x01\0\x01\0",
            b"\x02\0\0\0\x01\0\0\0\x01\0\x02",
            b"\x08\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0",
        ] {
            assert!(Intset::from_bytes(bytes).is_err(), "{bytes:?}");
        }
    }

    fn integer() -> impl Strategy<Value = i64> {
        prop_oneof![4 => -20i64..20, 2 => -40_000i64..40_000, 1 => any::<i32>().prop_map(i64::from), 1 => any::<i64>()]
    }

    proptest! {
        #[test]
        fn an_intset_does_what_a_set_does(steps in prop::collection::vec((any::<bool>(), integer()), 0..200)) {
            let mut set = Intset::new();
            let mut model = BTreeSet::new();
            for (inserts, integer) in steps {
                if inserts {
                    prop_assert_eq!(set.insert(integer), model.insert(integer));
                } else {
                    prop_assert_eq!(set.remove(integer), model.remove(&integer));
                }
                prop_assert_eq!(set.contains(integer), model.contains(&integer));
                prop_assert_eq!(set.len(), model.len());
            }
            prop_assert!(set.iter().eq(model.iter().copied()));
            let copy = Intset::from_bytes(set.as_bytes());
            prop_assert!(copy.is_ok_and(|copy| copy.iter().eq(model)));
        }

        #[test]
        fn integers_at_once_give_the_same_bytes(integers in prop::collection::vec(integer(), 0..20)) {
            let mut set = Intset::new();
            integers.iter().for_each(|integer| _ = set.insert(*integer));
            let at_once = Intset::from_integers(integers);
            prop_assert_eq!(at_once.as_bytes(), set.as_bytes());
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            if let Ok(mut set) = Intset::from_bytes(&bytes) {
                set.insert(i64::MAX);
                prop_assert!(set.contains(i64::MAX));
            }
        }
    }
}
