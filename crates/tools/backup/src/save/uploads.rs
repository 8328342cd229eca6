//! Two threads that do the jobs of the journal. One keeps the order of batches and catalogs, and repeats what
//! fails. The other has the slow work: snapshots and upkeep.

use super::history::History;
use super::journal::Job;
use super::recorder::{Backlog, News};
use super::tenure::Gate;
use super::upkeep::Upkeep;
use crate::Storage;
use crate::archive::CATALOGS;
use crate::catalog::{Snapshot, TimelineId};
use shoal_source::{Error, ErrorKind, Outcome};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// The size of the waiting batches from which the streams must pause.
const SPOOL_MAX_BYTES: u64 = 1024 * 1024 * 1024;
/// The same for their number. It is that of about a day.
const WAITING_MAX: usize = 100_000;
const RETRY_TIME: Duration = Duration::from_secs(1);

enum Content {
    /// Its position in the spool, and its size.
    Spooled(u64, usize),
    /// The disk of the spool is full.
    InMemory(Vec<u8>),
}

enum SlowWork {
    Snapshot(TimelineId, Snapshot, File),
    Upkeep(Upkeep),
}

pub(super) struct Uploads {
    /// The waiting batches and catalogs, one after another.
    spool: Arc<File>,
    spool_bytes: u64,
    has_full_disk: bool,
    waiting: usize,
    /// The number of open tasks of the slow thread.
    /// Each has a timeline or a catalog, or is the one audit, merge or count.
    slow_tasks: usize,
    queue: Sender<(String, Content)>,
    slow_queue: Sender<SlowWork>,
    news: Receiver<News>,
}

impl Uploads {
    pub fn start(storage: &Arc<Storage>, gate: &Arc<Gate>, history: History) -> Outcome<Self> {
        let spool = Arc::new(storage.spool_file()?);
        let (queue, queued) = mpsc::channel();
        let (slow_queue, slow_queued) = mpsc::channel();
        let (sender, news) = mpsc::channel();
        let worker =
            || Worker { storage: Arc::clone(storage), gate: Arc::clone(gate), history, news: sender.clone() };
        let ordered = worker();
        let slow = worker();
        let own_spool = Arc::clone(&spool);
        shoal_source::spawn("upload", move || _ = ordered.store_in_order(&queued, &own_spool))?;
        shoal_source::spawn("upload-slow", move || _ = slow.do_slow_work(&slow_queued))?;
        Ok(Self {
            spool,
            spool_bytes: 0,
            has_full_disk: false,
            waiting: 0,
            slow_tasks: 0,
            queue,
            slow_queue,
            news,
        })
    }

    pub fn add(&mut self, job: Job) -> Outcome {
        let (name, bytes) = match job {
            Job::Store(name, bytes) => (name, bytes),
            Job::Upkeep(upkeep) => {
                self.slow_tasks += 1;
                _ = self.slow_queue.send(SlowWork::Upkeep(upkeep));
                return Ok(());
            }
        };
        if self.waiting == 0 && (self.spool_bytes > 0 || self.has_full_disk) {
            self.spool.set_len(0).map_err(Error::of_spool)?;
            self.spool_bytes = 0;
            self.has_full_disk = false;
        }
        let content = match self.spool.write_all_at(&bytes, self.spool_bytes) {
            Ok(()) => Content::Spooled(self.spool_bytes, bytes.len()),
            Err(_) => {
                // A part of it may have taken the last room of the storage.
                self.spool.set_len(self.spool_bytes).map_err(Error::of_spool)?;
                self.has_full_disk = true;
                Content::InMemory(bytes)
            }
        };
        self.spool_bytes += if let Content::Spooled(_, bytes) = content { bytes as u64 } else { 0 };
        self.waiting += 1;
        // A thread that has ended has sent its reason.
        _ = self.queue.send((name, content));
        Ok(())
    }

    pub fn add_snapshot(&mut self, timeline: TimelineId, snapshot: Snapshot, file: File) {
        self.slow_tasks += 1;
        _ = self.slow_queue.send(SlowWork::Snapshot(timeline, snapshot, file));
    }

    pub fn next_news(&mut self) -> Option<News> {
        let news = self.news.try_recv().ok()?;
        self.waiting -= usize::from(matches!(news, News::Stored));
        self.slow_tasks -= usize::from(matches!(news, News::Snapshot(..) | News::Upkept(_)));
        Some(news)
    }

    pub fn backlog(&self) -> Backlog {
        // The spool is emptied only as a whole, so it stays full until all batches are stored.
        let has_no_room = self.waiting > 0 && (self.spool_bytes >= SPOOL_MAX_BYTES || self.has_full_disk);
        Backlog {
            objects: self.waiting,
            slow_jobs: self.slow_tasks,
            is_full: has_no_room || self.waiting >= WAITING_MAX,
        }
    }
}

/// Its methods return `None` when the thread must end.
struct Worker {
    storage: Arc<Storage>,
    gate: Arc<Gate>,
    history: History,
    news: Sender<News>,
}

impl Worker {
    fn store_in_order(&self, queue: &Receiver<(String, Content)>, spool: &File) -> Option<()> {
        for (name, content) in queue {
            let object = match content {
                Content::InMemory(object) => object,
                Content::Spooled(start, bytes) => {
                    let mut object = vec![0; bytes];
                    if let Err(error) = spool.read_exact_at(&mut object, start) {
                        return self.tell(News::Ended(Error::of_spool(error)));
                    }
                    object
                }
            };
            if name.starts_with(CATALOGS.0) {
                self.insist(|| self.history.check(&self.storage))?;
            }
            self.insist(|| {
                self.gate.is_writing.store(true, Ordering::SeqCst);
                let written = self.gate.check().and_then(|()| self.storage.write(&name, &object));
                // A request that has failed may still arrive.
                self.gate.is_writing.store(
                    written.as_ref().is_err_and(|error| error.kind == ErrorKind::Storage),
                    Ordering::SeqCst,
                );
                written
            })?;
            self.tell(News::Stored)?;
        }
        Some(())
    }

    fn do_slow_work(&self, queue: &Receiver<SlowWork>) -> Option<()> {
        for work in queue {
            match work {
                SlowWork::Snapshot(timeline, snapshot, file) => {
                    self.insist(|| {
                        self.gate.check().and_then(|()| self.storage.write_file(&snapshot.name, &file))
                    })?;
                    self.tell(News::Snapshot(timeline, snapshot))?;
                }
                // A failed upkeep is not repeated here, because credentials without the permission to delete
                // must not stop the snapshots.
                SlowWork::Upkeep(upkeep) => {
                    self.insist(|| self.history.check(&self.storage).and_then(|()| self.gate.check()))?;
                    self.tell(News::Upkept(upkeep.run(&self.storage)))?;
                }
            }
        }
        Some(())
    }

    fn insist(&self, write: impl Fn() -> Outcome) -> Option<()> {
        while let Err(error) = write() {
            if error.kind == ErrorKind::Taken {
                self.tell(News::Ended(error));
                return None;
            }
            self.tell(News::Failed(error))?;
            std::thread::sleep(RETRY_TIME);
        }
        Some(())
    }

    fn tell(&self, news: News) -> Option<()> {
        self.news.send(news).ok()
    }
}
