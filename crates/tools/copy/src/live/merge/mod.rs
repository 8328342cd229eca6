//! Merges the streams of the source's shards into one order of transactions.
//! It has no clock and no connection.
//!
//! The order matters if a key moves between shards, and for a span, which must reach the destination whole.
//! A *unit* is a transaction of one stream, or a command outside of one. The *position* of a stream is the
//! offset up to which it is applied, and a *scout* reads ahead of it. A stream *holds* a slot once no other
//! stream has earlier changes of that slot left.
//!
//! In each *round*, the copy asks all primaries for their offsets. A round begins after the previous one has
//! ended. So if a change lies within one round, all changes that came before it at other shards lie within
//! the next round, which is its *horizon*. The streams advance round by round, with these exceptions:
//!
//! - A key that MIGRATE brings, or one in a slot that the stream does not hold yet, waits for the changes of
//!   that key in other streams, up to the horizon.
//! - The decision of a span waits for its prepared branches. Their changes are then read ahead, and applied
//!   with the decision.
//! - The end of a branch waits for the decision.

mod fuzz;
mod narrowing;
mod scouts;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
mod walker;

pub use fuzz::fuzz;

use super::batch::{Batch, DestinationCommand, Filter, Flow, Halt};
use super::position::{Position, Process, Progress, Size, SpanKey, StreamPosition, span_key};
use scouts::{KeyScout, SpanScout};
use shoal_protocol::SlotRanges;
use shoal_source::{Fingerprint, Outcome};
use shoal_spanning::SpanId;
use shoal_stream::CutEvent;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use walker::{Kind, Unit, Walker};

/// The maximum length of a queue of rounds. A further round replaces the last one.
const ROUNDS_MAX: usize = 4096;
/// The assumed limit for the age of the writes that a usual failover undoes.
const UNDOABLE_MS: u64 = 60_000;

/// The bytes of a stream.
pub(super) trait Recorded: Send + Sync {
    /// Reads bytes that follow this offset. Returns 0 if there are none.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Outcome<usize>;
}

#[derive(Clone, Debug, Default)]
pub(super) struct Round {
    /// The uptime of the process before the round's first question.
    pub at_ms: u64,
    /// In the order of the streams. Those that were added later are missing.
    pub entries: Vec<Entry>,
    pub source: Arc<Vec<Fingerprint>>,
}

/// The answer of one primary. Its slots were read before its offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub replication_id: String,
    pub offset: u64,
    pub own: SlotRanges,
    pub importing: SlotRanges,
    pub keys: u64,
    pub process: Process,
    /// The shard has left the cluster, so its stream ends at this offset.
    pub is_last: bool,
}

impl Entry {
    pub fn size(&self, part: usize) -> Size {
        Size { part, slots: self.own.clone(), keys: self.keys, process: self.process }
    }
}

pub(super) struct Merger {
    filter: Arc<Filter>,
    streams: Vec<Stream>,
    /// The first one is being applied.
    rounds: VecDeque<Round>,
    /// The last round that all streams have passed.
    passed: Option<Round>,
    /// The spans that the snapshots may have in part. `None` before the first round after the snapshots.
    doubtful: Option<BTreeSet<SpanKey>>,
}

struct Stream {
    position: StreamPosition,
    recorded: Arc<dyn Recorded>,
    walker: Walker,
    /// The unit after the position, if it has had to wait.
    next: Option<Unit>,
    /// The time of the last mark.
    time_ms: u64,
    /// The uptime of a round, and the last change at that time.
    changed_at: Option<(u64, u64)>,
    keys: Option<KeyScout>,
    spans: Option<SpanScout>,
}

/// Whether a unit can be applied now, or what it waits for.
enum Turn {
    /// The unit can be applied, together with the changes of these branches in other streams.
    Now(Vec<(usize, Vec<DestinationCommand>)>),
    /// This stream must advance first.
    After(usize),
    /// Further rounds are needed.
    Later,
}

/// Adds a round, or replaces the last one of a long queue. That only moves horizons further away.
pub(super) fn queue_round(rounds: &mut VecDeque<Round>, round: Round) {
    rounds.truncate(ROUNDS_MAX - 1);
    rounds.push_back(round);
}

impl Merger {
    /// `is_whole` is false if the positions are those of snapshots, or if no round has followed them yet.
    pub fn new(filter: Filter, is_whole: bool) -> Self {
        let (streams, rounds, passed) = Default::default();
        Self { filter: Arc::new(filter), streams, rounds, passed, doubtful: is_whole.then(BTreeSet::new) }
    }

    pub fn add_stream(&mut self, position: StreamPosition, recorded: Arc<dyn Recorded>) {
        let walker = Walker::new(&recorded, &self.filter, &position);
        self.streams.push(Stream {
            position,
            recorded,
            walker,
            next: None,
            time_ms: 0,
            changed_at: None,
            keys: None,
            spans: None,
        });
    }

    /// The recorded bytes must reach the round.
    pub fn add_round(&mut self, mut round: Round) {
        for (index, (stream, entry)) in self.streams.iter_mut().zip(&mut round.entries).enumerate() {
            // A stream can end before marks that an earlier round has.
            entry.offset = entry.offset.max(self.rounds.back().map_or(0, |last| last.offset(index)));
            // The ID of a successor is valid for the earlier offsets too.
            stream.position.replication_id.clone_from(&entry.replication_id);
        }
        queue_round(&mut self.rounds, round);
    }

    /// A new primary continues a stream from this offset.
    ///
    /// # Errors
    /// Later bytes of the old primary were applied.
    pub fn cut(&mut self, index: usize, offset: u64) -> Flow {
        let stream = &mut self.streams[index];
        if stream.position.offset > offset {
            return Err(Halt::Lost(
                "a failover or a restart of the source has undone the end of the copied stream".to_owned(),
            ));
        }
        stream.walker = Walker::new(&stream.recorded, &self.filter, &stream.position);
        stream.next = None;
        stream.keys = None;
        stream.spans = None;
        self.rounds.retain(|round| round.offset(index) <= offset);
        Ok(())
    }

    pub fn next_batch(&mut self, is_full: impl Fn(&Batch) -> bool) -> Flow<Batch> {
        let mut batch = Batch::default();
        while self.rounds.len() > 1 && !is_full(&batch) {
            let is_behind =
                |index: &usize| self.streams[*index].position.offset < self.rounds[0].offset(*index);
            // After an outage, a round is long. The marks then keep the streams side by side.
            match (0..self.streams.len()).filter(is_behind).min_by_key(|&index| self.streams[index].time_ms) {
                None => self.pass_round(&mut batch)?,
                Some(index) if self.advance(index, &mut batch, 0)? => {}
                Some(_) => break,
            }
        }
        batch.has_open_spans =
            self.streams.iter().any(|stream| stream.position.open != stream.position.early);
        Ok(batch)
    }

    /// Sets the position after the last batch.
    pub fn describe(&self, position: &mut Position) {
        let entry = |index: usize| self.passed.as_ref()?.entries.get(index);
        let going = self
            .streams
            .iter()
            .enumerate()
            .filter(|(index, _)| entry(*index).is_none_or(|entry| !entry.is_last));
        position.progress = Progress::Streams(going.map(|(_, stream)| stream.position.clone()).collect());
        if let Some(round) = &self.passed {
            let size = |(stream, entry): (&Stream, &Entry)| entry.size(stream.position.part);
            let serves =
                |(stream, entry): &(&Stream, &Entry)| !stream.position.is_of_cluster || !entry.own.is_empty();
            position.sizes = self.streams.iter().zip(&round.entries).filter(serves).map(size).collect();
            position.source.clone_from(&round.source);
        }
    }

    /// The applied offset of each stream.
    pub fn offsets(&self) -> impl Iterator<Item = u64> {
        self.streams.iter().map(|stream| stream.position.offset)
    }

    /// Applies the next unit of a stream, or one that it waits for.
    /// Returns false if that needs further rounds.
    fn advance(&mut self, index: usize, batch: &mut Batch, depth: usize) -> Flow<bool> {
        if depth > self.streams.len() {
            return Err(Halt::Lost(
                "keys of the source have moved twice while the copy was behind".to_owned(),
            ));
        }
        let limit = self.limit(index);
        let stream = &mut self.streams[index];
        let Some(mut unit) =
            stream.next.take().map_or_else(|| stream.walker.next(limit), |unit| Ok(Some(unit)))?
        else {
            return Ok(false);
        };
        match self.turn(index, &mut unit)? {
            Turn::Now(branches) => self.apply(index, unit, branches, batch).map(|()| true),
            turn => {
                self.streams[index].next = Some(unit);
                if let Turn::After(other) = turn { self.advance(other, batch, depth + 1) } else { Ok(false) }
            }
        }
    }

    /// The last offset of a stream that has a horizon.
    fn limit(&self, index: usize) -> u64 {
        self.rounds.iter().nth_back(1).map_or(0, |round| round.offset(index))
    }

    fn turn(&mut self, index: usize, unit: &mut Unit) -> Flow<Turn> {
        if self.streams.len() == 1 || !self.streams[index].position.is_of_cluster {
            return Ok(Turn::Now(Vec::new()));
        }
        let horizon = self.rounds.iter().take_while(|round| round.offset(index) < unit.end).count() + 1;
        if horizon >= self.rounds.len() {
            return Ok(Turn::Later);
        }
        let turn = match unit.event {
            Some(CutEvent::Decided(id)) => self.turn_of_decision(index, id, unit.branches, horizon)?,
            Some(CutEvent::Ended(id)) if self.streams[index].position.early.contains(&span_key(id)) => {
                unit.steps.clear();
                Turn::Now(Vec::new())
            }
            Some(CutEvent::Ended(id)) if !unit.steps.is_empty() => {
                let home = self.search(index, CutEvent::Decided(id), horizon)?;
                home.map_or(Turn::Now(Vec::new()), Turn::After)
            }
            _ => Turn::Now(Vec::new()),
        };
        let Turn::Now(branches) = &turn else { return Ok(turn) };
        let own = (index, &unit.steps, unit.kind == Kind::Arrival);
        for (index, steps, arrives) in
            branches.iter().map(|(index, steps)| (*index, steps, false)).chain([own])
        {
            if let Some(other) = self.earlier_owner(index, steps, arrives, horizon)? {
                return Ok(Turn::After(other));
            }
        }
        if unit.kind == Kind::Departure {
            self.keep_moving_keys(index, unit, horizon)?;
        }
        Ok(turn)
    }

    /// A branch that is neither open nor ahead was in the snapshot of its shard.
    fn turn_of_decision(&mut self, home: usize, id: SpanId, count: usize, horizon: usize) -> Flow<Turn> {
        let is_open = |index: &usize| self.streams[*index].position.open.contains(&span_key(id));
        let open = Vec::from_iter((0..self.streams.len()).filter(is_open));
        if open.len() < count
            && let Some(other) = self.search(home, CutEvent::Prepared(id), horizon)?
        {
            return Ok(Turn::After(other));
        }
        let mut branches = Vec::new();
        for index in open {
            let limit = self.limit(index);
            let scout = self.streams[index].span_scout(&self.filter);
            while scout.find(CutEvent::Ended(id)).is_none() {
                if !scout.step(limit)? {
                    return Ok(Turn::Later);
                }
            }
            branches.push((index, scout.find(CutEvent::Ended(id)).unwrap_or_default().to_vec()));
        }
        Ok(Turn::Now(branches))
    }

    /// Another stream that has this event ahead. The streams are read in turns.
    fn search(&mut self, own: usize, event: CutEvent, horizon: usize) -> Flow<Option<usize>> {
        loop {
            let mut has_read = false;
            for (index, stream) in self.streams.iter_mut().enumerate().filter(|(index, _)| *index != own) {
                let scout = stream.span_scout(&self.filter);
                has_read |= scout.find(event).is_none() && scout.step(self.rounds[horizon].offset(index))?;
                if scout.find(event).is_some() {
                    return Ok(Some(index));
                }
            }
            if !has_read {
                return Ok(None);
            }
        }
    }

    /// Finds another stream with an unapplied change of one of these keys, from before the key moved here.
    fn earlier_owner(
        &mut self,
        own: usize,
        steps: &[DestinationCommand],
        arrives: bool,
        horizon: usize,
    ) -> Flow<Option<usize>> {
        for step in steps {
            if !arrives && step.slot.is_none_or(|slot| self.streams[own].position.held.contains(slot)) {
                continue;
            }
            for (_, key) in step.keys() {
                if let Some(other) = self.other_with(own, &key, horizon, |_| true)? {
                    return Ok(Some(other));
                }
            }
        }
        Ok(None)
    }

    /// Leaves out the deletion of keys that have moved to another shard. So the destination never lacks these
    /// keys, and their arrival at the other shard overwrites them.
    fn keep_moving_keys(&mut self, own: usize, unit: &mut Unit, horizon: usize) -> Flow {
        for step in std::mem::take(&mut unit.steps) {
            for (database, key) in step.keys() {
                if self.other_with(own, &key, horizon, |arrives| arrives)?.is_none() {
                    unit.steps.push(DestinationCommand::of(
                        step.command.id,
                        database,
                        &[step.call.words.get(0), &key],
                    ));
                }
            }
        }
        Ok(())
    }

    /// Finds another stream with an unapplied change of this key, up to the horizon. `is_meant` selects the
    /// changes that count. Its argument says whether a change is the arrival of the key.
    fn other_with(
        &mut self,
        own: usize,
        key: &[u8],
        horizon: usize,
        is_meant: fn(bool) -> bool,
    ) -> Flow<Option<usize>> {
        for (index, stream) in self.streams.iter_mut().enumerate().filter(|(index, _)| *index != own) {
            let position = stream.position.offset;
            let end = self.rounds[horizon].offset(index);
            if stream.key_scout(&self.filter).changes(key, position, end)?.any(is_meant) {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    fn apply(
        &mut self,
        index: usize,
        mut unit: Unit,
        branches: Vec<(usize, Vec<DestinationCommand>)>,
        batch: &mut Batch,
    ) -> Flow {
        let has_unmarked = || self.streams.iter().any(|stream| stream.position.counted.marked.is_none());
        match (unit.halt.take(), unit.kind) {
            (Some(halt), _) => return Err(halt),
            (_, Kind::Flush) if self.streams.len() > 1 => {
                return Err(Halt::Lost("a server of the source was emptied".to_owned()));
            }
            // The old owner's deletions would look like those of clients.
            (_, Kind::Import) if has_unmarked() => {
                return Err(Halt::Lost("whole slots move at a source that runs Valkey".to_owned()));
            }
            _ => {}
        }
        for (other, steps) in branches {
            let position = &mut self.streams[other].position;
            if let Some(CutEvent::Decided(id)) = unit.event {
                position.early.insert(span_key(id));
            }
            add_steps(position, steps, batch);
        }
        self.streams[index].pass(unit, batch);
        Ok(())
    }

    /// All streams have reached the first round.
    fn pass_round(&mut self, batch: &mut Batch) -> Flow {
        for (index, Stream { position, .. }) in self.streams.iter().enumerate() {
            let entries = || self.rounds.iter().filter_map(|round| round.entries.get(index));
            let is_there =
                |slot| entries().any(|entry| entry.own.contains(slot) || entry.importing.contains(slot));
            if !position.arriving.iter().all(is_there) {
                return Err(Halt::Lost(
                    "a slot of the source has left a shard while it was arriving there".to_owned(),
                ));
            }
        }
        let Some(round) = self.rounds.pop_front() else { return Ok(()) };
        (0..round.entries.len()).for_each(|index| self.hand_over(index, &round));
        for stream in &mut self.streams {
            stream.keys.take_if(|scout| scout.offset() <= stream.position.offset);
            stream.keys.iter_mut().for_each(|scout| scout.pass(stream.position.offset));
            stream.age(round.at_ms);
        }
        self.streams
            .iter_mut()
            .zip(&round.entries)
            .for_each(|(stream, entry)| stream.position.process = entry.process);
        let open =
            || self.streams.iter().flat_map(|stream| stream.position.open.difference(&stream.position.early));
        let doubtful = self.doubtful.get_or_insert_with(|| open().copied().collect());
        doubtful.retain(|id| open().any(|other| other == id));
        batch.reached_ms = doubtful.is_empty().then_some(round.at_ms);
        self.passed = Some(round);
        Ok(())
    }

    /// Lets a stream hold the slots that only its primary has claimed.
    /// Their old owners have no changes of them after this round.
    fn hand_over(&mut self, index: usize, round: &Round) {
        let position = &self.streams[index].position;
        let mut gained = position.counted.owned(&round.entries[index].own.minus(&position.held));
        if gained.is_empty() {
            return;
        }
        for (_, other) in round.entries.iter().enumerate().filter(|(other, _)| *other != index) {
            gained = gained.minus(&other.own);
        }
        self.streams.iter_mut().for_each(|stream| stream.position.held = stream.position.held.minus(&gained));
        let position = &mut self.streams[index].position;
        if !gained.is_empty() {
            position.changed = position.offset;
        }
        position.held.add(&gained);
        position.arriving = position.arriving.minus(&gained);
    }
}

impl Round {
    fn offset(&self, index: usize) -> u64 {
        self.entries.get(index).map_or(0, |entry| entry.offset)
    }
}

impl Stream {
    /// Advances the position past a unit.
    fn pass(&mut self, unit: Unit, batch: &mut Batch) {
        let position = &mut self.position;
        position.offset = unit.end;
        position.database = unit.database;
        position.changed = if unit.steps.is_empty() { position.changed } else { unit.end };
        self.time_ms = unit.time_ms.unwrap_or(self.time_ms);
        if let Some(counted) = unit.counted {
            position.held = counted.owned(&position.held);
            position.counted = *counted;
        }
        if unit.kind == Kind::Arrival {
            // A slot that returns must not overtake the shard that had it meanwhile.
            position.held = position.held.minus(&unit.steps.iter().filter_map(|step| step.slot).collect());
        }
        match unit.event {
            Some(CutEvent::Prepared(id)) => _ = position.open.insert(span_key(id)),
            Some(CutEvent::Ended(id)) => {
                position.open.remove(&span_key(id));
                position.early.remove(&span_key(id));
            }
            _ => {}
        }
        self.spans.iter_mut().zip(unit.event).for_each(|(scout, event)| scout.pass(event));
        add_steps(position, unit.steps, batch);
    }

    /// Updates `changed_earlier`, the offset of the last change that is too old for a usual failover to undo.
    fn age(&mut self, at_ms: u64) {
        let (since_ms, changed) = *self.changed_at.get_or_insert((at_ms, self.position.changed));
        if at_ms >= since_ms + UNDOABLE_MS {
            self.position.changed_earlier = changed;
            self.changed_at = Some((at_ms, self.position.changed));
        }
    }

    fn key_scout(&mut self, filter: &Arc<Filter>) -> &mut KeyScout {
        self.keys.take_if(|scout| scout.offset() < self.position.offset);
        self.keys.get_or_insert_with(|| KeyScout::new(Walker::new(&self.recorded, filter, &self.position)))
    }

    fn span_scout(&mut self, filter: &Arc<Filter>) -> &mut SpanScout {
        self.spans.take_if(|scout| scout.offset() < self.position.offset);
        self.spans.get_or_insert_with(|| SpanScout::new(Walker::new(&self.recorded, filter, &self.position)))
    }
}

fn add_steps(position: &mut StreamPosition, mut steps: Vec<DestinationCommand>, batch: &mut Batch) {
    if position.is_of_cluster {
        // A node without slots deletes and loads libraries while it joins.
        steps.retain(|step| !(step.is_of_library() || step.is_of_definition()) || !position.held.is_empty());
        position
            .arriving
            .extend(steps.iter().filter_map(|step| step.slot).filter(|slot| !position.held.contains(*slot)));
    }
    batch.add(steps);
}
