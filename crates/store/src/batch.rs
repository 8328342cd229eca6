//! Keys on their way from a walk (`database/walk.rs`) to the thread that writes the snapshot.

use crate::entry::{Entry, Lent, Text, Value};
use crate::table::{Item, Table};
use crate::types::Object;
use shoal_protocol::SharedBytes;

/// A collection of at least this size is lent to the batch. Smaller ones are copied.
const LENT_MIN_BYTES: usize = 16 * 1024;
/// The number of elements or keys from which a size is estimated.
pub(crate) const SAMPLES: usize = 8;

/// A key as a snapshot needs it.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub key: &'a [u8],
    pub value: Value<'a>,
    pub expiry_ms: Option<u64>,
    pub access: u32,
}

impl<'a> From<&'a Entry> for Record<'a> {
    #[inline]
    fn from(entry: &'a Entry) -> Self {
        Self { key: entry.key(), value: entry.value(), expiry_ms: entry.expiry_ms(), access: entry.access() }
    }
}

/// The size of batches, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// All keys that must be written.
    pub work: u64,
    /// The old values of changed keys.
    pub changed: u64,
    /// The memory that is freed when the keys are written.
    pub own: u64,
}

impl Weight {
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            work: self.work + other.work,
            changed: self.changed + other.changed,
            own: self.own + other.own,
        }
    }

    #[must_use]
    pub fn minus(self, part: Self) -> Self {
        Self { work: self.work - part.work, changed: self.changed - part.changed, own: self.own - part.own }
    }
}

#[derive(Debug)]
enum SavedValue {
    Integer(i64),
    /// The number of bytes, which follow those of the key.
    Bytes(usize),
    Shared(SharedBytes),
    Copy(Object),
    Lent(Lent),
}

#[derive(Debug)]
struct Saved {
    key_bytes: usize,
    value: SavedValue,
    expiry_ms: Option<u64>,
    access: u32,
}

/// Keys of one database, with the values that they had when the snapshot began.
#[derive(Debug, Default)]
pub struct Batch {
    /// The number that the database had then.
    database: usize,
    /// The keys and short strings, one after another.
    bytes: Vec<u8>,
    saved: Vec<Saved>,
    /// The tables of an emptied database or slot, each with the first hash that the walk has not passed.
    tables: Vec<(Box<Table<Entry>>, u64)>,
    weight: Weight,
}

impl Batch {
    pub(crate) fn new(database: usize) -> Self {
        Self { database, ..Self::default() }
    }

    pub fn database(&self) -> usize {
        self.database
    }

    pub fn weight(&self) -> Weight {
        self.weight
    }

    /// Adds a key. With `is_changing`, the batch will have the only copy of its value.
    #[inline]
    pub(crate) fn push(&mut self, entry: &mut Entry, is_changing: bool) {
        let (before, held_before, key_bytes) = (self.bytes.len(), self.held_bytes(), entry.key().len());
        self.bytes.extend_from_slice(entry.key());
        let (value, copied_bytes, shared_bytes) = match entry.text() {
            Some(Text::Integer(integer)) => (SavedValue::Integer(integer), 0, 0),
            Some(Text::Bytes(bytes)) => {
                self.bytes.extend_from_slice(bytes);
                (SavedValue::Bytes(bytes.len()), 0, 0)
            }
            Some(Text::Shared(bytes)) => (SavedValue::Shared(bytes.clone()), 0, bytes.len()),
            None => match entry.size_bytes(SAMPLES) {
                size @ LENT_MIN_BYTES.. => (SavedValue::Lent(entry.lend()), 0, size),
                size => (SavedValue::Copy(entry.value().to_object()), size, 0),
            },
        };
        self.saved.push(Saved { key_bytes, value, expiry_ms: entry.expiry_ms(), access: entry.access() });
        let copied = (self.bytes.len() - before + size_of::<Saved>() + copied_bytes) as u64;
        let work = copied + shared_bytes as u64;
        let grown = (self.held_bytes() - held_before + copied_bytes) as u64;
        let (changed, own) = if is_changing { (work, grown + shared_bytes as u64) } else { (0, grown) };
        self.weight = self.weight.plus(Weight { work, changed, own });
    }

    /// The memory of the two lists, with their spare room.
    fn held_bytes(&self) -> usize {
        self.bytes.capacity() + self.saved.capacity() * size_of::<Saved>()
    }

    /// Adds the keys of a table from the hash `from` on, except those that are saved already.
    pub(crate) fn push_table(&mut self, table: Box<Table<Entry>>, from: u64) {
        let sizes: Vec<usize> = table.iter().take(SAMPLES).map(|entry| entry.size_bytes(SAMPLES)).collect();
        let own = (sizes.iter().sum::<usize>() / sizes.len().max(1) * table.len()) as u64;
        self.weight = self.weight.plus(Weight { work: own, changed: 0, own });
        self.tables.push((table, from));
    }

    pub fn for_each(&self, mut visit: impl FnMut(Record<'_>)) {
        let mut rest = self.bytes.as_slice();
        let mut take = |count| rest.split_off(..count).unwrap_or_default();
        for Saved { key_bytes, value, expiry_ms, access } in &self.saved {
            let key = take(*key_bytes);
            let value = match value {
                SavedValue::Integer(integer) => Value::String(Text::Integer(*integer)),
                SavedValue::Bytes(count) => Value::String(Text::Bytes(take(*count))),
                SavedValue::Shared(bytes) => Value::String(Text::Shared(bytes)),
                SavedValue::Copy(object) => object.value(),
                SavedValue::Lent(lent) => lent.value(),
            };
            visit(Record { key, value, expiry_ms: *expiry_ms, access: *access });
        }
        for (table, from) in &self.tables {
            table.scan(from.reverse_bits(), usize::MAX, false, |entry| {
                if !entry.is_saved() {
                    visit(Record::from(&*entry));
                }
            });
        }
    }
}
