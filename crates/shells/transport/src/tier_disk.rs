//! The files of the disk tier, and the threads that read and write them.
//!
//! ```text
//!  executor, snapshot ── queue ──┬──▶ tier-read:  all waiting reads together ──┬──▶ results, and a turn
//!                                └──▶ tier-write: one write after another ─────┘
//! ```
//!
//! Threads begin when they are first needed. The tier limits the number of transfers.

use mio::Waker;
use shoal_config::Config;
use shoal_event_loop::Log;
use shoal_node::LogLevel;
use shoal_store::tier::{Disk, Operation, PAGE_BYTES, SegmentFile, Transfer, TransferResult};
use shoal_system::direct::{DirectFile, Read, Reader, SECTOR_BYTES};
use shoal_system::page_cache;
use shoal_system::processors::{Work, run_as};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const _: () = assert!(PAGE_BYTES.is_multiple_of(SECTOR_BYTES));

/// The number of threads whose reads run together, and the most reads and bytes of one such thread.
const PARALLEL_THREADS_MAX: usize = 4;
const READS_MAX: usize = 64;
const READS_MAX_BYTES: usize = 512 << 10;
/// The number of threads on a system that gives each of them one read at a time.
const SERIAL_THREADS_MAX: usize = 32;

/// The exit code with which a forked child tells the server that a cold value cannot be read.
pub(crate) const UNREADABLE_VALUE_CODE: i32 = 3;

/// Clones are the same disk.
#[derive(Clone, Debug)]
pub struct TierDisk(Arc<Shared>);

struct Shared {
    reads: Queue<Job>,
    writes: Queue<WriterJob>,
    is_serial: AtomicBool,
    read_delay: ReadDelay,
    /// The directory about which the log has had its warnings.
    checked_directory: Mutex<String>,
    server_process: u32,
    waker: Arc<Waker>,
    log: Arc<dyn Log>,
}

/// Imitates a slow disk for `disk-tier-read-delay`. A change ends the running delays, so a test can hold
/// reads for as long as it needs.
#[derive(Default)]
struct ReadDelay {
    delay_us: AtomicU32,
    /// Only a delayed read takes it, because a forked child must not need a lock.
    change: Mutex<()>,
    has_changed: Condvar,
}

struct Queue<T> {
    state: Mutex<QueueState<T>>,
    has_jobs: Condvar,
}

struct QueueState<T> {
    jobs: VecDeque<T>,
    threads: usize,
    idle_threads: usize,
}

struct Job {
    file: Arc<TierFile>,
    transfer: Arc<Transfer>,
}

enum WriterJob {
    Write(Job),
    /// The system needs a while to free a large file.
    Close(DirectFile),
}

#[derive(Debug)]
struct TierFile {
    /// `None` only while it is dropped.
    file: Option<DirectFile>,
    directory: String,
    disk: TierDisk,
}

impl TierDisk {
    pub fn new(waker: Arc<Waker>, log: Arc<dyn Log>) -> Self {
        Self(Arc::new(Shared {
            reads: Queue::new(),
            writes: Queue::new(),
            is_serial: AtomicBool::new(false),
            read_delay: ReadDelay::default(),
            checked_directory: Mutex::default(),
            server_process: std::process::id(),
            waker,
            log,
        }))
    }

    pub fn configure(&self, config: &Config) {
        self.0.read_delay.set(config.disk_tier_read_delay_us);
        page_cache::set_scarce(config.disk_tier_size_bytes > 0);
    }

    fn warn_about(&self, directory: &str, file: &DirectFile) {
        if std::mem::replace(&mut *lock(&self.0.checked_directory), directory.to_owned()) == directory {
            return;
        }
        let remark = match (file.is_in_memory(), file.is_direct()) {
            (true, _) => "is in memory, so the disk tier saves none",
            (false, false) => "has no direct I/O, so cold values also pass through the page cache",
            (false, true) => return,
        };
        let text =
            format!("The file system of disk-tier-dir {directory} {remark}. Use a directory on a local SSD.");
        self.0.log.write(LogLevel::Warning, &text);
    }

    fn wake_reader(&self) {
        let is_serial = self.0.is_serial.load(Ordering::Relaxed);
        let threads_max = if is_serial { SERIAL_THREADS_MAX } else { PARALLEL_THREADS_MAX };
        for job in self.0.reads.wake(threads_max, || self.start("tier-read", Self::serve_reads)) {
            job.end(job.file.read(job.transfer.offset, job.transfer.length()));
        }
    }

    fn wake_writer(&self) {
        self.0
            .writes
            .wake(1, || self.start("tier-write", Self::serve_writes))
            .into_iter()
            .for_each(WriterJob::run);
    }

    /// Returns false if the system refuses a thread.
    fn start(&self, name: &str, serve: fn(&Self)) -> bool {
        let disk = self.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || serve(&disk)).is_ok()
    }

    fn serve_reads(&self) {
        run_as(Work::Background);
        let mut reader = Reader::new(READS_MAX);
        self.0.is_serial.fetch_or(!reader.is_parallel(), Ordering::Relaxed);
        let reads_max = if reader.is_parallel() { READS_MAX } else { 1 };
        loop {
            let jobs = self.0.reads.take(|jobs| {
                let mut bytes = 0;
                let fits = |job: &&Job| {
                    bytes += job.read().sector_bytes();
                    bytes <= READS_MAX_BYTES
                };
                jobs.iter().take(reads_max).take_while(fits).count().max(1)
            });
            self.wake_reader();
            self.0.read_delay.pass();
            let results = reader.read_all(&Vec::from_iter(jobs.iter().map(Job::read)));
            for (job, result) in jobs.iter().zip(results) {
                job.end(result.map_err(|error| error.to_string()));
            }
            // Without the signal, the executor continues at its next tick.
            let _ = self.0.waker.wake();
        }
    }

    fn serve_writes(&self) {
        run_as(Work::Background);
        loop {
            self.0.writes.take(|_| 1).into_iter().for_each(WriterJob::run);
            let _ = self.0.waker.wake();
        }
    }
}

impl Disk for TierDisk {
    fn create(&self, directory: &str) -> Result<Arc<dyn SegmentFile>, String> {
        let file =
            DirectFile::create_in(Path::new(directory)).map_err(|error| format!("{directory}: {error}"))?;
        self.warn_about(directory, &file);
        Ok(Arc::new(TierFile { file: Some(file), directory: directory.to_owned(), disk: self.clone() }))
    }

    fn free_bytes(&self, directory: &str) -> Option<u64> {
        shoal_system::spool::room_bytes(Path::new(directory))
    }

    fn submit(&self) {
        self.wake_reader();
        self.wake_writer();
    }
}

impl TierFile {
    fn file(&self) -> &DirectFile {
        self.file.as_ref().expect("only the destructor takes the file")
    }
}

impl SegmentFile for TierFile {
    fn read(&self, offset: u64, length: usize) -> TransferResult {
        self.disk.0.read_delay.pass();
        self.file().read(offset, length).map_err(|error| error.to_string())
    }

    fn queue(self: Arc<Self>, transfer: Arc<Transfer>) {
        let shared = Arc::clone(&self.disk.0);
        let job = Job { file: self, transfer };
        match job.transfer.operation {
            Operation::Read { .. } => shared.reads.push(job),
            Operation::Write(_) => shared.writes.push(WriterJob::Write(job)),
        }
    }

    fn wait(&self, transfer: &Transfer) {
        if !transfer.has_ended() {
            self.disk.submit();
            transfer.result.wait();
        }
    }

    fn give_up(&self, reason: &str) -> ! {
        let text = format!(
            "A cold value in {} cannot be read: {reason}. The server ends without saving, so that no client, snapshot \
             or replica gets wrong data. Check that disk. The next start loads the data from the files or the primary.",
            self.directory
        );
        self.disk.0.log.write(LogLevel::Warning, &text);
        let is_child = std::process::id() != self.disk.0.server_process;
        shoal_system::exit_immediately(if is_child { UNREADABLE_VALUE_CODE } else { 1 })
    }
}

impl Drop for TierFile {
    fn drop(&mut self) {
        self.file.take().into_iter().for_each(|file| self.disk.0.writes.push(WriterJob::Close(file)));
        self.disk.wake_writer();
    }
}

impl Job {
    fn read(&self) -> Read<'_> {
        Read { file: self.file.file(), offset: self.transfer.offset, length: self.transfer.length() }
    }

    fn end(&self, result: TransferResult) {
        self.transfer.result.get_or_init(|| result);
    }
}

impl WriterJob {
    fn run(self) {
        match self {
            Self::Write(job) => {
                let Operation::Write(bytes) = &job.transfer.operation else { return };
                let result = job.file.file().write(job.transfer.offset, bytes);
                job.end(
                    result.map(|()| Vec::new()).map_err(|error| format!("{}: {error}", job.file.directory)),
                );
            }
            Self::Close(file) => drop(file),
        }
    }
}

impl ReadDelay {
    fn set(&self, delay_us: u32) {
        let _guard = lock(&self.change);
        self.delay_us.store(delay_us, Ordering::Relaxed);
        self.has_changed.notify_all();
    }

    fn pass(&self) {
        let present_us = || self.delay_us.load(Ordering::Relaxed);
        if let delay_us @ 1.. = present_us() {
            let delay = Duration::from_micros(delay_us.into());
            drop(
                self.has_changed.wait_timeout_while(lock(&self.change), delay, |()| present_us() == delay_us),
            );
        }
    }
}

impl<T> Queue<T> {
    fn new() -> Self {
        let state = QueueState { jobs: VecDeque::new(), threads: 0, idle_threads: 0 };
        Self { state: Mutex::new(state), has_jobs: Condvar::new() }
    }

    fn push(&self, job: T) {
        lock(&self.state).jobs.push_back(job);
    }

    /// Lets a thread take the waiting jobs. If there is none and `start` fails, the caller gets these jobs.
    fn wake(&self, threads_max: usize, start: impl FnOnce() -> bool) -> VecDeque<T> {
        let mut state = lock(&self.state);
        if state.jobs.is_empty() {
            return VecDeque::new();
        }
        if state.idle_threads > 0 {
            drop(state);
            self.has_jobs.notify_one();
            return VecDeque::new();
        }
        if state.threads < threads_max && start() {
            state.threads += 1;
        }
        if state.threads == 0 { std::mem::take(&mut state.jobs) } else { VecDeque::new() }
    }

    /// Waits for jobs, and takes as many as `count` returns.
    fn take(&self, count: impl FnOnce(&VecDeque<T>) -> usize) -> Vec<T> {
        let mut state = lock(&self.state);
        state.idle_threads += 1;
        state = self
            .has_jobs
            .wait_while(state, |state| state.jobs.is_empty())
            .unwrap_or_else(PoisonError::into_inner);
        state.idle_threads -= 1;
        let count = count(&state.jobs);
        state.jobs.drain(..count).collect()
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("TierDisk")
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
