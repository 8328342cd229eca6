//! `value-compression`: decides when values are compressed, and how much time that gets.
//! `docs/development/compression.md` has the design.
//!
//! ```text
//!  a change ──▶ candidates of its database ──▶ treatment ──▶ compressed, or given up
//!  a read ────▶ open values ──▶ closed again       ▲
//!                                       upkeep: survey, training and review
//! ```
//!
//! Time is counted in units of *work*, so that a simulation can repeat it.

mod open_values;
mod survey;
mod tour;
mod treatment;
mod upkeep;

pub use shoal_compression::{Training, Usage};

use crate::database::{Candidates, Database, Found};
use crate::entry::{COMPRESSED_MAX_BYTES, Entry, Text, Value};
use crate::relief::{Awaited, BATCH_BYTES, Need, Relief};
use crate::types::chain;
use open_values::OpenValues;
use shoal_compression::Codec;
use std::sync::Arc;
use tour::Spot;
use treatment::{PLAIN_MIN_BYTES, Treatment, VISIT_WORK};
use upkeep::{Progress, Upkeep};

/// One unit of work takes about 30 ns.
const WORK_PER_US: u64 = 32;
/// The work between two turns of the clients.
const SLICE_WORK: u64 = 500 * WORK_PER_US;
/// The shares of the time in percent, on a busy and on an idle server.
const BUSY_PERCENT: u64 = 25;
const IDLE_PERCENT: u64 = 90;
/// A candidate waits between once and twice this time. If no command uses any key for that long, all are
/// ripe.
const RIPENING_US: u64 = 5_000_000;
/// A load spends up to this many times the work for its new values on the upkeep.
const LOAD_UPKEEP_FACTOR: u64 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// Compressed values become plain, as far as there is room.
    #[default]
    Off,
    On,
    /// Each value is compressed soon after its use, even without a gain. This is for tests.
    Eager,
}

/// The one account of the memory of values. All figures are 0 without compression.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Balance {
    /// The plain size and the held size of the compressed values.
    pub usage: Usage,
    /// The plain size of the candidates.
    pub waiting_bytes: u64,
    /// The memory that the server would free before it evicts a key or refuses a write. It is an estimate
    /// from what the recent candidates have saved.
    pub freeable_bytes: u64,
    /// The memory may still change without any command.
    pub is_running: bool,
}

#[derive(Debug, Default)]
pub struct Compression {
    treatment: Treatment,
    open_values: OpenValues,
    upkeep: Upkeep,
    /// The work that is left in this period, and the memory that values may take in addition.
    period_work: u64,
    room_bytes: u64,
    /// The time since the candidates have ripened, and since a command has used a key.
    ripened_us: u64,
    idle_us: u64,
    was_used: bool,
}

impl Compression {
    pub fn mode(&self) -> Mode {
        self.treatment.mode
    }

    pub(crate) fn set_mode(&mut self, databases: &mut [Database], mode: Mode) {
        self.treatment.mode = mode;
        let min_bytes = if mode == Mode::Eager { 1 } else { PLAIN_MIN_BYTES };
        databases.iter_mut().for_each(|database| database.collect_candidates(min_bytes));
        if mode == Mode::Off {
            self.upkeep.begin_expanding();
        } else if databases.iter().any(|database| !database.is_empty()) {
            self.upkeep.begin_enlisting();
        } else {
            self.upkeep.end_expanding();
        }
    }

    pub fn usage(&self) -> Usage {
        self.treatment.codec.usage()
    }

    /// The codec, unless the setting is off.
    pub(crate) fn codec_mut(&mut self) -> Option<&mut Codec> {
        (self.mode() != Mode::Off).then_some(&mut self.treatment.codec)
    }

    pub(crate) fn balance(&self, databases: &[Database]) -> Balance {
        let usage = self.usage();
        let waiting_bytes = candidates(databases).map(Candidates::waiting_bytes).sum();
        let has_values = waiting_bytes > 0 || !self.open_values.is_empty() || self.is_cycle_due();
        Balance {
            usage,
            waiting_bytes,
            freeable_bytes: self.treatment.expected_saving(waiting_bytes) + usage.open_bytes,
            is_running: !self.upkeep.is_resting() || self.mode() != Mode::Off && has_values,
        }
    }

    /// The memory of samples and buffers. It has a fixed bound.
    pub fn size_bytes(&self) -> u64 {
        (self.treatment.codec.size_bytes() + self.upkeep.size_bytes()) as u64
    }

    /// The memory that zstd has taken past the server's allocator. It has a fixed bound too.
    pub fn foreign_bytes(&self) -> u64 {
        self.usage().dictionary_bytes + self.upkeep.training().map_or(0, |_| Training::WORKING_BYTES as u64)
    }

    /// A training that the shell should run on another thread.
    pub fn take_training(&mut self) -> Option<Training> {
        self.upkeep.hand_out()
    }

    /// Runs the open training, or waits for its thread.
    pub fn finish_training(&self) {
        self.upkeep.training().into_iter().for_each(Training::run);
    }

    pub fn has_work(&self) -> bool {
        self.period_work > 0
    }

    /// Grants a share of the next period of the timer. Values may grow by `room_bytes`.
    pub(crate) fn begin_period(&mut self, databases: &mut [Database], period_us: u64, room_bytes: u64) {
        let was_used = std::mem::take(&mut self.was_used);
        self.idle_us = if was_used { 0 } else { self.idle_us.saturating_add(period_us) };
        self.period_work = period_us * WORK_PER_US * if was_used { BUSY_PERCENT } else { IDLE_PERCENT } / 100;
        self.room_bytes = room_bytes;
        self.upkeep.is_full_cache &= room_bytes == 0;
        self.open_values.set_limit(self.usage());
        self.upkeep.pass_time(period_us);
        self.ripened_us += period_us;
        if self.ripened_us < RIPENING_US {
            return;
        }
        self.ripened_us = 0;
        if self.mode() != Mode::Off {
            databases.iter_mut().filter_map(Database::candidates_mut).for_each(Candidates::ripen);
        } else if self.upkeep.is_resting() && room_bytes > COMPRESSED_MAX_BYTES as u64 {
            self.upkeep.begin_expanding();
        }
    }

    /// Works in the background for one slice. Returns false if the setting is off, and has left nothing
    /// behind.
    pub(crate) fn work(&mut self, databases: &mut [Database]) -> bool {
        let began = self.treatment.work();
        let slice_work = self.period_work.min(SLICE_WORK);
        let is_ending = self.mode() == Mode::Off && self.upkeep.is_resting() && self.usage().values == 0;
        let mut has_more = true;
        while has_more && self.treatment.work() - began < slice_work {
            has_more = if is_ending { self.release_candidate(databases) } else { self.step(databases) };
        }
        if !has_more {
            self.period_work = 0;
        } else if self.mode() != Mode::Eager {
            self.period_work = self.period_work.saturating_sub(self.treatment.work() - began);
        }
        has_more || !is_ending
    }

    /// Frees memory for at most one slice, because the server would otherwise evict keys or refuse writes.
    /// Candidates need not be ripe.
    pub(crate) fn relieve(&mut self, databases: &mut [Database], need: Need) -> Relief {
        self.upkeep.is_full_cache = need.spared_bytes > 0;
        let began = self.treatment.work();
        let waiting_bytes: u64 = candidates(databases).map(Candidates::waiting_bytes).sum();
        let takes_candidates = need.spared_bytes == 0 || waiting_bytes > need.spared_bytes;
        // Several values in a row find the dictionary in the processor's cache.
        let wanted_bytes = need.bytes.max(need.spared_bytes.min(BATCH_BYTES));
        let mut freed_bytes = 0;
        while freed_bytes < wanted_bytes && self.treatment.work() - began < SLICE_WORK {
            match self.free_some(databases, need, takes_candidates) {
                Progress::Step(bytes) => freed_bytes += bytes,
                Progress::AwaitsTraining => return Relief::AwaitsTraining,
                Progress::Done => return Relief::Exhausted,
            }
        }
        if self.treatment.work() - began < SLICE_WORK { Relief::Enough } else { Relief::Continues }
    }

    /// Compresses the keys that a file has just given, so that data load within the memory that they had.
    /// A training does not wait for a thread here.
    pub(crate) fn load(&mut self, databases: &mut [Database]) {
        if self.mode() == Mode::Off {
            return;
        }
        self.was_used = true;
        let began = self.treatment.work();
        while let Some(index) = databases.iter().position(has_candidates) {
            self.take_candidate(databases, index, true);
        }
        let end = self.treatment.work() + (self.treatment.work() - began) * LOAD_UPKEEP_FACTOR;
        self.consider_cycle(false);
        while self.treatment.work() < end
            && self.upkeep.step(databases, &mut self.treatment, &mut 0) != Progress::Done
        {
            self.finish_training();
        }
    }

    /// A command has looked a key up, and may open its value.
    #[inline(never)]
    pub(crate) fn note_use(&mut self, databases: &mut [Database], index: usize, found: Option<Found>) {
        self.was_used = true;
        if self.mode() == Mode::Eager {
            self.period_work = SLICE_WORK;
        }
        let Some(found) = found else { return };
        let mut entry = databases[index].entry_to_reform(found);
        if entry.is_waiting() {
            return entry.set_marks(true, true);
        }
        let Some(plain_bytes) = entry.compressed().map(|own| own.plain_bytes) else { return };
        if entry.replace_use(true).is_none() {
            drop(entry);
            self.open_values.add(databases, index, found.handle(), plain_bytes);
        }
    }

    /// Precedes a flush. The dictionary contains pieces of values, so it must not outlive a flush of these.
    /// Exemplars stay while other databases have keys, because their values would grow without them. The next
    /// cycle retires those that no value needs.
    pub(crate) fn note_flush(&mut self, databases: &[Database], flushed: usize) {
        let has_others =
            || databases.iter().enumerate().any(|(index, other)| index != flushed && !other.is_empty());
        if self.treatment.has_learned_from(flushed) || !databases[flushed].is_empty() && !has_others() {
            self.treatment.forget(has_others());
            self.upkeep.note_forgotten();
        }
    }

    pub(crate) fn note_swap(&mut self) {
        self.treatment.mix_databases();
        self.upkeep.note_swap();
    }

    /// One step of each background task. Returns whether any had work.
    fn step(&mut self, databases: &mut [Database]) -> bool {
        let is_eager = self.mode() == Mode::Eager;
        let is_idle = self.idle_us >= RIPENING_US;
        let takes_all = is_eager || is_idle && self.mode() == Mode::On;
        let has_closed = (is_idle || is_eager) && self.close_value(databases).is_some();
        let is_ready = |own: &Candidates| own.has_ripe() || takes_all && !own.is_empty();
        let ready = databases.iter().position(|database| database.candidates().is_some_and(is_ready));
        if let Some(index) = ready {
            self.take_candidate(databases, index, takes_all);
        }
        let is_at_rest = is_idle && !databases.iter().any(has_candidates);
        self.consider_cycle(is_at_rest);
        let progress = self.upkeep.step(databases, &mut self.treatment, &mut self.room_bytes);
        if is_at_rest && !has_closed && progress == Progress::Done {
            self.open_values = OpenValues::default();
            self.treatment.codec.release_buffers();
        }
        has_closed || ready.is_some() || matches!(progress, Progress::Step(_))
    }

    /// Takes the cheapest step that frees memory.
    fn free_some(&mut self, databases: &mut [Database], need: Need, takes_candidates: bool) -> Progress {
        let waiting_bytes =
            |index: &usize| databases[*index].candidates().map_or(0, Candidates::waiting_bytes);
        let indexes = (0..databases.len()).filter(|index| has_candidates(&databases[*index]));
        if takes_candidates && let Some(index) = indexes.max_by_key(waiting_bytes) {
            return Progress::Step(self.take_candidate(databases, index, true));
        }
        if self.open_values.bytes() > need.spared_bytes
            && let Some(bytes) = self.close_value(databases)
        {
            return Progress::Step(bytes);
        }
        self.upkeep.end_expanding();
        if need.awaited == Awaited::None && !self.upkeep.is_enlisting() {
            return Progress::Done;
        }
        let is_awaited = match need.awaited {
            Awaited::All => self.is_cycle_due() || self.upkeep.may_have_unshared(&self.treatment),
            Awaited::Overdue | Awaited::None => {
                self.is_cycle_due() && self.upkeep.is_overdue(&self.treatment)
            }
        };
        if is_awaited {
            self.begin_cycle();
        }
        self.upkeep.step(databases, &mut self.treatment, &mut 0)
    }

    /// Treats the first candidate of a database. Returns the saved bytes.
    fn take_candidate(&mut self, databases: &mut [Database], index: usize, is_urgent: bool) -> u64 {
        self.treatment.add_work(VISIT_WORK);
        let database = &mut databases[index];
        let Some(handle) = database.candidates().and_then(Candidates::first) else { return 0 };
        let found = database.find_handle(handle).filter(|found| database.entry(*found).is_waiting());
        let mut saved_bytes = 0;
        if let Some(found) = found {
            let entry = database.entry(found);
            let has_nodes = entry.plain_value().and_then(chain::of).is_some();
            // The use of a list or a stream says nothing about its inner nodes.
            if entry.was_used() && !has_nodes || !is_urgent && is_shared(&entry) {
                database.postpone(found);
                return 0;
            }
            let node =
                has_nodes.then(|| database.reform_chain(found, |chain| chain.next_untried())).flatten();
            let spot = Spot { database: index, found, node: node.flatten() };
            saved_bytes = self.treatment.compress_new(databases, spot);
        }
        if found.is_none_or(|found| !databases[index].entry(found).is_waiting()) {
            databases[index].candidates_mut().into_iter().for_each(Candidates::pop);
        }
        saved_bytes
    }

    /// Ends the wait of one candidate. Returns false if none is left.
    fn release_candidate(&mut self, databases: &mut [Database]) -> bool {
        self.treatment.add_work(VISIT_WORK);
        databases.iter_mut().for_each(|database| database.collect_candidates(usize::MAX));
        let Some(database) = databases.iter_mut().find(|database| has_candidates(database)) else {
            return false;
        };
        let handle = database.candidates().and_then(Candidates::first);
        if let Some(found) = handle.and_then(|handle| database.find_handle(handle)) {
            database.reform(found, None);
        }
        database.candidates_mut().into_iter().for_each(Candidates::pop);
        true
    }

    /// Returns the freed bytes, or `None` if no value is open.
    fn close_value(&mut self, databases: &mut [Database]) -> Option<u64> {
        let bytes = self.open_values.close_first(databases)?;
        self.treatment.add_work(3 * VISIT_WORK);
        Some(bytes)
    }

    fn consider_cycle(&mut self, is_at_rest: bool) {
        if self.mode() != Mode::Off
            && (is_at_rest || self.upkeep.is_affordable(&self.treatment))
            && self.is_cycle_due()
        {
            self.begin_cycle();
        }
    }

    fn begin_cycle(&mut self) {
        let stray_bytes = self.stray_bytes();
        self.upkeep.begin_cycle(&mut self.treatment, stray_bytes);
    }

    fn is_cycle_due(&self) -> bool {
        self.upkeep.is_due(&self.treatment, self.stray_bytes())
    }

    /// The size of the values that a reader has opened without a look-up.
    fn stray_bytes(&self) -> u64 {
        self.usage().open_bytes.saturating_sub(self.open_values.bytes())
    }
}

fn candidates(databases: &[Database]) -> impl Iterator<Item = &Candidates> {
    databases.iter().filter_map(Database::candidates)
}

fn has_candidates(database: &Database) -> bool {
    database.candidates().is_some_and(|candidates| !candidates.is_empty())
}

/// Whether a reply or a snapshot has the same value, so that its memory would not become free.
fn is_shared(entry: &Entry) -> bool {
    entry.is_frozen()
        || matches!(entry.plain_value(), Some(Value::String(Text::Shared(bytes))) if Arc::strong_count(bytes) > 1)
}

#[cfg(test)]
mod tests;
