//! `shoal backup`. One thread records, and others do all that can wait long.
//!
//! ```text
//!  survey ─▶ the primaries ─▶ Streams ─▶ a reader for each ─▶ Journal ─▶ Uploads ─▶ the target
//! ```
//!
//! `dating`, `placing`, `journal`, `renewal`, `retention`, `upkeep` and `lease` make the decisions, together
//! with the assignment of readers in `shoal-stream`. They get the time and the target as arguments, so
//! `simulation` can run them.

mod counts;
mod dating;
mod history;
mod journal;
mod lag;
mod lease;
mod notices;
mod placing;
mod prober;
mod reader;
mod renewal;
pub(crate) mod retention;
#[cfg(test)]
mod simulation;
mod stop;
mod streams;
mod tenure;
mod upkeep;
mod uploads;

use crate::archive::{Archive, SNAPSHOTS};
use crate::catalog::{Catalog, TimelineId};
use crate::{Target, labels, losses, periods, source};
use history::History;
use journal::{Journal, Rules, StateNews};
use notices::Notices;
use prober::{Reading, SteadyClock};
use retention::Keep;
use shoal_client::Timeouts;
use shoal_manager::Operator;
use shoal_source::servers::{Servers, Surveyor};
use shoal_source::view::SourceView;
use shoal_source::{Error, ErrorKind, Outcome, fail, slots, time};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};
use stop::Stop;
use streams::Streams;
use tenure::Tenure;
use upkeep::Upkept;
use uploads::{News, Uploads};

const SURVEY_TIME: Duration = Duration::from_millis(250);
const TICK_TIME: Duration = Duration::from_millis(50);
/// The time between two looks at the age of the timelines.
const REVIEW_TIME: Duration = Duration::from_secs(1);
/// A single backup fails after a fault has lasted this long.
const FAULT_LIMIT: Duration = Duration::from_secs(30);
/// The time for which the credentials must be refused before [`SaveOptions::exits_on_refusal`] ends a follower.
const REFUSAL_LIMIT: Duration = Duration::from_secs(20);
/// The time for a primary to tell its clock at the start, and the number of primaries that are asked.
const CLOCK_LIMIT: Duration = Duration::from_secs(2);
const CLOCKS_MAX: usize = 8;
/// The time that a stopped follower waits for the target.
const LAST_UPLOADS_LIMIT: Duration = Duration::from_secs(20);
/// The default of [`SaveOptions::set_aside_max`].
const SET_ASIDE_MAX: usize = 3;
/// A follower of format 1 has no lease. It counts as running while its last point is younger.
const RUNNING_MS: u64 = 30_000;

#[derive(Clone)]
pub struct SaveOptions {
    pub servers: Servers,
    pub operator: Operator,
    pub follows: bool,
    /// A follower ends if its credentials stay refused. Its supervisor then starts it with the present ones.
    pub exits_on_refusal: bool,
    /// The time between two batches of changes.
    pub batch_time: Duration,
    /// The age at which a follower replaces a snapshot.
    pub snapshot_age: Duration,
    /// The time into the past that must stay restorable. `None` removes nothing.
    pub keep: Option<Duration>,
    /// The number of older states that stay after certain losses, and the number of those whose successor is unknown.
    pub set_aside_max: usize,
}

impl SaveOptions {
    /// The options of a single backup.
    pub fn new(servers: Servers, operator: Operator) -> Self {
        Self {
            servers,
            operator,
            follows: false,
            exits_on_refusal: false,
            batch_time: Duration::from_secs(1),
            snapshot_age: Duration::from_secs(6 * 3600),
            keep: None,
            set_aside_max: SET_ASIDE_MAX,
        }
    }

    fn retention(&self) -> Option<Keep> {
        self.keep.map(|keep| Keep { time_ms: time::duration_ms(keep), states_max: self.set_aside_max })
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
    /// The number of states that stay although they are older than `--keep`.
    pub set_aside: AtomicU64,
    /// The newest time, by the uptime of the process.
    newest_uptime_ms: AtomicI64,
}

impl Status {
    /// The age of the newest time that the target can restore. Without one, it counts from the start. No clock can falsify it.
    pub fn age_ms(&self) -> u64 {
        time::uptime_ms()
            .saturating_add_signed(self.newest_uptime_ms.load(Ordering::Relaxed).saturating_neg())
    }
}

/// Saves until the target has one moment of all shards, or follows until [`Status::must_stop`]. Returns the newest time.
///
/// # Errors
/// The servers or the target cannot be used at the start. Later, a follower ends only if another process writes to its target, or if
/// its credentials are refused and it must end then.
pub fn run(options: &SaveOptions, target: Target, status: &Status) -> Outcome<u64> {
    let mut surveyor = Surveyor::new(options.servers.clone());
    let survey = surveyor.first_survey(FAULT_LIMIT)?;
    if survey.is_proxy {
        fail!(Refused: "{} is a proxy, which has no data. Name a server behind it. `shoal status` with this address lists them.", options.servers.address);
    }
    refuse_lone_replica(options, &survey)?;
    if let Some(text) = slots::unserved_warning(&options.servers.address.to_string(), &survey.unserved) {
        options.operator.warn(&text);
    }
    let target = Arc::new(target);
    let tenure = Tenure::win(&target, &status.must_stop, &options.operator)?;
    let mut archive = Archive::open(&target)?;
    tenure.set_predecessor(archive.catalog.writer);
    refuse_unsuitable(options, &target, &archive)?;
    choose_source(options, &target, &mut archive.catalog, &survey);
    let findings = Journal::first_audit(&archive.catalog, options.retention()).run(&target)?;
    let (clock, first_timeline) =
        (begin_clock(options, &survey, &mut archive.catalog), archive.catalog.next_timeline);
    let rules = Rules {
        follows: options.follows,
        batch_ms: time::duration_ms(options.batch_time),
        keep: options.retention(),
        writer: tenure.writer,
    };
    let history = History { writer: tenure.writer, first_catalog: archive.next_catalog };
    let oldest_ms = periods::of(&archive.catalog).first().map(|oldest| oldest.0);
    let (journal, faults) = Journal::new(archive, &findings, rules, clock.now_ms());
    faults
        .iter()
        .for_each(|fault| options.operator.warn(&format!("{fault} The backup continues without it.")));
    let (sender, surveys) = mpsc::sync_channel(0);
    shoal_source::spawn("survey", move || {
        while sender.send(surveyor.survey()).is_ok() {
            std::thread::sleep(SURVEY_TIME);
        }
    })?;
    let mut recorder = Recorder {
        options,
        status,
        clock,
        journal,
        uploads: Uploads::start(&target, &tenure.gate, history)?,
        streams: Streams::new(options, &target, first_timeline, clock),
        surveys,
        notices: Notices::new(options.operator.clone()),
        can_write: false,
        unchecked_timelines: Vec::new(),
        oldest_ms,
    };
    recorder.see_survey(Ok(survey))?;
    let refusal = recorder.record()?;
    let closed = recorder.close();
    refusal.map_or(closed, Err)
}

pub(crate) fn fuzz(bytes: &[u8]) {
    let beginning = dating::Beginning { offset: 0, is_continued: false, is_cluster: true, is_marked: true };
    let mut dating =
        dating::Dating::new(beginning, placing::Placing::new(placing::Probe::default(), 0, None));
    drop((dating.feed(bytes, 1 << 40), dating.take_points()));
}

/// A replica without its primary gives no stream.
fn refuse_lone_replica(options: &SaveOptions, survey: &SourceView) -> Outcome {
    let Servers { address, access, .. } = &options.servers;
    let Some(primary) = survey.primaries.first().filter(|_| survey.is_cut_off && !options.follows) else {
        return Ok(());
    };
    let Err(error) = access.connect(&primary.address, Timeouts::all(CLOCK_LIMIT)) else { return Ok(()) };
    fail!(
        Server: "{address} is a replica, and its primary {} fails: {error}.\nTo save the replica, run BGSAVE there and copy the file; \
         `shoal restore` accepts it. Or promote it with REPLICAOF NO ONE, and repeat this command.",
        primary.address
    )
}

fn refuse_unsuitable(options: &SaveOptions, target: &Target, archive: &Archive) -> Outcome {
    let catalog = &archive.catalog;
    // A new catalog would begin the removal of all that the lost ones name.
    if catalog.next_timeline == 0 && (archive.next_batch > 0 || !SNAPSHOTS.list(target, 0)?.is_empty()) {
        fail!(Damaged: "{target} has parts of a backup, but no readable catalog. Choose another target.");
    }
    let is_recent = catalog.last_ms().is_some_and(|last_ms| last_ms.abs_diff(time::now_ms()) < RUNNING_MS);
    if catalog.writer == 0 && catalog.is_followed && is_recent && !options.follows && target.path().is_none()
    {
        return Err(target.taken());
    }
    Ok(())
}

fn choose_source(options: &SaveOptions, target: &Target, catalog: &mut Catalog, survey: &SourceView) {
    let fingerprint = source::unless_copy(&survey.fingerprint, catalog);
    source::choose(catalog, &fingerprint, |timeline| {
        survey.primaries.iter().any(|primary| primary.address.to_string() == timeline.address)
    });
    if let Some(other) = catalog.timelines.values().rfind(|timeline| timeline.source != catalog.source) {
        options.operator.warn(&format!(
            "{target} has backups of other servers, such as {}. --keep leaves them. Give each cluster its own target.",
            other.address
        ));
    }
}

fn begin_clock(options: &SaveOptions, survey: &SourceView, catalog: &mut Catalog) -> SteadyClock {
    let leads_ms = survey.primaries.iter().take(CLOCKS_MAX).filter_map(|primary| {
        let client =
            &mut options.servers.access.connect(&primary.address, Timeouts::all(CLOCK_LIMIT)).ok()?;
        (0..3)
            .find_map(|_| {
                Reading::take(client, SteadyClock::default()).map(|taken| taken.exact_lead_ms()).transpose()
            })?
            .ok()
    });
    let leads_ms: Vec<i64> = leads_ms.collect();
    let (uptime_ms, own_ms) = (time::uptime_ms(), time::now_ms());
    let primaries_ms: Vec<u64> =
        leads_ms.iter().map(|lead_ms| uptime_ms.saturating_add_signed(*lead_ms)).collect();
    SteadyClock { lead_ms: time::lead_ms(labels::begin(catalog, own_ms, &primaries_ms), uptime_ms) }
}

struct Recorder<'a> {
    options: &'a SaveOptions,
    status: &'a Status,
    clock: SteadyClock,
    journal: Journal,
    uploads: Uploads,
    streams: Streams,
    surveys: Receiver<Outcome<SourceView>>,
    notices: Notices,
    /// The target has taken an object, or is getting room. Before that, an error is probably one of its address or its rights.
    can_write: bool,
    /// The new timelines that were not compared with the earlier ones yet.
    unchecked_timelines: Vec<TimelineId>,
    /// The oldest time that could be restored before the last cleaning.
    oldest_ms: Option<u64>,
}

impl Recorder<'_> {
    /// Returns the error with which a follower ends, after it has stored its last batches.
    fn record(&mut self) -> Outcome<Option<Error>> {
        let first_timeline = self.journal.catalog().next_timeline;
        let (mut reviewed_at, mut progress_at) = (Instant::now(), Instant::now());
        let mut unannounced_since_ms = self.options.follows.then(|| self.journal.now_ms());
        let mut stop: Option<Stop> = None;
        loop {
            self.turn()?;
            if unannounced_since_ms.take_if(|since_ms| self.journal.stored_ms() >= Some(*since_ms)).is_some()
            {
                let newest = time::show(self.status.newest_ms.load(Ordering::Relaxed));
                self.options
                    .operator
                    .print(&format!("{newest} Following all shards. The target can restore this time."));
            }
            if self.status.must_stop.load(Ordering::Relaxed) {
                if !self.options.follows {
                    fail!(Interrupted: "The backup was interrupted. Earlier backups in its target stay whole.");
                }
                if let Some(end) =
                    stop.get_or_insert_with(|| Stop::new(self.clock.now_ms())).review(&self.journal)
                {
                    return Ok(end.err());
                }
            } else if !self.options.follows {
                if self.has_own_moment(first_timeline) {
                    return Ok(None);
                }
                let is_busy =
                    renewal::has_open_snapshots(&self.journal) || self.streams.is_waiting(&self.notices);
                if is_busy && !self.notices.has("target") {
                    progress_at = Instant::now();
                }
                if progress_at.elapsed() > FAULT_LIMIT {
                    let no_moment =
                        || ErrorKind::Server.error("The primaries confirm no moment for all slots.");
                    return Err(self.notices.oldest().cloned().unwrap_or_else(no_moment));
                }
            } else if self.options.exits_on_refusal
                && let Some(refusal) = self.notices.lasting_refusal(REFUSAL_LIMIT)
            {
                let advice =
                    "The backup ends, because only a new process reads new passwords, keys and certificates.";
                return Ok(Some(refusal.clone().reworded(|text| format!("{text}\n{advice}"))));
            } else if reviewed_at.elapsed() >= REVIEW_TIME {
                reviewed_at = Instant::now();
                self.streams.renew(self.options.snapshot_age, &mut self.journal)?;
            }
        }
    }

    /// Returns the newest time, by the clocks.
    fn close(mut self) -> Outcome<u64> {
        self.streams.end_all(&mut self.journal);
        self.check_new_timelines();
        self.journal.close()?;
        if self.notices.has("target") {
            self.options
                .operator
                .warn("Waiting for the target to take the last batches. Another signal ends the wait.");
        }
        let mut progress_at = Instant::now();
        self.tick()?;
        while !self.uploads.is_idle() {
            std::thread::sleep(TICK_TIME / 5);
            if self.take_news()? && !self.options.follows {
                progress_at = Instant::now();
            }
            self.tick()?;
            match self.uploads.waiting() {
                _ if progress_at.elapsed() < LAST_UPLOADS_LIMIT => {}
                0 if self.options.follows => break,
                0 => {}
                count => fail!(Target: "The target has not taken the last {count} batches."),
            }
        }
        let Some(newest_ms) = self.journal.newest_ms() else {
            fail!(Server: "The backup has ended before it could restore a time.")
        };
        Ok(labels::clock_ms(self.journal.catalog(), newest_ms))
    }

    fn turn(&mut self) -> Outcome {
        let began_at = Instant::now();
        while let Some(limit) = TICK_TIME.checked_sub(began_at.elapsed()) {
            self.streams.receive(limit, &mut self.journal, &mut self.uploads, &mut self.notices)?;
        }
        if let Ok(survey) = self.surveys.try_recv() {
            self.see_survey(survey)?;
        }
        self.take_news()?;
        self.check_clocks();
        self.check_new_timelines();
        self.tick()?;
        let (status, newest_ms) = (self.status, self.journal.stored_ms());
        let uptime_ms =
            newest_ms.map_or(0, |time_ms| time_ms.cast_signed().saturating_sub(self.clock.lead_ms));
        status.newest_uptime_ms.store(uptime_ms, Ordering::Relaxed);
        status.newest_ms.store(
            newest_ms.map_or(0, |time_ms| labels::clock_ms(self.journal.catalog(), time_ms)),
            Ordering::Relaxed,
        );
        status.streams.store(self.streams.count() as u64, Ordering::Relaxed);
        status.waiting_batches.store(self.uploads.waiting() as u64, Ordering::Relaxed);
        status.set_aside.store(self.journal.catalog().set_aside.len() as u64, Ordering::Relaxed);
        status.faults.store(self.notices.count() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn tick(&mut self) -> Outcome {
        self.journal.tick(self.clock.now_ms())?;
        for news in self.journal.take_news() {
            self.report_state(&news);
        }
        self.journal.take_jobs().into_iter().try_for_each(|job| self.uploads.add(job))
    }

    fn see_survey(&mut self, survey: Outcome<SourceView>) -> Outcome {
        self.notices.set("survey", survey.as_ref().err());
        let pause = self
            .uploads
            .is_full()
            .then(|| ErrorKind::Target.error("Too many batches wait for the target, so the streams pause."));
        self.notices.set("spool", pause.as_ref());
        if pause.is_some() {
            self.streams.end_all(&mut self.journal);
        } else if let Ok(survey) = survey {
            let failed = survey
                .failed
                .first()
                .map(|address| ErrorKind::Server.error(format!("The primary {address} has failed.")));
            self.notices.set("failed", failed.as_ref());
            let is_primary =
                |subject: &str| survey.primaries.iter().any(|primary| primary.address.to_string() == subject);
            self.notices.keep_servers(is_primary);
            if self.journal.see_source(&survey.fingerprint) {
                self.streams.end_all(&mut self.journal);
                self.options.operator.warn(&format!(
                    "{} {} leads to other servers than before. Saving those; --keep leaves the earlier backups.",
                    time::show(time::now_ms()),
                    self.options.servers.address
                ));
            }
            self.journal.see_cluster(&survey.unserved, survey.settings.as_ref());
            self.streams.follow(&survey.primaries, &mut self.journal)?;
        }
        Ok(())
    }

    /// Returns whether the target has stored something.
    fn take_news(&mut self) -> Outcome<bool> {
        let mut has_stored = false;
        while let Some(news) = self.uploads.next_news() {
            match news {
                News::Stored => {
                    (self.can_write, has_stored) = (true, true);
                    self.journal.see_stored();
                    if self.notices.end("target") {
                        self.options
                            .operator
                            .print(&format!("{} The target takes writes again.", time::show(time::now_ms())));
                    }
                }
                News::Snapshot(timeline, snapshot) => {
                    self.streams.snapshot_stored(timeline, snapshot, &mut self.journal);
                    self.unchecked_timelines.push(timeline);
                }
                News::Upkept(upkept) => {
                    let (subject, fault) = upkept.fault();
                    self.notices.set(subject, fault);
                    if matches!(upkept, Upkept::Cleaned(_)) {
                        self.report_removal();
                    }
                    let (harmed, faults) = self.journal.see_upkept(upkept)?;
                    if let Some(fault) = faults.first() {
                        let now = time::show(time::now_ms());
                        self.options.operator.warn(&format!(
                            "{now} The target has lost snapshots or changes. {fault} Reading the primaries again."
                        ));
                    }
                    self.streams.end_timelines(&harmed, &mut self.journal);
                }
                News::Failed(error) => {
                    self.can_write |= error.kind == ErrorKind::Full && self.journal.make_room();
                    if !self.can_write && error.kind != ErrorKind::Busy {
                        return Err(error);
                    }
                    self.notices.begin("target", &error);
                }
                News::Ended(error) => return Err(error),
            }
        }
        Ok(has_stored)
    }

    fn report_state(&self, news: &StateNews) {
        let (StateNews::SetAside(state) | StateNews::GivenUp(state)) = news;
        let time = labels::show(self.journal.catalog(), state.time_ms);
        let subject = format!("The state of {time}, with {},", shoal_source::count_text(state.keys, "key"));
        let text = match news {
            StateNews::SetAside(_) => {
                format!(
                    "{subject} is set aside, because {}. `shoal restore --at {time}` brings it back.",
                    state.reason()
                )
            }
            StateNews::GivenUp(_) => format!(
                "{subject} is deleted, although {}. --set-aside keeps only the {} largest of such states.",
                state.reason(),
                self.options.set_aside_max
            ),
        };
        self.options.operator.warn(&format!("{} {text}", time::show(time::now_ms())));
    }

    /// Spells out the unit, because `m` can be mistaken for months.
    fn report_removal(&mut self) {
        let catalog = self.journal.catalog();
        let oldest_ms = periods::of(catalog).first().map(|oldest| oldest.0);
        let earlier_ms = std::mem::replace(&mut self.oldest_ms, oldest_ms);
        if let (Some(keep), Some(oldest_ms), Some(earlier_ms)) = (self.options.keep, oldest_ms, earlier_ms)
            && oldest_ms > earlier_ms
        {
            let (now, oldest) = (time::show(time::now_ms()), labels::show(catalog, oldest_ms));
            self.options.operator.print(&format!(
                "{now} Deleted the times before {oldest}, because --keep is {}.",
                time::in_words(keep)
            ));
        }
    }

    fn check_clocks(&mut self) {
        let (own_lead_ms, leads_ms) =
            (time::lead_ms(time::now_ms(), self.clock.now_ms()), self.streams.clock_leads_ms());
        if let Some(step_ms) = self.journal.see_clocks(own_lead_ms, leads_ms.values().copied()) {
            self.options.operator.warn(&format!(
                "{} The clocks have stepped by {} s. Later changes get the new times.",
                time::show(time::now_ms()),
                step_ms / 1000
            ));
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

    /// Tells when a new timeline lacks the keys of the one before it.
    fn check_new_timelines(&mut self) {
        let catalog = self.journal.catalog();
        if self.unchecked_timelines.is_empty() {
            return;
        }
        // A break shows only when a time with the new timeline can be restored.
        let newest_ms = self.journal.newest_ms();
        let is_ready = |id: &mut TimelineId| {
            let is_restorable = |(first_ms, _)| Some(first_ms) <= newest_ms;
            catalog.timelines.get(id).is_none_or(|timeline| timeline.usable_ms().is_some_and(is_restorable))
        };
        for id in self.unchecked_timelines.extract_if(.., is_ready) {
            for loss in losses::of(catalog, &periods::of(catalog))
                .iter()
                .filter(|loss| loss.timelines.is_some_and(|[_, timeline]| timeline == id))
            {
                let (now, before) = (time::show(time::now_ms()), labels::show(catalog, loss.times_ms.0));
                self.options.operator.warn(&format!(
                    "{now} {} are lost: {}. The last time that has them is {before}.",
                    if loss.keys.is_some() { "Keys" } else { "Writes" },
                    loss.text()
                ));
            }
        }
    }

    /// Whether the timelines of this process restore a time.
    fn has_own_moment(&self, first_timeline: u64) -> bool {
        let mut own = self.journal.catalog().clone();
        own.timelines.retain(|id, _| *id >= first_timeline);
        !renewal::has_open_snapshots(&self.journal) && periods::newest_ms(&own).is_some()
    }
}
