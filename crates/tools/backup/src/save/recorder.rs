//! The control of one backup process. It has no thread, socket or clock, so the simulator runs it too.
//!
//! ```text
//!  surveys, reports of readers, ─▶ Recorder ─▶ instructions for readers,
//!  news of uploads, the time                   jobs for the storage
//!
//!  Recording ─┬─ a single backup has its moment, or the credentials stay refused ─┬─▶ Closing ─▶ the end
//!             └─ a signal ─▶ Stopping: reads the writes up to the signal ─────────┘
//! ```
//!
//! The *storage* is the directory or bucket of the backup. A *reader* receives the snapshot and the stream of
//! one primary. A *survey* lists the present primaries of the source. [`Streams`] assigns the readers, and
//! [`Journal`] turns their data into *jobs*, such as the upload of a batch. The caller reports each result as
//! [`News`].
//!
//! A *single* backup ends as soon as it has a *moment*: one time that can be restored for all slots. A
//! *follower* (`--follow`) records until it is stopped. Times are *steady times*, which a monotonic clock
//! counts, unless a comment names the clocks. [`labels`] converts between the two.

use super::journal::{Job, Journal, Rules, StateNews};
use super::loss_review::{Announcement, LossReview};
use super::notices::Notices;
use super::prober::{Now, Reading};
use super::renewal;
use super::reports::{ArrivedSnapshot, Continuation, Report};
use super::stop::Stop;
use super::streams::{ReaderInstruction, Streams};
use super::upkeep::Upkept;
use crate::archive::Archive;
use crate::audit::Findings;
use crate::catalog::{Catalog, Snapshot, TimelineId};
use crate::{importers, labels, losses, periods};
use shoal_client::Address;
use shoal_manager::Operator;
use shoal_protocol::SlotRanges;
use shoal_source::view::SourceView;
use shoal_source::{Error, ErrorKind, Outcome, fail, time};
use shoal_stream::ReaderId;
use std::time::Duration;

/// A single backup fails after a fault has lasted this long.
pub(super) const FAULT_LIMIT_MS: u64 = 30_000;
/// The time for which a single backup waits, after its last snapshot, for a node that imports a slot.
const IMPORTER_LIMIT_MS: u64 = 5000;
/// The time between two checks of the age of the timelines.
const REVIEW_MS: u64 = 1000;
/// The time for which the credentials must be refused before [`Settings::exits_on_refusal`] ends a follower.
const REFUSAL_LIMIT_MS: u64 = 20_000;
/// The time that a stopped follower waits for the storage.
const LAST_UPLOADS_LIMIT_MS: u64 = 20_000;

pub(super) struct Settings {
    pub rules: Rules,
    /// The address that the user has named.
    pub address: String,
    /// See [`crate::Storage::location`].
    pub location: String,
    pub operator: Operator,
    /// See [`super::SaveOptions`].
    pub exits_on_refusal: bool,
    pub snapshot_age_ms: u64,
}

/// The result of a job.
pub(super) enum News {
    /// The next batch or catalog is stored.
    Stored,
    Snapshot(TimelineId, Snapshot),
    /// The result of an audit, a merge, a cleaning, or a count of lost keys.
    Upkept(Upkept),
    /// The job is tried again.
    Failed(Error),
    /// Another process writes to the storage, or a temporary file is lost.
    Ended(Error),
}

/// The jobs that the caller has taken, and whose news it has not passed on yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// The number of batches and catalogs.
    pub objects: usize,
    /// The number of snapshots, audits, merges and cleanings.
    pub slow_jobs: usize,
    /// The streams must pause, because further batches would not fit.
    pub is_full: bool,
}

pub(super) struct Recorder {
    settings: Settings,
    phase: Phase,
    journal: Journal,
    streams: Streams,
    notices: Notices,
    losses: LossReview,
    /// The jobs that the caller has not taken yet.
    jobs: Vec<Job>,
    /// The first timeline of this process.
    first_timeline: TimelineId,
    /// The steady times of the last progress, and of the last check of the timelines' age.
    progress_ms: u64,
    reviewed_ms: u64,
    /// The time of a follower's start, until it has announced that the storage can restore this time.
    unannounced_ms: Option<u64>,
    /// The storage has taken an object, or is getting room. Before that, an error is probably one of its
    /// address or its permissions.
    can_write: bool,
    /// The oldest time that could be restored before the last cleaning.
    oldest_ms: Option<u64>,
}

enum Phase {
    Recording,
    Stopping(Stop),
    /// The readers have ended, and the last jobs are open.
    /// The value is the error with which the process ends.
    Closing(Option<Error>),
}

impl Recorder {
    /// `findings` are those of [`Journal::first_audit`]. The steady time is the result of [`labels::begin`].
    pub fn new(settings: Settings, archive: Archive, findings: &Findings, now: Now) -> Self {
        let follows = settings.rules.follows;
        let first_timeline = archive.catalog.next_timeline;
        let oldest_ms = periods::of(&archive.catalog).first().map(|oldest| oldest.0);
        let (journal, faults) = Journal::new(archive, findings, settings.rules, now.steady_ms);
        for fault in faults {
            settings.operator.warn(&format!("{fault} The backup continues without it."));
        }
        Self {
            phase: Phase::Recording,
            losses: LossReview::new(&settings, journal.catalog()),
            journal,
            streams: Streams::new(follows, first_timeline),
            notices: Notices::new(settings.operator.clone(), now),
            jobs: Vec::new(),
            first_timeline,
            progress_ms: now.steady_ms,
            reviewed_ms: now.steady_ms,
            unannounced_ms: follows.then_some(now.steady_ms),
            can_write: false,
            oldest_ms,
            settings,
        }
    }

    pub fn catalog(&self) -> &Catalog {
        self.journal.catalog()
    }

    /// The newest steady time that the storage can restore.
    pub fn stored_ms(&self) -> Option<u64> {
        self.journal.stored_ms()
    }

    pub fn stream_count(&self) -> usize {
        self.streams.count()
    }

    pub fn fault_count(&self) -> usize {
        self.notices.count()
    }

    /// See [`super::Status::losses`].
    pub fn loss_count(&self) -> usize {
        self.losses.count()
    }

    /// The caller must take it after each [`Recorder::tick`], and pass its result to
    /// [`Recorder::see_announced`].
    pub fn take_announcement(&mut self) -> Option<Announcement> {
        self.losses.take_announcement()
    }

    /// `address` is the server that has accepted the announcement, if one has.
    pub fn see_announced(&mut self, announcement: Announcement, address: Option<Address>) {
        self.losses.see_announced(announcement, address, &mut self.journal);
    }

    /// Whether only the last jobs are left.
    pub fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Closing(_))
    }

    /// The caller must take the instructions after each input.
    pub fn take_reader_instructions(&mut self) -> Vec<ReaderInstruction> {
        self.streams.take_instructions()
    }

    /// The caller must take the jobs after each [`Recorder::tick`].
    pub fn take_jobs(&mut self) -> Vec<Job> {
        std::mem::take(&mut self.jobs)
    }

    /// See [`Streams::see_greeting`].
    pub fn see_greeting(&mut self, id: ReaderId, reading: &Reading, is_marked: bool) -> Option<Continuation> {
        self.streams.see_greeting(id, reading, is_marked, &mut self.journal, &mut self.notices)
    }

    /// See [`Streams::see_snapshot`]. [`News::Snapshot`] must follow.
    pub fn see_snapshot(&mut self, id: ReaderId, arrived: ArrivedSnapshot) -> Option<(TimelineId, Snapshot)> {
        self.streams.see_snapshot(id, arrived, &mut self.journal, &mut self.notices)
    }

    /// # Errors
    /// The process must end.
    pub fn see_report(&mut self, id: ReaderId, report: Report) -> Outcome {
        self.streams.see_report(id, report, &mut self.journal, &mut self.notices)
    }

    pub fn see_survey(&mut self, survey: Outcome<SourceView>, backlog: Backlog) {
        if self.is_closing() {
            return;
        }
        self.notices.set("survey", survey.as_ref().err());
        let pause = backlog.is_full.then(|| {
            ErrorKind::Storage.error("Too many batches wait for the storage location, so the streams pause.")
        });
        self.notices.set("spool", pause.as_ref());
        if backlog.is_full {
            self.streams.end_all(&mut self.journal);
        } else if let Ok(view) = survey {
            self.follow(&view);
        }
    }

    /// # Errors
    /// The process must end.
    pub fn see_news(&mut self, news: News) -> Outcome {
        match news {
            News::Stored => {
                self.can_write = true;
                if self.is_closing() && !self.settings.rules.follows {
                    self.progress_ms = self.journal.now_ms();
                }
                self.journal.see_stored();
                if self.notices.end("storage") {
                    self.notices.print("The storage location takes writes again.");
                }
            }
            News::Snapshot(timeline, snapshot) => {
                self.streams.snapshot_stored(timeline, snapshot, &mut self.journal, &self.notices);
            }
            News::Upkept(upkept) => self.see_upkept(upkept)?,
            News::Failed(error) => {
                self.can_write |= error.kind == ErrorKind::Full && self.journal.make_room();
                if !self.can_write && error.kind != ErrorKind::Busy {
                    return Err(self.final_error(error));
                }
                self.notices.begin("storage", &error);
            }
            News::Ended(error) => return Err(self.final_error(error)),
        }
        Ok(())
    }

    /// Sets the time, and continues the present phase. At the end of the backup, it returns the newest time
    /// that the storage can restore, by the clocks. `must_stop` says that the user has sent a signal.
    ///
    /// # Errors
    /// The process must end.
    pub fn tick(&mut self, now: Now, backlog: Backlog, must_stop: bool) -> Outcome<Option<u64>> {
        self.notices.set_time(now);
        if self.is_closing() {
            self.advance_journal(now.steady_ms)?;
            return match self.finish(backlog) {
                Ok(None) => Ok(None),
                Ok(newest_ms) => self.planned_error().map_or(Ok(newest_ms), Err),
                Err(error) => Err(self.final_error(error)),
            };
        }
        self.check_clocks(now);
        self.advance_journal(now.steady_ms)?;
        self.announce();
        match (self.settings.rules.follows, must_stop) {
            (true, true) => self.review_stop()?,
            (true, false) => self.review_follower()?,
            (false, true) => {
                fail!(Interrupted: "The backup was interrupted. Earlier backups in its storage location stay whole.")
            }
            (false, false) => self.review_single()?,
        }
        Ok(None)
    }

    fn review_single(&mut self) -> Outcome {
        let now_ms = self.journal.now_ms();
        if let Some(unread) = self.unread_slots_of_own_moment() {
            if self.streams.is_waiting(&self.notices) {
                self.progress_ms = now_ms;
            }
            if !unread.is_empty() && now_ms <= self.progress_ms + IMPORTER_LIMIT_MS {
                return Ok(());
            }
            self.jobs.extend(self.losses.review(&self.journal, &self.notices));
            if self.losses.is_busy() && !self.notices.has("storage") {
                return Ok(());
            }
            let text = format!("The backup is stored, but incomplete. {}", importers::warning(&unread));
            return self.close((!unread.is_empty()).then(|| ErrorKind::Server.error(text)));
        }
        let is_busy = renewal::has_open_snapshots(&self.journal) || self.streams.is_waiting(&self.notices);
        if is_busy && !self.notices.has("storage") {
            self.progress_ms = now_ms;
        }
        if now_ms > self.progress_ms + FAULT_LIMIT_MS {
            let no_moment = || ErrorKind::Server.error("The primaries confirm no moment for all slots.");
            return Err(self.notices.oldest().cloned().unwrap_or_else(no_moment));
        }
        Ok(())
    }

    fn review_follower(&mut self) -> Outcome {
        if self.settings.exits_on_refusal
            && let Some(refusal) = self.notices.lasting_refusal(REFUSAL_LIMIT_MS)
        {
            let advice =
                "The backup ends, because only a new process reads new passwords, keys and certificates.";
            return self.close(Some(refusal.clone().reworded(|text| format!("{text}\n{advice}"))));
        }
        let now_ms = self.journal.now_ms();
        if now_ms >= self.reviewed_ms + REVIEW_MS {
            self.reviewed_ms = now_ms;
            self.streams.renew(self.settings.snapshot_age_ms, &mut self.journal);
            self.jobs.extend(self.losses.review(&self.journal, &self.notices));
        }
        Ok(())
    }

    fn review_stop(&mut self) -> Outcome {
        if matches!(self.phase, Phase::Recording) {
            self.phase = Phase::Stopping(Stop::new(self.journal.now_ms()));
        }
        if let Phase::Stopping(stop) = &mut self.phase
            && let Some(end) = stop.review(&self.journal)
        {
            return self.close(end.err());
        }
        Ok(())
    }

    /// Ends the readers, and queues the last jobs.
    fn close(&mut self, error: Option<Error>) -> Outcome {
        self.phase = Phase::Closing(error);
        self.progress_ms = self.journal.now_ms();
        self.streams.end_all(&mut self.journal);
        self.losses.tell_last_news(&self.journal, &self.notices);
        self.journal.close()?;
        if self.notices.has("storage") {
            let text =
                "Waiting for the storage location to take the last batches. Another signal ends the wait.";
            self.settings.operator.warn(text);
        }
        self.advance_journal(self.journal.now_ms())
    }

    /// Returns `None` while the last jobs are worth waiting for.
    fn finish(&self, backlog: Backlog) -> Outcome<Option<u64>> {
        let is_idle = self.jobs.is_empty() && backlog.objects == 0 && backlog.slow_jobs == 0;
        if !is_idle {
            if self.journal.now_ms() < self.progress_ms + LAST_UPLOADS_LIMIT_MS {
                return Ok(None);
            }
            if backlog.objects > 0 {
                fail!(Storage: "The storage location has not taken the last {} batches.", backlog.objects);
            }
            // A follower was told to stop, so it leaves the slow jobs to the next process.
            if !self.settings.rules.follows || !self.jobs.is_empty() {
                return Ok(None);
            }
        }
        let Some(newest_ms) = importers::newest_ms(self.journal.catalog()) else {
            fail!(Server: "The backup has ended before it could restore a time.")
        };
        Ok(Some(labels::clock_ms(self.journal.catalog(), newest_ms)))
    }

    /// The error because of which the process has begun to close.
    fn planned_error(&self) -> Option<Error> {
        match &self.phase {
            Phase::Closing(error) => error.clone(),
            Phase::Recording | Phase::Stopping(_) => None,
        }
    }

    /// The reason for closing matters more than an error on the way.
    fn final_error(&self, error: Error) -> Error {
        self.planned_error().unwrap_or(error)
    }

    fn advance_journal(&mut self, now_ms: u64) -> Outcome {
        self.journal.tick(now_ms)?;
        for news in self.journal.take_news() {
            self.report_state(&news);
        }
        self.jobs.extend(self.journal.take_jobs());
        Ok(())
    }

    fn announce(&mut self) {
        if let Some(stored_ms) = self.journal.stored_ms()
            && self.unannounced_ms.take_if(|began_ms| stored_ms >= *began_ms).is_some()
        {
            let newest = labels::show(self.journal.catalog(), stored_ms);
            self.settings
                .operator
                .print(&format!("{newest} Following all shards. The backup can restore this time."));
        }
    }

    fn follow(&mut self, view: &SourceView) {
        let failed = view
            .failed
            .first()
            .map(|address| ErrorKind::Server.error(format!("The primary {address} has failed.")));
        self.notices.set("failed", failed.as_ref());
        let is_primary =
            |subject: &str| view.primaries.iter().any(|primary| primary.address.to_string() == subject);
        self.notices.keep_servers(is_primary);
        if self.journal.see_source(&view.fingerprint) {
            self.streams.end_all(&mut self.journal);
            self.notices.warn(&format!(
                "{} leads to other servers than before. Saving those; --keep leaves the earlier backups.",
                self.settings.address
            ));
        }
        self.journal.see_cluster(&view.unserved, view.settings.as_ref());
        self.streams.follow(&view.primaries, &mut self.journal);
        self.losses.see_view(view);
    }

    fn see_upkept(&mut self, upkept: Upkept) -> Outcome {
        let (subject, fault) = upkept.fault();
        self.notices.set(subject, fault);
        if matches!(upkept, Upkept::Cleaned(_)) {
            self.report_removal();
        }
        if let Upkept::Counted(timeline, counted) = upkept {
            self.losses.see_counted(timeline, counted.ok(), &mut self.journal);
            return Ok(());
        }
        if let Upkept::Resolved(ids) = upkept {
            self.losses.see_resolved(ids.ok(), &mut self.journal);
            return Ok(());
        }
        let (harmed, faults) = self.journal.see_upkept(upkept)?;
        if let Some(fault) = faults.first() {
            self.notices.warn(&format!(
                "The storage location has lost snapshots or changes. {fault} Reading the primaries again."
            ));
        }
        self.streams.end_timelines(&harmed, &mut self.journal);
        Ok(())
    }

    fn report_state(&self, news: &StateNews) {
        let (StateNews::SetAside(state) | StateNews::GivenUp(state)) = news;
        let time = labels::show(self.journal.catalog(), state.time_ms);
        let subject = format!("The state of {time}, with {},", shoal_source::count_text(state.keys, "key"));
        let reason = state.reason();
        let extent = losses::extent_text(state.affected_keys(), &state.slots);
        let text = match news {
            StateNews::SetAside(_) => {
                format!("{subject} is set aside, because {reason}. That affects {extent}.")
            }
            StateNews::GivenUp(_) => format!(
                "{subject} is deleted, although {reason}. That affects {extent}, and --set-aside keeps only the {} largest of such losses.",
                self.settings.rules.keep.map_or(0, |keep| keep.states_max)
            ),
        };
        self.notices.warn(&text);
    }

    /// Reports that a cleaning has deleted the oldest times. The message spells out the unit of `--keep`,
    /// because `m` can be mistaken for months.
    fn report_removal(&mut self) {
        let catalog = self.journal.catalog();
        let oldest_ms = periods::of(catalog).first().map(|oldest| oldest.0);
        let earlier_ms = std::mem::replace(&mut self.oldest_ms, oldest_ms);
        if let Some(keep) = self.settings.rules.keep
            && let Some(oldest_ms) = oldest_ms
            && earlier_ms.is_some_and(|earlier_ms| oldest_ms > earlier_ms)
        {
            self.notices.print(&format!(
                "Deleted the times before {}, because --keep is {}.",
                labels::show(catalog, oldest_ms),
                time::in_words(Duration::from_millis(keep.time_ms))
            ));
        }
    }

    fn check_clocks(&mut self, now: Now) {
        let own_lead_ms = time::lead_ms(now.wall_ms, now.steady_ms);
        let leads_ms = self.streams.clock_leads_ms();
        if let Some(step_ms) = self.journal.see_clocks(own_lead_ms, leads_ms.values().copied()) {
            let step_s = step_ms / 1000;
            self.notices
                .warn(&format!("The clocks have stepped by {step_s} s. Later changes get the new times."));
        }
        let shift_ms = labels::shift_ms(self.journal.catalog(), u64::MAX);
        let mut clocks = leads_ms
            .iter()
            .map(|(address, lead_ms)| (address.as_str(), *lead_ms))
            .chain([("this machine", own_lead_ms)]);
        match clocks.find(|(_, lead_ms)| lead_ms.abs_diff(shift_ms) > labels::AGREEMENT_MS) {
            Some(_) if self.notices.has("clocks") => {}
            Some((name, lead_ms)) => {
                let apart_s = lead_ms.saturating_sub(shift_ms) as f64 / 1000.0;
                let text = format!(
                    "The clock of {name} differs by {apart_s:+.0} s from the times of the backup. Synchronise the clocks."
                );
                self.notices.begin("clocks", &ErrorKind::Server.error(text));
            }
            None => _ = self.notices.end("clocks"),
        }
    }

    /// Returns `None` until the timelines of this process restore a time. The result has the slots that are
    /// migrating to a node that this time lacks.
    fn unread_slots_of_own_moment(&self) -> Option<SlotRanges> {
        if renewal::has_open_snapshots(&self.journal) {
            return None;
        }
        let mut own = self.journal.catalog().clone();
        own.timelines.retain(|id, _| *id >= self.first_timeline);
        Some(importers::missing_at(&own, importers::newest_ms(&own)?))
    }
}
