//! One process of `shoal backup --follow`. It replaces only the threads and the sockets.

use super::primary::Primary;
use super::{ERROR_MS, KEEP_MS};
use crate::archive::{Archive, snapshot_name};
use crate::catalog::{Snapshot, Timeline, TimelineId};
use crate::save::dating::{Beginning, Dating};
use crate::save::journal::{Job, Journal, Rules};
use crate::save::lease::{Lease, Process, RENEWAL_MS};
use crate::save::placing::{Placing, Probe};
use crate::save::renewal::{self, ReaderState};
use crate::save::retention::Keep;
use crate::save::streams::RETRY_RULES;
use crate::save::upkeep::Upkeep;
use crate::{Target, labels};
use shoal_formats::mark::STEP_MS;
use shoal_source::tap::Contents;
use shoal_source::{ErrorKind, Outcome, time};
use shoal_state_machine::Rng;
use shoal_stream::{Action, Assignment, Ending, ReaderId};
use std::collections::VecDeque;

const SNAPSHOT_AGE_MS: u64 = 50_000;
const PROBE_MS: u64 = 500;
/// The number of bytes that a reader gets in one tick, so a backlog takes time.
const READ_BYTES: usize = 1500;
const KEEP: Keep = Keep { time_ms: KEEP_MS, states_max: 3 };

pub(super) struct Writer {
    pub stopped_until_ms: u64,
    rng: Rng,
    id: u64,
    lease: Lease,
    renewal_due_ms: u64,
    running: Option<Running>,
}

struct Running {
    journal: Journal,
    /// The time by which the steady time is ahead of the true one.
    lead_ms: i64,
    began_ms: u64,
    /// It names each primary by the index of its shard, and counts the steady time.
    assignment: Assignment<usize>,
    readers: Vec<Reader>,
    unstored: VecDeque<(String, Vec<u8>)>,
    slow: VecDeque<SlowWork>,
}

struct Reader {
    id: ReaderId,
    shard: usize,
    timeline: TimelineId,
    replication_id: String,
    dating: Dating,
}

enum SlowWork {
    Snapshot(TimelineId, Vec<u8>),
    Upkeep(Upkeep),
}

impl Writer {
    pub fn new(mut rng: Rng) -> Self {
        let id = rng.next_u64();
        Self {
            stopped_until_ms: 0,
            rng,
            id,
            lease: Lease::new(id, Process::default()),
            renewal_due_ms: 0,
            running: None,
        }
    }

    /// The newest true time that this process has stored. The times of an earlier one can reach into its first moments.
    pub fn stored_ms(&self) -> Option<u64> {
        let running = self.running.as_ref()?;
        let stored_ms =
            running.journal.stored_ms().filter(|stored_ms| *stored_ms >= running.began_ms + ERROR_MS)?;
        Some(stored_ms.saturating_add_signed(-running.lead_ms))
    }

    pub fn release(self, target: &Target) {
        self.lease.release(target);
    }

    /// The true time serves as the monotonic clock. An error ends the process.
    pub fn tick(
        &mut self,
        now_ms: u64,
        own_error_ms: i64,
        primaries: &mut [Primary],
        target: &Target,
    ) -> Outcome {
        if now_ms < self.stopped_until_ms {
            return Ok(());
        }
        if now_ms >= self.renewal_due_ms {
            self.renewal_due_ms = match self.lease.renew(target, || now_ms, |_| false) {
                Ok(true) => now_ms + RENEWAL_MS,
                Err(error) if error.kind == ErrorKind::Taken || self.running.is_none() => return Err(error),
                _ => now_ms + 500,
            };
        }
        let (may_write, own_ms) =
            (now_ms < self.lease.valid_until_ms(), now_ms.saturating_add_signed(own_error_ms));
        let clocks_ms: Vec<u64> = primaries.iter().map(|primary| primary.clock_ms(now_ms)).collect();
        if self.running.is_none() && may_write {
            self.running = Some(self.start(now_ms, own_ms, &clocks_ms, target)?);
        }
        let Some(running) = &mut self.running else { return Ok(()) };
        let steady_ms = now_ms.saturating_add_signed(running.lead_ms);
        running.journal.tick(steady_ms)?;
        let leads_ms = clocks_ms.iter().map(|clock_ms| time::lead_ms(*clock_ms, steady_ms));
        running.journal.see_clocks(time::lead_ms(own_ms, steady_ms), leads_ms);
        running.keep_readers(now_ms, primaries)?;
        running.read(now_ms, primaries)?;
        running.work(target, may_write, self.rng.chance(1, 4))
    }

    fn start(&mut self, now_ms: u64, own_ms: u64, clocks_ms: &[u64], target: &Target) -> Outcome<Running> {
        let mut archive = Archive::open(target)?;
        self.lease.set_predecessor(archive.catalog.writer);
        let findings = Journal::first_audit(&archive.catalog, Some(KEEP)).run(target)?;
        let began_ms = labels::begin(&mut archive.catalog, own_ms, clocks_ms);
        let rules = Rules { follows: true, batch_ms: 1000, keep: Some(KEEP), writer: self.id };
        let journal = Journal::new(archive, &findings, rules, began_ms).0;
        Ok(Running {
            journal,
            lead_ms: time::lead_ms(began_ms, now_ms),
            began_ms,
            assignment: Assignment::new(RETRY_RULES),
            readers: Vec::new(),
            unstored: VecDeque::new(),
            slow: VecDeque::new(),
        })
    }
}

impl Running {
    fn keep_readers(&mut self, now_ms: u64, primaries: &mut [Primary]) -> Outcome {
        let steady_ms = self.journal.now_ms();
        // A stopped process can miss the whole time in which a primary is down.
        self.end_where(|reader| {
            let primary = &primaries[reader.shard];
            now_ms < primary.down_until_ms || reader.replication_id != primary.id()
        });
        let shards = Vec::from_iter((0..primaries.len()).filter(|shard| primaries[*shard].is_listed(now_ms)));
        self.assignment.see_primaries(steady_ms, shards.iter().copied());
        while let Some(action) = self.assignment.next_action(steady_ms) {
            match action {
                Action::Start { reader, index, .. } if now_ms < primaries[shards[index]].down_until_ms => {
                    self.assignment.see_end(steady_ms, reader, Ending::Usual);
                }
                Action::Start { reader, index, .. } => {
                    self.connect(reader, shards[index], &mut primaries[shards[index]], now_ms, None)?;
                }
                Action::End(id) => self.end_where(|reader| reader.id == id),
            }
        }
        self.renew(now_ms, primaries)
    }

    fn renew(&mut self, now_ms: u64, primaries: &mut [Primary]) -> Outcome {
        let steady_ms = self.journal.now_ms();
        let states = Vec::from_iter(self.readers.iter().map(|reader| ReaderState {
            id: reader.id,
            timeline: Some(reader.timeline),
            // This matters only before a reader has its timeline, and a simulated one gets that at once.
            is_renewal: false,
            may_be_renewed: self.assignment.may_add_beside(steady_ms, reader.id),
        }));
        let due = renewal::due(&states, SNAPSHOT_AGE_MS, &self.journal);
        if let Some(&Reader { shard, timeline, .. }) =
            self.readers.iter().find(|reader| Some(reader.id) == due)
        {
            let id = self.assignment.add_reader(steady_ms, shard);
            self.connect(id, shard, &mut primaries[shard], now_ms, Some(timeline))?;
        }
        let replaced = renewal::replaced(&states, &self.journal);
        self.end_where(|reader| replaced.contains(&reader.timeline));
        Ok(())
    }

    fn connect(
        &mut self,
        id: ReaderId,
        shard: usize,
        primary: &mut Primary,
        now_ms: u64,
        renewed: Option<TimelineId>,
    ) -> Outcome {
        let (probe, replication_id) = (self.probe(primary, now_ms), primary.id());
        let found = self
            .journal
            .timeline_to_continue(std::slice::from_ref(&replication_id))
            .filter(|_| renewed.is_none());
        let (timeline, offset, earlier) = match found.map(|(id, timeline)| {
            (id, timeline.end, timeline.times_ms.map(|times| (times.1, timeline.lead_ms)))
        }) {
            Some(found) => {
                assert!(self.journal.continue_timeline(found.0, found.1)?);
                found
            }
            None => {
                let (address, origin, keys) =
                    (primary.key.to_owned(), probe.offset, Some((primary.keys(), primary.keys())));
                let mut timelines = self.journal.catalog().timelines.iter();
                let replaces = renewed.or(timelines
                    .rfind(|(_, timeline)| timeline.address == address && timeline.times_ms.is_some())
                    .map(|(id, _)| *id));
                let timeline = self.journal.add_timeline(Timeline {
                    address,
                    replaces,
                    origin,
                    end: origin,
                    replication_id: primary.id(),
                    keys,
                    ..Timeline::default()
                })?;
                let contents =
                    Contents { keys: primary.keys(), lineage: primary.lineage.clone(), is_partial: false };
                self.journal.see_contents(timeline, Some(contents));
                self.slow.push_back(SlowWork::Snapshot(timeline, primary.snapshot()));
                (timeline, origin, None)
            }
        };
        let beginning =
            Beginning { offset, is_continued: earlier.is_some(), is_cluster: true, is_marked: true };
        let placing = Placing::new(probe, labels::shift_ms(self.journal.catalog(), u64::MAX), earlier);
        self.readers.push(Reader {
            id,
            shard,
            timeline,
            replication_id,
            dating: Dating::new(beginning, placing),
        });
        Ok(())
    }

    fn probe(&self, primary: &Primary, now_ms: u64) -> Probe {
        let steady_ms = self.journal.now_ms();
        Probe::new((steady_ms, steady_ms), primary.clock_ms(now_ms), primary.stream.len() as u64)
    }

    fn read(&mut self, now_ms: u64, primaries: &[Primary]) -> Outcome {
        for index in 0..self.readers.len() {
            let primary = &primaries[self.readers[index].shard];
            let (probe, reader) = (self.probe(primary, now_ms), &mut self.readers[index]);
            let start = reader.dating.offset();
            let bytes = primary.stream[start as usize..].chunks(READ_BYTES).next().unwrap_or_default();
            if !bytes.is_empty() {
                reader.dating.feed(bytes, probe.at_ms)?;
                reader.dating.take_activity().then(|| self.journal.see_change());
                let points = reader.dating.take_points();
                let timeline = self.journal.catalog().timelines.get(&reader.timeline);
                if !points.is_empty() && timeline.is_some_and(|timeline| timeline.times_ms.is_none()) {
                    self.assignment.see_progress(reader.id);
                }
                self.journal.add_stream(reader.timeline, &reader.replication_id, start, bytes, points)?;
            }
            if now_ms.is_multiple_of(PROBE_MS) {
                reader.dating.see_probe(probe);
                self.journal.see_keys(reader.timeline, probe.at_ms, primary.keys());
            }
        }
        Ok(())
    }

    fn end_where(&mut self, is_meant: impl Fn(&Reader) -> bool) {
        for Reader { id, timeline, .. } in self.readers.extract_if(.., |reader| is_meant(reader)) {
            self.journal.end_timeline(timeline);
            let is_useless = self
                .journal
                .catalog()
                .timelines
                .get(&timeline)
                .is_some_and(|timeline| timeline.times_ms.is_none());
            if is_useless {
                self.journal.drop_timeline(timeline);
            }
            let ending = if is_useless { Ending::Wasteful } else { Ending::Usual };
            self.assignment.see_end(self.journal.now_ms(), id, ending);
        }
    }

    fn work(&mut self, target: &Target, may_write: bool, does_slow_work: bool) -> Outcome {
        for job in self.journal.take_jobs() {
            match job {
                Job::Store(name, bytes) => self.unstored.push_back((name, bytes)),
                Job::Upkeep(upkeep) => self.slow.push_back(SlowWork::Upkeep(upkeep)),
            }
        }
        if may_write
            && self.unstored.pop_front_if(|(name, bytes)| target.write(name, bytes).is_ok()).is_some()
        {
            self.journal.see_stored();
        }
        match self.slow.pop_front_if(|_| may_write && does_slow_work) {
            Some(SlowWork::Snapshot(timeline, bytes)) => {
                let name = snapshot_name(timeline, 0);
                if target.replace(&name, &bytes).is_err() {
                    self.slow.push_front(SlowWork::Snapshot(timeline, bytes));
                    return Ok(());
                }
                let snapshot = Snapshot {
                    name,
                    bytes: bytes.len() as u64,
                    checksum: xxhash_rust::xxh3::xxh3_64(&bytes),
                };
                self.journal.set_snapshot(timeline, snapshot, STEP_MS);
            }
            Some(SlowWork::Upkeep(upkeep)) => {
                let (harmed, _) = self.journal.see_upkept(upkeep.run(target))?;
                self.end_where(|reader| harmed.contains(&reader.timeline));
            }
            None => {}
        }
        Ok(())
    }
}
