//! Hashes with expiring fields. The fields are stored as in other hashes.
//! A separate sorted set holds the expiring fields in the order of their expiries.
//!
//! ```text
//! fields       a listpack or a table, as in other hashes
//! deadlines    a sorted set: name of the field, milliseconds since 1970
//! ```
//!
//! The sorted set gives the expiry of a field, the fields that expire first, and the number of expired
//! fields. Its scores are floating point numbers, which are exact far beyond [`EXPIRY_MAX_MS`]. Hashes
//! without expiries have no extra cost.

use super::Hash;
use crate::hasher::Hasher;
use crate::mover::{Mover, Next};
use crate::types::sorted_set::{Interval, ScoreBound, ScoreRange};
use crate::types::{Collection, Settings, SortedSet};
use shoal_formats::listpack::Element;
use shoal_state_machine::Rng;
use std::ops::Range;

/// The latest possible expiry of a field, in milliseconds since 1970.
/// It is the limit of Redis 7.4, which stores expiries in 48 bits.
pub const EXPIRY_MAX_MS: u64 = (1 << 48) - 1;

/// Fields with values, and the expiries of some fields.
#[derive(Clone, Debug)]
pub struct Timed {
    /// The fields, as a listpack or a table.
    pub(super) fields: Hash,
    /// The expiring fields, with their expiries as scores.
    deadlines: SortedSet,
}

impl Timed {
    pub(super) fn new(fields: Hash) -> Self {
        Self { fields, deadlines: SortedSet::default() }
    }

    pub(super) fn expiry_ms(&self, name: &[u8]) -> Option<u64> {
        self.deadlines.score(name).map(|at| at as u64)
    }

    /// Sets or removes the expiry of an existing field.
    pub(super) fn set_expiry(&mut self, name: &[u8], expiry_ms: Option<u64>, settings: Settings<'_>) {
        match expiry_ms {
            Some(at) => {
                // Beside many fields, the memory of a tree hardly matters.
                self.deadlines.expect(self.fields.table().map_or(0, |_| self.fields.len()), settings);
                self.deadlines.insert(name, at.min(EXPIRY_MAX_MS) as f64, settings);
            }
            None => drop(self.deadlines.remove(name, settings)),
        }
    }

    /// The earliest expiry of a field.
    pub(super) fn first_expiry_ms(&self) -> Option<u64> {
        self.deadlines.lowest_score().map(|at| at as u64)
    }

    /// The number of fields with an expiry.
    pub(super) fn expiring_len(&self) -> usize {
        self.deadlines.len()
    }

    /// The number of fields that have expired at `now_ms`.
    pub(super) fn due_len(&self, now_ms: u64) -> usize {
        // Usually no field has expired. This check is cheap.
        if self.first_expiry_ms().is_none_or(|first| first > now_ms) { 0 } else { self.due(now_ms).len() }
    }

    fn due(&self, now_ms: u64) -> Range<usize> {
        let until_now = ScoreRange {
            min: ScoreBound { score: f64::NEG_INFINITY, exclusive: false },
            max: ScoreBound { score: now_ms as f64, exclusive: false },
        };
        self.deadlines.interval(&Interval::Score(until_now), false, 0)
    }

    /// Removes at most `limit` expired fields, in the order of their expiries, and passes their names to
    /// `visit`.
    pub(super) fn remove_due(
        &mut self,
        now_ms: u64,
        limit: usize,
        settings: Settings<'_>,
        mut visit: impl FnMut(&[u8]),
    ) -> usize {
        let due = self.due(now_ms);
        let range = 0..due.end.min(limit);
        let fields = &mut self.fields;
        self.deadlines.range(range.clone()).for_each(|(name, _)| {
            name.with_text(|name| {
                fields.remove(name, settings);
                visit(name);
            });
        });
        drop(self.deadlines.remove_range(range.clone(), settings));
        range.len()
    }

    pub(super) fn size_bytes(&self, samples: usize) -> usize {
        size_of::<Self>() + self.fields.size_bytes(samples) + self.deadlines.size_bytes(samples)
    }

    pub(super) fn measure(&self, at: &mut usize) -> (usize, bool) {
        /// The deadlines have no values, so an estimate is close.
        const SAMPLES: usize = 256;
        let own_bytes = if *at == 0 { size_of::<Self>() + self.deadlines.size_bytes(SAMPLES) } else { 0 };
        let (bytes, has_more) = self.fields.measure(at);
        (own_bytes + bytes, has_more)
    }

    pub(super) fn free_effort(&self) -> usize {
        self.fields.free_effort() + self.deadlines.free_effort()
    }

    /// The fields are the first part. The parts of the deadlines follow.
    pub(super) fn move_blocks(&mut self, part: usize, at: u64, mover: &mut Mover<'_>) -> Next {
        match part.checked_sub(1) {
            Some(part) => self.deadlines.move_blocks(part, at, mover),
            None => match self.fields.move_blocks(0, at, mover) {
                Next::End => Next::Part,
                next => next,
            },
        }
    }
}

/// A view of a hash that hides expired fields.
#[derive(Clone, Copy, Debug)]
pub struct Live<'a> {
    hash: &'a Hash,
    /// The expiries and the current time, if the hash has expired fields.
    expired: Option<(&'a Timed, u64)>,
    length: usize,
}

impl<'a> Live<'a> {
    pub(super) fn new(hash: &'a Hash, now_ms: u64) -> Self {
        let (expired, hidden) = match hash {
            Hash::Timed(timed) => match timed.due_len(now_ms) {
                0 => (None, 0),
                due => (Some((&**timed, now_ms)), due),
            },
            _ => (None, 0),
        };
        Self { hash, expired, length: hash.len() - hidden }
    }

    /// The number of visible fields.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether no field is visible.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    fn shows(&self, name: &[u8]) -> bool {
        self.expired.is_none_or(|(timed, now_ms)| timed.expiry_ms(name).is_none_or(|at| at > now_ms))
    }

    pub(crate) fn shows_element(&self, name: Element<'_>) -> bool {
        self.expired.is_none() || name.with_text(|name| self.shows(name))
    }

    pub fn value(&self, name: &[u8]) -> Option<Element<'a>> {
        let value = self.hash.value(name)?;
        self.shows(name).then_some(value)
    }

    /// Whether the field exists and is visible.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.hash.contains(name) && self.shows(name)
    }

    pub fn expiry_ms(&self, name: &[u8]) -> Option<u64> {
        self.hash.expiry_ms(name)
    }

    /// All visible fields with their values, see [`Hash::iter`].
    pub fn iter(&self) -> Box<dyn Iterator<Item = (Element<'a>, Element<'a>)> + 'a> {
        if self.expired.is_none() {
            return self.hash.iter();
        }
        let live = *self;
        Box::new(self.hash.iter().filter(move |(name, _)| live.shows_element(*name)))
    }

    /// Visits fields from `cursor` on, see [`Hash::scan`].
    pub fn scan(
        &self,
        cursor: u64,
        count: usize,
        hasher: Hasher,
        mut visit: impl FnMut(Element<'_>, Element<'_>),
    ) -> u64 {
        self.hash.scan(cursor, count, hasher, |name, value| {
            if self.shows_element(name) {
                visit(name, value);
            }
        })
    }

    /// A random field with its value.
    pub fn random(&self, rng: &mut Rng) -> Option<(Element<'a>, Element<'a>)> {
        /// The number of random attempts. After that, the choice is made from a walk over the visible fields.
        /// This happens if most fields have expired.
        const TRIES: usize = 64;
        if self.is_empty() {
            return None;
        }
        for _ in 0..TRIES {
            let drawn = self.hash.random(rng)?;
            if self.shows_element(drawn.0) {
                return Some(drawn);
            }
        }
        self.iter().nth(rng.index(self.length))
    }

    /// Visits `count` random visible fields, see [`Hash::draw`].
    pub fn draw(&self, count: u64, rng: &mut Rng, mut visit: impl FnMut(Element<'_>, Element<'_>) -> bool) {
        if self.expired.is_none() {
            return self.hash.draw(count, rng, visit);
        }
        let fields: Vec<_> = self.iter().collect();
        for _ in 0..count {
            let Some((name, value)) = rng.choose(&fields) else { return };
            if !visit(*name, *value) {
                return;
            }
        }
    }

    /// Visits `count` distinct random visible fields, see [`Hash::sample`].
    pub fn sample(&self, count: usize, rng: &mut Rng, mut visit: impl FnMut(Element<'_>, Element<'_>)) {
        if self.expired.is_none() {
            return self.hash.sample(count, rng, visit);
        }
        let mut selection = crate::sample::Selection::new(self.length, count);
        for (name, value) in self.iter() {
            if selection.takes(rng) {
                visit(name, value);
            }
        }
    }
}
