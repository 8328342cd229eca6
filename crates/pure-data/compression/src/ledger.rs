//! The sums over all frames of a codec. Any thread can free a frame, so the counters are atomic.

use std::sync::atomic::{AtomicU64, Ordering};

/// The frames of one codec, and all that they need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub values: u64,
    /// Their size before and after compression.
    pub plain_bytes: u64,
    pub frame_bytes: u64,
    /// The size of the decompressed copies that are kept for further reads.
    pub open_bytes: u64,
    pub exemplars: u64,
    pub exemplar_bytes: u64,
    pub dictionaries: u64,
    /// The memory that zstd has allocated itself. The server's allocator does not see it.
    pub dictionary_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub values: Counter,
    pub plain_bytes: Counter,
    pub frame_bytes: Counter,
    pub open_bytes: Counter,
    pub exemplars: Counter,
    pub exemplar_bytes: Counter,
    pub dictionaries: Counter,
    pub dictionary_bytes: Counter,
}

#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Usage {
    /// The memory that the compressed values take in place of [`Usage::plain_bytes`].
    pub fn held_bytes(&self) -> u64 {
        self.frame_bytes + self.open_bytes + self.exemplar_bytes
    }

    pub fn saved_bytes(&self) -> u64 {
        self.plain_bytes.saturating_sub(self.held_bytes())
    }
}

impl Ledger {
    pub fn read(&self) -> Usage {
        Usage {
            values: self.values.read(),
            plain_bytes: self.plain_bytes.read(),
            frame_bytes: self.frame_bytes.read(),
            open_bytes: self.open_bytes.read(),
            exemplars: self.exemplars.read(),
            exemplar_bytes: self.exemplar_bytes.read(),
            dictionaries: self.dictionaries.read(),
            dictionary_bytes: self.dictionary_bytes.read(),
        }
    }
}

impl Counter {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub fn subtract(&self, count: usize) {
        self.0.fetch_sub(count as u64, Ordering::Relaxed);
    }

    pub fn read(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
