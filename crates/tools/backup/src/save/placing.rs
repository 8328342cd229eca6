//! Turns the times of a primary's marks into steady times.
//!
//! The *lead* is the time by which the clock of the primary is ahead. It holds while each mark continues the
//! one before it. After a break, the marks wait for the next *probe* of the clock. A break can be a pause, a
//! failover, or a step of the clock:
//!
//! ```text
//!  ──────┤  ├────┤  ├─────┤  ├──────▶ probe
//!  placed    held
//! ```
//!
//! If the probe shows the same lead and no step back, all held marks keep their times. Otherwise only the
//! last run of marks has a known lead, and the others are undated.

use crate::catalog::Point;
use crate::labels;
use shoal_source::time;

/// The error of a mark that is accepted.
const TOLERANCE_MS: u64 = 500;
/// The maximum time between two marks of one run. An idle primary writes one every 500 ms.
const PAUSE_MAX_MS: u64 = 1100;
/// A clock this close to the usual lead is taken as synchronised. That is more exact than a probe.
const SYNCHRONISED_MS: u64 = 200;
/// The maximum number of marks that wait. Further ones lose their times.
const HELD_MAX: usize = 100_000;
/// The maximum number of flushes that the point after undated marks lists.
const FLUSHES_MAX: usize = 16;

/// A reading of a primary's clock.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Probe {
    /// The steady time of the reading, and its possible error.
    pub at_ms: u64,
    pub doubt_ms: u64,
    pub lead_ms: i64,
    /// The offset of the stream at that time.
    pub offset: u64,
}

#[derive(Debug)]
pub(super) struct Placing {
    lead_ms: i64,
    /// The lead of a clock that agrees with most others.
    usual_lead_ms: i64,
    /// The lead that the timeline has.
    stated_lead_ms: i64,
    /// The steady time of the last point.
    last_ms: u64,
    /// The last point has arrived without delay, so the next one is not from the backlog.
    is_live: bool,
    probe: Option<Probe>,
    /// These have the times of their marks.
    held: Vec<Point>,
    /// The facts of the points that have lost their times.
    undated: Option<Point>,
}

impl Placing {
    /// `probe` is from before the stream was requested.
    /// `earlier` has the last time and the lead of a timeline that continues.
    pub fn new(probe: Probe, usual_lead_ms: i64, earlier: Option<(u64, i64)>) -> Self {
        let (last_ms, lead_ms) = earlier.unwrap_or((probe.at_ms, probe.lead_near(usual_lead_ms)));
        Self {
            lead_ms,
            usual_lead_ms,
            stated_lead_ms: earlier.map_or(0, |(_, lead_ms)| lead_ms),
            last_ms: last_ms - if earlier.is_some() { 0 } else { last_ms % shoal_formats::mark::STEP_MS },
            is_live: false,
            probe: Some(probe),
            held: Vec::new(),
            undated: None,
        }
    }

    /// The oldest probe stays until the stream has reached it, so a stream that lags gets its answers too.
    pub fn see_probe(&mut self, probe: Probe) {
        self.probe.get_or_insert(probe);
    }

    /// Takes the point of the next mark, which arrives at the steady time `now_ms`.
    /// Returns the points that have their times now.
    pub fn add(&mut self, point: Point, now_ms: u64) -> Vec<Point> {
        let mark_ms = point.time_ms;
        // The clock may have stepped again since the probe.
        let fits = |probe: &Probe| {
            let time_ms = steady(mark_ms, probe.lead_ms);
            let error_ms = TOLERANCE_MS + probe.doubt_ms;
            time_ms.saturating_add(error_ms) >= probe.at_ms && time_ms <= now_ms + error_ms
        };
        let probe = self.probe.take_if(|probe| point.offset > probe.offset).filter(fits);
        self.held.push(point);
        let time_ms = steady(mark_ms, self.lead_ms);
        let is_next = self.held.len() == 1 && self.undated.is_none() && time_ms <= now_ms + TOLERANCE_MS;
        match probe {
            Some(probe) => self.resolve(&probe),
            None if is_next
                && (continues(self.last_ms, time_ms) || self.is_live && time_ms + TOLERANCE_MS >= now_ms) => {
            }
            None => {
                self.undate(if self.held.len() > HELD_MAX { HELD_MAX } else { 0 });
                return Vec::new();
            }
        }
        std::mem::take(&mut self.held).into_iter().map(|point| self.place(point, now_ms)).collect()
    }

    /// Takes the lead of the probe, and keeps the held points for which it is certain.
    fn resolve(&mut self, probe: &Probe) {
        let old_lead_ms = self.lead_ms;
        if probe.lead_ms.abs_diff(old_lead_ms) > TOLERANCE_MS + probe.doubt_ms {
            self.lead_ms = probe.lead_near(self.usual_lead_ms);
        }
        let times: Vec<u64> = self.held.iter().map(|point| steady(point.time_ms, self.lead_ms)).collect();
        let is_early = |earlier_ms: u64, time_ms: u64| time_ms.saturating_add(TOLERANCE_MS) < earlier_ms;
        let has_step_back =
            [self.last_ms].iter().chain(&times).zip(&times).any(|(one, next)| is_early(*one, *next));
        if self.lead_ms == old_lead_ms && !has_step_back && self.undated.is_none() {
            return;
        }
        let run =
            times.windows(2).rposition(|pair| !continues(pair[0], pair[1])).map_or(0, |index| index + 1);
        let early = times[run..].iter().take_while(|time_ms| is_early(self.last_ms, **time_ms)).count();
        // Without a break in the marks, the pause in their steady times has never happened.
        let has_no_break = continues(self.last_ms, steady(self.held[0].time_ms, old_lead_ms));
        self.held[0].ends_undated |= has_no_break && !continues(self.last_ms, times[0]);
        self.undate((run + early).min(times.len() - 1));
    }

    /// Drops the first held points.
    fn undate(&mut self, count: usize) {
        for point in self.held.drain(..count) {
            self.undated = Some(follow(self.undated.take(), point));
        }
    }

    fn place(&mut self, point: Point, now_ms: u64) -> Point {
        self.last_ms = self.last_ms.max(steady(point.time_ms, self.lead_ms));
        self.is_live = self.last_ms.saturating_add(TOLERANCE_MS) >= now_ms;
        let has_new_lead = std::mem::replace(&mut self.stated_lead_ms, self.lead_ms) != self.lead_ms;
        Point {
            time_ms: self.last_ms,
            lead_ms: has_new_lead.then_some(self.lead_ms),
            ..follow(self.undated.take(), point)
        }
    }
}

impl Probe {
    /// `clock_ms` was read between the steady times `asked_ms` and `answered_ms`.
    pub fn new(asked_ms: u64, answered_ms: u64, clock_ms: u64, offset: u64) -> Self {
        let at_ms = asked_ms.midpoint(answered_ms);
        Self {
            at_ms,
            doubt_ms: answered_ms.saturating_sub(at_ms),
            lead_ms: time::lead_ms(clock_ms, at_ms),
            offset,
        }
    }

    /// The lead to use for the marks.
    pub fn lead_near(&self, usual_lead_ms: i64) -> i64 {
        let is_synchronised = self.lead_ms.abs_diff(usual_lead_ms) <= SYNCHRONISED_MS + self.doubt_ms;
        if is_synchronised { usual_lead_ms } else { labels::round(self.lead_ms) }
    }
}

fn steady(mark_ms: u64, lead_ms: i64) -> u64 {
    mark_ms.saturating_add_signed(lead_ms.saturating_neg())
}

fn continues(earlier_ms: u64, time_ms: u64) -> bool {
    (earlier_ms.saturating_sub(TOLERANCE_MS)..=earlier_ms.saturating_add(PAUSE_MAX_MS)).contains(&time_ms)
}

/// Gives a point the facts of the undated ones before it.
fn follow(undated: Option<Point>, point: Point) -> Point {
    let Some(earlier) = undated else { return point };
    let flushes = earlier.flushes.into_iter().chain(point.flushes).take(FLUSHES_MAX).collect();
    let unknown = earlier.unknown.or(point.unknown);
    let mut lineage = earlier.lineage;
    lineage.extend(point.lineage);
    let holding = point.holding.or(earlier.holding);
    let changed = point.changed.or(earlier.changed);
    Point { holding, flushes, unknown, ends_undated: true, changed, lineage, ..point }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    /// A timeline has ended at 1000. These marks follow, and a probe at 9000 is before the last one.
    /// `~` is an undated time.
    fn placed(marks_ms: &[u64], clock_ms: u64) -> String {
        let probe = Probe::new(9000, 9000, clock_ms, marks_ms.len() as u64 - 1);
        let mut placing = Placing::new(probe, 0, Some((1000, 0)));
        let add = |(offset, &time_ms)| placing.add(Point { offset, time_ms, ..Point::default() }, 9100);
        let text = |point: Point| format!("{}{}", if point.ends_undated { "~" } else { "" }, point.time_ms);
        (1..).zip(marks_ms).flat_map(add).map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn pauses_keep_the_times() {
        assert_eq!(placed(&[1500, 5000, 5500, 9000], 9000), "1500 5000 5500 9000");
    }

    #[test]
    fn marks_between_two_steps_of_the_clock_are_undated() {
        assert_eq!(placed(&[1500, HOUR, HOUR + 500, 8500, 9000], 9000), "1500 ~8500 9000");
        assert_eq!(placed(&[1500, 6000, 6500, 3000, 8500, 9000], 9000), "1500 ~8500 9000");
    }

    #[test]
    fn marks_after_a_lasting_step_get_the_new_lead() {
        assert_eq!(placed(&[1500, HOUR - 500, HOUR], HOUR), "1500 8500 9000");
    }
}
