//! The state of a rule for which the form of Redis has no field. It follows its rule as a further rule, whose
//! destination does not exist. Files of Redis have such rules too, after a destination was deleted.
//!
//! The open bucket of a note is the interrupted one. Its name is [`PREFIX`], and nine little-endian numbers:
//!
//! ```text
//!  3 numbers   `own_from_ms`, and the start and end of the jump
//!  3 numbers   the origin and two sums of the open bucket
//!  3 numbers   the origin and two sums of the interrupted bucket
//! ```

use super::rules::plain_sums;
use crate::bucket::Bucket;
use crate::rule::{Interruption, Rule};
use shoal_protocol::join::series::Accumulator;

const PREFIX: &[u8] = b"\0shoal-rule-note\0";

type Triple = [[u8; 8]; 3];

/// Most rules need no note.
pub(super) fn note_of(rule: &Rule) -> Option<Rule> {
    let interruption = rule.interruption.as_deref();
    let (from_ms, to_ms) = interruption.map_or((0, 0), |own| (own.from_ms, own.to_ms));
    let open = interruption.map(|own| own.bucket);
    let times = [rule.own_from_ms, from_ms, to_ms].map(i64::to_le_bytes);
    let numbers = [times, shifted_sums(rule.open), shifted_sums(open)];
    (numbers != [Triple::default(); 3]).then(|| {
        let name = [PREFIX, numbers.as_flattened().as_flattened()].concat();
        Rule { open, ..Rule::new(&name, rule.aggregator, rule.grid) }
    })
}

/// Adds a note to the rule before it. Returns false if it is an ordinary rule.
pub(super) fn take(note: &Rule, rule: &mut Rule) -> bool {
    let numbers = note.destination.strip_prefix(PREFIX).unwrap_or_default().as_chunks().0;
    let &[times, open_sums, interrupted_sums] = numbers.as_chunks().0 else { return false };
    let [own_from_ms, from_ms, to_ms] = times.map(|time| i64::from_le_bytes(time).max(0));
    rule.own_from_ms = own_from_ms;
    rule.open = rule.open.map(|open| with_sums(open, open_sums));
    let interrupted = if note.aggregator == rule.aggregator { note.open } else { None };
    rule.interruption = interrupted
        .map(|bucket| Box::new(Interruption { bucket: with_sums(bucket, interrupted_sums), from_ms, to_ms }));
    true
}

/// Zeros, unless the bucket has a variance of large values.
fn shifted_sums(bucket: Option<Bucket>) -> Triple {
    let sums = |bucket: Bucket| {
        let state = bucket.accumulator;
        Some([state.origin.filter(|origin| *origin != 0.0)?, state.value, state.other])
    };
    bucket.and_then(sums).unwrap_or_default().map(f64::to_le_bytes)
}

fn with_sums(mut bucket: Bucket, sums: Triple) -> Bucket {
    let [origin, value, other] = sums.map(f64::from_le_bytes);
    let shifted = Accumulator { origin: Some(origin), value, other, ..bucket.accumulator };
    // Redis may have kept the note, and added samples since.
    if shifted.aggregator.is_spread() && plain_sums(&shifted) == plain_sums(&bucket.accumulator) {
        bucket.accumulator = shifted;
    }
    bucket
}
