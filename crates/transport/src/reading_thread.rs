//! The thread that computes long reads, one after another. It starts with the first one.

use mio::Waker;
use shoal_store::long_read::Job;
use shoal_system::give_way;
use shoal_system::processors::{Work, run_as};
use std::sync::Arc;
use std::sync::mpsc::{SendError, Sender, channel};
use std::time::Instant;

/// The executor's side of the thread. Each client has at most one job in the queue.
#[derive(Debug)]
pub struct ReadingThread {
    sender: Option<Sender<Job>>,
    waker: Arc<Waker>,
}

impl ReadingThread {
    pub fn new(waker: Arc<Waker>) -> Self {
        Self { sender: None, waker }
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
        let work = move || {
            run_as(Work::Background);
            give_way();
            for job in receiver {
                run_timed(job);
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
