//! Finds series by their links and labels, without any effect.
//!
//! A link counts only while both series name each other. No deletion, copy or load changes
//! another key. So a link can dangle, and counts again when the other series is restored.

use crate::Sample;
use crate::question::{Answer, Topic};
use crate::rule::Rule;
use crate::series::Series;
use shoal_protocol::Reply;
use shoal_protocol::join::series::Filter;
use shoal_protocol::partners::Partners;
use shoal_protocol::slot::key_slot;
use shoal_store::table::ItemRef;
use shoal_store::{Database, Entry, Found, KeyContext};
use std::ops::Deref;
use std::sync::Arc;

#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup<'a> {
    database: &'a Database,
    /// The time that decides which keys have expired for this client.
    now_ms: Option<u64>,
    /// `None` if the database has the keys of all slots.
    partners: Option<&'a Partners>,
}

/// A series in a database.
#[derive(Debug)]
pub(super) struct Held<'a>(ItemRef<'a, Entry>);

impl Deref for Held<'_> {
    type Target = Series;

    #[inline]
    fn deref(&self) -> &Series {
        self.0.value().module().expect("callers have looked at the type")
    }
}

impl<'a> Lookup<'a> {
    pub fn new(context: &'a KeyContext<'_, '_>) -> Self {
        let partners = context.is_bound_to_slots().then_some(&context.effects.partners);
        Self { database: context.database(), now_ms: expiry_time_ms(context), partners }
    }

    /// Like [`Lookup::new`], for a handler that replies meanwhile.
    pub fn with_reply<'r>(context: &'a mut KeyContext<'_, 'r>) -> (Self, &'a mut Reply<'r>) {
        let now_ms = expiry_time_ms(context);
        let database = context.keyspace.database(context.database_index);
        let partners = context.is_bound_to_slots().then_some(&context.effects.partners);
        (Self { database, now_ms, partners }, context.reply)
    }

    pub fn with_expired(database: &'a Database) -> Self {
        Self { database, now_ms: None, partners: None }
    }

    /// The series at a place whose type the caller has checked.
    pub fn at(self, found: Found) -> Held<'a> {
        Held(self.database.entry(found))
    }

    pub fn series(self, key: &[u8]) -> Option<Held<'a>> {
        let entry = self.database.entry(self.database.find(key)?);
        let is_expired = entry.expiry_ms().zip(self.now_ms).is_some_and(|(at_ms, now_ms)| at_ms <= now_ms);
        (!is_expired && entry.value().module::<Series>().is_some()).then_some(Held(entry))
    }

    pub fn share_slot(self, key: &[u8], other: &[u8]) -> bool {
        self.partners.is_none() || key_slot(key) == key_slot(other)
    }

    /// Whether a rule of `key` for this destination counts.
    pub fn feeds(self, key: &[u8], destination: &[u8]) -> bool {
        self.ask(key, destination, Topic::Link).is_some()
    }

    /// Like [`Lookup::feeds`], but also true for another slot that was not asked.
    pub fn may_feed(self, key: &[u8], destination: &[u8]) -> bool {
        let is_unasked =
            |partners: &Partners| partners.answer(&Topic::Link.question(key, destination)).is_none();
        self.feeds(key, destination)
            || !self.share_slot(key, destination) && self.partners.is_some_and(is_unasked)
    }

    /// The value that the destination of a rule has at a time.
    pub fn aggregate(self, key: &[u8], destination: &[u8], time_ms: i64) -> Option<f64> {
        Some(self.ask(key, destination, Topic::Aggregate(time_ms))?.0?.value)
    }

    /// The rules of a series that count.
    pub fn rules<'s>(self, key: &[u8], series: &'s Series) -> impl Iterator<Item = &'s Rule> {
        series.rules.iter().filter(move |rule| self.feeds(key, &rule.destination))
    }

    /// The key of the source of a series, if that link counts.
    pub fn source<'s>(self, key: &[u8], series: &'s Series) -> Option<&'s [u8]> {
        let source = series.source.as_deref()?;
        self.ask(key, source, Topic::OpenBucket).map(|_| source)
    }

    /// The aggregate of the open bucket of the rule that fills a series.
    pub fn latest(self, key: &[u8], series: &Series) -> Option<Sample> {
        self.ask(key, series.source.as_deref()?, Topic::OpenBucket)?.0
    }

    /// The keys of the visible series that pass all filters, in order. They have at least one label.
    pub fn matching(self, filters: &[Filter<'_>]) -> Vec<Arc<[u8]>> {
        let sets = |name, values: &[&[u8]]| {
            Vec::from_iter(values.iter().map(|own| self.database.labelled(name, own)))
        };
        let choices = filters.iter().filter_map(|filter| Some(sets(filter.name, filter.required_values()?)));
        let smallest = choices.min_by_key(|sets| sets.iter().map(ExactSizeIterator::len).sum::<usize>());
        let mut keys: Vec<_> = smallest.into_iter().flatten().flatten().collect();
        if filters.is_empty() {
            keys.extend(self.database.all_labelled());
        }
        keys.sort();
        keys.dedup();
        let passes = |series: &Series| filters.iter().all(|filter| filter.passes(series.labels.iter()));
        keys.retain(|key| {
            !self.database.is_hidden(self.database.slot_of(key))
                && self.series(key).is_some_and(|own| passes(&own))
        });
        keys.into_iter().cloned().collect()
    }

    /// Returns `None` unless `other` names `key`.
    /// For another slot, `partners.rs` must have fetched the answer.
    fn ask(self, key: &[u8], other: &[u8], topic: Topic) -> Option<Answer> {
        if self.share_slot(key, other) {
            let series = self.series(other)?;
            if key == other { None } else { topic.answer(key, &series) }
        } else {
            Answer::decode(self.partners?.answer(&topic.question(key, other))?)
        }
    }
}

/// See [`KeyContext::is_expired`].
fn expiry_time_ms(context: &KeyContext<'_, '_>) -> Option<u64> {
    (!context.access.sees_expired()).then(|| context.now.unix_ms())
}
