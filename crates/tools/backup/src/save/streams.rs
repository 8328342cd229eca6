//! Keeps one reader on each primary, and a second one while a new snapshot replaces the old one.
//! [`Assignment`] and `renewal` decide that. This module turns their decisions into [`ReaderInstruction`]s,
//! and passes the reports of the readers to the journal.

use super::id_change::{IdChange, Piece};
use super::journal::Journal;
use super::notices::Notices;
use super::prober::Reading;
use super::renewal::{self, ReaderState};
use super::reports::{ArrivedSnapshot, Continuation, Report};
use crate::archive::snapshot_name;
use crate::catalog::{Snapshot, Timeline, TimelineId, UnknownCommand};
use crate::forks::{Ancestry, Fork};
use crate::labels;
use shoal_client::Address;
use shoal_formats::mark::STEP_MS;
use shoal_protocol::SlotRanges;
use shoal_protocol::info::info_count;
use shoal_source::tap::Contents;
use shoal_source::view::Primary;
use shoal_source::{Error, ErrorKind, Outcome, size_text};
use shoal_stream::{Action, Assignment, Ending, ReaderId, RetryRules};
use std::collections::{BTreeMap, BTreeSet};

/// A longer report without a whole change has a part of a large one, or comes from a reader that is behind.
const HEARTBEATS_MAX_BYTES: usize = 512;
/// The time between two readers of a primary. It doubles with each snapshot that fails, so that a primary is
/// not kept busy.
const RETRY_RULES: RetryRules = RetryRules { pause_ms: 200, pause_max_ms: 300_000, memory_ms: None };
/// The leases of the marks. A follower gets the time for a restart.
const FOLLOWING_LEASE_S: u64 = 3600;
const ONCE_LEASE_S: u64 = 5;
/// The maximum error of a lead that counts for the margin of a timeline. The readers correct greater ones.
const LEAD_ERROR_MAX_MS: i64 = 500;
/// The usual bound for the time between the arrivals of one move in two streams without marks.
const ARRIVALS_APART_MS: u64 = 500;
const UNREAD_SNAPSHOT: &str =
    "sends snapshots that this release cannot parse. They are stored, but `shoal restore` cannot read them.";
const PARTIAL_SNAPSHOT: &str = "is the destination of a copy, and lacks keys until that has filled it. So its snapshot replaces no older one.";

/// A change of the readers, which the caller must carry out.
pub(super) enum ReaderInstruction {
    Start {
        id: ReaderId,
        primary: Primary,
        /// The lead of a clock that agrees with most others.
        usual_lead_ms: i64,
        /// The time for which the primary writes marks after the end of the reader.
        lease_s: u64,
    },
    /// The cluster now names these slots for the reader's primary.
    AssignSlots(ReaderId, Option<SlotRanges>),
    End(ReaderId),
}

struct Stream {
    primary: Primary,
    /// The timeline that a new snapshot would replace.
    earlier: Option<TimelineId>,
    /// It takes a snapshot in any case, beside the reader of the earlier timeline.
    is_renewal: bool,
    timeline: Option<TimelineId>,
    replication_id: String,
    /// The position at which a continued stream has got its ID.
    id_change: Option<IdChange>,
    /// The same for a stream that begins with a snapshot.
    parent: Option<IdChange>,
}

pub(super) struct Streams {
    follows: bool,
    streams: BTreeMap<ReaderId, Stream>,
    /// It counts the steady time.
    assignment: Assignment<Address>,
    /// The caller takes them after each input.
    instructions: Vec<ReaderInstruction>,
    /// The time by which the clock of each primary is ahead of the steady time.
    clock_leads_ms: BTreeMap<String, i64>,
    /// The part of each lead that its marks keep.
    lead_errors_ms: BTreeMap<String, i64>,
    /// A primary writes no marks.
    has_unmarked: bool,
    /// The timelines whose snapshot is on its way to the storage.
    uploading: BTreeSet<TimelineId>,
    /// The first timeline of this process.
    first_timeline: TimelineId,
}

impl Stream {
    fn store(&self, timeline: TimelineId, piece: Piece, journal: &mut Journal) -> Outcome {
        let Some(id_change) = &self.id_change else {
            return journal.add_stream(timeline, &self.replication_id, piece);
        };
        let (common, rest) = id_change.split(piece);
        if let Some(common) = common {
            journal.add_stream(timeline, &id_change.parent_id, common)?;
        }
        rest.map_or(Ok(()), |rest| journal.add_stream(timeline, &self.replication_id, rest))
    }

    fn count_keys(&self, reading: &Reading, journal: &mut Journal) {
        // After a restart, the address has a server with other data.
        if let Some(timeline) = self.timeline
            && !reading.status.is_loading
            && reading.status.replication_id == self.replication_id
        {
            let [expired, evicted] =
                ["expired_keys", "evicted_keys"].map(|name| info_count(&reading.status.info, name));
            journal.see_keys(
                timeline,
                reading.probe.at_ms,
                reading.status.keys,
                expired.saturating_add(evicted),
            );
        }
    }

    fn fork(&self, contents: &Contents, journal: &Journal) -> Option<Fork> {
        let ancestry = Ancestry {
            replication_id: &self.replication_id,
            parent: self.parent.as_ref().map(|parent| (parent.parent_id.as_str(), parent.offset)),
            lineage: &contents.lineage,
        };
        let earlier = self.earlier.and_then(|id| journal.catalog().timelines.get(&id));
        Fork::of(&ancestry, earlier, journal.now_ms())
    }
}

impl Streams {
    pub fn new(follows: bool, first_timeline: TimelineId) -> Self {
        Self {
            follows,
            streams: BTreeMap::new(),
            assignment: Assignment::new(RETRY_RULES),
            instructions: Vec::new(),
            clock_leads_ms: BTreeMap::new(),
            lead_errors_ms: BTreeMap::new(),
            has_unmarked: false,
            uploading: BTreeSet::new(),
            first_timeline,
        }
    }

    pub fn take_instructions(&mut self) -> Vec<ReaderInstruction> {
        std::mem::take(&mut self.instructions)
    }

    /// The number of readers that have their timeline.
    pub fn count(&self) -> usize {
        self.streams.values().filter(|stream| stream.timeline.is_some()).count()
    }

    pub fn clock_leads_ms(&self) -> &BTreeMap<String, i64> {
        &self.clock_leads_ms
    }

    /// Whether a reader without a fault waits for its snapshot to begin.
    /// The primary may be writing another one.
    pub fn is_waiting(&self, notices: &Notices) -> bool {
        self.streams
            .values()
            .any(|stream| stream.timeline.is_none() && !notices.has(&stream.primary.address.to_string()))
    }

    /// Ends the readers of other servers, and starts the missing ones.
    pub fn follow(&mut self, primaries: &[Primary], journal: &mut Journal) {
        let is_known =
            |address: &String| primaries.iter().any(|primary| primary.address.to_string() == *address);
        self.clock_leads_ms.retain(|address, _| is_known(address));
        self.lead_errors_ms.retain(|address, _| is_known(address));
        let now_ms = journal.now_ms();
        self.assignment.see_primaries(now_ms, primaries.iter().map(|primary| primary.address.clone()));
        while let Some(action) = self.assignment.next_action(now_ms) {
            match action {
                Action::Start { reader, index, .. } => {
                    self.start(reader, primaries[index].clone(), None, journal);
                }
                Action::End(reader) => self.end_where(journal, |id, _| id == reader),
            }
        }
        for (id, stream) in &mut self.streams {
            if let Some(primary) = primaries.iter().rfind(|primary| primary.address == stream.primary.address)
                && primary.slots != stream.primary.slots
            {
                stream.primary.slots.clone_from(&primary.slots);
                self.instructions.push(ReaderInstruction::AssignSlots(*id, primary.slots.clone()));
            }
        }
    }

    /// Begins a new snapshot of one shard if its last one is older than `age_ms`. Ends the readers that a new
    /// one has replaced.
    pub fn renew(&mut self, age_ms: u64, journal: &mut Journal) {
        let now_ms = journal.now_ms();
        let readers = Vec::from_iter(self.streams.iter().map(|(&id, stream)| ReaderState {
            id,
            timeline: stream.timeline,
            is_renewal: stream.is_renewal,
            may_be_renewed: self.assignment.may_add_beside(now_ms, id),
        }));
        let due = renewal::due(&readers, age_ms, journal);
        if let Some(stream) = due.and_then(|id| self.streams.get(&id)) {
            let id = self.assignment.add_reader(now_ms, stream.primary.address.clone());
            self.start(id, stream.primary.clone(), stream.timeline, journal);
        }
        let replaced = renewal::replaced(&readers, journal);
        self.end_where(journal, |_, stream| {
            stream.timeline.is_some_and(|timeline| replaced.contains(&timeline))
        });
    }

    pub fn end_all(&mut self, journal: &mut Journal) {
        self.end_where(journal, |_, _| true);
    }

    pub fn end_timelines(&mut self, timelines: &[TimelineId], journal: &mut Journal) {
        self.end_where(journal, |_, stream| {
            let continued = if stream.is_renewal { None } else { stream.earlier };
            stream.timeline.or(continued).is_some_and(|timeline| timelines.contains(&timeline))
        });
    }

    pub fn snapshot_stored(
        &mut self,
        id: TimelineId,
        snapshot: Snapshot,
        journal: &mut Journal,
        notices: &Notices,
    ) {
        self.uploading.remove(&id);
        if let Some(timeline) = journal.catalog().timelines.get(&id) {
            notices.print(&format!(
                "Stored a snapshot of {}: {}.",
                timeline.address,
                size_text(snapshot.bytes)
            ));
        }
        let addresses: BTreeSet<String> =
            self.streams.values().map(|stream| stream.primary.address.to_string()).collect();
        let is_unmarked_cluster = addresses.len() > 1 && self.has_unmarked;
        let apart_ms = self.marks_apart_ms().max(if is_unmarked_cluster { ARRIVALS_APART_MS } else { 0 });
        journal.set_snapshot(id, snapshot, apart_ms + STEP_MS);
    }

    /// A reader has reached its primary. Returns the stream that it must ask for, or `None` for a snapshot.
    pub fn see_greeting(
        &mut self,
        id: ReaderId,
        reading: &Reading,
        is_marked: bool,
        journal: &mut Journal,
        notices: &mut Notices,
    ) -> Option<Continuation> {
        let address = self.streams.get(&id)?.primary.address.to_string();
        self.see_clock(&address, reading, is_marked, journal, notices);
        self.take_timeline(id, &reading.status.replication_ids(), journal)
    }

    /// Returns the timeline and the object that the caller must store, unless the reader has ended.
    pub fn see_snapshot(
        &mut self,
        id: ReaderId,
        arrived: ArrivedSnapshot,
        journal: &mut Journal,
        notices: &mut Notices,
    ) -> Option<(TimelineId, Snapshot)> {
        let stream = self.streams.get(&id)?;
        let timeline = stream.timeline?;
        let address = stream.primary.address.to_string();
        let ArrivedSnapshot { bytes, checksum, contents } = arrived;
        remark_on(contents.as_ref(), &address, notices);
        let fork = contents.as_ref().and_then(|contents| stream.fork(contents, journal));
        journal.see_contents(timeline, contents, fork);
        notices.end(&address);
        self.uploading.insert(timeline);
        let name = snapshot_name(timeline, labels::clock_ms(journal.catalog(), journal.now_ms()));
        Some((timeline, Snapshot { name, bytes, checksum }))
    }

    /// # Errors
    /// A reader has failed, and another attempt is of no use.
    pub fn see_report(
        &mut self,
        id: ReaderId,
        report: Report,
        journal: &mut Journal,
        notices: &mut Notices,
    ) -> Outcome {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        let address = stream.primary.address.to_string();
        match report {
            Report::Probed(reading) => {
                self.clock_leads_ms.extend(reading.exact_lead_ms().map(|lead_ms| (address, lead_ms)));
                stream.count_keys(&reading, journal);
            }
            Report::Continued { timeline, offset, replication_id, id_change }
                if journal.continue_timeline(timeline, offset)? =>
            {
                stream.timeline = Some(timeline);
                stream.replication_id = replication_id;
                stream.id_change = id_change;
                notices.end(&address);
                notices.print(&format!("Continuing with the changes of {address}."));
            }
            Report::Continued { .. } => self.end_where(journal, |other, _| other == id),
            Report::Began { replication_id, origin, keys, parent, named_holding } => {
                // If the stream has got its ID at the snapshot, both IDs have its data.
                let same_data = parent.as_ref().filter(|parent| parent.offset == origin);
                let parent_id = same_data.map(|parent| parent.parent_id.clone());
                stream.parent = parent;
                stream.replication_id.clone_from(&replication_id);
                let timeline = Timeline {
                    address,
                    replaces: stream.earlier,
                    origin,
                    end: origin,
                    replication_id: parent_id.unwrap_or(replication_id),
                    keys: Some((keys, keys)),
                    named_holding,
                    ..Timeline::default()
                };
                stream.timeline = Some(journal.add_timeline(timeline)?);
            }
            Report::Stream { piece, has_changes } => {
                let Some(timeline) = stream.timeline else { return Ok(()) };
                if has_changes {
                    journal.see_change();
                }
                if has_changes || piece.bytes.len() > HEARTBEATS_MAX_BYTES {
                    journal.see_data(timeline, piece.start + piece.bytes.len() as u64);
                }
                let timelines = &journal.catalog().timelines;
                let is_new = timelines.get(&timeline).is_some_and(|timeline| timeline.times_ms.is_none());
                if is_new && !piece.points.is_empty() {
                    self.assignment.see_progress(id);
                }
                if let Some(name) = piece.points.iter().find_map(|point| point.unknown.as_ref()) {
                    notices.remark("unknown", &UnknownCommand::warning(&address, name));
                }
                stream.store(timeline, piece, journal)?;
            }
            Report::Ended(error) => self.see_end(id, &address, error, journal, notices)?,
        }
        Ok(())
    }

    /// Handles a reader that has ended. Returns its error if another attempt is of no use.
    fn see_end(
        &mut self,
        id: ReaderId,
        address: &str,
        error: Error,
        journal: &mut Journal,
        notices: &mut Notices,
    ) -> Outcome {
        let error =
            error.reworded(|reason| format!("Cannot save {address}: {}.", reason.trim_end_matches('.')));
        let is_final = matches!(error.kind, ErrorKind::Access | ErrorKind::Refused | ErrorKind::Local);
        let has_never_read = journal.catalog().next_timeline == self.first_timeline && self.count() == 0;
        if is_final && (!self.follows || has_never_read) {
            return Err(error);
        }
        notices.begin(address, &error);
        self.end_where(journal, |other, _| other == id);
        Ok(())
    }

    fn start(&mut self, id: ReaderId, primary: Primary, renewed: Option<TimelineId>, journal: &Journal) {
        self.instructions.push(ReaderInstruction::Start {
            id,
            primary: primary.clone(),
            usual_lead_ms: labels::shift_ms(journal.catalog(), u64::MAX),
            lease_s: if self.follows { FOLLOWING_LEASE_S } else { ONCE_LEASE_S },
        });
        let stream = Stream {
            primary,
            earlier: renewed,
            is_renewal: renewed.is_some(),
            timeline: None,
            replication_id: String::new(),
            id_change: None,
            parent: None,
        };
        self.streams.insert(id, stream);
    }

    /// Finds the timeline that a primary with these IDs can continue, and takes it from the reader of the
    /// previous primary.
    fn take_timeline(&mut self, id: ReaderId, ids: &[String], journal: &mut Journal) -> Option<Continuation> {
        let stream = self.streams.get_mut(&id).filter(|stream| !stream.is_renewal)?;
        let address = stream.primary.address.to_string();
        let catalog = journal.catalog();
        let same = journal.timeline_to_continue(ids);
        let of_address = || {
            catalog
                .timelines
                .iter()
                .rfind(|(_, timeline)| timeline.address == address && timeline.times_ms.is_some())
        };
        stream.earlier = same.map(|(id, _)| id).or_else(|| of_address().map(|(id, _)| *id));
        let (timeline, found) =
            same.filter(|(timeline, _)| self.follows || *timeline >= self.first_timeline)?;
        let continuation = Continuation {
            timeline,
            replication_id: found.replication_id.clone(),
            offset: found.end,
            last: (found.times_ms?.1, found.lead_ms),
        };
        self.end_where(journal, |other, stream| {
            other != id && stream.timeline.or(stream.earlier) == Some(timeline)
        });
        Some(continuation)
    }

    fn end_where(&mut self, journal: &mut Journal, is_meant: impl Fn(ReaderId, &Stream) -> bool) {
        for (reader, stream) in self.streams.extract_if(.., |id, stream| is_meant(*id, stream)) {
            stream.timeline.into_iter().for_each(|id| journal.end_timeline(id));
            let unfinished = stream.timeline.and_then(|id| {
                let timeline = journal.catalog().timelines.get(&id)?;
                let is_coming = timeline.times_ms.is_some() && self.uploading.contains(&id);
                if is_coming { None } else { Some((id, timeline.permit_if_unfinished()?)) }
            });
            let ending = if unfinished.is_some() { Ending::Wasteful } else { Ending::Usual };
            unfinished.into_iter().for_each(|(id, permit)| journal.drop_timeline(id, permit));
            self.assignment.see_end(journal.now_ms(), reader, ending);
            self.instructions.push(ReaderInstruction::End(reader));
        }
    }

    fn see_clock(
        &mut self,
        address: &str,
        reading: &Reading,
        is_marked: bool,
        journal: &Journal,
        notices: &mut Notices,
    ) {
        self.clock_leads_ms.extend(reading.exact_lead_ms().map(|lead_ms| (address.to_owned(), lead_ms)));
        if is_marked {
            let used_ms = reading.probe.lead_near(labels::shift_ms(journal.catalog(), u64::MAX));
            let error_ms =
                reading.probe.lead_ms.saturating_sub(used_ms).clamp(-LEAD_ERROR_MAX_MS, LEAD_ERROR_MAX_MS);
            self.lead_errors_ms.insert(address.to_owned(), error_ms);
        } else {
            let text = format!(
                "{address} runs Redis, Valkey or an older Shoal. Its changes get the times at which they arrive here."
            );
            notices.remark("marks", &text);
            self.has_unmarked = true;
        }
    }

    fn marks_apart_ms(&self) -> u64 {
        let leads = || self.lead_errors_ms.values();
        leads().max().zip(leads().min()).map_or(0, |(most, least)| most.abs_diff(*least))
    }
}

/// Warns about a snapshot that cannot justify a removal.
fn remark_on(contents: Option<&Contents>, address: &str, notices: &mut Notices) {
    match contents {
        None => notices.remark("unread", &format!("{address} {UNREAD_SNAPSHOT}")),
        Some(contents) if contents.is_partial => {
            notices.remark("partial", &format!("{address} {PARTIAL_SNAPSHOT}"));
        }
        Some(_) => {}
    }
}
