//! The number of keys and a digest for each slot of a snapshot.
//!
//! A digest covers the database, the name and the expiry of each key, in any order. It leaves out the
//! values, so it can be computed while a snapshot arrives, and a large value needs no memory.

use shoal_protocol::SlotRanges;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The name of the auxiliary field in the snapshots of a backup.
pub const AUX: &str = "shoal-slots";
/// The field begins with its version. `redis-check-rdb` prints a field only up to its first zero byte.
const PREFIX: &[u8] = b"1\0";
/// A slot with keys has its number, its count and its digest, in little endian.
const SLOT_BYTES: usize = 2 + 8 + 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotDigests {
    /// It is empty until the first key, and then has all slots.
    slots: Vec<SlotDigest>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct SlotDigest {
    keys: u64,
    digest: u64,
}

impl SlotDigests {
    pub fn add(&mut self, database: u64, key: &[u8], expiry_ms: Option<u64>) {
        let seed = xxh3_64_with_seed(&expiry_ms.unwrap_or(0).to_le_bytes(), database);
        let slot = self.slot_mut(key_slot(key));
        slot.keys += 1;
        slot.digest = slot.digest.wrapping_add(xxh3_64_with_seed(key, seed));
    }

    /// The slots in which the two have other keys.
    pub fn differences(&self, other: &Self) -> SlotRanges {
        (0..SLOT_COUNT).filter(|slot| self.slot(*slot) != other.slot(*slot)).collect()
    }

    /// The value of the field [`AUX`].
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = PREFIX.to_vec();
        for (number, slot) in (0..SLOT_COUNT).zip(&self.slots).filter(|(_, slot)| slot.keys > 0) {
            bytes.extend(number.to_le_bytes());
            bytes.extend(slot.keys.to_le_bytes());
            bytes.extend(slot.digest.to_le_bytes());
        }
        bytes
    }

    /// Returns `None` for an invalid value, and for that of another version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (entries, []) = bytes.strip_prefix(PREFIX)?.as_chunks::<SLOT_BYTES>() else { return None };
        let mut digests = Self::default();
        for entry in entries {
            let (number, rest) = entry.split_first_chunk()?;
            let (keys, rest) = rest.split_first_chunk()?;
            let number = u16::from_le_bytes(*number);
            if number >= SLOT_COUNT {
                return None;
            }
            *digests.slot_mut(number) = SlotDigest {
                keys: u64::from_le_bytes(*keys),
                digest: u64::from_le_bytes(*rest.first_chunk()?),
            };
        }
        Some(digests)
    }

    fn slot(&self, number: u16) -> SlotDigest {
        self.slots.get(usize::from(number)).copied().unwrap_or_default()
    }

    fn slot_mut(&mut self, number: u16) -> &mut SlotDigest {
        self.slots.resize(usize::from(SLOT_COUNT), SlotDigest::default());
        &mut self.slots[usize::from(number)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests_of(keys: &[(u64, &str, Option<u64>)]) -> SlotDigests {
        let mut digests = SlotDigests::default();
        for (database, key, expiry_ms) in keys {
            digests.add(*database, key.as_bytes(), *expiry_ms);
        }
        digests
    }

    #[test]
    fn only_the_slot_of_a_changed_key_differs() {
        let other_slot = (0, "b", None);
        let original = digests_of(&[(0, "{a}1", Some(9)), other_slot]);
        assert_eq!(original, digests_of(&[other_slot, (0, "{a}1", Some(9))]));
        for changed in [(1, "{a}1", Some(9)), (0, "{a}2", Some(9)), (0, "{a}1", None)] {
            let differences = original.differences(&digests_of(&[changed, other_slot]));
            assert_eq!(differences, SlotRanges::one(key_slot(b"a")), "{changed:?}");
        }
    }

    #[test]
    fn only_a_whole_field_is_decoded() {
        let digests = digests_of(&[(0, "a", None), (2, "b", Some(5))]);
        let bytes = digests.encode();
        assert_eq!(SlotDigests::decode(&bytes), Some(digests));
        assert_eq!(SlotDigests::decode(&bytes[..bytes.len() - 1]), None);
        assert_eq!(SlotDigests::decode(&[PREFIX, &[0xff; SLOT_BYTES]].concat()), None);
    }
}
