//! The thread that encodes, compresses and writes the batches of a snapshot without fork.

use crate::spooled_pipe::Spooling;
use mio::Waker;
use shoal_node::{Backlog, SnapshotProgress};
use shoal_store::account::Account;
use shoal_store::batch::Batch;
use shoal_store::snapshot::Chunk;
use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The largest size of all buffers of the thread: for a chunk, for compression and for the file.
const BUFFER_BYTES: usize = 1024 * 1024;

/// Lets a writer use the names of files until it is cancelled. Later snapshots use the same names.
#[derive(Debug, Default)]
pub struct Permit {
    is_cancelled: Mutex<bool>,
    cancelled: Condvar,
}

impl Permit {
    pub fn run<T>(&self, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let is_cancelled = lock(&self.is_cancelled);
        if *is_cancelled { Err(io::ErrorKind::Interrupted.into()) } else { operation() }
    }

    /// Waits for this time. Returns false as soon as the writer is cancelled.
    pub fn sleep(&self, time: Duration) -> bool {
        let waited =
            self.cancelled.wait_timeout_while(lock(&self.is_cancelled), time, |is_cancelled| !*is_cancelled);
        !*waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

#[derive(Debug, Default)]
struct State {
    backlog: Backlog,
    progress: SnapshotProgress,
    result: Option<Result<u64, String>>,
}

/// The state that the executor and the thread share.
#[derive(Debug, Default)]
pub struct Shared {
    pub permit: Permit,
    pub spooling: Spooling,
    state: Mutex<State>,
}

impl Shared {
    pub fn record_chunk(&self, chunk: Chunk<'_>) {
        let mut state = lock(&self.state);
        state.progress.keys = chunk.keys;
        state.backlog.bytes += chunk.bytes.len() as u64;
    }

    pub fn record_result(&self, result: Result<u64, String>) {
        lock(&self.state).result = Some(result);
    }
}

/// The batches as the thread receives them. Asking for the next one reports that the last one is written and
/// freed.
pub struct Batches {
    receiver: Receiver<Batch>,
    /// The weight of the batch that is being written.
    last: Option<u64>,
    shared: Arc<Shared>,
    waker: Arc<Waker>,
}

impl Iterator for Batches {
    type Item = Batch;

    fn next(&mut self) -> Option<Batch> {
        if let Some(weight) = self.last.take() {
            let backlog = &mut lock(&self.shared.state).backlog;
            backlog.weight -= weight;
            backlog.batches += 1;
            // Without the signal, the executor continues at its next tick.
            let _ = self.waker.wake();
        }
        self.receiver.recv().ok().inspect(|batch| self.last = Some(batch.weight()))
    }
}

/// The executor's side of the thread. The node paces the walk by its [`Backlog`].
#[derive(Debug)]
pub struct SnapshotThread {
    sender: Option<Sender<Batch>>,
    memory: Account,
    shared: Arc<Shared>,
}

impl SnapshotThread {
    /// The thread is never joined, because a disk that hangs must not stop the executor.
    pub fn start(
        waker: Arc<Waker>,
        memory: Account,
        work: impl FnOnce(&mut Batches, &Shared) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, receiver) = channel();
        let shared = Arc::<Shared>::default();
        let mut batches = Batches { receiver, last: None, shared: Arc::clone(&shared), waker };
        let of_thread = Arc::clone(&shared);
        let buffers = memory.book(BUFFER_BYTES);
        std::thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
            work(&mut batches, &of_thread);
            drop(buffers);
        })?;
        Ok(Self { sender: Some(sender), memory, shared })
    }

    pub fn write(&self, batch: Batch) {
        // The lock is released before the batch wakes the thread, which needs it for each chunk.
        self.state().backlog.weight += batch.weight();
        // A thread that has ended has reported its failure.
        if let Some(sender) = &self.sender {
            let _ = sender.send(batch);
        }
    }

    pub fn close(&mut self) {
        self.sender = None;
    }

    /// After this call, the thread creates, renames and removes no file.
    pub fn cancel(&mut self) {
        *lock(&self.shared.permit.is_cancelled) = true;
        self.shared.permit.cancelled.notify_all();
        self.close();
    }

    pub fn is_cancelled(&self) -> bool {
        *lock(&self.shared.permit.is_cancelled)
    }

    pub fn spooling(&self) -> &Spooling {
        &self.shared.spooling
    }

    pub fn backlog(&self) -> Backlog {
        self.state().backlog
    }

    pub fn progress(&self) -> SnapshotProgress {
        self.state().progress
    }

    /// The state, with the memory of this moment.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = lock(&self.shared.state);
        let progress = &mut state.progress;
        progress.copied_bytes = self.memory.bytes().saturating_sub(BUFFER_BYTES as u64);
        progress.peak_copied_bytes = progress.peak_copied_bytes.max(progress.copied_bytes);
        state
    }

    /// The size of the snapshot, or the reason why it is incomplete.
    pub fn result(&self) -> Result<u64, String> {
        let result = lock(&self.shared.state).result.clone();
        match result {
            Some(result) if !self.is_cancelled() => result,
            _ => Err("cancelled".to_owned()),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
