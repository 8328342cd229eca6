//! The interface through which the disk tier uses the shell.

use std::fmt::{self, Debug};
use std::sync::{Arc, OnceLock};

/// The offset and the length of each write are multiples of this size, so that it can pass the page cache by.
pub const PAGE_BYTES: usize = 4096;

/// The bytes of a read, no bytes for a write, or the reason of a failure.
pub type TransferResult = Result<Vec<u8>, String>;

pub trait Disk: Debug + Send + Sync {
    /// Creates a file without a name. The system frees it when it is dropped, and after a crash.
    ///
    /// # Errors
    /// A description of the failure.
    fn create(&self, directory: &str) -> Result<Arc<dyn SegmentFile>, String>;

    /// The bytes that further files may take in the directory, if that is known.
    fn free_bytes(&self, directory: &str) -> Option<u64>;

    /// Begins the transfers that files have queued. The end of each one begins a turn.
    fn submit(&self);
}

/// Any thread can use such a file.
pub trait SegmentFile: Debug + Send + Sync {
    /// Reads and waits. A forked process can do that too.
    ///
    /// # Errors
    /// A description of the failure.
    fn read(&self, offset: u64, length: usize) -> TransferResult;

    /// Queues a transfer for [`Disk::submit`].
    fn queue(self: Arc<Self>, transfer: Arc<Transfer>);

    /// Returns when a queued transfer has ended.
    fn wait(&self, transfer: &Transfer);

    /// Ends the process without saving, because a value cannot be read.
    fn give_up(&self, reason: &str) -> !;
}

/// A read or a write in the background.
pub struct Transfer {
    pub offset: u64,
    pub operation: Operation,
    /// The shell sets it when the transfer has ended.
    pub result: OnceLock<TransferResult>,
}

pub enum Operation {
    Read { length: usize },
    Write(Arc<Vec<u8>>),
}

impl Transfer {
    pub fn new(offset: u64, operation: Operation) -> Arc<Self> {
        Arc::new(Self { offset, operation, result: OnceLock::new() })
    }

    pub fn has_ended(&self) -> bool {
        self.result.get().is_some()
    }

    pub fn length(&self) -> usize {
        match &self.operation {
            Operation::Read { length } => *length,
            Operation::Write(bytes) => bytes.len(),
        }
    }

    /// The bytes of a read that has succeeded.
    pub(super) fn bytes(&self) -> Option<&[u8]> {
        self.result.get()?.as_deref().ok()
    }
}

/// The bytes are values of users, so they are never shown.
impl Debug for Transfer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Transfer({} bytes at {})", self.length(), self.offset)
    }
}
