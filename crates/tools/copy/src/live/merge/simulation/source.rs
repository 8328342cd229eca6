//! A cluster that writes its streams as Shoal or as Redis does.
//! Each slot has two accounts, a log, and a key that comes and goes.

use super::super::Entry;
use super::super::tests::Tape;
use crate::live::position::{Counted, StreamPosition, span_key};
use shoal_protocol::SlotRanges;
use shoal_protocol::slot::key_slot;
use shoal_source::slots::Holding;
use shoal_spanning::{Changes, Record, SpanId};
use shoal_state_machine::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const TAGS: usize = 6;

pub(super) type Data = BTreeMap<String, String>;

pub(super) struct Source {
    rng: Rng,
    pub is_marked: bool,
    /// Failovers lose writes, and slots move again before the copy has seen their last move.
    pub is_rash: bool,
    shards: Vec<Shard>,
    /// The shard of each tag, and the time at which its last move ended.
    owners: [(usize, Option<u64>); TAGS],
    spans: Vec<Span>,
    moves: Vec<Move>,
    /// A shard whose writes after this offset will be lost, and whether its failover has happened.
    doomed: Option<(usize, u64, bool)>,
    now_ms: u64,
}

#[derive(Default)]
struct Shard {
    tape: Arc<Tape>,
    data: Data,
    holding: Holding,
    /// It waits for the reply of its MIGRATE of this key.
    migrating: Option<String>,
}

struct Span {
    id: SpanId,
    /// The tag and the command of each participant. The first one is the home.
    parts: Vec<(usize, String)>,
    /// Each participant prepares, the home decides, each participant ends, and the home forgets.
    stage: usize,
    aborts: bool,
}

struct Move {
    tag: usize,
    from: usize,
    to: usize,
    is_whole: bool,
    stages: VecDeque<Stage>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Open,
    Keys,
    Claim,
    Release,
}

pub(super) fn apply(data: &mut Data, words: &[String]) {
    let key = words[1].clone();
    match words[0].as_str() {
        "INCRBY" => {
            let value = data.entry(key).or_default();
            *value = (value.parse().unwrap_or(0) + words[2].parse::<i64>().unwrap()).to_string();
        }
        "APPEND" => data.entry(key).or_default().push_str(&words[2]),
        "SET" => _ = data.insert(key, words[2].clone()),
        "RESTORE" | "RESTORE-ASKING" => _ = data.insert(key, words[3].clone()),
        "DEL" => _ = data.remove(&key),
        other => panic!("{other} has no place in a batch"),
    }
}

pub(super) fn sum(data: &Data) -> i64 {
    data.iter()
        .filter(|(key, _)| key.contains("account"))
        .map(|(_, value)| value.parse::<i64>().unwrap())
        .sum()
}

fn slot_of(tag: usize) -> u16 {
    key_slot(format!("{{{tag}}}").as_bytes())
}

fn keys_of(data: &Data, tag: usize) -> Vec<String> {
    data.keys().filter(|key| key_slot(key.as_bytes()) == slot_of(tag)).cloned().collect()
}

impl Source {
    pub fn new(mut rng: Rng) -> Self {
        let count = 2 + rng.index(3);
        let is_marked = rng.chance(2, 3);
        let is_rash = rng.chance(1, 3);
        let shards = (0..count).map(|_| Shard::default()).collect();
        let owners = std::array::from_fn(|tag| (tag % count, None));
        let (spans, moves, doomed, now_ms) = Default::default();
        let mut source = Self { rng, is_marked, is_rash, shards, owners, spans, moves, doomed, now_ms };
        for tag in 0..TAGS {
            let first = source.first_data();
            let shard = &mut source.shards[tag % count];
            shard.data.extend(keys_of(&first, tag).into_iter().map(|key| (key.clone(), first[&key].clone())));
            shard.holding.own.insert(slot_of(tag));
        }
        source
    }

    pub fn first_data(&self) -> Data {
        let names = [("account0", "100"), ("account1", "100"), ("log", ".")];
        (0..TAGS)
            .flat_map(|tag| names.map(|(name, value)| (format!("{{{tag}}}{name}"), value.to_owned())))
            .collect()
    }

    /// The keys as clients see them.
    pub fn data(&self) -> Data {
        let visible = |index: usize| {
            let is_seen = move |key: &String| {
                (0..TAGS)
                    .any(|tag| key_slot(key.as_bytes()) == slot_of(tag) && self.shard_of(tag, key) == index)
            };
            self.shards[index]
                .data
                .iter()
                .filter(move |(key, _)| is_seen(key))
                .map(|(key, value)| (key.clone(), value.clone()))
        };
        (0..self.shards.len()).flat_map(visible).collect()
    }

    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    pub fn tape(&self, index: usize) -> Arc<Tape> {
        Arc::clone(&self.shards[index].tape)
    }

    pub fn is_at_rest(&self) -> bool {
        self.spans.is_empty() && self.moves.is_empty() && self.doomed.is_none()
    }

    /// The shard of a failover since the last call, and the offset from which its successor continues.
    pub fn take_failover(&mut self) -> Option<(usize, u64)> {
        self.doomed.take_if(|doomed| doomed.2).map(|(index, offset, _)| (index, offset))
    }

    /// `None` while the shard is busy.
    pub fn answer(&self, index: usize) -> Option<Entry> {
        let Shard { tape, holding: Holding { own, importing, .. }, migrating, .. } = &self.shards[index];
        migrating.is_none().then(|| Entry {
            offset: tape.end(),
            own: own.clone(),
            importing: importing.clone(),
            ..Entry::default()
        })
    }

    /// `None` while slots move.
    pub fn snapshot(&self, index: usize) -> Option<(StreamPosition, Data)> {
        let Shard { tape, data, holding, .. } = &self.shards[index];
        let is_prepared = |span: &&Span| {
            let rank = span.parts.iter().skip(1).position(|(tag, _)| self.owners[*tag].0 == index);
            rank.is_some_and(|rank| (rank + 1..=rank + span.parts.len()).contains(&span.stage))
        };
        let position = StreamPosition {
            is_of_cluster: true,
            offset: tape.end(),
            counted: Counted { marked: self.is_marked.then(|| holding.clone()), ..Counted::default() },
            held: holding.own.clone(),
            open: self.spans.iter().filter(is_prepared).map(|span| span_key(span.id)).collect(),
            ..StreamPosition::default()
        };
        (self.moves.is_empty() && self.doomed.is_none()).then(|| (position, data.clone()))
    }

    /// `reached_ms` is the time up to which the copy has the writes, or `None` while it takes snapshots.
    pub fn step(&mut self, now_ms: u64, is_busy: bool, reached_ms: Option<u64>) {
        self.now_ms = now_ms;
        let tag = self.rng.index(TAGS);
        match (self.doomed, self.rng.below(20)) {
            (Some((index, offset, _)), 0..5) => {
                self.shards[index].tape.0.lock().unwrap().truncate(offset as usize);
                self.doomed = Some((index, offset, true));
            }
            (Some((index, ..)), _) => self.shards[index].tape.write_lines(&format!("INCRBY {{{tag}}}lost 1")),
            (_, 0..6) if is_busy => self.write(tag),
            (_, 6 | 7) if is_busy && self.is_marked => self.begin_span(),
            (_, 8) if is_busy && self.rng.chance(1, 3) => {
                reached_ms.into_iter().for_each(|reached_ms| self.begin_move(tag, reached_ms));
            }
            (_, 9) if is_busy && self.is_rash && self.rng.chance(1, 15) => {
                let index = self.owners[tag].0;
                self.doomed = Some((index, self.shards[index].tape.end(), false));
            }
            (_, 10..16) if !self.spans.is_empty() => self.continue_span(),
            (_, 16..20) if !self.moves.is_empty() => self.continue_move(),
            _ => {}
        }
    }

    fn shard_of(&self, tag: usize, key: &str) -> usize {
        let owner = self.owners[tag].0;
        let is_open = |one: &&Move| one.tag == tag && !one.is_whole && one.stages[0] != Stage::Open;
        match self.moves.iter().find(is_open) {
            Some(one) if !self.shards[owner].data.contains_key(key) => one.to,
            _ => owner,
        }
    }

    fn is_locked(&self, tag: usize) -> bool {
        self.spans.iter().any(|span| span.parts.iter().any(|part| part.0 == tag))
    }

    /// Runs commands as one transaction, with a record at its end.
    fn run(&mut self, index: usize, lines: &[String], record: Option<&Record>) {
        let shard = &mut self.shards[index];
        let is_transaction = lines.len() + record.iter().count() > 1;
        shard.tape.write_lines(if is_transaction { "MULTI" } else { "" });
        for line in lines {
            shard.tape.write_lines(line);
            apply(&mut shard.data, &Vec::from_iter(line.split(' ').map(str::to_owned)));
        }
        record.into_iter().for_each(|record| shard.tape.write(&[b"ECHO".as_slice(), &record.encode()]));
        shard.tape.write_lines(if is_transaction { "EXEC" } else { "" });
    }

    fn write(&mut self, tag: usize) {
        let lines = match self.rng.below(4) {
            0 => vec![format!("INCRBY {{{tag}}}account0 -3"), format!("INCRBY {{{tag}}}account1 3")],
            1 => vec![format!("APPEND {{{tag}}}log {}.", self.now_ms)],
            2 => vec![format!("APPEND {{{tag}}}guest {}.", self.now_ms)],
            _ => vec![format!("DEL {{{tag}}}guest")],
        };
        let shards =
            Vec::from_iter(lines.iter().map(|line| self.shard_of(tag, line.split(' ').nth(1).unwrap())));
        if self.is_locked(tag)
            || shards.iter().any(|index| *index != shards[0] || self.shards[*index].migrating.is_some())
        {
            return;
        }
        self.run(shards[0], &lines, None);
        let import =
            self.moves.iter().find(|one| one.tag == tag && one.is_whole && one.stages[0] == Stage::Claim);
        if let Some(to) = import.map(|one| one.to) {
            self.run(to, &lines, None);
        }
    }

    fn begin_span(&mut self) {
        let mut parts: Vec<(usize, String)> = Vec::new();
        for tag in [0; 3].map(|_| self.rng.index(TAGS)) {
            let is_new = parts.iter().all(|part| self.owners[part.0].0 != self.owners[tag].0);
            if is_new && !self.is_locked(tag) && self.moves.iter().all(|one| one.tag != tag) {
                parts.push((tag, format!("INCRBY {{{tag}}}account0 7")));
            }
        }
        if let [(tag, line), others @ ..] = parts.as_mut_slice()
            && !others.is_empty()
        {
            *line = format!("INCRBY {{{tag}}}account1 -{}", 7 * others.len());
            self.spans.push(Span {
                id: SpanId { process: 1, number: self.now_ms },
                parts,
                stage: 0,
                aborts: self.rng.chance(1, 6),
            });
        }
    }

    fn continue_span(&mut self) {
        let mut span = self.spans.swap_remove(self.rng.index(self.spans.len()));
        let id = span.id;
        let count = span.parts.len();
        let home = slot_of(span.parts[0].0);
        let (tag, line) = &span.parts[(span.stage + 1) % count];
        let index = self.owners[*tag].0;
        let lines = Vec::from_iter((!span.aborts).then(|| line.clone()));
        if self.shards[index].migrating.is_none() {
            match span.stage + 1 {
                stage if stage < count => {
                    let slots = SlotRanges::one(slot_of(*tag));
                    self.run(
                        index,
                        &[],
                        Some(&Record::Prepared { id, home, slots, changes: Changes::default() }),
                    );
                }
                stage if stage % count == 0 && span.aborts => {}
                stage if stage == count => {
                    let others = span.parts[1..].iter().map(|part| slot_of(part.0)).collect();
                    self.run(index, &lines, Some(&Record::Decided { id, home, others }));
                }
                stage => {
                    self.run(index, if stage == 2 * count { &[] } else { &lines }, Some(&Record::Ended(id)));
                }
            }
            span.stage += 1;
        }
        self.spans.extend((span.stage < 2 * count).then_some(span));
    }

    fn begin_move(&mut self, tag: usize, reached_ms: u64) {
        let (from, moved_ms) = self.owners[tag];
        let to = self.rng.index(self.shards.len());
        let is_seen = self.is_rash || moved_ms.is_none_or(|moved_ms| moved_ms < reached_ms);
        if from != to && is_seen && !self.is_locked(tag) && self.moves.iter().all(|one| one.tag != tag) {
            let stages = [Stage::Open, Stage::Keys, Stage::Claim, Stage::Release].into();
            self.moves.push(Move { tag, from, to, is_whole: self.rng.chance(1, 2), stages });
        }
    }

    fn continue_move(&mut self) {
        let chosen = self.rng.index(self.moves.len());
        let Move { tag, from, to, is_whole, .. } = self.moves[chosen];
        let slot = SlotRanges::one(slot_of(tag));
        let stage = self.moves[chosen].stages[0];
        let keys = keys_of(&self.shards[from].data, tag);
        if let Some(key) = self.shards[from].migrating.take_if(|key| keys.contains(key)) {
            return self.run(from, &[format!("DEL {key}")], None);
        }
        if self.shards[from].migrating.is_some() || self.shards[to].migrating.is_some() {
            return;
        }
        let task =
            |state| format!("CLUSTER SYNCSLOTS CONF ASM-TASK n:s:t:import:{state}:{}", slot.with_commas());
        let without = |slots: &mut SlotRanges| *slots = slots.minus(&slot);
        match (stage, is_whole) {
            (Stage::Open, true) => self.shards[to].tape.write_lines(&if self.is_marked {
                String::new()
            } else {
                task("connecting")
            }),
            (Stage::Open, false) => {
                self.change(to, |holding| holding.importing.add(&slot));
                self.change(from, |holding| holding.migrating.add(&slot));
            }
            (Stage::Keys, true) => keys
                .iter()
                .for_each(|key| self.run(to, &[format!("SET {key} {}", self.shards[from].data[key])], None)),
            (Stage::Keys, false) if let Some(key) = keys.first() => {
                self.run(to, &[format!("RESTORE-ASKING {key} 0 {}", self.shards[from].data[key])], None);
                return self.shards[from].migrating = Some(key.clone());
            }
            (Stage::Keys, false) => {}
            (Stage::Claim, _) => {
                self.shards[to].tape.write_lines(&if self.is_marked || !is_whole {
                    String::new()
                } else {
                    task("completed")
                });
                self.change(to, |holding| (holding.own.add(&slot), without(&mut holding.importing)).0);
                self.owners[tag].0 = to;
            }
            (Stage::Release, _) => {
                self.change(from, |holding| (without(&mut holding.own), without(&mut holding.migrating)).0);
                for key in keys {
                    self.shards[from].tape.write_lines(&if self.is_marked {
                        format!("DEL {key}")
                    } else {
                        "TRIMSLOTS RANGES 1 0 0".to_owned()
                    });
                    self.shards[from].data.remove(&key);
                }
                self.owners[tag].1 = Some(self.now_ms);
            }
        }
        self.moves[chosen].stages.pop_front();
        self.moves.retain(|one| !one.stages.is_empty());
    }

    fn change(&mut self, index: usize, change: impl FnOnce(&mut Holding)) {
        let Shard { tape, holding, .. } = &mut self.shards[index];
        change(holding);
        if self.is_marked {
            let slots =
                [&holding.own, &holding.importing, &holding.migrating].map(SlotRanges::with_commas).join(";");
            tape.write(&["ECHO", &format!("shoal-mark-1 {} all 9 next {slots}", self.now_ms)]);
        }
    }
}
