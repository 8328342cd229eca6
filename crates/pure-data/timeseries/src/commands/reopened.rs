//! Keeps the aggregates of the buckets that a deletion of the newest samples opens again.
//!
//! The retention counts from the newest sample. So in Redis, such a deletion brings expired samples back, and
//! the rules aggregate them again. In Shoal they never return. A client gets an error if a rule would need
//! them, but the command of a primary must run.

use super::Lookup;
use crate::bucket::Bucket;
use crate::rule::{Rule, Update};
use crate::series::{Series, Updates};
use shoal_store::{KeyContext, snapshot};

/// A bucket whose aggregate covers samples that the source no longer shows.
pub(super) struct Reopened {
    destination: Box<[u8]>,
    time_ms: i64,
    /// `None` if these samples are lost. The aggregate then stays in the destination as it is.
    bucket: Option<Bucket>,
}

impl Reopened {
    /// Must precede the deletion. It begins at `deleted_ms`, and makes the sample at `newest_ms` the last
    /// one.
    pub fn find(
        lookup: Lookup<'_>,
        key: &[u8],
        series: &Series,
        newest_ms: i64,
        deleted_ms: i64,
    ) -> Vec<Self> {
        let of_rule = |rule: &Rule| {
            let span = rule.grid.span(newest_ms);
            let known = lookup.aggregate(key, &rule.destination, span.time_ms())?;
            if span.contains(deleted_ms) || rule.is_whole(&series.samples, newest_ms, |_| Some(known)) {
                return None;
            }
            let bucket = rule.recovered(&series.samples, span, known);
            Some(Self { destination: rule.destination.clone(), time_ms: span.time_ms(), bucket })
        };
        series.rules.iter().filter_map(of_rule).collect()
    }

    /// Corrects the result of [`Series::remove`].
    pub fn keep(&self, series: &mut Series, updates: &mut Updates) {
        if self.bucket.is_none() {
            let is_own = |update| matches!(update, Update::Removed(from_ms, _) if from_ms == self.time_ms);
            updates.retain(|(name, update)| *name != self.destination || !is_own(*update));
        } else if let Some(rule) = series.rules.iter_mut().find(|rule| rule.destination == self.destination) {
            rule.open = self.bucket;
        }
    }
}

/// Propagates a source and the destinations in its slot instead of the deletion. A replica can have dropped
/// other expired samples, or can run a release that loses the aggregates.
pub(super) fn propagate_series(context: &mut KeyContext<'_, '_>, key: &[u8]) {
    context.note_result_of_sender();
    let lookup = Lookup::new(context);
    let Some(source) = lookup.series(key) else { return };
    let destinations = lookup.rules(key, &source).map(|rule| &*rule.destination);
    let names =
        Vec::from_iter(destinations.chain([key]).filter(|name| lookup.share_slot(key, name)).map(Vec::from));
    for name in names {
        let Some(found) = context.database().find(&name) else { continue };
        let entry = context.database().entry(found);
        let expiry_ms = entry.expiry_ms().unwrap_or(0).to_string();
        let payload = snapshot::dump(&name, entry.value(), context.options);
        context.propagate_instead([
            b"RESTORE",
            &*name,
            expiry_ms.as_bytes(),
            &payload,
            b"REPLACE",
            b"ABSTTL",
        ]);
    }
}
