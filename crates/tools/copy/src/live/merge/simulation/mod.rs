//! Runs the merger and the assignment of readers against a model of a source. A seed chooses writes, spans,
//! moving slots, failovers, broken connections, and kills of the copy.
//!
//! `SHOAL_COPY_SEEDS=0..500 cargo test -p shoal-copy simulation` runs more seeds.

mod readers;
mod source;

use super::fuzz::whole_filter;
use super::*;
use readers::Readers;
use shoal_state_machine::Rng;
use source::{Data, Source, apply, sum};

const STEPS: u64 = 3000;
const USUAL_SEEDS: std::ops::Range<u64> = 0..40;

struct World {
    rng: Rng,
    source: Source,
    now_ms: u64,
    merger: Option<Merger>,
    readers: Readers,
    /// The destination, with its position as JSON.
    data: Data,
    position: String,
    is_whole: bool,
    /// The shards whose snapshots are still missing, and the positions of the others.
    snapshots: Option<(usize, Vec<StreamPosition>)>,
    /// The round that is being read. Each shard gives its slots first, and its offset in a later step.
    probing: Option<(Round, Vec<u8>)>,
    /// The data of the source at each time.
    history: Vec<Data>,
    reached_ms: u64,
    losses: u64,
}

#[test]
fn each_change_arrives_once_and_each_batch_keeps_the_sum() {
    let range = std::env::var("SHOAL_COPY_SEEDS").ok().and_then(|text| {
        let (first, end) = text.split_once("..")?;
        Some(first.parse().ok()?..end.parse().ok()?)
    });
    for seed in range.unwrap_or(USUAL_SEEDS) {
        assert!(std::panic::catch_unwind(|| World::new(seed).run()).is_ok(), "seed {seed}");
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let source = Source::new(rng.fork());
        let (now_ms, merger, data, position, is_whole, probing, history, reached_ms, losses) =
            Default::default();
        let snapshots = Some((0, Vec::new()));
        Self {
            rng,
            readers: Readers::new(source.shard_count()),
            source,
            now_ms,
            merger,
            data,
            position,
            is_whole,
            snapshots,
            probing,
            history,
            reached_ms,
            losses,
        }
    }

    fn run(mut self) {
        for _ in 0..STEPS {
            self.step(true);
        }
        let mut rest_ms = None;
        for _ in 0..STEPS {
            self.step(false);
            if self.source.is_at_rest()
                && self.snapshots.is_none()
                && *rest_ms.get_or_insert(self.now_ms) < self.reached_ms
            {
                assert_eq!(self.data, self.source.data());
                return assert!(
                    self.losses == 0 || self.source.is_rash,
                    "new snapshots were needed without a reason"
                );
            }
        }
        panic!("the copy has not caught up");
    }

    fn step(&mut self, has_faults: bool) {
        self.history.push(self.source.data());
        match self.rng.below(20) {
            0..8 => {
                self.source.step(
                    self.now_ms,
                    has_faults,
                    self.snapshots.is_none().then_some(self.reached_ms),
                );
            }
            8..16 if self.snapshots.is_some() => self.take_snapshot(),
            8..16 => self.probe(has_faults),
            16 if has_faults && self.rng.chance(1, 15) && self.snapshots.is_none() => {
                self.merger = None;
                self.probing = None;
            }
            17 if self.merger.is_none() && self.snapshots.is_none() && self.rng.chance(1, 5) => self.resume(),
            18 | 19 => self.apply_batch(),
            _ => {}
        }
        if let Some((index, offset)) = self.source.take_failover() {
            self.readers.fail_over(index);
            self.probing = None;
            let is_behind = self.stored_streams().get(index).is_none_or(|stream| stream.offset <= offset);
            if self.snapshots.is_some()
                || !self.merger.as_mut().map_or(is_behind, |merger| merger.cut(index, offset).is_ok())
            {
                self.begin_again();
            }
        }
        self.now_ms += 1;
    }

    fn begin_again(&mut self) {
        self.merger = None;
        self.probing = None;
        self.snapshots = Some((0, Vec::new()));
        self.is_whole = false;
        self.losses += 1;
    }

    fn take_snapshot(&mut self) {
        let Some((index, positions)) = self.snapshots.as_mut() else { return };
        let Some((position, data)) = self.source.snapshot(*index) else { return };
        if *index == 0 {
            self.data.clear();
        }
        self.data.extend(data);
        positions.push(position);
        *index += 1;
        if *index == self.source.shard_count() {
            let progress = Progress::Streams(std::mem::take(positions));
            self.position = Position { progress, ..Position::default() }.text();
            self.snapshots = None;
            self.resume();
        }
    }

    /// There are none before the first snapshots.
    fn stored_streams(&self) -> Vec<StreamPosition> {
        if self.position.is_empty() {
            return Vec::new();
        }
        let Progress::Streams(streams) = serde_json::from_str::<Position>(&self.position).unwrap().progress
        else {
            panic!("the position has no streams")
        };
        streams
    }

    fn resume(&mut self) {
        let mut merger = Merger::new(whole_filter(), self.is_whole);
        self.stored_streams()
            .into_iter()
            .enumerate()
            .for_each(|(index, position)| merger.add_stream(position, self.source.tape(index)));
        self.merger = Some(merger);
        self.readers = Readers::new(self.source.shard_count());
    }

    fn probe(&mut self, has_faults: bool) {
        let count = self.source.shard_count();
        let Some(merger) = &mut self.merger else { return };
        self.readers.follow(self.now_ms, has_faults, &mut self.rng);
        if !self.readers.are_complete() {
            self.probing = None;
            return;
        }
        let new = || {
            (
                Round { at_ms: self.now_ms, entries: vec![Entry::default(); count], ..Round::default() },
                vec![0; count],
            )
        };
        let (round, stages) = self.probing.get_or_insert_with(new);
        let index = self.rng.index(count);
        let Some(answer) = self.source.answer(index) else { return };
        if stages[index] >= 2 {
            return;
        }
        round.entries[index] = if stages[index] == 0 {
            answer
        } else {
            Entry { offset: answer.offset, ..round.entries[index].clone() }
        };
        stages[index] += 1;
        if let Some((round, _)) = self.probing.take_if(|(_, stages)| stages.iter().all(|stage| *stage == 2)) {
            merger.add_round(round);
        }
    }

    fn apply_batch(&mut self) {
        let Some(merger) = &mut self.merger else { return };
        let steps_max = 1 + self.rng.index(20);
        let Ok(batch) = merger.next_batch(|batch| batch.steps.len() >= steps_max) else {
            return self.begin_again();
        };
        for step in &batch.steps {
            apply(
                &mut self.data,
                &Vec::from_iter(
                    step.call.words.iter().map(|word| String::from_utf8_lossy(word).into_owned()),
                ),
            );
        }
        let mut position = Position::default();
        merger.describe(&mut position);
        self.position = position.text();
        self.is_whole |= batch.reached_ms.is_some();
        self.reached_ms = batch.reached_ms.unwrap_or(self.reached_ms);
        // Without marks, a key that MIGRATE moves can be missing for a moment.
        if self.is_whole && self.source.is_marked {
            assert_eq!(sum(&self.data), sum(&self.source.first_data()), "a transfer is split");
            for (key, value) in
                self.history[self.reached_ms as usize].iter().filter(|(key, _)| key.ends_with("log"))
            {
                assert!(self.data[key].starts_with(value), "{key} lacks a write from before the stated time");
            }
        }
    }
}
