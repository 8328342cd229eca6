//! Keeps the dictionary, the exemplars and the frames in line with the present data.
//!
//! ```text
//!  rest ──▶ survey ──▶ training ──▶ review of all values ──▶ pruning ──▶ release ──▶ rest
//!                          └── no gain in sight ────────────────▲
//! ```
//!
//! A *cycle* begins only after the data have changed, and each of its phases ends. So an idle server comes to
//! rest.

use super::survey::{Findings, Survey};
use super::tour::{Spot, Step, Tour};
use super::treatment::{
    PLAIN_MIN_BYTES, Treatment, VISIT_WORK, content_of, is_tried, sizes_of, sizes_of_whole,
};
use crate::database::Database;
use crate::entry::Entry;
use crate::types::chain::{self, Content};
use shoal_compression::{LONG_BYTES, Training};

/// A cycle needs a change of this part of the held bytes, and of this size.
const CHANGE_SHARE: u64 = 32;
const CHANGE_MIN_BYTES: u64 = 32 << 10;
/// A cycle is overdue after a change of this part.
const OVERDUE_SHARE: u64 = 4;
/// A review must promise this part of the held bytes.
const GAIN_SHARE: u64 = 64;
/// That part in a full cache. Its values keep changing, and a small gain would only be room for a few more.
const CACHE_GAIN_SHARE: u64 = 16;
/// A busy server does this many times the work of the last survey and training before the next ones. Each
/// cycle without a gain doubles the number.
const PAUSE_FACTOR_MIN: u64 = 8;
const PAUSE_FACTOR_MAX: u64 = 128;
/// After this time, a busy server begins a cycle however little it has compressed.
const PAUSE_MAX_US: u64 = 60_000_000;

#[derive(Debug, Default)]
pub(super) struct Upkeep {
    phase: Phase,
    /// The state when the last cycle has begun.
    start: Start,
    /// The size of the values that compression has given up on, according to the last survey.
    refused_bytes: u64,
    /// The work of the last survey and training, and the number of cycles without a gain since one had some.
    cost: u64,
    fruitless: u32,
    /// The work of the treatment at the end of the last cycle, and the time since then.
    rested_at: u64,
    rested_us: u64,
    /// Values may still use a dictionary or an exemplar that is retired.
    has_outdated: bool,
    /// The memory that this cycle has freed or is about to free. Outdated values may grow by it.
    credit_bytes: u64,
    /// The server evicts keys.
    pub is_full_cache: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Start {
    treated_bytes: u64,
    exemplar_bytes: u64,
    deleted_bytes: i64,
    stray_bytes: u64,
    work: u64,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Rest,
    /// The setting was turned on, so the existing values become candidates.
    Enlisting(Tour),
    Survey(Box<Survey>),
    Training {
        training: Training,
        is_handed_out: bool,
        promises_gain: bool,
    },
    Review(Tour, Scope),
    /// The number of the next exemplar.
    Pruning(u64),
    /// The setting was turned off, so the values become plain.
    Expanding(Tour),
}

/// The values that a review compresses again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// There is a new dictionary.
    All,
    /// Those that can use an exemplar, and the outdated ones.
    Long,
    /// The release of what pruning has retired.
    Outdated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// A step has saved this many bytes.
    Step(u64),
    AwaitsTraining,
    Done,
}

impl Upkeep {
    pub fn is_resting(&self) -> bool {
        matches!(self.phase, Phase::Rest)
    }

    pub fn is_enlisting(&self) -> bool {
        matches!(self.phase, Phase::Enlisting(_))
    }

    pub fn training(&self) -> Option<&Training> {
        if let Phase::Training { training, .. } = &self.phase { Some(training) } else { None }
    }

    /// Returns each training once.
    pub fn hand_out(&mut self) -> Option<Training> {
        let Phase::Training { training, is_handed_out, .. } = &mut self.phase else { return None };
        (!std::mem::replace(is_handed_out, true)).then(|| training.clone())
    }

    /// The memory of the samples.
    pub fn size_bytes(&self) -> usize {
        match &self.phase {
            Phase::Survey(survey) => survey.size_bytes(),
            _ => self.training().map_or(0, Training::size_bytes),
        }
    }

    pub fn pass_time(&mut self, period_us: u64) {
        self.rested_us = self.rested_us.saturating_add(period_us);
    }

    pub fn begin_enlisting(&mut self) {
        self.interrupt(Phase::Enlisting(Tour::default()));
    }

    pub fn begin_expanding(&mut self) {
        self.interrupt(Phase::Expanding(Tour::default()));
    }

    pub fn end_expanding(&mut self) {
        if matches!(self.phase, Phase::Expanding(_)) {
            self.phase = Phase::Rest;
        }
    }

    /// The codec has forgotten its dictionary. Samples must not outlast that either.
    pub fn note_forgotten(&mut self) {
        self.has_outdated = true;
        self.cost = 0;
        self.fruitless = 0;
        if !self.is_enlisting() {
            self.phase = Phase::Rest;
        }
    }

    /// Databases have changed their numbers, so a tour could miss one.
    pub fn note_swap(&mut self) {
        if let Phase::Enlisting(tour) | Phase::Review(tour, _) | Phase::Expanding(tour) = &mut self.phase {
            *tour = Tour::default();
        }
    }

    /// Whether the data have changed enough for a cycle. `stray_bytes` is the size of the open values that no
    /// queue will close.
    pub fn is_due(&self, treatment: &Treatment, stray_bytes: u64) -> bool {
        let changed_bytes = self.start.distance_to(Start::of(treatment, stray_bytes));
        let usage = treatment.codec.usage();
        // What a codec has learned contains pieces of values, so it should not outlast them.
        let is_unused = usage.values == 0 && usage.exemplars > 0 && changed_bytes > 0;
        let is_changed = changed_bytes >= (self.held_bytes(treatment) / CHANGE_SHARE).max(CHANGE_MIN_BYTES);
        self.is_resting() && (self.has_outdated || is_unused || is_changed)
    }

    /// Whether values may be free for compression by now that were shared in the last cycle or since. Nothing
    /// reports the end of a sharing, so this does not count as a change.
    pub fn may_have_unshared(&self, treatment: &Treatment) -> bool {
        self.is_resting() && treatment.has_shared && self.rested_us > 0
    }

    pub fn is_overdue(&self, treatment: &Treatment) -> bool {
        self.start.distance_to(Start::of(treatment, 0)) >= self.held_bytes(treatment) / OVERDUE_SHARE
    }

    /// Whether a busy server can afford a cycle.
    pub fn is_affordable(&self, treatment: &Treatment) -> bool {
        let factor = (PAUSE_FACTOR_MIN << self.fruitless.min(PAUSE_FACTOR_MAX.ilog2())).min(PAUSE_FACTOR_MAX);
        treatment.work() - self.rested_at >= self.cost * factor || self.rested_us >= PAUSE_MAX_US
    }

    pub fn begin_cycle(&mut self, treatment: &mut Treatment, stray_bytes: u64) {
        treatment.has_shared = false;
        self.start = Start::of(treatment, stray_bytes);
        self.credit_bytes = 0;
        self.phase = Phase::Survey(Box::default());
    }

    /// Values may grow by `room_bytes`.
    pub fn step(
        &mut self,
        databases: &mut [Database],
        treatment: &mut Treatment,
        room_bytes: &mut u64,
    ) -> Progress {
        match &mut self.phase {
            Phase::Rest => return Progress::Done,
            Phase::Enlisting(tour) => {
                let is_plain = |entry: &Entry| (!entry.is_shrunk()).then_some(1);
                match next(tour, databases, treatment, is_plain) {
                    Step::Visit(spot) => {
                        databases[spot.database].enlist(spot.found);
                        tour.leave_key();
                    }
                    Step::Moved(_) => {}
                    Step::End => self.phase = Phase::Rest,
                }
            }
            Phase::Survey(survey) => {
                if let Some(findings) = survey.step(databases, treatment) {
                    self.end_survey(findings, treatment);
                }
            }
            Phase::Training { training, promises_gain, .. } => {
                let Some(has_learned) = treatment.codec.learn(training) else {
                    return Progress::AwaitsTraining;
                };
                let promises_gain = *promises_gain;
                self.begin_review(has_learned, promises_gain);
            }
            Phase::Review(tour, scope) => {
                let scope = *scope;
                match next(tour, databases, treatment, |entry| scope.may_include(entry).then_some(1)) {
                    Step::Visit(spot) if is_wanted(databases, spot, scope) => {
                        return Progress::Step(self.review(databases, treatment, spot, room_bytes));
                    }
                    Step::Visit(_) | Step::Moved(_) => {}
                    Step::End if scope == Scope::Outdated => self.rest(treatment),
                    Step::End => self.phase = Phase::Pruning(0),
                }
            }
            Phase::Pruning(next) => match treatment.codec.prune(next) {
                Some(pinned_bytes) => {
                    self.has_outdated |= pinned_bytes > 0;
                    self.credit_bytes += 2 * pinned_bytes;
                }
                None if std::mem::take(&mut self.has_outdated) => {
                    self.phase = Phase::Review(Tour::default(), Scope::Outdated);
                }
                None => self.rest(treatment),
            },
            Phase::Expanding(tour) => {
                let may_be_compressed =
                    |entry: &Entry| (entry.compressed().is_some() || has_nodes(entry)).then_some(1);
                match next(tour, databases, treatment, may_be_compressed) {
                    Step::Visit(spot) if expand(databases, treatment, spot, room_bytes) => {}
                    Step::Moved(_) => {}
                    Step::Visit(_) | Step::End => self.phase = Phase::Rest,
                }
            }
        }
        treatment.add_work(1);
        Progress::Step(0)
    }

    /// Returns the saved bytes.
    fn review(
        &mut self,
        databases: &mut [Database],
        treatment: &mut Treatment,
        spot: Spot,
        room_bytes: &mut u64,
    ) -> u64 {
        let saved_bytes = treatment.review(databases, spot, self.credit_bytes + *room_bytes);
        let debt_bytes = (-saved_bytes).max(0).cast_unsigned().saturating_sub(self.credit_bytes);
        self.credit_bytes = self.credit_bytes.saturating_add_signed(saved_bytes);
        *room_bytes = room_bytes.saturating_sub(debt_bytes);
        saved_bytes.max(0).cast_unsigned()
    }

    /// A cycle that does not reach its end is due again.
    fn interrupt(&mut self, phase: Phase) {
        self.has_outdated |= !matches!(self.phase, Phase::Rest | Phase::Enlisting(_) | Phase::Expanding(_));
        self.phase = phase;
    }

    fn end_survey(&mut self, findings: Findings, treatment: &Treatment) {
        self.refused_bytes = findings.refused_bytes;
        // A training takes about one unit of work for each byte.
        self.cost = treatment.work() - self.start.work + findings.samples.bytes() as u64;
        let gain_bytes = findings.gain_bytes + std::mem::take(&mut self.start.stray_bytes);
        let gain_share = if self.is_full_cache { CACHE_GAIN_SHARE } else { GAIN_SHARE };
        let promises_gain = gain_bytes > self.held_bytes(treatment) / gain_share;
        if !promises_gain {
            self.start.stray_bytes = gain_bytes - findings.gain_bytes;
        }
        match findings.samples.into_training() {
            Some(training) => self.phase = Phase::Training { training, is_handed_out: false, promises_gain },
            None => self.begin_review(false, promises_gain),
        }
    }

    fn begin_review(&mut self, has_learned: bool, promises_gain: bool) {
        self.fruitless = if has_learned || promises_gain { 0 } else { self.fruitless.saturating_add(1) };
        self.phase = match (has_learned, promises_gain) {
            (true, _) => Phase::Review(Tour::default(), Scope::All),
            (false, true) => Phase::Review(Tour::default(), Scope::Long),
            (false, false) => Phase::Pruning(0),
        };
        self.has_outdated &= !matches!(self.phase, Phase::Review(..));
    }

    fn rest(&mut self, treatment: &Treatment) {
        self.phase = Phase::Rest;
        self.rested_at = treatment.work();
        self.rested_us = 0;
        self.start.exemplar_bytes = self.start.exemplar_bytes.min(treatment.codec.usage().exemplar_bytes);
    }

    /// The memory of all values that compression could shrink.
    fn held_bytes(&self, treatment: &Treatment) -> u64 {
        let usage = treatment.codec.usage();
        usage.frame_bytes + usage.exemplar_bytes + self.refused_bytes
    }
}

impl Start {
    /// The size of all changes.
    fn distance_to(self, now: Self) -> u64 {
        now.treated_bytes - self.treated_bytes
            + now.exemplar_bytes.saturating_sub(self.exemplar_bytes)
            + now.deleted_bytes.abs_diff(self.deleted_bytes)
            + now.stray_bytes.saturating_sub(self.stray_bytes)
    }

    fn of(treatment: &Treatment, stray_bytes: u64) -> Self {
        Self {
            treated_bytes: treatment.changed_bytes,
            exemplar_bytes: treatment.codec.usage().exemplar_bytes,
            deleted_bytes: treatment.framed_bytes - treatment.codec.frame_bytes().cast_signed(),
            stray_bytes,
            work: treatment.work(),
        }
    }
}

impl Scope {
    fn may_include(self, entry: &Entry) -> bool {
        let compressed = entry.compressed();
        let needs_visit = compressed.is_some_and(|own| own.is_open || own.dictionary.is_retired());
        needs_visit
            || has_nodes(entry)
            || !entry.is_waiting() && self.includes(sizes_of_whole(entry).plain_bytes)
    }

    /// Whether a value of this size is compressed again, even if it is not outdated.
    fn includes(self, plain_bytes: usize) -> bool {
        match self {
            Self::All => plain_bytes >= PLAIN_MIN_BYTES,
            Self::Long => plain_bytes >= LONG_BYTES,
            Self::Outdated => false,
        }
    }
}

fn next(
    tour: &mut Tour,
    databases: &mut [Database],
    treatment: &mut Treatment,
    choose: impl FnMut(&Entry) -> Option<usize>,
) -> Step {
    let step = tour.step(databases, choose);
    treatment.add_work(VISIT_WORK * if let Step::Moved(keys) = step { keys } else { 1 });
    step
}

fn has_nodes(entry: &Entry) -> bool {
    entry.plain_value().and_then(chain::of).is_some_and(|chain| chain.inner_len() > 0)
}

/// Closes the value. Returns whether a review should compress it again.
fn is_wanted(databases: &mut [Database], spot: Spot, scope: Scope) -> bool {
    let mut entry = databases[spot.database].entry_to_reform(spot.found);
    entry.close();
    let is_outdated = match content_of(&entry, spot) {
        Some(Content::Compressed(block)) => block.is_outdated(),
        _ => entry.compressed().is_some_and(|compressed| compressed.dictionary.is_retired()),
    };
    // A candidate gets its turn in the queue. A value may have become one since the tour has chosen it.
    is_tried(&entry, spot) && (is_outdated || scope.includes(sizes_of(&entry, spot).plain_bytes))
}

/// Returns false without room.
fn expand(databases: &mut [Database], treatment: &mut Treatment, spot: Spot, room_bytes: &mut u64) -> bool {
    let sizes = sizes_of(&databases[spot.database].entry(spot.found), spot);
    if sizes.frame_bytes.is_some() {
        let Some(rest) = room_bytes.checked_sub(sizes.plain_bytes as u64) else { return false };
        *room_bytes = rest;
        treatment.expand(databases, spot);
    }
    true
}
