//! The names that the clocks give to steady times.
//!
//! A writer counts the steady time with its monotonic clock. The *clock time* is the one on which most clocks
//! agree: those of the primaries, and that of the writer. When most of them step, the catalog gets a label,
//! and the steady time just continues. So a wrong clock can repeat or skip a name, but it cannot change an
//! order or an age.

use crate::catalog::{Catalog, Label};
use crate::periods::Period;
use shoal_formats::mark::STEP_MS;
use shoal_source::time;

/// Clocks agree if they differ by at most this.
pub(crate) const AGREEMENT_MS: u64 = 1000;
/// The maximum number of labels. Later steps of the clocks are ignored.
const LABELS_MAX: usize = 10_000;

/// A part of a period without a step of the clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub steady_ms: Period,
    pub clock_ms: Period,
}

/// The time by which the clocks were ahead of this steady time.
pub(crate) fn shift_ms(catalog: &Catalog, steady_ms: u64) -> i64 {
    catalog.labels.iter().rfind(|label| label.since_ms <= steady_ms).map_or(0, |label| label.shift_ms)
}

pub(crate) fn clock_ms(catalog: &Catalog, steady_ms: u64) -> u64 {
    steady_ms.saturating_add_signed(shift_ms(catalog, steady_ms))
}

/// The clock time of a steady time, for the user.
pub(crate) fn show(catalog: &Catalog, steady_ms: u64) -> String {
    time::show(clock_ms(catalog, steady_ms))
}

/// Divides the periods at the steps of the clocks.
pub(crate) fn spans(catalog: &Catalog, periods: &[Period]) -> Vec<Span> {
    let mut spans = Vec::new();
    for &(first, last) in periods {
        let steps = || {
            catalog.labels.iter().map(|label| label.since_ms).filter(|since| first < *since && *since <= last)
        };
        let lasts = steps().map(|since| since.saturating_sub(STEP_MS)).chain([last]);
        spans.extend([first].into_iter().chain(steps()).zip(lasts).map(|(first, last)| Span {
            steady_ms: (first, last),
            clock_ms: (clock_ms(catalog, first), clock_ms(catalog, last)),
        }));
    }
    spans
}

/// Returns the steady time at which a new writer continues.
/// The other arguments are the present times of the clocks.
pub(crate) fn begin(catalog: &mut Catalog, own_ms: u64, primaries_ms: &[u64]) -> u64 {
    let shift_ms = shift_ms(catalog, u64::MAX);
    let last_ms = catalog.last_ms().unwrap_or(0);
    let last_ms = last_ms.max(catalog.labels.last().map_or(0, |label| label.since_ms));
    let steady = |clock_ms: u64| clock_ms.saturating_add_signed(shift_ms.saturating_neg());
    let is_possible = |clock_ms: u64| steady(clock_ms).saturating_add(AGREEMENT_MS) >= last_ms;
    let now_ms = majority(own_ms, primaries_ms).unwrap_or_else(|| {
        let mut sorted = primaries_ms.to_vec();
        sorted.sort_unstable();
        let theirs_ms = sorted.get(sorted.len() / 2).copied().unwrap_or(own_ms);
        // The primaries decide a tie, unless the earlier writer has seen their error, or their time has
        // passed already.
        let error_ms = time::lead_ms(theirs_ms, own_ms).saturating_add(shift_ms);
        let was_seen = catalog
            .timelines
            .values()
            .next_back()
            .is_some_and(|timeline| timeline.lead_ms.abs_diff(error_ms) <= AGREEMENT_MS);
        if was_seen || is_possible(own_ms) && !is_possible(theirs_ms) { own_ms } else { theirs_ms }
    });
    if is_possible(now_ms) {
        return steady(now_ms);
    }
    let since_ms = (last_ms / STEP_MS * STEP_MS).saturating_add(STEP_MS);
    let shift_ms = round(time::lead_ms(now_ms, since_ms.saturating_add(AGREEMENT_MS)));
    catalog.labels.push(Label { since_ms, shift_ms });
    // The length of the pause is unknown, so the old lead would give the missed changes wrong times.
    catalog.timelines.values_mut().for_each(|timeline| timeline.lead_ms = shift_ms);
    now_ms.saturating_add_signed(shift_ms.saturating_neg())
}

/// Adds a label if most clocks have stepped. Returns the size of the step.
pub(crate) fn review(
    catalog: &mut Catalog,
    steady_ms: u64,
    own_ms: u64,
    primaries_ms: &[u64],
) -> Option<i64> {
    let named_ms = clock_ms(catalog, steady_ms);
    let agreed_ms =
        majority(own_ms, primaries_ms).filter(|agreed_ms| agreed_ms.abs_diff(named_ms) > AGREEMENT_MS)?;
    let since_ms = steady_ms / STEP_MS * STEP_MS;
    if catalog.labels.len() >= LABELS_MAX
        || catalog.labels.last().is_some_and(|last| last.since_ms >= since_ms)
    {
        return None;
    }
    catalog.labels.push(Label { since_ms, shift_ms: round(time::lead_ms(agreed_ms, steady_ms)) });
    Some(time::lead_ms(agreed_ms, named_ms))
}

/// The nearest multiple of the step of the marks.
pub(crate) fn round(lead_ms: i64) -> i64 {
    let step_ms = STEP_MS.cast_signed();
    lead_ms.saturating_add(step_ms / 2).div_euclid(step_ms).saturating_mul(step_ms)
}

/// The time of a clock with which at least one other clock, and more than half of all clocks, agree. This
/// machine's clock is preferred, because its reading has no delay.
fn majority(own_ms: u64, primaries_ms: &[u64]) -> Option<u64> {
    let all = || [own_ms].into_iter().chain(primaries_ms.iter().copied());
    let support = |one_ms: &u64| all().filter(|other_ms| one_ms.abs_diff(*other_ms) <= AGREEMENT_MS).count();
    all().find(|one_ms| support(one_ms) >= 2 && 2 * support(one_ms) > primaries_ms.len() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::periods::tests::{catalog, timeline};

    const HOUR: u64 = 3_600_000;

    #[test]
    fn one_clock_cannot_step_the_names() {
        let catalog = &mut Catalog::default();
        for (own_ms, primaries_ms) in
            [(HOUR, &[9000][..]), (9000, &[HOUR]), (HOUR, &[]), (9000, &[HOUR, HOUR, 9000])]
        {
            assert_eq!(review(catalog, 9000, own_ms, primaries_ms), None);
        }
        assert_eq!(review(catalog, 9000, 9000, &[HOUR, HOUR]), Some(3_591_000));
        assert_eq!(review(catalog, 12_000, 12_000, &[12_000, HOUR]), Some(-3_591_000));
        let clock_ms: Vec<Period> =
            spans(catalog, &[(1000, 20_000)]).iter().map(|span| span.clock_ms).collect();
        assert_eq!(clock_ms, [(1000, 8900), (HOUR, HOUR + 2900), (12_000, 20_000)]);
    }

    #[test]
    fn a_writer_continues_after_all_that_is_stored() {
        let stored = || catalog([timeline(&[(HOUR, "0-16383")], 2 * HOUR)]);
        assert_eq!(begin(&mut stored(), 9 * HOUR, &[3 * HOUR]), 3 * HOUR);
        assert_eq!(begin(&mut stored(), 3 * HOUR, &[HOUR]), 3 * HOUR);
        let catalog = &mut stored();
        let steady_ms = begin(catalog, HOUR, &[HOUR]);
        assert!(steady_ms > 2 * HOUR);
        assert_eq!([clock_ms(catalog, 2 * HOUR), clock_ms(catalog, steady_ms)], [2 * HOUR, HOUR]);
    }
}
