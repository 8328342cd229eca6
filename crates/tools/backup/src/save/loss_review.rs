//! Keeps the user and the source informed about losses. Like the recorder, it has no socket or clock.
//!
//! A review does one step at a time: it has the keys of a shortfall counted, looks for recoveries, puts a
//! certain loss on the list of a server, or withdraws one whose verdict was revised. No failure of these
//! steps ends the backup.

use super::journal::{Job, Journal};
use super::notices::Notices;
use super::recorder::Settings;
use super::retention::of_present_source;
use super::upkeep::Upkeep;
use crate::catalog::{Catalog, CountedLoss, HANDOVER_MS, ReportedLoss, Timeline, TimelineId};
use crate::losses::{self, PresentLoss};
use crate::lost_keys::Count;
use crate::shortfalls::{self, Shortfall};
use crate::succession::{Fate, Succession};
use crate::{labels, periods};
use shoal_client::Address;
use shoal_protocol::loss::Loss;
use shoal_source::view::{Primary, SourceView};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// The time before a count or an announcement that has failed is tried again.
const RETRY_MS: u64 = 60_000;
/// Further slots can leave a running timeline, so its keys are counted only after this time without that.
const QUIET_MS: u64 = 10_000;
/// The time between two checks for the losses that the user has resolved.
const RECOVERIES_MS: u64 = 10_000;
/// The number of primaries that get one announcement.
const RECIPIENTS_MAX: usize = 3;

/// A change of the source's list of losses.
pub(super) struct Announcement {
    pub subject: Subject,
    /// The servers to try, in their order.
    pub addresses: Vec<Address>,
}

pub(super) enum Subject {
    /// The timeline has the lost data.
    Report(TimelineId, Loss),
    /// The value is the ID of the loss.
    Withdrawal(String),
}

pub(super) struct LossReview {
    /// The address that the user has named, and the storage location.
    address: String,
    location: String,
    /// `--set-aside 0` says that the source is a cache, which needs no alarm.
    reports: bool,
    primaries: Vec<Primary>,
    /// The primaries and the other servers that the source names now. No other address is ever told.
    servers: Vec<Address>,
    /// A job or an announcement has not ended yet.
    is_busy: bool,
    announcement: Option<Announcement>,
    count_due_ms: u64,
    recoveries_due_ms: u64,
    /// The times before which these losses are not announced again, by their IDs.
    retries_ms: BTreeMap<String, u64>,
    /// The timelines and times of the losses that the user knows.
    told: BTreeSet<(TimelineId, u64)>,
    certain_losses: usize,
}

impl LossReview {
    /// The user knows the losses that `catalog` has at the start.
    pub fn new(settings: &Settings, catalog: &Catalog) -> Self {
        let own = of_present_source(catalog);
        let periods = periods::of(&own);
        let mut shortfalls = shortfalls::of(&own);
        shortfalls.retain(|found| losses::of_shortfall(&own, &periods, found).is_some());
        Self {
            address: settings.address.clone(),
            location: settings.location.clone(),
            reports: settings.rules.keep.is_none_or(|keep| keep.states_max > 0),
            primaries: Vec::new(),
            servers: Vec::new(),
            is_busy: false,
            announcement: None,
            count_due_ms: 0,
            recoveries_due_ms: 0,
            retries_ms: BTreeMap::new(),
            told: shortfalls.iter().map(|found| (found.timeline, found.time_ms)).collect(),
            certain_losses: 0,
        }
    }

    /// The number of certain and unresolved losses at the last review.
    pub fn count(&self) -> usize {
        self.certain_losses
    }

    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    pub fn take_announcement(&mut self) -> Option<Announcement> {
        self.announcement.take()
    }

    pub fn see_view(&mut self, view: &SourceView) {
        self.primaries.clone_from(&view.primaries);
        let primaries = view.primaries.iter().map(|primary| &primary.address);
        self.servers = primaries.chain(&view.reserves).cloned().collect();
    }

    /// Begins the next step, unless one is running. A job's result goes to [`LossReview::see_counted`]
    /// or [`LossReview::see_resolved`].
    pub fn review(&mut self, journal: &Journal, notices: &Notices) -> Option<Job> {
        if self.is_busy {
            return None;
        }
        let own = of_present_source(journal.catalog());
        let shortfalls = shortfalls::of(&own);
        let mut present = losses::present_among(&own, &shortfalls, &self.location);
        let is_unresolved = |loss: &PresentLoss| !own.resolved.contains(&loss.record.id.to_string());
        self.certain_losses =
            present.iter().filter(|loss| loss.record.is_certain && is_unresolved(loss)).count();
        if let Some(count) = self.next_count(&own, &shortfalls, journal) {
            self.is_busy = true;
            return Some(Job::Upkeep(Upkeep::Count(Box::new(count))));
        }
        if present.iter().any(is_unresolved) && journal.now_ms() >= self.recoveries_due_ms {
            self.is_busy = true;
            let ids = present.iter().map(|loss| loss.record.id).collect();
            return Some(Job::Upkeep(Upkeep::ReadRecoveries(ids)));
        }
        let is_counted =
            |id| shortfalls.iter().all(|found| found.timeline != id || found.counted_keys.is_some());
        self.tell_news(&own, &shortfalls, notices, is_counted);
        self.retries_ms.retain(|_, retry_ms| *retry_ms > journal.now_ms());
        self.announcement = self.next_withdrawal(journal.catalog(), &present).or_else(|| {
            present.retain(|loss| self.reports && loss.record.is_certain && is_counted(loss.timeline));
            present.retain(is_unresolved);
            self.next_report(journal.catalog(), &present)
        });
        self.is_busy = self.announcement.is_some();
        None
    }

    /// Tells the user about the losses whose keys the process will not count any more.
    pub fn tell_last_news(&mut self, journal: &Journal, notices: &Notices) {
        let own = of_present_source(journal.catalog());
        self.tell_news(&own, &shortfalls::of(&own), notices, |_| true);
    }

    /// `counted` is `None` if the storage has not answered.
    pub fn see_counted(&mut self, id: TimelineId, counted: Option<CountedLoss>, journal: &mut Journal) {
        self.is_busy = false;
        let Some(counted) = counted else {
            self.count_due_ms = journal.now_ms() + RETRY_MS;
            return;
        };
        let shortfalls = shortfalls::of(&of_present_source(journal.catalog()));
        let Some(timeline) = journal.amend().timelines.get_mut(&id) else { return };
        // A count of 0 can be the reason why the end of a timeline has no shortfall.
        let last_ms = timeline.last_ms();
        timeline.counted_losses.retain(|old| {
            let is_needed = old.time_ms == last_ms
                || shortfalls
                    .iter()
                    .any(|found| found.timeline == id && old.is_for(found.time_ms, &found.slots));
            is_needed && !old.is_for(counted.time_ms, &counted.slots)
        });
        timeline.counted_losses.push(counted);
    }

    /// `ids` is `None` if the storage has not answered.
    pub fn see_resolved(&mut self, ids: Option<BTreeSet<String>>, journal: &mut Journal) {
        self.is_busy = false;
        self.recoveries_due_ms = journal.now_ms() + RECOVERIES_MS;
        if let Some(ids) = ids.filter(|ids| *ids != journal.catalog().resolved) {
            journal.amend().resolved = ids;
        }
    }

    /// `address` is the server that has accepted the announcement, if one has.
    pub fn see_announced(
        &mut self,
        announcement: Announcement,
        address: Option<Address>,
        journal: &mut Journal,
    ) {
        self.is_busy = false;
        match (announcement.subject, address) {
            (Subject::Report(timeline, loss), Some(address)) => {
                let streams = digest_of_streams(journal.catalog());
                let new =
                    ReportedLoss { id: loss.id.to_string(), timeline, address: address.to_string(), streams };
                let reported = &mut journal.amend().reported;
                reported.retain(|old| (&old.id, &old.address) != (&new.id, &new.address));
                reported.push(new);
            }
            (Subject::Withdrawal(id), Some(_)) => journal.amend().reported.retain(|loss| loss.id != id),
            (Subject::Report(_, loss), None) => {
                self.retries_ms.insert(loss.id.to_string(), journal.now_ms() + RETRY_MS);
            }
            (Subject::Withdrawal(id), None) => _ = self.retries_ms.insert(id, journal.now_ms() + RETRY_MS),
        }
    }

    fn next_count(&self, catalog: &Catalog, shortfalls: &[Shortfall], journal: &Journal) -> Option<Count> {
        let next_batch = journal.next_unstored_batch();
        let is_due = |found: &&Shortfall| {
            let is_stored =
                catalog.timelines.get(&found.timeline).is_some_and(|one| one.last_batch < next_batch);
            let is_old = journal.stored_ms() >= Some(found.time_ms.saturating_add(QUIET_MS));
            found.counted_keys.is_none() && (is_old || is_stored && !journal.has_reader(found.timeline))
        };
        if journal.now_ms() < self.count_due_ms {
            return None;
        }
        Count::of(catalog, shortfalls.iter().find(is_due)?, next_batch)
    }

    fn tell_news(
        &mut self,
        catalog: &Catalog,
        shortfalls: &[Shortfall],
        notices: &Notices,
        is_ready: impl Fn(TimelineId) -> bool,
    ) {
        let periods = periods::of(catalog);
        for found in shortfalls.iter().filter(|found| is_ready(found.timeline)) {
            if let Some(loss) = losses::of_shortfall(catalog, &periods, found)
                && self.told.insert((found.timeline, found.time_ms))
            {
                let subject = if loss.keys.is_some() { "Keys" } else { "Writes" };
                let before = labels::show(catalog, found.restorable_ms(catalog, &periods));
                let extent = losses::extent_text(found.lost_keys(catalog), &found.slots);
                let mut text = format!(
                    "{subject} are lost: {}. That affects {extent}. The last time that has them is {before}.",
                    loss.text()
                );
                if loss.is_recoverable() {
                    text = format!("{text} {}", losses::recovery_advice(&self.address, &self.location));
                }
                notices.warn(&text);
            }
        }
        self.told.retain(|&(id, time_ms)| {
            let stands = shortfalls.iter().any(|found| (found.timeline, found.time_ms) == (id, time_ms))
                || awaits_proof(catalog, id);
            if !stands && catalog.timelines.contains_key(&id) && catalog.harmed.is_empty() {
                let time = labels::show(catalog, time_ms);
                notices.print(&format!("The loss after {time} has turned out to be none."));
            }
            stands
        });
    }

    fn next_report(&self, catalog: &Catalog, present: &[PresentLoss]) -> Option<Announcement> {
        if present.is_empty() {
            return None;
        }
        let streams = digest_of_streams(catalog);
        let is_new = |loss: &&PresentLoss| {
            let id = loss.record.id.to_string();
            let is_listed = |reported: &ReportedLoss| reported.id == id && reported.streams == streams;
            !self.retries_ms.contains_key(&id) && !catalog.reported.iter().any(is_listed)
        };
        let PresentLoss { timeline, record, .. } = present.iter().find(is_new)?;
        let mut primaries = Vec::from_iter(&self.primaries);
        primaries
            .sort_by_key(|primary| primary.slots.as_ref().is_some_and(|own| !own.intersects(&record.slots)));
        let addresses =
            primaries.iter().take(RECIPIENTS_MAX).map(|primary| primary.address.clone()).collect();
        Some(Announcement { subject: Subject::Report(*timeline, record.clone()), addresses })
    }

    /// A loss stays true if its timeline has lost a part, or belongs to an earlier source.
    fn next_withdrawal(&self, catalog: &Catalog, present: &[PresentLoss]) -> Option<Announcement> {
        let is_revised = |reported: &&ReportedLoss| {
            let is_of_other_source =
                catalog.timelines.get(&reported.timeline).is_some_and(|one| one.source != catalog.source);
            !is_of_other_source
                && !awaits_proof(catalog, reported.timeline)
                && catalog.harmed.iter().all(|harmed| harmed.id != reported.timeline)
                && !self.retries_ms.contains_key(&reported.id)
                && present.iter().all(|loss| loss.record.id.to_string() != reported.id)
        };
        let reported = catalog.reported.iter().find(is_revised)?;
        let told = self.servers.iter().find(|address| address.to_string() == reported.address);
        let primaries = self.primaries.iter().map(|primary| &primary.address).take(RECIPIENTS_MAX);
        let others = primaries.filter(|address| address.to_string() != reported.address);
        let addresses = told.into_iter().chain(others).cloned().collect();
        Some(Announcement { subject: Subject::Withdrawal(reported.id.clone()), addresses })
    }
}

/// See [`ReportedLoss::streams`].
fn digest_of_streams(catalog: &Catalog) -> u64 {
    let own = of_present_source(catalog);
    let newest = periods::newest_ms(&own).map(|time_ms| periods::timelines_at(&own, time_ms));
    let ids = newest.into_iter().flatten().filter_map(|(_, timeline)| timeline.stream_id());
    ids.fold(0, |digest, id| digest ^ xxh3_64(id.to_string().as_bytes()))
}

/// A break is hidden while its slots are on their way to another shard. That revises no verdict.
fn awaits_proof(catalog: &Catalog, id: TimelineId) -> bool {
    let own = of_present_source(catalog);
    let periods = periods::of(&own);
    let has_ended = |timeline: &&Timeline| {
        periods.last().is_some_and(|newest| timeline.last_ms().saturating_add(HANDOVER_MS) < newest.1)
    };
    let timeline = own.timelines.get(&id).filter(has_ended);
    timeline.is_some_and(|timeline| Succession::new(&own, &periods).fate(id, timeline) == Fate::AwaitsProof)
}

#[cfg(test)]
mod tests {
    use super::super::journal::Rules;
    use super::*;
    use crate::archive::Archive;
    use crate::audit::Findings;
    use crate::periods::tests::catalog;
    use crate::succession::tests::descendant;
    use shoal_protocol::SlotRanges;

    struct Process {
        journal: Journal,
        review: LossReview,
        /// The user resolves each loss at once.
        resolves: bool,
    }

    impl Process {
        fn start(catalog: Catalog) -> Self {
            let rules = Rules { follows: true, batch_ms: 1000, keep: None, writer: 1 };
            let archive = Archive { catalog, next_batch: 1, ..Archive::default() };
            let (journal, _) = Journal::new(archive, &Findings::default(), rules, 0);
            let settings = Settings {
                rules,
                address: String::new(),
                location: "/backup".to_owned(),
                operator: shoal_manager::Operator::default(),
                exits_on_refusal: false,
                snapshot_age_ms: 0,
            };
            let mut review = LossReview::new(&settings, journal.catalog());
            review.primaries = vec![Primary::alone(Address::Tcp { host: "primary".to_owned(), port: 1 })];
            review.servers = vec![review.primaries[0].address.clone()];
            Self { journal, review, resolves: false }
        }

        /// Returns the next step. A count finds 7 keys.
        fn step(&mut self, is_accepted: bool) -> String {
            let job = self.review.review(&self.journal, &Notices::default());
            if let Some(Job::Upkeep(Upkeep::ReadRecoveries(ids))) = job {
                let resolved = if self.resolves {
                    ids.iter().map(ToString::to_string).collect()
                } else {
                    BTreeSet::new()
                };
                self.review.see_resolved(Some(resolved), &mut self.journal);
                return self.step(is_accepted);
            }
            if job.is_some() {
                let counted =
                    CountedLoss { time_ms: 1900, slots: SlotRanges::all(), later: vec![1], keys: 7 };
                self.review.see_counted(0, Some(counted), &mut self.journal);
                return "count".to_owned();
            }
            let Some(announcement) = self.review.take_announcement() else { return String::new() };
            let text = match &announcement.subject {
                Subject::Report(_, loss) => format!("report {}", loss.keys),
                Subject::Withdrawal(_) => "withdraw".to_owned(),
            };
            let address = is_accepted.then(|| announcement.addresses[0].clone());
            self.review.see_announced(announcement, address, &mut self.journal);
            text
        }
    }

    fn rolled_back() -> Catalog {
        let timelines = [descendant(1000, 1, &[]), descendant(3000, 2, &[(1, 40)])];
        Catalog { next_batch: 1, ..catalog(timelines.map(|one| Timeline { keys: Some((50, 50)), ..one })) }
    }

    #[test]
    fn a_loss_is_reported_once_and_withdrawn_when_it_is_revised() {
        let mut first = Process::start(rolled_back());
        assert_eq!([true; 3].map(|accepts| first.step(accepts)), ["count", "report 7", ""]);
        let mut next = Process::start(first.journal.catalog().clone());
        assert_eq!((next.step(true), next.review.count()), (String::new(), 1));
        next.journal.amend().timelines.insert(2, descendant(5000, 3, &[(1, 100), (2, 100)]));
        assert_eq!([true; 2].map(|accepts| next.step(accepts)), ["withdraw", ""]);
    }

    #[test]
    fn a_loss_is_reported_again_after_a_restart_of_the_source() {
        let mut process = Process::start(rolled_back());
        assert_eq!([true; 3].map(|accepts| process.step(accepts)), ["count", "report 7", ""]);
        process.journal.amend().timelines.insert(2, descendant(5000, 3, &[(1, 40), (2, 100)]));
        assert_eq!([true; 2].map(|accepts| process.step(accepts)), ["report 7", ""]);
    }

    #[test]
    fn a_resolved_loss_is_neither_reported_nor_counted() {
        let mut process = Process { resolves: true, ..Process::start(rolled_back()) };
        assert_eq!([true; 2].map(|accepts| process.step(accepts)), ["count", ""]);
        assert_eq!(process.review.count(), 0);
    }

    #[test]
    fn a_server_that_refuses_a_report_is_left_alone_for_a_while() {
        let mut process = Process::start(rolled_back());
        assert_eq!([false; 3].map(|accepts| process.step(accepts)), ["count", "report 7", ""]);
        process.journal.tick(RETRY_MS).unwrap();
        assert_eq!(process.step(true), "report 7");
    }
}
