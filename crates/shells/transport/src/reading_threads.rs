//! The threads that compute long reads. They take turns, so they use one core, and a short read does not wait
//! for a long one.

use mio::Waker;
use shoal_event_loop::Courtesy;
use shoal_store::long_read::Job;
use shoal_system::give_way;
use shoal_system::processors::{Work, run_as};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The most jobs that have begun. Further ones wait for a thread.
const THREADS_MAX: usize = 16;
/// After this time, a job ends its turn when it next reads its stopwatch.
const TURN: Duration = Duration::from_millis(2);

/// The allocator's count for these threads.
#[derive(Clone, Copy, Debug)]
pub struct ThreadMemory {
    /// Begins or ends the count for the calling thread.
    pub count: fn(bool),
    /// The bytes that the threads have allocated since their beginnings, or 0.
    pub bytes: fn() -> u64,
}

/// The executor's side of the threads, which start when jobs need them. Each client has at most one job.
#[derive(Debug)]
pub struct ReadingThreads {
    sender: Sender<Job>,
    threads: usize,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    jobs: Mutex<Receiver<Job>>,
    unfinished: AtomicUsize,
    turns: Turns,
    waker: Arc<Waker>,
    memory: ThreadMemory,
}

/// A lock that serves the threads in the order of their arrival.
#[derive(Debug, Default)]
struct Turns {
    drawn: AtomicUsize,
    served: Mutex<usize>,
    changed: Condvar,
}

impl ReadingThreads {
    pub fn new(waker: Arc<Waker>, memory: ThreadMemory) -> Self {
        let (sender, jobs) = channel();
        let shared =
            Shared { jobs: jobs.into(), unfinished: 0.into(), turns: Turns::default(), waker, memory };
        Self { sender, threads: 0, shared: shared.into() }
    }

    /// The memory of the running jobs.
    pub fn bytes(&self) -> u64 {
        (self.shared.memory.bytes)()
    }

    /// Runs a job, and wakes the executor afterwards. Without a thread, the caller runs it.
    pub fn run(&mut self, job: Job) {
        let earlier = self.shared.unfinished.fetch_add(1, Ordering::Relaxed);
        if self.threads <= earlier && self.threads < THREADS_MAX {
            let shared = self.shared.clone();
            let thread = std::thread::Builder::new().name("reading".to_owned()).spawn(move || shared.serve());
            self.threads += usize::from(thread.is_ok());
        }
        if self.threads == 0 {
            self.shared.run(job);
        } else {
            // The receiver lives as long as the sender.
            let _ = self.sender.send(job);
        }
    }
}

impl Shared {
    fn serve(&self) {
        run_as(Work::Background);
        give_way();
        std::iter::from_fn(|| lock(&self.jobs).recv().ok()).for_each(|job| self.run(job));
    }

    fn run(&self, job: Job) {
        let began = self.turns.begin();
        let mut turn_began = began;
        let mut courtesy = Courtesy::default();
        (self.memory.count)(true);
        job.run(|| {
            let now = Instant::now();
            courtesy.give_way(now);
            if now - turn_began >= TURN {
                self.turns.end();
                turn_began = self.turns.begin();
            }
            (now - began).as_micros() as u64
        });
        (self.memory.count)(false);
        self.turns.end();
        self.unfinished.fetch_sub(1, Ordering::Relaxed);
        // Without the signal, the executor continues at its next tick.
        let _ = self.waker.wake();
    }
}

impl Turns {
    fn begin(&self) -> Instant {
        let own = self.drawn.fetch_add(1, Ordering::Relaxed);
        drop(self.changed.wait_while(lock(&self.served), |served| *served != own));
        Instant::now()
    }

    fn end(&self) {
        *lock(&self.served) += 1;
        self.changed.notify_all();
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_ends_while_an_earlier_one_runs() {
        let poll = mio::Poll::new().unwrap();
        let waker = Waker::new(poll.registry(), mio::Token(0)).unwrap();
        let mut threads = ReadingThreads::new(waker.into(), ThreadMemory { count: drop, bytes: || 0 });
        let (sender, receiver) = channel();
        let (long, _until_dropped) = Job::new(|elapsed_us| while elapsed_us().is_some() {});
        let (short, _wanted) = Job::new(move |_| sender.send(()));
        threads.run(long);
        threads.run(short);
        assert_eq!(receiver.recv_timeout(Duration::from_secs(30)), Ok(()));
    }
}
