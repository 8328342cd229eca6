//! The catalog of a running backup, and the batch that is being filled.
//! It decides all that is written, merged and deleted.
//!
//! The journal is pure. It gets the steady time from [`Journal::tick`], and gives its work to the caller as
//! [`Job`]s.
//!
//! The stream of each timeline fills one *chunk* of the open batch. *Sealing* ends that batch and queues it
//! for the storage. A new catalog follows after a change that no batch describes, such as a new timeline.
//!
//! Three kinds of upkeep run beside that. A *merge* joins batches into a pack. An *audit* checks that the
//! storage still has its objects, and a timeline that has lost one is *harmed*. A *cleaning* deletes the
//! objects that the catalog no longer needs. `--keep` makes old timelines *obsolete*, but they are dropped
//! only after an audit has shown that the remaining ones are whole.

use super::counts::Counts;
use super::id_change::Piece;
use super::retention::{self, Keep, Plan};
use super::upkeep::{Needed, Upkeep, Upkept};
use crate::archive::{Archive, BATCHES, CATALOGS};
use crate::audit::{Audit, Findings, Returned};
use crate::catalog::{Batch, Catalog, Chunk, Dated, Harmed, SetAside, Snapshot, Timeline, TimelineId, union};
use crate::forks::Fork;
use crate::source;
use crate::succession;
use crate::{labels, object, periods};
use shoal_protocol::SlotRanges;
use shoal_replication::Permit;
use shoal_source::tap::Contents;
use shoal_source::view::Settings;
use shoal_source::{Error, Fingerprint, Outcome};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// The size at which a batch is complete.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The minimum time between two batches after the streams have had only marks for this time.
/// Each batch is a request that S3 charges for.
const IDLE_MS: u64 = 5000;
/// A reader of the storage needs the batches after the last catalog, so their number has this bound.
const BATCHES_PER_CATALOG: u64 = 300;
/// Old catalogs are removed at least after this many.
const CATALOGS_PER_CLEANING: u64 = 100;
/// A pack has the batches of this time. So a week has about 10,000.
const PACK_MS: u64 = 60_000;
/// The least and the greatest number of batches for which a pack waits.
const PACK_BATCHES: (u64, u64) = (60, 1200);
/// The least and the greatest time between two audits. The second is also the pause after a failed merge.
const AUDIT_MS: (u64, u64) = (1000, 20_000);
/// A timeline that was read this recently counts as whole when others are deleted.
/// The shards drop their timelines in turn.
const READ_VALID_MS: u64 = 3_600_000;
/// A longer time without a point is a gap. The clocks may have stepped while no writer was running.
const SILENCE_MAX_MS: u64 = 600_000;
/// The maximum number of versions of the settings. The first one and the newest ones stay.
const SETTINGS_MAX: usize = 256;
/// The maximum number of times that a timeline continues. A new snapshot follows then.
const SKIPS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub follows: bool,
    pub batch_ms: u64,
    pub keep: Option<Keep>,
    pub writer: u64,
}

pub(super) enum Job {
    /// A batch or a catalog with its name. These must be stored in their order, each followed by
    /// [`Journal::see_stored`].
    Store(String, Vec<u8>),
    /// Its result goes to [`Journal::see_upkept`].
    Upkeep(Upkeep),
}

/// News about an old state of the data that no later timeline is proven to contain. Such a state is set
/// aside, which keeps it beyond `--keep`. It is given up if there are too many of them.
#[derive(Debug)]
pub(super) enum StateNews {
    SetAside(SetAside),
    GivenUp(SetAside),
}

/// The effects of a batch or a catalog that is not stored yet.
struct Unstored {
    newest_ms: Option<u64>,
    next_batch: u64,
    next_catalog: u64,
    needed: Option<Needed>,
}

/// The numbers after the last stored objects, and the newest time that they restore.
#[derive(Default)]
struct Stored {
    next_batch: u64,
    next_catalog: u64,
    newest_ms: Option<u64>,
}

/// The running audit.
struct Auditing {
    /// The timelines that are dropped if it finds no harm.
    obsolete: BTreeSet<TimelineId>,
    next_catalog: u64,
    read_timelines: BTreeSet<TimelineId>,
}

pub(super) struct Journal {
    rules: Rules,
    now_ms: u64,
    /// The time of the start, until a batch restores it. That batch does not wait.
    began_ms: Option<u64>,
    catalog: Catalog,
    next_catalog: u64,
    /// The first batch that the last catalog lacks.
    catalogued: u64,
    /// The catalog has changes that no batch describes.
    is_changed: bool,
    /// The next catalog begins the removal of the parts that it does not need.
    must_clean: bool,
    /// The timelines that have a reader.
    live: BTreeMap<TimelineId, Counts>,
    /// The offset of the last data that each reader has passed on. A timeline ends at its last point.
    read_offsets: BTreeMap<TimelineId, u64>,
    chunks: BTreeMap<TimelineId, (Chunk, Vec<u8>)>,
    /// The time at which the last batch was sealed.
    sealed_ms: u64,
    changed_ms: u64,
    jobs: Vec<Job>,
    news: Vec<StateNews>,
    unstored: VecDeque<Unstored>,
    stored: Stored,
    auditing: Option<Auditing>,
    audit_due_ms: u64,
    /// The timelines of earlier processes that no audit has read. A reader must not continue a damaged one.
    inherited: BTreeSet<TimelineId>,
    /// The times at which audits have read timelines.
    read_ms: BTreeMap<TimelineId, u64>,
    /// A batch that a merge could not read. The next audit takes it.
    damaged: Option<u64>,
    next_unmerged: u64,
    /// `None` while a merge runs.
    merge_due_ms: Option<u64>,
}

impl Journal {
    /// The audit that a start needs. It reads the newest state if the start deletes older ones.
    pub fn first_audit(catalog: &Catalog, keep: Option<Keep>) -> Audit {
        let deletes = keep.is_some_and(|keep| !retention::plan(catalog, keep, |_| false).obsolete.is_empty());
        let timelines_to_read = if deletes { retention::vital(catalog) } else { BTreeSet::new() };
        Audit { timelines_to_read, ..Audit::of(catalog) }
    }

    /// `now_ms` is the result of [`labels::begin`]. `findings` are those of [`Journal::first_audit`].
    pub fn new(archive: Archive, findings: &Findings, rules: Rules, now_ms: u64) -> (Self, Vec<Error>) {
        let Archive { mut catalog, next_catalog, next_batch, next_unmerged, mut faults } = archive;
        let permits =
            catalog.timelines.iter().filter_map(|(id, one)| Some((*id, one.permit_if_unfinished()?)));
        Vec::from_iter(permits).into_iter().for_each(|(id, permit)| catalog.drop_timeline(id, permit));
        let unread = catalog.next_batch..next_batch;
        let last_ms = catalog.last_ms().unwrap_or(0);
        let is_recent =
            |timeline: &Timeline| timeline.times_ms.is_some_and(|times| last_ms - times.1 <= SILENCE_MAX_MS);
        for (&id, timeline) in
            catalog.timelines.iter().filter(|(_, timeline)| !unread.is_empty() && is_recent(timeline))
        {
            let timeline = timeline.clone();
            let batch = Some(unread.start);
            let unread = unread.clone();
            catalog.harmed.push(Harmed {
                id,
                timeline,
                since_ms: now_ms,
                batch,
                unread,
                has_damaged_snapshot: false,
            });
        }
        let is_damaged = !faults.is_empty();
        faults.extend(findings.apply(&mut catalog, now_ms));
        if is_damaged {
            // The streams must not continue behind a damaged part.
            let harmed = catalog.harmed.iter_mut().map(|harmed| &mut harmed.timeline);
            catalog.timelines.values_mut().chain(harmed).for_each(|timeline| timeline.replication_id.clear());
        }
        catalog.next_batch = next_batch;
        catalog.is_followed = rules.follows;
        catalog.writer = rules.writer;
        let mut journal = Self {
            rules,
            now_ms,
            began_ms: Some(now_ms),
            stored: Stored { next_batch, next_catalog, newest_ms: periods::newest_ms(&catalog) },
            inherited: catalog.timelines.keys().copied().collect(),
            read_ms: BTreeMap::new(),
            catalog,
            next_catalog,
            catalogued: next_batch,
            is_changed: true,
            must_clean: false,
            live: BTreeMap::new(),
            read_offsets: BTreeMap::new(),
            chunks: BTreeMap::new(),
            sealed_ms: now_ms,
            changed_ms: now_ms,
            jobs: Vec::new(),
            news: Vec::new(),
            unstored: VecDeque::new(),
            auditing: None,
            audit_due_ms: now_ms + AUDIT_MS.0,
            damaged: None,
            next_unmerged,
            merge_due_ms: Some(now_ms),
        };
        // A full storage location needs the room first.
        if findings.harms.is_empty() {
            journal.forget_old_harms();
            journal.carry_out(journal.plan());
        }
        (journal, faults)
    }

    /// The present catalog, which includes the batch that is being filled.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Gives access to facts about losses, which the next catalog stores.
    pub fn amend(&mut self) -> &mut Catalog {
        self.is_changed = true;
        &mut self.catalog
    }

    /// The number after that of the last stored batch.
    pub fn next_unstored_batch(&self) -> u64 {
        self.stored.next_batch
    }

    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub fn newest_ms(&self) -> Option<u64> {
        periods::newest_ms(&self.catalog)
    }

    /// The sum of the offsets of the readers whose timelines have not reached this time.
    pub fn offsets_before(&self, time_ms: u64) -> u64 {
        let last_ms = |id: &TimelineId| Some(self.catalog.timelines.get(id)?.times_ms?.1);
        let late =
            self.read_offsets.iter().filter(|(id, _)| last_ms(id).is_some_and(|last_ms| last_ms < time_ms));
        late.fold(0, |sum, (_, offset)| sum.wrapping_add(*offset))
    }

    /// The newest time that the storage can restore.
    pub fn stored_ms(&self) -> Option<u64> {
        self.stored.newest_ms
    }

    pub fn take_jobs(&mut self) -> Vec<Job> {
        std::mem::take(&mut self.jobs)
    }

    pub fn take_news(&mut self) -> Vec<StateNews> {
        std::mem::take(&mut self.news)
    }

    /// Adds a timeline. The catalog must name a timeline before a batch does.
    pub fn add_timeline(&mut self, timeline: Timeline) -> Outcome<TimelineId> {
        self.seal()?;
        let id = self.catalog.next_timeline;
        let batch = self.catalog.next_batch;
        self.catalog.next_timeline += 1;
        let earlier = timeline
            .replaces
            .filter(|id| self.live.contains_key(id))
            .and_then(|id| self.catalog.timelines.get(&id));
        let is_renewal = earlier.is_some_and(|earlier| earlier.replication_id == timeline.replication_id);
        let source = self.catalog.source;
        self.catalog
            .timelines
            .insert(id, Timeline { source, first_batch: batch, last_batch: batch, is_renewal, ..timeline });
        self.live.insert(id, Counts::default());
        self.write_catalog()?;
        Ok(id)
    }

    /// The timeline that a primary with these replication IDs can continue.
    pub fn timeline_to_continue(&self, ids: &[String]) -> Option<(TimelineId, &Timeline)> {
        self.catalog.timeline_to_continue(ids).filter(|(_, timeline)| timeline.skipped.len() < SKIPS_MAX)
    }

    /// A reader continues the timeline after this offset.
    /// Returns false if the timeline does not end there any more.
    pub fn continue_timeline(&mut self, id: TimelineId, offset: u64) -> Outcome<bool> {
        self.seal()?;
        let Some(timeline) = self.catalog.timelines.get_mut(&id).filter(|timeline| timeline.end == offset)
        else {
            return Ok(false);
        };
        let unused = timeline.last_batch.saturating_add(1)..self.catalog.next_batch;
        if !unused.is_empty() {
            timeline.skipped.pop_if(|skipped| skipped.start == unused.start);
            timeline.skipped.push(unused);
        }
        // The stream proves the source of timelines that have no fingerprint.
        let earlier = timeline.source;
        for timeline in self.catalog.timelines.values_mut().filter(|timeline| timeline.source == earlier) {
            timeline.source = self.catalog.source;
        }
        if self.inherited.contains(&id) {
            self.audit_due_ms = self.audit_due_ms.min(self.now_ms + AUDIT_MS.0);
        }
        self.live.insert(id, Counts::default());
        self.write_catalog()?;
        Ok(true)
    }

    pub fn has_reader(&self, id: TimelineId) -> bool {
        self.live.contains_key(&id)
    }

    /// The reader of a timeline has ended.
    pub fn end_timeline(&mut self, id: TimelineId) {
        self.live.remove(&id);
        self.read_offsets.remove(&id);
    }

    /// Drops a timeline that can never be used.
    pub fn drop_timeline(&mut self, id: TimelineId, permit: Permit) {
        self.catalog.drop_timeline(id, permit);
        self.chunks.remove(&id);
        self.is_changed = true;
    }

    /// The snapshot of a timeline has arrived, before any of its stream.
    /// `contents` is `None` if it cannot be parsed.
    pub fn see_contents(&mut self, id: TimelineId, contents: Option<Contents>, fork: Option<Fork>) {
        succession::record_contents(&mut self.catalog, id, contents);
        if let Some(timeline) = self.catalog.timelines.get_mut(&id) {
            timeline.fork = fork;
        }
    }

    pub fn set_snapshot(&mut self, id: TimelineId, snapshot: Snapshot, margin_ms: u64) {
        if let Some(timeline) = self.catalog.timelines.get_mut(&id) {
            timeline.snapshot = Some(snapshot);
            timeline.margin_ms = margin_ms;
        }
        self.is_changed = true;
        self.must_clean = true;
    }

    /// Returns whether these are other servers than before.
    pub fn see_source(&mut self, fingerprint: &Fingerprint) -> bool {
        let earlier = self.catalog.source;
        self.is_changed |= source::choose(&mut self.catalog, fingerprint, |_| false);
        self.catalog.source != earlier
    }

    pub fn see_cluster(&mut self, unserved: &SlotRanges, settings: Option<&Settings>) {
        let time_ms = self.now_ms;
        if self.catalog.unserved_at(u64::MAX) != *unserved {
            self.catalog.unserved.push(Dated { time_ms, slots: unserved.clone() });
            self.is_changed = true;
        }
        if let Some(settings) =
            settings.filter(|&settings| self.catalog.settings_at(u64::MAX) != Some(settings))
        {
            // The clocks of the primaries may be behind this one.
            let since_ms = if self.catalog.settings.is_empty() && self.catalog.timelines.is_empty() {
                0
            } else {
                time_ms
            };
            if self.catalog.settings.len() >= SETTINGS_MAX {
                // The times of the dropped versions get empty settings. Otherwise the first version would
                // apply to them.
                self.catalog.settings.remove(2);
                self.catalog.settings[1].1 = Settings::default();
            }
            self.catalog.settings.push((since_ms, settings.clone()));
            self.is_changed = true;
        }
    }

    /// Takes the times by which the clocks are ahead of the steady time.
    /// Returns the size of a step that most have made.
    pub fn see_clocks(&mut self, own_lead_ms: i64, leads_ms: impl Iterator<Item = i64>) -> Option<i64> {
        let now_ms = self.now_ms;
        let primaries_ms: Vec<u64> = leads_ms.map(|lead_ms| now_ms.saturating_add_signed(lead_ms)).collect();
        let step_ms = labels::review(
            &mut self.catalog,
            now_ms,
            now_ms.saturating_add_signed(own_lead_ms),
            &primaries_ms,
        );
        self.is_changed |= step_ms.is_some();
        step_ms
    }

    /// The primary of a timeline had this many keys at this time. See [`Counts::see_dropped`].
    pub fn see_keys(&mut self, id: TimelineId, time_ms: u64, keys: u64, dropped: u64) {
        if let Some((timeline, counts)) = self.catalog.timelines.get_mut(&id).zip(self.live.get_mut(&id)) {
            timeline.see_keys(keys);
            counts.see_dropped(dropped);
            self.is_changed |= counts.add(time_ms, keys, &mut timeline.falls);
        }
    }

    pub fn add_stream(&mut self, timeline: TimelineId, replication_id: &str, piece: Piece) -> Outcome {
        let Piece { start, bytes, mut points } = piece;
        let follows = |(chunk, _): &(Chunk, Vec<u8>)| {
            chunk.start + chunk.bytes == start && chunk.replication_id == replication_id
        };
        if !self.chunks.get(&timeline).is_none_or(follows) {
            self.seal()?;
        }
        let mut last_ms =
            self.catalog.timelines.get(&timeline).and_then(|timeline| Some(timeline.times_ms?.1));
        for point in &mut points {
            point.time_ms = point.time_ms.max(last_ms.unwrap_or(0));
            point.ends_undated |= last_ms
                .replace(point.time_ms)
                .is_some_and(|last_ms| point.time_ms - last_ms > SILENCE_MAX_MS);
        }
        let added = Chunk {
            timeline,
            replication_id: replication_id.to_owned(),
            start,
            bytes: 0,
            points,
            keys: None,
        };
        self.catalog.apply(self.catalog.next_batch, &added);
        let (chunk, data) = self
            .chunks
            .entry(timeline)
            .or_insert_with(|| (Chunk { points: Vec::new(), ..added.clone() }, Vec::new()));
        chunk.points.extend(added.points);
        chunk.bytes += bytes.len() as u64;
        data.extend_from_slice(&bytes);
        if self.chunks.values().map(|(_, data)| data.len()).sum::<usize>() >= BATCH_BYTES {
            self.seal()
        } else {
            Ok(())
        }
    }

    /// A stream has had more than marks.
    pub fn see_change(&mut self) {
        self.changed_ms = self.now_ms;
    }

    /// A reader has got more than the heartbeats of its primary, up to this offset.
    pub fn see_data(&mut self, timeline: TimelineId, offset: u64) {
        self.read_offsets.insert(timeline, offset);
    }

    /// The oldest [`Job::Store`] is done.
    pub fn see_stored(&mut self) {
        let Some(Unstored { newest_ms, next_batch, next_catalog, needed }) = self.unstored.pop_front() else {
            return;
        };
        // The first numbers come from the storage, and can be anywhere in their range.
        let steps = [
            next_batch.wrapping_sub(self.stored.next_batch),
            next_catalog.wrapping_sub(self.stored.next_catalog),
        ];
        assert!(steps.iter().all(|step| step.cast_signed() >= 0), "the numbers of stored objects only grow");
        self.stored = Stored { next_batch, next_catalog, newest_ms: self.stored.newest_ms.max(newest_ms) };
        self.jobs.extend(needed.map(|needed| Job::Upkeep(Upkeep::Clean(needed))));
    }

    /// The storage has no room for the oldest [`Job::Store`]. Returns whether something is deleted for it.
    ///
    /// Until that catalog is stored, the one before it names deleted parts. Each reader notices that.
    pub fn make_room(&mut self) -> bool {
        let needed = self.unstored.front_mut().and_then(|unstored| unstored.needed.take());
        needed.map(|needed| self.jobs.push(Job::Upkeep(Upkeep::Clean(needed)))).is_some()
    }

    /// Returns the timelines that have lost a part, and the faults. The readers of these timelines must end.
    pub fn see_upkept(&mut self, upkept: Upkept) -> Outcome<(Vec<TimelineId>, Vec<Error>)> {
        match upkept {
            Upkept::Cleaned(_) | Upkept::Counted(..) | Upkept::Resolved(_) => {}
            Upkept::Merged(Err(_), _) => self.merge_due_ms = Some(self.now_ms + AUDIT_MS.1),
            Upkept::Merged(Ok(merged), _) => {
                self.next_unmerged = self.next_unmerged.max(merged.end);
                self.merge_due_ms = Some(self.now_ms);
                if merged.is_lost {
                    self.damaged = Some(merged.end);
                    self.audit_due_ms = self.now_ms;
                }
            }
            Upkept::Audited(findings) => {
                if let Some((auditing, findings)) = self.auditing.take().zip(findings.ok()) {
                    return self.see_findings(&auditing, &findings);
                }
            }
        }
        Ok((Vec::new(), Vec::new()))
    }

    /// Sets the steady time, and queues what is due.
    pub fn tick(&mut self, now_ms: u64) -> Outcome {
        assert!(now_ms >= self.now_ms, "the steady time never decreases");
        self.now_ms = now_ms;
        let is_idle = now_ms >= self.changed_ms + IDLE_MS;
        let pause_ms = if is_idle { self.rules.batch_ms.max(IDLE_MS) } else { self.rules.batch_ms };
        let is_catalog_due =
            self.is_changed || self.catalog.next_batch >= self.catalogued + BATCHES_PER_CATALOG;
        let is_first_time =
            self.began_ms.take_if(|began_ms| periods::newest_ms(&self.catalog) >= Some(*began_ms)).is_some();
        if is_catalog_due || is_first_time || now_ms >= self.sealed_ms.saturating_add(pause_ms) {
            self.seal()?;
        }
        if is_catalog_due {
            self.write_catalog()?;
        }
        if self.catalog.is_followed && self.auditing.is_none() && now_ms >= self.audit_due_ms {
            self.begin_audit(self.plan().obsolete.into_keys().collect());
        }
        if let Some(numbers) = self.due_pack() {
            self.merge_due_ms = None;
            self.jobs.push(Job::Upkeep(Upkeep::Merge(numbers)));
        }
        Ok(())
    }

    /// Queues all that remains. [`Journal::tick`] must follow until all jobs are done.
    pub fn close(&mut self) -> Outcome {
        self.catalog.is_followed = false;
        self.is_changed = true;
        let mut plan = self.plan();
        let obsolete: BTreeSet<TimelineId> = std::mem::take(&mut plan.obsolete).into_keys().collect();
        self.carry_out(plan);
        self.tick(self.now_ms)?;
        if !obsolete.is_empty() {
            self.begin_audit(obsolete);
        }
        Ok(())
    }

    fn plan(&self) -> Plan {
        let plan = |keep| retention::plan(&self.catalog, keep, |id| self.has_reader(id));
        self.rules.keep.map(plan).unwrap_or_default()
    }

    fn forget_old_harms(&mut self) {
        if self.rules.keep.is_some_and(|keep| retention::forget_old_harms(&mut self.catalog, keep.time_ms)) {
            self.is_changed = true;
            self.must_clean = true;
        }
    }

    /// Removes the obsolete timelines, and records the states that are set aside instead.
    fn carry_out(&mut self, Plan { obsolete, set_aside, given_up }: Plan) {
        if self.rules.keep.is_none() {
            return;
        }
        let is_known =
            |state: &SetAside| self.catalog.set_aside.iter().any(|old| old.time_ms == state.time_ms);
        self.news.extend(set_aside.iter().filter(|state| !is_known(state)).cloned().map(StateNews::SetAside));
        let removed = given_up.into_iter().filter(|(id, _)| obsolete.contains_key(id));
        self.news.extend(removed.map(|(_, state)| StateNews::GivenUp(state)));
        self.is_changed |= self.catalog.set_aside != set_aside;
        self.catalog.set_aside = set_aside;
        if !obsolete.is_empty() {
            assert!(obsolete.keys().all(|id| !self.live.contains_key(id)), "a timeline with a reader stays");
            retention::remove(&mut self.catalog, obsolete);
            self.is_changed = true;
            self.must_clean = true;
        }
    }

    /// No timeline is dropped before an audit has found all that stays.
    /// Other audits look only at the timelines that have a reader.
    fn begin_audit(&mut self, obsolete: BTreeSet<TimelineId>) {
        if self.auditing.is_some() {
            return;
        }
        let mut audit =
            Audit { batches: 0..self.stored.next_batch, damaged: self.damaged, ..Audit::of(&self.catalog) };
        if obsolete.is_empty() && self.damaged.is_none() {
            let live = self.live.keys().filter_map(|id| self.catalog.timelines.get(id));
            audit.batches.start =
                live.map(|timeline| timeline.first_batch).min().unwrap_or(audit.batches.end);
        }
        audit.timelines_to_read = self.timelines_to_read(!obsolete.is_empty());
        let read_timelines = audit.timelines_to_read.clone();
        self.auditing = Some(Auditing { obsolete, next_catalog: self.stored.next_catalog, read_timelines });
        self.audit_due_ms = self.now_ms
            + self.rules.keep.map_or(u64::MAX, |keep| keep.time_ms / 4).clamp(AUDIT_MS.0, AUDIT_MS.1);
        self.jobs.push(Job::Upkeep(Upkeep::Audit(audit)));
    }

    fn timelines_to_read(&mut self, deletes: bool) -> BTreeSet<TimelineId> {
        let valid_ms = self.rules.keep.map_or(0, |keep| keep.time_ms / 4).min(READ_VALID_MS);
        self.read_ms.retain(|_, read_ms| self.now_ms < *read_ms + valid_ms);
        let vital = if deletes { retention::vital(&self.catalog) } else { BTreeSet::new() };
        let continued = self.live.keys().copied().filter(|id| self.inherited.contains(id));
        vital.into_iter().filter(|id| !self.read_ms.contains_key(id)).chain(continued).collect()
    }

    fn see_findings(
        &mut self,
        auditing: &Auditing,
        findings: &Findings,
    ) -> Outcome<(Vec<TimelineId>, Vec<Error>)> {
        if !findings.harms.is_empty() {
            // The earlier form of a harmed timeline needs its open chunk.
            self.seal()?;
        }
        let faults = findings.apply(&mut self.catalog, self.now_ms);
        for Returned { harmed, lost_batch } in &findings.returned {
            // A reader continues the present form of its timeline.
            let is_behind = self
                .catalog
                .timelines
                .get(&harmed.id)
                .is_none_or(|timeline| timeline.times_ms < harmed.timeline.times_ms);
            self.is_changed |= !(is_behind && self.live.contains_key(&harmed.id))
                && self.catalog.revive(harmed, *lost_batch);
        }
        self.next_unmerged = self.next_unmerged.max(findings.next_unmerged);
        let harmed: Vec<TimelineId> = findings.harms.iter().map(|harm| harm.timeline).collect();
        self.is_changed |= findings.next_catalog < auditing.next_catalog || !harmed.is_empty();
        self.damaged
            .take_if(|number| self.catalog.timelines.values().all(|timeline| !timeline.needs(*number)));
        self.inherited.retain(|id| !auditing.read_timelines.contains(id));
        self.read_ms.extend(auditing.read_timelines.iter().map(|id| (*id, self.now_ms)));
        if harmed.is_empty() {
            self.forget_old_harms();
            let mut plan = self.plan();
            plan.obsolete.retain(|id, _| auditing.obsolete.contains(id));
            self.carry_out(plan);
        } else {
            self.stored.newest_ms = self.stored.newest_ms.min(self.newest_ms());
            self.unstored.iter_mut().for_each(|unstored| unstored.newest_ms = None);
        }
        Ok((harmed, faults))
    }

    /// The batches for the next pack.
    fn due_pack(&self) -> Option<Range<u64>> {
        let wanted = (PACK_MS / self.rules.batch_ms.max(1)).clamp(PACK_BATCHES.0, PACK_BATCHES.1);
        let is_due = self.merge_due_ms.is_some_and(|due_ms| due_ms <= self.now_ms) && self.damaged.is_none();
        if !is_due || !self.catalog.is_followed || self.next_unmerged + wanted > self.stored.next_batch {
            return None;
        }
        let unmerged =
            |needed: Range<u64>| needed.start.max(self.next_unmerged)..needed.end.min(self.stored.next_batch);
        let numbers =
            self.catalog.needed_batches().into_iter().map(unmerged).find(|numbers| !numbers.is_empty())?;
        (numbers.start + wanted <= self.stored.next_batch)
            .then(|| numbers.start..numbers.end.min(numbers.start + PACK_BATCHES.1))
    }

    /// Ends the open batch, and queues it for the storage unless it is empty.
    fn seal(&mut self) -> Outcome {
        self.sealed_ms = self.now_ms;
        if self.chunks.is_empty() {
            return Ok(());
        }
        let (mut chunks, data): (Vec<Chunk>, Vec<Vec<u8>>) =
            std::mem::take(&mut self.chunks).into_values().unzip();
        for chunk in &mut chunks {
            chunk.keys =
                self.catalog.timelines.get(&chunk.timeline).and_then(|timeline| Some(timeline.keys?.1));
        }
        let number = self.catalog.next_batch;
        self.catalog.next_batch += 1;
        let bytes =
            object::encode(number, &Batch { chunks }, &data.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
        // Without its catalog, the storage does not know a new snapshot.
        let newest_ms = if self.is_changed { None } else { self.newest_ms() };
        self.store(BATCHES.name(number), bytes, newest_ms, None);
        Ok(())
    }

    fn write_catalog(&mut self) -> Outcome {
        assert!(self.chunks.is_empty(), "a catalog describes no open batch");
        let number = self.next_catalog;
        let catalog = &self.catalog;
        let must_clean = std::mem::take(&mut self.must_clean)
            || number % CATALOGS_PER_CLEANING == CATALOGS_PER_CLEANING - 1;
        let needed = must_clean.then(|| {
            // The next chunk of a timeline with a reader makes it need all batches up to that one.
            let live = self.live.keys().filter_map(|id| Some(catalog.timelines.get(id)?.last_batch));
            let first_open = live.min().unwrap_or(u64::MAX).min(catalog.next_batch);
            let unread = catalog.harmed.iter().map(|harmed| harmed.unread.clone());
            let kept = catalog.kept_timelines().flat_map(|(_, timeline)| timeline.batches()).chain(unread);
            Needed {
                catalog: number,
                batches: union(kept.chain(std::iter::once(first_open..u64::MAX))),
                timelines: catalog.kept_timelines().map(|(id, _)| id).collect(),
                next_timeline: catalog.next_timeline,
            }
        });
        needed.iter().for_each(|needed| needed.assert_keeps(catalog));
        let bytes = object::encode(number, catalog, &[])?;
        self.next_catalog = number + 1;
        self.catalogued = catalog.next_batch;
        self.is_changed = false;
        self.store(CATALOGS.name(number), bytes, self.newest_ms(), needed);
        Ok(())
    }

    fn store(&mut self, name: String, bytes: Vec<u8>, newest_ms: Option<u64>, needed: Option<Needed>) {
        let next_batch = self.catalog.next_batch;
        let next_catalog = self.next_catalog;
        self.unstored.push_back(Unstored { newest_ms, next_batch, next_catalog, needed });
        self.jobs.push(Job::Store(name, bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty_journal() -> Journal {
        let rules = Rules { follows: true, batch_ms: 1000, keep: None, writer: 1 };
        Journal::new(Archive::default(), &Findings::default(), rules, 0).0
    }

    #[test]
    #[should_panic(expected = "the steady time never decreases")]
    fn the_time_cannot_go_back() {
        let mut journal = empty_journal();
        [2, 1].into_iter().for_each(|now_ms| journal.tick(now_ms).unwrap());
    }

    #[test]
    #[should_panic(expected = "a timeline with a reader stays")]
    fn a_timeline_with_a_reader_cannot_be_dropped() {
        let mut journal = empty_journal();
        journal.rules.keep = Some(Keep { time_ms: 0, states_max: 0 });
        let id = journal.add_timeline(Timeline::default()).unwrap();
        journal.carry_out(Plan { obsolete: [(id, Permit::given_up("a test"))].into(), ..Plan::default() });
    }

    #[test]
    #[should_panic(expected = "a catalog describes no open batch")]
    fn a_catalog_cannot_overtake_a_batch() {
        let mut journal = empty_journal();
        journal
            .add_stream(0, "id", Piece { start: 0, bytes: b"bytes".to_vec(), points: Vec::new() })
            .unwrap();
        journal.write_catalog().unwrap();
    }

    #[test]
    #[should_panic(expected = "the numbers of stored objects only grow")]
    fn objects_cannot_be_stored_in_another_order() {
        let mut journal = empty_journal();
        (0..2).for_each(|_| journal.write_catalog().unwrap());
        journal.unstored.swap(0, 1);
        (0..2).for_each(|_| journal.see_stored());
    }

    #[test]
    #[should_panic(expected = "cleaning keeps the batches of the catalog")]
    fn cleaning_cannot_forget_a_batch() {
        let timelines = [(0, Timeline { first_batch: 2, last_batch: 6, ..Timeline::default() })].into();
        let needed =
            Needed { catalog: 0, batches: vec![0..4, 5..9], timelines: [0].into(), next_timeline: 1 };
        needed.assert_keeps(&Catalog { timelines, ..Catalog::default() });
    }

    #[test]
    fn a_time_whose_settings_were_dropped_gets_no_others() {
        let mut journal = empty_journal();
        let version = |number: u64| Settings { users: vec![number.to_string()], ..Settings::default() };
        for number in 0..300 {
            journal.tick(number).unwrap();
            journal.see_cluster(&SlotRanges::default(), Some(&version(number)));
        }
        let found = [0, 1, 45, 46, 299].map(|time_ms| journal.catalog().settings_at(time_ms).cloned());
        assert_eq!(found, [Some(0), None, None, Some(46), Some(299)].map(|number| number.map(version)));
    }
}
