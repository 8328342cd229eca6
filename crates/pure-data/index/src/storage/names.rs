//! An ordered set of names. Each name has a small id and a record of bytes.

use super::ids::Ids;
use super::{Blobs, Tree, varint};
use std::cmp::Ordering;

#[derive(Clone, Debug, Default)]
pub struct Names<H: Hint = ()> {
    /// Each entry has the name, and then the record.
    entries: Blobs,
    by_name: Tree<(H, u32)>,
    ids: Ids,
}

/// A part of a name that the tree keeps. It takes memory, and saves cache misses.
pub trait Hint: Copy + Ord {
    fn of(name: &[u8]) -> Self;
}

impl Hint for () {
    fn of(_: &[u8]) {}
}

/// The first bits of a code that keeps the order. Small letters take five bits, up to the first other byte.
impl Hint for u32 {
    fn of(name: &[u8]) -> Self {
        const LETTER_BITS: u32 = 5;
        const BELOW_LETTERS: u8 = 0;
        const ABOVE_LETTERS: u8 = 27;
        let mut code = 0;
        let mut free_bits = u128::BITS;
        let mut push = |value: u8, bits| {
            free_bits -= bits;
            code |= u128::from(value) << free_bits;
        };
        let mut bytes = name.iter().copied().take(Self::BITS.div_ceil(LETTER_BITS) as usize).peekable();
        while let Some(letter) = bytes.next_if(u8::is_ascii_lowercase) {
            push(letter - b'a' + 1, LETTER_BITS);
        }
        push(if bytes.peek() > Some(&b'z') { ABOVE_LETTERS } else { BELOW_LETTERS }, LETTER_BITS);
        bytes.for_each(|byte| push(byte, u8::BITS));
        (code >> (u128::BITS - Self::BITS)) as Self
    }
}

impl<H: Hint> Names<H> {
    pub fn len(&self) -> usize {
        self.ids.used
    }

    /// All ids are lower than this one.
    pub fn end(&self) -> u32 {
        self.ids.end
    }

    pub fn size_bytes(&self) -> usize {
        self.entries.size_bytes() + self.by_name.size_bytes() + self.ids.size_bytes()
    }

    #[inline]
    pub fn has(&self, id: u32) -> bool {
        !self.entries.at(id).is_empty()
    }

    #[inline]
    pub fn name(&self, id: u32) -> &[u8] {
        split(&self.entries, id).0
    }

    #[inline]
    pub fn record(&self, id: u32) -> &[u8] {
        split(&self.entries, id).1
    }

    pub fn find(&self, name: &[u8]) -> Option<u32> {
        let order = order(&self.entries, name);
        self.by_name
            .first(|key| order(key).is_lt())
            .filter(|item| order(&item.0).is_eq())
            .map(|item| item.0.1)
    }

    /// All ids with their names. A free id has the empty name.
    pub fn by_id(&self) -> impl Iterator<Item = (u32, &[u8])> {
        (0..self.end()).map(|id| (id, self.name(id)))
    }

    /// The ids and names with this prefix, in the order of the names.
    pub fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
        let order = order(&self.entries, prefix);
        let keys = self.by_name.keys(self.by_name.rank(|key| order(key).is_lt())..usize::MAX);
        keys.map(|(_, id)| (id, self.name(id))).take_while(move |(_, name)| name.starts_with(prefix))
    }

    /// Gives the lowest free id to a new name.
    pub fn add(&mut self, name: &[u8]) -> u32 {
        let id = self.ids.acquire();
        self.entries.set(id, &begin_entry(name, &[]));
        self.by_name.change(&order(&self.entries, name), Some(((H::of(name), id), ())));
        id
    }

    /// Sets the record to a number with bytes behind it.
    pub fn set_record(&mut self, id: u32, number: u128, bytes: &[u8]) {
        let mut entry = begin_entry(self.name(id), bytes);
        varint::push(&mut entry, number);
        entry.extend_from_slice(bytes);
        self.entries.set(id, &entry);
    }

    pub fn remove(&mut self, id: u32) {
        let name = split(&self.entries, id).0;
        self.by_name.change(&order(&self.entries, name), None);
        self.entries.set(id, &[]);
        self.ids.release(id);
    }
}

/// Compares the keys of the tree with a name.
fn order<H: Hint>(entries: &Blobs, name: &[u8]) -> impl Fn(&(H, u32)) -> Ordering {
    let hint = H::of(name);
    move |key| key.0.cmp(&hint).then_with(|| split(entries, key.1).0.cmp(name))
}

#[inline]
fn split(entries: &Blobs, id: u32) -> (&[u8], &[u8]) {
    let mut entry = entries.at(id);
    (varint::take_text(&mut entry).unwrap_or_default(), entry)
}

/// Begins an entry, and leaves room for its record.
fn begin_entry(name: &[u8], record: &[u8]) -> Vec<u8> {
    let mut entry = Vec::with_capacity(name.len() + record.len() + size_of::<u128>());
    varint::push_text(&mut entry, name);
    entry
}
