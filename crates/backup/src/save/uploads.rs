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
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

/// The size of the waiting batches from which the streams must pause.
const SPOOL_MAX_BYTES: u64 = 1024 * 1024 * 1024;
/// The same for their number. It is that of about a day.
const WAITING_MAX: usize = 100_000;
const RETRY_TIME: Duration = Duration::from_secs(1);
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
    /// The thread tries again.
    Failed(String),
    /// Another process writes to the target, or a temporary file is lost.
    Ended(String),
}

struct Queued {
    name: String,
    start: u64,
    bytes: usize,
    newest_ms: Option<u64>,
    needed: Option<Needed>,
}

enum SlowWork {
    Snapshot(LineId, Snapshot, File),
    Clean(Needed),
}

pub(super) struct Uploads {
    /// The waiting batches and catalogs, one after another.
    spool: Arc<File>,
    spool_bytes: u64,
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
        Ok(Self { spool, spool_bytes: 0, waiting: 0, slow_tasks: 0, queue, slow_queue, news })
    }

    /// Queues a batch or a catalog. After a catalog with `needed`, all other parts are removed.
    pub fn add(
        &mut self,
        name: String,
        bytes: &[u8],
        newest_ms: Option<u64>,
        needed: Option<Needed>,
    ) -> Outcome {
        if self.waiting == 0 && self.spool_bytes > 0 {
            self.spool.set_len(0).map_err(|error| spool_error(&error))?;
            self.spool_bytes = 0;
        }
        self.spool.write_all_at(bytes, self.spool_bytes).map_err(|error| spool_error(&error))?;
        self.slow_tasks += usize::from(needed.is_some());
        // A thread that has ended has sent its reason.
        _ = self.queue.send(Queued { name, start: self.spool_bytes, bytes: bytes.len(), newest_ms, needed });
        self.spool_bytes += bytes.len() as u64;
        self.waiting += 1;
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
        self.waiting > 0 && self.spool_bytes >= SPOOL_MAX_BYTES || self.waiting >= WAITING_MAX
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
        for Queued { name, start, bytes, newest_ms, needed } in queue {
            let mut object = vec![0; bytes];
            if let Err(error) = spool.read_exact_at(&mut object, start) {
                return self.tell(News::Ended(spool_error(&error)));
            }
            self.insist(&name, || self.target.write(&name, &object))?;
            self.tell(News::Stored(newest_ms))?;
            needed.into_iter().try_for_each(|needed| cleaning.send(SlowWork::Clean(needed)).ok())?;
        }
        Some(())
    }

    fn do_slow_work(&self, queue: &Receiver<SlowWork>) -> Option<()> {
        for work in queue {
            match work {
                SlowWork::Snapshot(line, snapshot, file) => {
                    self.insist(&snapshot.name, || self.target.write_file(&snapshot.name, &file))?;
                    self.tell(News::Snapshot(line, snapshot))?;
                }
                SlowWork::Clean(needed) => {
                    // The next cleaning tries again. A key without the right to delete must not stop the snapshots.
                    self.clean(&needed)
                        .err()
                        .into_iter()
                        .try_for_each(|reason| self.tell(News::Failed(reason)))?;
                    self.tell(News::Cleaned)?;
                }
            }
        }
        Some(())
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
