//! `shoal backup`. One thread records, and others do all that can wait long.
//!
//! ```text
//!  survey ─▶ the primaries ─▶ Streams ─▶ a reader for each ─▶ Journal ─▶ Uploads ─▶ the target
//! ```

mod dating;
mod journal;
mod notices;
mod reader;
mod scanner;
mod streams;
mod uploads;

pub use crate::servers::Servers;

use crate::archive::{Archive, SNAPSHOTS};
use crate::servers::{Survey, Surveyor};
use crate::{Outcome, Target, say, time, warn};
use journal::Journal;
use notices::Notices;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use streams::Streams;
use uploads::{News, Uploads};

const SURVEY_TIME: Duration = Duration::from_millis(250);
const TICK_TIME: Duration = Duration::from_millis(50);
/// The time between two looks at the age of the lines.
const REVIEW_TIME: Duration = Duration::from_secs(1);
/// A single backup fails after a fault has lasted this long.
const FAULT_LIMIT: Duration = Duration::from_secs(30);
/// The times that a stopped follower waits for the last marks, and for the target.
const LAST_MARKS_LIMIT: Duration = Duration::from_secs(3);
const LAST_UPLOADS_LIMIT: Duration = Duration::from_secs(20);
/// A follower counts as running while its last point is younger.
const RUNNING_MS: u64 = 30_000;

#[derive(Clone)]
pub struct SaveOptions {
    pub servers: Servers,
    pub follows: bool,
    /// The time between two batches of changes.
    pub batch_time: Duration,
    /// The age at which a follower replaces a snapshot.
    pub snapshot_age: Duration,
    /// The time into the past that must stay restorable. `None` removes nothing.
    pub keep: Option<Duration>,
}

impl SaveOptions {
    /// The options of a single backup.
    pub fn new(servers: Servers) -> Self {
        Self {
            servers,
            follows: false,
            batch_time: Duration::from_secs(1),
            snapshot_age: Duration::from_secs(6 * 3600),
            keep: None,
        }
    }
}

/// The state that other threads see.
#[derive(Debug, Default)]
pub struct Status {
    /// Ends the backup.
    pub must_stop: Arc<AtomicBool>,
    /// The newest time that the target can restore, or 0.
    pub newest_ms: AtomicU64,
    pub streams: AtomicU64,
    pub waiting_batches: AtomicU64,
    pub faults: AtomicU64,
}

/// Saves until the target has one moment of all shards, or follows until [`Status::must_stop`]. Returns the newest time.
///
/// # Errors
/// The servers or the target cannot be used at the start. Later, a follower ends only if another process writes to its target.
pub fn run(options: &SaveOptions, target: Target, status: &Status) -> Outcome<u64> {
    let mut surveyor = Surveyor::new(options.servers.clone());
    let survey = surveyor.survey()?;
    target.begin_writing()?;
    let archive = Archive::open(&target)?;
    refuse_unsuitable(options, &target, &archive)?;
    archive.faults.iter().for_each(|fault| warn(&format!("{fault} New snapshots follow.")));
    let is_known =
        |address: &String| survey.primaries.iter().any(|primary| primary.address.to_string() == *address);
    let mut saved = archive.catalog.lines.values().map(|line| &line.address);
    if let Some(address) = saved.clone().next_back().filter(|_| !saved.any(is_known)) {
        warn(&format!(
            "{target} has backups of other servers, such as {address}. They stay, unless --keep removes them."
        ));
    }
    let target = Arc::new(target);
    let (sender, surveys) = mpsc::sync_channel(0);
    spawn("survey", move || {
        while sender.send(surveyor.survey()).is_ok() {
            std::thread::sleep(SURVEY_TIME);
        }
    })?;
    let first_line = archive.catalog.next_line;
    let journal = Journal::new(archive, Uploads::start(&target)?, options);
    status.newest_ms.store(journal.newest_ms().unwrap_or(0), Ordering::Relaxed);
    let streams = Streams::new(options, &target, first_line);
    let mut recorder = Recorder {
        options,
        status,
        journal,
        streams,
        surveys,
        notices: Notices::default(),
        has_written: false,
    };
    recorder.see_survey(Ok(survey))?;
    recorder.record()?;
    recorder.close()
}

pub(crate) fn fuzz(bytes: &[u8]) {
    let beginning = dating::Beginning { offset: 0, is_continued: false, is_cluster: true, late_until: None };
    let mut dating = dating::Dating::new(beginning);
    drop((dating.feed(bytes), dating.take_points()));
}

fn refuse_unsuitable(options: &SaveOptions, target: &Target, archive: &Archive) -> Outcome {
    // A new catalog would begin the removal of all that the lost ones name.
    if archive.catalog.next_line == 0 && (archive.next_batch > 0 || !SNAPSHOTS.list(target, 0)?.is_empty()) {
        return Err(format!(
            "{target} has parts of a backup, but no readable catalog. Choose another target."
        ));
    }
    let last_ms = archive.catalog.lines.values().filter_map(|line| Some(line.times_ms?.1)).max();
    let is_running =
        archive.catalog.is_followed && last_ms.is_some_and(|last_ms| last_ms + RUNNING_MS > time::now_ms());
    // A directory has a lock. In S3, the first equal name would end one of the two.
    if is_running && !options.follows && target.path().is_none() {
        return Err(target.describe("write to", "", &crate::target::Failure::Taken));
    }
    Ok(())
}

struct Recorder<'a> {
    options: &'a SaveOptions,
    status: &'a Status,
    journal: Journal,
    streams: Streams,
    surveys: Receiver<Outcome<Survey>>,
    notices: Notices,
    /// The target has taken an object. Before that, an error is probably one of its address or its rights.
    has_written: bool,
}

impl Recorder<'_> {
    fn record(&mut self) -> Outcome {
        let first_line = self.journal.catalog().next_line;
        let (mut reviewed_at, mut progress_at) = (Instant::now(), Instant::now());
        let mut unannounced_since_ms = self.options.follows.then(time::now_ms);
        // The time of the signal, by both clocks.
        let mut stop: Option<(Instant, u64)> = None;
        loop {
            self.turn()?;
            let newest_ms = self.status.newest_ms.load(Ordering::Relaxed);
            if unannounced_since_ms.take_if(|since_ms| newest_ms >= *since_ms).is_some() {
                say(&format!(
                    "{} Following all shards. The target can restore this time.",
                    time::show(newest_ms)
                ));
            }
            if self.status.must_stop.load(Ordering::Relaxed) {
                let (at, time_ms) = *stop.get_or_insert_with(|| (Instant::now(), time::now_ms()));
                if !self.options.follows {
                    return Err(
                        "The backup was interrupted. Earlier backups in its target stay whole.".to_owned()
                    );
                }
                if at.elapsed() > LAST_MARKS_LIMIT || self.journal.newest_ms() >= Some(time_ms) {
                    return Ok(());
                }
            } else if !self.options.follows {
                if self.has_own_moment(first_line) {
                    return Ok(());
                }
                let is_busy =
                    self.streams.has_snapshots(&self.journal) || self.streams.is_waiting(&self.notices);
                if is_busy && !self.notices.has("target") {
                    progress_at = Instant::now();
                }
                if progress_at.elapsed() > FAULT_LIMIT {
                    return Err(self
                        .notices
                        .oldest()
                        .unwrap_or("The primaries confirm no moment for all slots.")
                        .to_owned());
                }
            } else if reviewed_at.elapsed() >= REVIEW_TIME {
                reviewed_at = Instant::now();
                self.streams.renew(self.options.snapshot_age, &mut self.journal)?;
                self.drop_old();
            }
        }
    }

    fn close(mut self) -> Outcome<u64> {
        self.streams.end_all(&mut self.journal);
        self.drop_old();
        self.journal.close()?;
        if self.notices.has("target") {
            warn("Waiting for the target to take the last batches. Another signal ends the wait.");
        }
        let mut progress_at = Instant::now();
        while !self.journal.uploads.is_idle() {
            std::thread::sleep(TICK_TIME / 5);
            if self.take_news()? && !self.options.follows {
                progress_at = Instant::now();
            }
            self.journal.tick()?;
            match self.journal.uploads.waiting() {
                _ if progress_at.elapsed() < LAST_UPLOADS_LIMIT => {}
                0 if self.options.follows => break,
                0 => {}
                count => return Err(format!("The target has not taken the last {count} batches.")),
            }
        }
        self.journal
            .newest_ms()
            .ok_or_else(|| "The backup has ended before it could restore a time.".to_owned())
    }

    fn turn(&mut self) -> Outcome {
        let began_at = Instant::now();
        while let Some(limit) = TICK_TIME.checked_sub(began_at.elapsed()) {
            self.streams.receive(limit, &mut self.journal, &mut self.notices)?;
        }
        if let Ok(survey) = self.surveys.try_recv() {
            self.see_survey(survey)?;
        }
        self.take_news()?;
        self.status.streams.store(self.streams.count() as u64, Ordering::Relaxed);
        self.status.waiting_batches.store(self.journal.uploads.waiting() as u64, Ordering::Relaxed);
        self.status.faults.store(self.notices.count() as u64, Ordering::Relaxed);
        self.journal.tick()
    }

    fn see_survey(&mut self, survey: Outcome<Survey>) -> Outcome {
        self.notices.set("survey", survey.as_ref().err().map(String::as_str));
        let is_full = self.journal.uploads.is_full();
        self.notices
            .set("spool", is_full.then_some("Too many batches wait for the target, so the streams pause."));
        if is_full {
            self.streams.end_all(&mut self.journal);
        } else if let Ok(survey) = survey {
            let failed = survey.failed.first().map(|address| format!("The primary {address} has failed."));
            self.notices.set("failed", failed.as_deref());
            let is_primary =
                |subject: &str| survey.primaries.iter().any(|primary| primary.address.to_string() == subject);
            self.notices.keep_servers(is_primary);
            self.journal.see_cluster(&survey.unserved, survey.settings.as_ref());
            self.streams.follow(&survey.primaries, &mut self.journal)?;
        }
        Ok(())
    }

    /// Returns whether the target has stored something.
    fn take_news(&mut self) -> Outcome<bool> {
        let mut has_stored = false;
        while let Some(news) = self.journal.uploads.next_news() {
            match news {
                News::Stored(newest_ms) => {
                    (self.has_written, has_stored) = (true, true);
                    self.status.newest_ms.fetch_max(newest_ms.unwrap_or(0), Ordering::Relaxed);
                    if self.notices.end("target") {
                        say(&format!("{} The target takes writes again.", time::show(time::now_ms())));
                    }
                }
                News::Snapshot(line, snapshot) => {
                    self.streams.snapshot_stored(line, snapshot, &mut self.journal);
                }
                News::Cleaned => {}
                News::Found(lines, has_catalog) => {
                    let lost = self.journal.see_target(&lines, has_catalog);
                    if !lost.is_empty() {
                        warn(&format!(
                            "{} The target has lost snapshots. New ones follow.",
                            time::show(time::now_ms())
                        ));
                        self.streams.end_lines(&lost, &mut self.journal);
                        self.status.newest_ms.store(0, Ordering::Relaxed);
                    }
                }
                News::Failed(text) if self.has_written => self.notices.begin("target", &text),
                News::Failed(text) | News::Ended(text) => return Err(text),
            }
        }
        Ok(has_stored)
    }

    /// Whether the lines of this process restore a time.
    fn has_own_moment(&self, first_line: u64) -> bool {
        let mut own = self.journal.catalog().clone();
        own.lines.retain(|id, _| *id >= first_line);
        !self.streams.has_snapshots(&self.journal) && crate::periods::newest_ms(&own).is_some()
    }

    fn drop_old(&mut self) {
        self.options
            .keep
            .into_iter()
            .for_each(|keep| self.journal.drop_old(keep, |line| self.streams.is_in_use(line)));
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Outcome {
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(work);
    spawned.map(drop).map_err(|error| format!("Cannot start a thread: {error}"))
}
