//! One process of `shoal backup` without threads, sockets and clocks, for simulations. All decisions are
//! those of the shipped `Recorder`. The simulation moves the bytes, and chooses when the storage does its
//! work.
//!
//! All times here are those of the simulation's monotonic clock, unless they are called `wall_ms`.

#[cfg(feature = "testing")]
mod memory;

#[cfg(feature = "testing")]
pub use memory::MemoryStorage;

use super::journal::{Job, Journal, Rules};
use super::prober::{Now, Reading};
use super::recorder::{Backlog, News, Recorder, Settings};
use super::reports::{DatedStream, Opening, Report, require_primary};
use super::retention::Keep;
use super::sealing::{Seal, Sealer};
use super::streams::ReaderInstruction;
use super::upkeep::Upkeep;
use crate::archive::Archive;
use crate::catalog::{Snapshot, TimelineId};
use crate::{Storage, labels, source};
use shoal_client::Address;
use shoal_manager::Operator;
use shoal_source::probe::Status;
use shoal_source::tap::{Contents, ResumePoint};
use shoal_source::view::{Primary, SourceView};
use shoal_source::{Error, ErrorKind, Outcome, time};
use shoal_stream::ReaderId;
use std::collections::{BTreeMap, VecDeque};

/// The time between two batches.
const BATCH_MS: u64 = 1000;

/// The options of a process. [`super::SaveOptions`] describes them.
#[derive(Clone)]
pub struct Options {
    pub operator: Operator,
    pub follows: bool,
    pub keep_ms: u64,
    pub set_aside_max: usize,
    pub snapshot_age_ms: u64,
    /// The random number of the process. It must not be 0.
    pub writer: u64,
}

/// The times at the start of a process.
pub struct Clocks {
    pub now_ms: u64,
    pub wall_ms: u64,
    /// The wall clocks of the primaries.
    pub primaries_ms: Vec<u64>,
}

/// The reply of a primary to INFO.
pub struct TimedStatus {
    pub status: Status,
    pub asked_ms: u64,
    pub answered_ms: u64,
}

/// A change of the connections, which the simulation must carry out.
#[derive(Debug)]
pub enum Connection {
    Open { id: ReaderId, address: Address, lease_s: u64 },
    Close(ReaderId),
}

pub struct Rehearsal {
    recorder: Recorder,
    /// The time by which the steady time is ahead of the simulation's clock.
    lead_ms: i64,
    readers: BTreeMap<ReaderId, Reader>,
    /// The batches and catalogs that wait for the storage, with their names.
    objects: VecDeque<(String, Vec<u8>)>,
    slow_jobs: VecDeque<SlowJob>,
    /// The first error with which the recorder has ended.
    failure: Option<Error>,
}

struct Reader {
    primary: Primary,
    usual_lead_ms: i64,
    /// `None` before the greeting.
    opening: Option<Opening>,
    /// The offset of the snapshot that is arriving.
    origin: u64,
    stream: Option<DatedStream>,
}

enum SlowJob {
    Snapshot(TimelineId, Snapshot, Vec<u8>),
    Upkeep(Upkeep),
}

impl Rehearsal {
    /// Starts a process after its first survey.
    ///
    /// # Errors
    /// The storage does not answer.
    pub fn start(options: Options, storage: &Storage, view: SourceView, clocks: &Clocks) -> Outcome<Self> {
        let Options { operator, follows, keep_ms, set_aside_max, snapshot_age_ms, writer } = options;
        let keep = Some(Keep { time_ms: keep_ms, states_max: set_aside_max });
        let mut archive = Archive::open(storage)?;
        source::choose_at_start(&mut archive.catalog, &view, storage, &operator);
        let findings = Journal::first_audit(&archive.catalog, keep).run(storage)?;
        let steady_ms = labels::begin(&mut archive.catalog, clocks.wall_ms, &clocks.primaries_ms);
        let settings = Settings {
            rules: Rules { follows, batch_ms: BATCH_MS, keep, writer },
            address: "the source".to_owned(),
            location: storage.location(),
            operator,
            exits_on_refusal: false,
            snapshot_age_ms,
        };
        let mut rehearsal = Self {
            recorder: Recorder::new(settings, archive, &findings, Now { steady_ms, wall_ms: clocks.wall_ms }),
            lead_ms: time::lead_ms(steady_ms, clocks.now_ms),
            readers: BTreeMap::new(),
            objects: VecDeque::new(),
            slow_jobs: VecDeque::new(),
            failure: None,
        };
        rehearsal.see_survey(Ok(view));
        Ok(rehearsal)
    }

    /// The newest time that the storage can restore.
    pub fn stored_ms(&self) -> Option<u64> {
        Some(self.recorder.stored_ms()?.saturating_add_signed(self.lead_ms.saturating_neg()))
    }

    pub fn see_survey(&mut self, survey: Outcome<SourceView>) {
        self.recorder.see_survey(survey, self.backlog());
    }

    /// The connections to open and to close since the last call.
    pub fn take_connections(&mut self) -> Vec<Connection> {
        let mut connections = Vec::new();
        for instruction in self.recorder.take_reader_instructions() {
            match instruction {
                ReaderInstruction::Start { id, primary, usual_lead_ms, lease_s } => {
                    connections.push(Connection::Open { id, address: primary.address.clone(), lease_s });
                    let reader = Reader { primary, usual_lead_ms, opening: None, origin: 0, stream: None };
                    self.readers.insert(id, reader);
                }
                ReaderInstruction::AssignSlots(id, slots) => {
                    if let Some(reader) = self.readers.get_mut(&id) {
                        reader.primary.slots = slots;
                    }
                }
                ReaderInstruction::End(id) => {
                    self.readers.remove(&id);
                    connections.push(Connection::Close(id));
                }
            }
        }
        connections
    }

    /// A reader has greeted a primary, which writes marks if `is_marked`. Returns the arguments for PSYNC.
    ///
    /// # Errors
    /// The reader must end. All other methods for a reader fail for the same reason.
    pub fn greet(
        &mut self,
        id: ReaderId,
        status: TimedStatus,
        is_marked: bool,
    ) -> Outcome<Option<ResumePoint>> {
        let reading = self.reading(status);
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        require_primary(&reading.status, reader.primary.node_id.as_deref())?;
        let continuation = self.recorder.see_greeting(id, &reading, is_marked);
        let opening = Opening { reading, is_marked, usual_lead_ms: reader.usual_lead_ms, continuation };
        Ok(reader.opening.insert(opening).resume_point())
    }

    /// The primary has accepted the resume point, and may have sent a new replication ID.
    pub fn continue_stream(&mut self, id: ReaderId, new_id: Option<String>) -> Outcome {
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        let (report, stream) = reader.opening.as_ref().ok_or_else(out_of_order)?.continue_stream(new_id)?;
        reader.stream = Some(stream);
        self.report(id, report);
        Ok(())
    }

    /// The primary has announced a snapshot at the offset `origin`.
    pub fn begin_snapshot(&mut self, id: ReaderId, replication_id: String, origin: u64) -> Outcome {
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        reader.origin = origin;
        let report = reader.opening.as_ref().ok_or_else(out_of_order)?.begin_snapshot(replication_id, origin);
        self.report(id, report);
        Ok(())
    }

    /// The snapshot has arrived with the right checksum.
    pub fn end_snapshot(&mut self, id: ReaderId, mut file: Vec<u8>, contents: Option<Contents>) -> Outcome {
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        reader.stream = Some(reader.opening.as_ref().ok_or_else(out_of_order)?.after_snapshot(reader.origin));
        let mut sealer = Sealer::default();
        sealer.feed(&file);
        let Seal { position, end, snapshot } = sealer.finish(contents);
        file.truncate(position as usize);
        file.extend(end);
        if let Some((timeline, snapshot)) = self.recorder.see_snapshot(id, snapshot) {
            self.slow_jobs.push_back(SlowJob::Snapshot(timeline, snapshot, file));
        }
        Ok(())
    }

    /// Takes the next bytes of a stream, possibly none.
    pub fn take_stream(&mut self, id: ReaderId, bytes: &[u8], now_ms: u64) -> Outcome {
        let steady_ms = self.steady_ms(now_ms);
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        let stream = reader.stream.as_mut().ok_or_else(out_of_order)?;
        if let Some(report) = stream.take(bytes, steady_ms, reader.primary.slots.as_ref())? {
            self.report(id, report);
        }
        Ok(())
    }

    /// Takes a status that a second connection has read during the stream.
    pub fn see_probe(&mut self, id: ReaderId, status: TimedStatus) -> Outcome {
        let steady_ms = self.steady_ms(status.answered_ms);
        let reading = self.reading(status);
        let reader = self.readers.get_mut(&id).ok_or_else(out_of_order)?;
        let greeted = &reader.opening.as_ref().ok_or_else(out_of_order)?.reading.status;
        if reading.status.run_id() == greeted.run_id() {
            let report = reader.stream.as_mut().ok_or_else(out_of_order)?.see_reading(reading, steady_ms);
            self.report(id, report);
        }
        Ok(())
    }

    pub fn end_reader(&mut self, id: ReaderId, error: Error) {
        self.report(id, Report::Ended(error));
    }

    /// Tries to store the oldest batch or catalog. Returns whether another one waits, and can be tried.
    pub fn store_next(&mut self, storage: &Storage) -> bool {
        let Some((name, bytes)) = self.objects.front() else { return false };
        if let Err(error) = storage.write(name, bytes) {
            self.tell(News::Failed(error));
            return false;
        }
        self.objects.pop_front();
        self.tell(News::Stored);
        !self.objects.is_empty()
    }

    /// Tries the oldest of the snapshots, audits, merges and cleanings.
    pub fn do_slow_job(&mut self, storage: &Storage) {
        let news = match self.slow_jobs.pop_front() {
            None => return,
            Some(SlowJob::Upkeep(upkeep)) => News::Upkept(upkeep.run(storage)),
            Some(SlowJob::Snapshot(timeline, snapshot, file)) => {
                match storage.replace(&snapshot.name, &file) {
                    Ok(()) => News::Snapshot(timeline, snapshot),
                    Err(error) => {
                        self.slow_jobs.push_front(SlowJob::Snapshot(timeline, snapshot, file));
                        News::Failed(error)
                    }
                }
            }
        };
        self.tell(news);
    }

    /// Returns whether the process has ended with success. `must_stop` says that the user has sent a signal.
    ///
    /// # Errors
    /// The process has ended with this error.
    pub fn tick(&mut self, now_ms: u64, wall_ms: u64, must_stop: bool) -> Outcome<bool> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let now = Now { steady_ms: self.steady_ms(now_ms), wall_ms };
        let end = self.recorder.tick(now, self.backlog(), must_stop)?;
        for job in self.recorder.take_jobs() {
            match job {
                Job::Store(name, bytes) => self.objects.push_back((name, bytes)),
                Job::Upkeep(upkeep) => self.slow_jobs.push_back(SlowJob::Upkeep(upkeep)),
            }
        }
        // The servers of a simulation are told nothing.
        if let Some(announcement) = self.recorder.take_announcement() {
            self.recorder.see_announced(announcement, None);
        }
        Ok(end.is_some())
    }

    fn backlog(&self) -> Backlog {
        Backlog { objects: self.objects.len(), slow_jobs: self.slow_jobs.len(), is_full: false }
    }

    fn steady_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_add_signed(self.lead_ms)
    }

    fn reading(&self, timed: TimedStatus) -> Reading {
        Reading::new(timed.status, self.steady_ms(timed.asked_ms), self.steady_ms(timed.answered_ms))
    }

    fn report(&mut self, id: ReaderId, report: Report) {
        if let Err(error) = self.recorder.see_report(id, report) {
            self.failure.get_or_insert(error);
        }
    }

    fn tell(&mut self, news: News) {
        if let Err(error) = self.recorder.see_news(news) {
            self.failure.get_or_insert(error);
        }
    }
}

fn out_of_order() -> Error {
    ErrorKind::Interrupted.error("the reader has ended, or has skipped a step")
}
