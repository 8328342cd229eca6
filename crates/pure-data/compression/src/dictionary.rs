//! All that is needed to read a frame, on any thread. Each compressed value owns a share of it.

use crate::delta;
use crate::header;
use crate::ledger::{Counter, Ledger};
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use zstd::zstd_safe::{DCtx, DDict};

/// With this much room behind its output, zstd can copy in whole vectors up to the last byte.
const SLACK_BYTES: usize = 64;
/// The memory of an exemplar besides its bytes. Most of it is in the index of features.
const EXEMPLAR_OVERHEAD_BYTES: usize = 1024;

thread_local! {
    /// Each thread has its own, because a forked process could never get a lock that another thread has held.
    /// No buffers are kept here: they would count for the memory of whichever simulated node came first.
    static CONTEXT: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// A trained dictionary of zstd, with or without an exemplar.
pub struct Dictionary {
    tables: Arc<Tables>,
    exemplar: Option<Arc<Exemplar>>,
}

/// The trained part of a dictionary.
pub(crate) struct Tables {
    /// `None` before the first training.
    zstd: Option<DDict<'static>>,
    is_retired: AtomicBool,
    ledger: Arc<Ledger>,
}

/// A whole value. Similar values store only their difference to it.
pub(crate) struct Exemplar {
    pub bytes: Box<[u8]>,
    /// The size of these values before and after compression.
    pub plain_bytes: Counter,
    pub frame_bytes: Counter,
    is_retired: AtomicBool,
    ledger: Arc<Ledger>,
}

impl Dictionary {
    pub(crate) fn new(tables: &Arc<Tables>, exemplar: Option<&Arc<Exemplar>>) -> Arc<Self> {
        Arc::new(Self { tables: Arc::clone(tables), exemplar: exemplar.cloned() })
    }

    /// Returns the `length` bytes of a value.
    ///
    /// # Panics
    /// This dictionary has not made the frame. Frames never come from a file or the network.
    pub fn decompress(&self, frame: &[u8], length: usize) -> Vec<u8> {
        let output = decode(self.tables.zstd.as_ref(), frame, length);
        let plain = match &self.exemplar {
            Some(exemplar) => delta::apply(&exemplar.bytes, &output, length),
            None => output,
        };
        assert_eq!(plain.len(), length, "a compressed value is damaged in memory");
        plain
    }

    /// Whether its values should be compressed again, so that it can be freed.
    pub fn is_retired(&self) -> bool {
        self.tables.is_retired.load(Ordering::Relaxed)
            || self.exemplar.as_ref().is_some_and(|exemplar| exemplar.is_retired.load(Ordering::Relaxed))
    }

    pub fn add_value(&self, plain_bytes: usize, frame_bytes: usize) {
        self.count_value(plain_bytes, frame_bytes, Counter::add);
    }

    pub fn remove_value(&self, plain_bytes: usize, frame_bytes: usize) {
        self.count_value(plain_bytes, frame_bytes, Counter::subtract);
    }

    pub fn add_open(&self, plain_bytes: usize) {
        self.tables.ledger.open_bytes.add(plain_bytes);
    }

    pub fn remove_open(&self, plain_bytes: usize) {
        self.tables.ledger.open_bytes.subtract(plain_bytes);
    }

    fn count_value(&self, plain_bytes: usize, frame_bytes: usize, count: impl Fn(&Counter, usize)) {
        let ledger = &self.tables.ledger;
        count(&ledger.values, 1);
        count(&ledger.plain_bytes, plain_bytes);
        count(&ledger.frame_bytes, frame_bytes);
        if let Some(exemplar) = &self.exemplar {
            count(&exemplar.plain_bytes, plain_bytes);
            count(&exemplar.frame_bytes, frame_bytes);
        }
    }
}

impl Tables {
    /// `content` is the result of a training, or empty.
    pub fn new(content: &[u8], ledger: &Arc<Ledger>) -> Arc<Self> {
        let zstd = (!content.is_empty()).then(|| DDict::create(content));
        if let Some(zstd) = &zstd {
            ledger.dictionaries.add(1);
            ledger.dictionary_bytes.add(zstd.sizeof());
        }
        Arc::new(Self { zstd, is_retired: AtomicBool::new(false), ledger: Arc::clone(ledger) })
    }

    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }
}

impl Drop for Tables {
    fn drop(&mut self) {
        if let Some(zstd) = &self.zstd {
            self.ledger.dictionaries.subtract(1);
            self.ledger.dictionary_bytes.subtract(zstd.sizeof());
        }
    }
}

impl Exemplar {
    pub fn new(bytes: &[u8], ledger: &Arc<Ledger>) -> Arc<Self> {
        ledger.exemplars.add(1);
        ledger.exemplar_bytes.add(Self::cost_bytes(bytes));
        Arc::new(Self {
            bytes: bytes.into(),
            plain_bytes: Counter::default(),
            frame_bytes: Counter::default(),
            is_retired: AtomicBool::new(false),
            ledger: Arc::clone(ledger),
        })
    }

    /// The memory that this value needs as an exemplar.
    pub fn cost_bytes(value: &[u8]) -> usize {
        value.len() + EXEMPLAR_OVERHEAD_BYTES
    }

    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }
}

impl Drop for Exemplar {
    fn drop(&mut self) {
        self.ledger.exemplars.subtract(1);
        self.ledger.exemplar_bytes.subtract(Self::cost_bytes(&self.bytes));
    }
}

/// The content has pieces of users' values, so it is never shown.
impl fmt::Debug for Dictionary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Dictionary")
    }
}

/// Undoes zstd. The result has at most `max_bytes`.
pub(crate) fn decode(tables: Option<&DDict<'_>>, frame: &[u8], max_bytes: usize) -> Vec<u8> {
    let whole = header::restore(frame);
    let mut output = Vec::with_capacity(max_bytes + SLACK_BYTES);
    let result = CONTEXT.with_borrow_mut(|context| match tables {
        Some(tables) => context.decompress_using_ddict(&mut output, &whole, tables),
        None => context.decompress(&mut output, &whole),
    });
    assert!(result.is_ok(), "a compressed value is damaged in memory");
    output
}
