//! The thread that computes long reads, one after another. It starts with the first one.

use mio::Waker;
use shoal_store::long_read::Job;
use shoal_system::give_way;
use shoal_system::processors::{Work, run_as};
use std::sync::Arc;
use std::sync::mpsc::{SendError, Sender, channel};
use std::time::Instant;

/// The allocator's count for one thread.
#[derive(Clone, Copy, Debug)]
pub struct ThreadMemory {
    /// Begins or ends the count for the calling thread.
    pub count: fn(bool),
    /// The bytes that this thread has allocated since the beginning, or 0.
    pub bytes: fn() -> u64,
}

/// The executor's side of the thread. Each client has at most one job in the queue.
#[derive(Debug)]
pub struct ReadingThread {
    sender: Option<Sender<Job>>,
    waker: Arc<Waker>,
    memory: ThreadMemory,
}

impl ReadingThread {
    pub fn new(waker: Arc<Waker>, memory: ThreadMemory) -> Self {
        Self { sender: None, waker, memory }
    }

    /// The memory of the running job.
    pub fn bytes(&self) -> u64 {
        (self.memory.bytes)()
    }

    /// Runs a job, and wakes the executor afterwards. Without a thread, the caller runs it.
    pub fn run(&mut self, job: Job) {
        if self.sender.is_none() {
            self.sender = self.start();
        }
        let sent = match &self.sender {
            Some(sender) => sender.send(job),
            None => Err(SendError(job)),
        };
        if let Err(SendError(job)) = sent {
            self.sender = None;
            run_timed(job);
        }
    }

    fn start(&self) -> Option<Sender<Job>> {
        let ((sender, receiver), waker) = (channel(), Arc::clone(&self.waker));
        let count = self.memory.count;
        let work = move || {
            run_as(Work::Background);
            give_way();
            for job in receiver {
                count(true);
                run_timed(job);
                count(false);
                // Without the signal, the executor continues at its next tick.
                let _ = waker.wake();
            }
        };
        std::thread::Builder::new().name("reading".to_owned()).spawn(work).ok().map(|_| sender)
    }
}

fn run_timed(job: Job) {
    let began = Instant::now();
    job.run(|| began.elapsed().as_micros() as u64);
}
