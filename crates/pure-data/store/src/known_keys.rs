//! The hashes and slots of the next keys.
//!
//! Prefetching computes them for many keys at once.
//! The look-ups that follow then compare a few words and compute nothing.

use crate::database::HashedKey;

pub const KNOWN_MAX: usize = 16;

/// The keys of the next look-ups, in this order.
#[derive(Debug, Default)]
pub struct KnownKeys {
    keys: [(Text, HashedKey); KNOWN_MAX],
    count: usize,
    /// The number of keys that were already looked up.
    used: usize,
}

/// A copy of a key of 8 to 32 bytes. The beginning and the end have 8 or 16 bytes and may overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Text {
    begin: u128,
    end: u128,
    length: usize,
}

impl Text {
    #[inline]
    fn new(key: &[u8]) -> Option<Self> {
        let length = key.len();
        if let (Some(begin), Some(end)) = (key.first_chunk(), key.last_chunk()) {
            let begin = u128::from_ne_bytes(*begin);
            let end = u128::from_ne_bytes(*end);
            return (length <= 32).then_some(Self { begin, end, length });
        }
        let begin = key.first_chunk()?;
        let end = key.last_chunk()?;
        let begin = u64::from_ne_bytes(*begin).into();
        let end = u64::from_ne_bytes(*end).into();
        Some(Self { begin, end, length })
    }
}

impl KnownKeys {
    /// Forgets all keys.
    pub fn clear(&mut self) {
        self.count = 0;
        self.used = 0;
    }

    /// Adds the next key to look up. Ignores it if it is too short or too long, or if there are too many
    /// keys.
    #[inline]
    pub fn push(&mut self, key: &[u8], place: HashedKey) {
        if let Some(text) = Text::new(key)
            && let Some(entry) = self.keys.get_mut(self.count)
        {
            *entry = (text, place);
            self.count += 1;
        }
    }

    /// Returns the hash and slot of a key if it is the next one or the last one that was looked up.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<HashedKey> {
        if self.count == 0 {
            return None;
        }
        let text = Text::new(key)?;
        let is_it = |at: &usize| *at < self.count && self.keys[*at].0 == text;
        let at = Some(self.used).filter(is_it).or_else(|| self.used.checked_sub(1).filter(is_it))?;
        Some(self.keys[at].1)
    }

    /// Like [`KnownKeys::get`], for a look-up. Advances to the next key.
    #[inline]
    pub fn take(&mut self, key: &[u8]) -> Option<HashedKey> {
        if self.used == self.count {
            return None;
        }
        let (known, place) = self.keys[self.used];
        if Text::new(key)? != known {
            return None;
        }
        self.used += 1;
        Some(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::{Database, Layout};
    use crate::hasher::Hasher;

    /// Keys of all lengths, and for each length keys that differ in one byte.
    #[test]
    fn only_equal_keys_are_known() {
        let database = Database::new(Layout::PerSlot, Hasher::new(1, 2));
        for length in 0..40 {
            let key = vec![b'k'; length];
            let mut known = KnownKeys::default();
            known.push(&key, database.hashed(&key));
            let expected = (8..=32).contains(&length).then(|| database.hashed(&key));
            assert_eq!(known.get(&key), expected, "{length}");
            for changed in 0..length {
                let mut other = key.clone();
                other[changed] = b'o';
                assert_eq!((known.get(&other), known.take(&other)), (None, None), "{length}, {changed}");
            }
            assert_eq!(known.get(&[&*key, b"k"].concat()), None);
            assert_eq!(known.take(&key), expected);
            assert_eq!((known.get(&key), known.take(&key)), (expected, None), "the last key stays known");
        }
    }

    #[test]
    fn keys_are_known_in_their_order() {
        let database = Database::new(Layout::Single, Hasher::new(1, 2));
        let keys: Vec<_> = (0..20).map(|number| format!("key:{number:010}")).collect();
        let mut known = KnownKeys::default();
        for key in &keys {
            known.push(key.as_bytes(), database.hashed(key.as_bytes()));
        }
        for (number, key) in keys.iter().enumerate() {
            let expected = (number < KNOWN_MAX).then(|| database.hashed(key.as_bytes()));
            assert_eq!(known.take(key.as_bytes()), expected, "{number}");
        }
        known.clear();
        assert_eq!(known.get(keys[0].as_bytes()), None);
    }
}
