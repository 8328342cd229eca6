//! Two threads that write to the target, and repeat what fails. One keeps the order of batches and catalogs. The other has the slow
//! work: snapshots, and removing parts that are not needed.

use crate::archive::{BATCHES, CATALOGS, SNAPSHOTS};
use crate::catalog::{LineId, Snapshot};
use crate::target::{Failure, spool_error};
use crate::{Outcome, Target};
use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

/// The size of the waiting batches from which the streams must pause.
const SPOOL_MAX_BYTES: u64 = 1024 * 1024 * 1024;
/// The same for their number. It is that of about a day.
const WAITING_MAX: usize = 100_000;
const RETRY_TIME: Duration = Duration::from_secs(1);
/// The time between two looks at the snapshots of the target.
const LOOK_TIME: Duration = Duration::from_secs(20);
/// The number of catalogs that stay. An older one serves if the newest is damaged.
const CATALOGS_KEPT: u64 = 3;

/// The parts that a stored catalog needs.
pub(super) struct Needed {
    pub catalog: u64,
    pub first_batch: u64,
    pub lines: BTreeSet<LineId>,
    /// Lines from this one on are newer than the catalog.
    pub next_line: LineId,
}

pub(super) enum News {
    /// The next batch or catalog is stored. With it, the target can restore this time.
    Stored(Option<u64>),
    Snapshot(LineId, Snapshot),
    Cleaned,
    /// The lines whose snapshots the target has now, and whether it has a catalog.
    Found(BTreeSet<LineId>, bool),
    /// The thread tries again.
    Failed(String),
    /// Another process writes to the target, or a temporary file is lost.
    Ended(String),
}

struct Queued {
    name: String,
    content: Content,
    newest_ms: Option<u64>,
    needed: Option<Needed>,
}

enum Content {
    /// Its place in the spool, and its size.
    Spooled(u64, usize),
    /// The disk of the spool is full.
    InMemory(Vec<u8>),
}

enum SlowWork {
    Snapshot(LineId, Snapshot, File),
    Clean(Needed),
}

pub(super) struct Uploads {
    /// The waiting batches and catalogs, one after another.
    spool: Arc<File>,
    spool_bytes: u64,
    has_full_disk: bool,
    waiting: usize,
    /// The number of open tasks of the slow thread. Each has a line, or a catalog.
    slow_tasks: usize,
    queue: Sender<Queued>,
    slow_queue: Sender<SlowWork>,
    news: Receiver<News>,
}

impl Uploads {
    pub fn start(target: &Arc<Target>) -> Outcome<Self> {
        let spool = Arc::new(target.spool_file()?);
        let ((queue, queued), (slow_queue, slow_queued)) = (mpsc::channel(), mpsc::channel());
        let (sender, news) = mpsc::channel();
        let worker = || Worker { target: Arc::clone(target), news: sender.clone() };
        let (ordered, slow, own_spool, cleaning) =
            (worker(), worker(), Arc::clone(&spool), slow_queue.clone());
        super::spawn("upload", move || _ = ordered.store_in_order(&queued, &own_spool, &cleaning))?;
        super::spawn("upload-slow", move || _ = slow.do_slow_work(&slow_queued))?;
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

    /// Queues a batch or a catalog. After a catalog with `needed`, all other parts are removed.
    pub fn add(
        &mut self,
        name: String,
        bytes: &[u8],
        newest_ms: Option<u64>,
        needed: Option<Needed>,
    ) -> Outcome {
        if self.waiting == 0 && (self.spool_bytes > 0 || self.has_full_disk) {
            self.spool.set_len(0).map_err(|error| spool_error(&error))?;
            (self.spool_bytes, self.has_full_disk) = (0, false);
        }
        let content = match self.spool.write_all_at(bytes, self.spool_bytes) {
            Ok(()) => Content::Spooled(self.spool_bytes, bytes.len()),
            Err(_) => {
                // A part of it may have taken the last room of the target.
                self.spool.set_len(self.spool_bytes).map_err(|error| spool_error(&error))?;
                self.has_full_disk = true;
                Content::InMemory(bytes.to_vec())
            }
        };
        self.spool_bytes += if let Content::Spooled(_, bytes) = content { bytes as u64 } else { 0 };
        self.slow_tasks += usize::from(needed.is_some());
        self.waiting += 1;
        // A thread that has ended has sent its reason.
        _ = self.queue.send(Queued { name, content, newest_ms, needed });
        Ok(())
    }

    pub fn add_snapshot(&mut self, line: LineId, snapshot: Snapshot, file: File) {
        self.slow_tasks += 1;
        _ = self.slow_queue.send(SlowWork::Snapshot(line, snapshot, file));
    }

    pub fn next_news(&mut self) -> Option<News> {
        let news = self.news.try_recv().ok()?;
        self.waiting -= usize::from(matches!(news, News::Stored(_)));
        self.slow_tasks -= usize::from(matches!(news, News::Snapshot(..) | News::Cleaned));
        Some(news)
    }

    /// The number of batches and catalogs that are not stored yet.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    pub fn is_idle(&self) -> bool {
        self.waiting == 0 && self.slow_tasks == 0
    }

    /// The spool is emptied only as a whole, so this holds until all batches are stored.
    pub fn is_full(&self) -> bool {
        self.waiting > 0 && (self.spool_bytes >= SPOOL_MAX_BYTES || self.has_full_disk)
            || self.waiting >= WAITING_MAX
    }
}

/// Its methods return `None` when the thread must end.
struct Worker {
    target: Arc<Target>,
    news: Sender<News>,
}

impl Worker {
    fn store_in_order(
        &self,
        queue: &Receiver<Queued>,
        spool: &File,
        cleaning: &Sender<SlowWork>,
    ) -> Option<()> {
        for Queued { name, content, newest_ms, needed } in queue {
            let object = match content {
                Content::InMemory(object) => object,
                Content::Spooled(start, bytes) => {
                    let mut object = vec![0; bytes];
                    if let Err(error) = spool.read_exact_at(&mut object, start) {
                        return self.tell(News::Ended(spool_error(&error)));
                    }
                    object
                }
            };
            self.insist(&name, || self.target.write(&name, &object))?;
            self.tell(News::Stored(newest_ms))?;
            needed.into_iter().try_for_each(|needed| cleaning.send(SlowWork::Clean(needed)).ok())?;
        }
        Some(())
    }

    fn do_slow_work(&self, queue: &Receiver<SlowWork>) -> Option<()> {
        loop {
            match queue.recv_timeout(LOOK_TIME) {
                Err(RecvTimeoutError::Disconnected) => return None,
                // The writes report a target that does not answer.
                Err(RecvTimeoutError::Timeout) => {
                    self.look().into_iter().try_for_each(|news| self.tell(news))?;
                }
                Ok(SlowWork::Snapshot(line, snapshot, file)) => {
                    self.insist(&snapshot.name, || self.target.write_file(&snapshot.name, &file))?;
                    self.tell(News::Snapshot(line, snapshot))?;
                }
                Ok(SlowWork::Clean(needed)) => {
                    // The next cleaning tries again. A key without the right to delete must not stop the snapshots.
                    self.clean(&needed)
                        .err()
                        .into_iter()
                        .try_for_each(|reason| self.tell(News::Failed(reason)))?;
                    self.tell(News::Cleaned)?;
                }
            }
        }
    }

    /// A person, or a lifecycle rule of the bucket, may have deleted what the new batches build on.
    fn look(&self) -> Outcome<News> {
        let lines = SNAPSHOTS.list(&self.target, 0)?.into_iter().map(|(line, _)| line).collect();
        Ok(News::Found(lines, !CATALOGS.list(&self.target, 0)?.is_empty()))
    }

    fn clean(&self, needed: &Needed) -> Outcome {
        let is_old_snapshot = |line: u64| line < needed.next_line && !needed.lines.contains(&line);
        let folders: [(_, &dyn Fn(u64) -> bool); 3] = [
            (CATALOGS, &|number| number + CATALOGS_KEPT <= needed.catalog),
            (SNAPSHOTS, &is_old_snapshot),
            (BATCHES, &|number| number < needed.first_batch),
        ];
        folders.into_iter().try_for_each(|(folder, is_old)| {
            let old = folder.list(&self.target, 0)?.into_iter().filter(|(number, _)| is_old(*number));
            self.target.delete(&old.map(|(_, name)| name).collect::<Vec<_>>())
        })
    }

    fn insist(&self, name: &str, write: impl Fn() -> Result<(), Failure>) -> Option<()> {
        while let Err(failure) = write() {
            let text = self.target.describe("write to", "", &failure);
            if let Failure::Taken = failure {
                self.tell(News::Ended(format!("{text} It has written {name}.")));
                return None;
            }
            self.tell(News::Failed(text))?;
            std::thread::sleep(RETRY_TIME);
        }
        Some(())
    }

    fn tell(&self, news: News) -> Option<()> {
        self.news.send(news).ok()
    }
}
