//! Gives a stream its points. Shoal puts marks into its stream. The stream of another server gets the times
//! of its arrival. While that stream lags, it gets the times of the probes whose offsets it reaches.

use super::lag::{LAG_MAX_MS, Lag};
use super::placing::{Placing, Probe};
use crate::catalog::Point;
use shoal_formats::mark::{STEP_MS, StreamTimestamp};
use shoal_protocol::{CommandId, SlotRanges};
use shoal_source::slots::Holding;
use shoal_source::{ErrorKind, Outcome, fail};
use shoal_stream::{Found, Scanner, StreamEvent};
use std::collections::VecDeque;

/// The maximum number of points that wait for their confirmation. Further ones end the connection.
const UNCONFIRMED_MAX: usize = 10_000;
/// The maximum number of flushes that one point lists.
const FLUSHES_MAX: usize = 4;
/// The maximum number of records of the lineage between two points.
/// A move of all slots, one by one, has about half as many.
const LINEAGE_RECORDS_MAX: usize = 65_536;
/// The time between two points of a stream without marks and without changes.
const IDLE_MS: u64 = 500;
/// The commands of a stream that leave the data as they are.
const WITHOUT_CHANGES: [CommandId; 4] =
    [CommandId::Ping, CommandId::Replconf, CommandId::Publish, CommandId::Spublish];

#[derive(Debug)]
pub(super) struct Dating {
    scanner: Scanner,
    placing: Placing,
    /// The offset of the last byte.
    offset: u64,
    /// The offset after the last command outside a transaction.
    boundary: u64,
    is_in_transaction: bool,
    /// `None` if the stream has marks.
    lag: Option<Lag>,
    /// Without marks, the slots that the cluster names for the server.
    slots: Option<SlotRanges>,
    /// The slots of the next point, if it must have them and the stream does not name them.
    holding: Option<Holding>,
    /// A point has had slots.
    has_begun: bool,
    /// The stream has had changes since the last point.
    has_changes: bool,
    /// The same since [`Dating::take_activity`].
    is_active: bool,
    flushes: Vec<String>,
    /// See [`Point::changed`] and [`Point::lineage`].
    changed: Option<u64>,
    lineage: Vec<String>,
    /// See [`Point::unknown`].
    unknown: Option<String>,
    /// Without marks, the time of the last point and the slots at that time.
    last: Option<(u64, Option<SlotRanges>)>,
    unconfirmed: VecDeque<Point>,
    confirmed: u64,
}

/// The state of a stream at its beginning.
#[derive(Clone, Copy, Debug)]
pub(super) struct Beginning {
    pub offset: u64,
    /// The stream continues after a point.
    pub is_continued: bool,
    pub is_cluster: bool,
    pub is_marked: bool,
}

impl Dating {
    pub fn new(
        Beginning { offset, is_continued, is_cluster, is_marked }: Beginning,
        placing: Placing,
    ) -> Self {
        Self {
            scanner: Scanner::default(),
            placing,
            offset,
            boundary: offset,
            is_in_transaction: false,
            lag: (!is_marked).then(Lag::default),
            slots: None,
            holding: (!is_cluster).then(Holding::everything),
            has_begun: is_continued,
            has_changes: false,
            is_active: false,
            flushes: Vec::new(),
            changed: None,
            lineage: Vec::new(),
            unknown: None,
            last: None,
            unconfirmed: VecDeque::new(),
            confirmed: 0,
        }
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    pub fn see_probe(&mut self, probe: Probe) {
        match &mut self.lag {
            Some(lag) => lag.see_probe(probe),
            None => self.placing.see_probe(probe),
        }
    }

    /// Tells the steady time before the next bytes, and the slots that the cluster names for the server.
    /// Marks make both needless.
    pub fn see_clock(&mut self, now_ms: u64, slots: Option<&SlotRanges>) {
        self.pass_time(now_ms, slots, if self.has_changes { STEP_MS } else { IDLE_MS });
    }

    /// As [`Dating::see_clock`], before bytes that have just arrived.
    /// They must not get the time of an old point.
    pub fn see_arrival(&mut self, now_ms: u64, slots: Option<&SlotRanges>) {
        self.pass_time(now_ms, slots, STEP_MS);
    }

    /// The bytes arrive at the steady time `now_ms`.
    ///
    /// # Errors
    /// The bytes are not commands, or too many marks are not confirmed.
    pub fn feed(&mut self, mut bytes: &[u8], now_ms: u64) -> Outcome {
        let end = self.offset.saturating_add(bytes.len() as u64);
        let invalid = |_| ErrorKind::Server.error("its stream is not made of commands");
        while let Some(Found { name, event }) = self.scanner.next(&mut bytes).map_err(invalid)? {
            let offset = end - bytes.len() as u64;
            let mut mark = None;
            let is_change = match event {
                StreamEvent::TransactionBegins => {
                    self.is_in_transaction = true;
                    false
                }
                StreamEvent::TransactionEnds => {
                    self.is_in_transaction = false;
                    self.changed = Some(offset);
                    false
                }
                StreamEvent::DatabaseSelected(_) => false,
                StreamEvent::Mark(found) if self.lag.is_none() => {
                    mark = Some(found);
                    false
                }
                StreamEvent::LineageRecord(record) => {
                    if self.lineage.len() >= LINEAGE_RECORDS_MAX {
                        fail!(Server: "its stream has too many records of moving slots");
                    }
                    self.lineage.push(String::from_utf8_lossy(record).into_owned());
                    true
                }
                StreamEvent::Flush(_) => {
                    if self.flushes.len() < FLUSHES_MAX {
                        self.flushes.push(String::from_utf8_lossy(name).into_owned());
                    }
                    true
                }
                StreamEvent::Unknown => {
                    // Only the stream of Redis has SFLUSH.
                    if self.unknown.is_none() && name != b"SFLUSH" {
                        self.unknown = Some(name.escape_ascii().to_string());
                    }
                    true
                }
                StreamEvent::Other(command) => !WITHOUT_CHANGES.contains(&command.id),
                StreamEvent::Mark(_) | StreamEvent::SpanRecord(_) | StreamEvent::OtherText => true,
            };
            if is_change {
                self.has_changes = true;
                self.is_active = true;
                self.changed = Some(offset);
            }
            if self.is_in_transaction {
                continue;
            }
            self.boundary = offset;
            if let Some(StreamTimestamp { time_ms, confirmed, is_first, slots, .. }) = mark {
                self.holding = slots.and_then(Holding::parse).or(self.holding.take());
                self.confirmed = confirmed.unwrap_or(self.boundary);
                if let Some(point) = self.next_point(time_ms, is_first) {
                    self.unconfirmed.extend(self.placing.add(point, now_ms));
                }
            }
            self.reach_probes();
        }
        self.offset = end;
        if self.unconfirmed.len() - self.confirmed_count() > UNCONFIRMED_MAX {
            fail!(Server: "its replicas confirm nothing");
        }
        Ok(())
    }

    /// Returns whether the stream has had changes since the last call.
    pub fn take_activity(&mut self) -> bool {
        std::mem::take(&mut self.is_active)
    }

    /// The points that have become confirmed.
    pub fn take_points(&mut self) -> Vec<Point> {
        self.unconfirmed.drain(..self.confirmed_count()).collect()
    }

    fn pass_time(&mut self, now_ms: u64, slots: Option<&SlotRanges>, pause_ms: u64) {
        if self.slots.as_ref() != slots {
            self.slots = slots.cloned();
        }
        self.reach_probes();
        if self.lag.as_ref().is_some_and(|lag| lag.is_small(now_ms)) {
            self.add_unmarked_point(now_ms, pause_ms);
        }
    }

    fn reach_probes(&mut self) {
        for time_ms in self.lag.as_mut().map(|lag| lag.reach(self.boundary)).unwrap_or_default() {
            self.add_unmarked_point(time_ms, STEP_MS);
        }
    }

    /// Adds no point less than `pause_ms` after the last one, unless the slots have changed.
    fn add_unmarked_point(&mut self, time_ms: u64, pause_ms: u64) {
        let time_ms = time_ms / STEP_MS * STEP_MS;
        let since_ms = self.last.as_ref().map_or(u64::MAX, |(last_ms, _)| time_ms.saturating_sub(*last_ms));
        let has_new_slots = self.last.as_ref().is_none_or(|(_, last)| *last != self.slots);
        if since_ms < pause_ms && !has_new_slots {
            return;
        }
        if has_new_slots && let Some(own) = &self.slots {
            // The slots can be older than the stream, so any key may have arrived or left.
            self.holding = Some(Holding {
                own: own.clone(),
                importing: SlotRanges::all().minus(own),
                migrating: own.clone(),
            });
        }
        let point = self.next_point(time_ms, since_ms > LAG_MAX_MS);
        self.unconfirmed.extend(point);
        self.last = Some((time_ms, self.slots.clone()));
        self.confirmed = u64::MAX;
    }

    fn confirmed_count(&self) -> usize {
        self.unconfirmed.partition_point(|point| point.offset <= self.confirmed)
    }

    /// With `is_first`, the changes since the last point have no times.
    /// The first point of a timeline needs slots.
    fn next_point(&mut self, time_ms: u64, is_first: bool) -> Option<Point> {
        self.has_begun |= self.holding.is_some();
        let point = Point {
            offset: self.boundary,
            time_ms,
            holding: self.holding.take(),
            ends_undated: std::mem::take(&mut self.has_changes) && is_first,
            flushes: std::mem::take(&mut self.flushes),
            unknown: self.unknown.take_if(|_| self.has_begun),
            lead_ms: None,
            changed: self.changed.take_if(|_| self.has_begun).map(|changed| changed.min(self.boundary)),
            lineage: if self.has_begun { std::mem::take(&mut self.lineage) } else { Vec::new() },
        };
        self.has_begun.then_some(point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::value::encode_request;

    const CLUSTER: Beginning =
        Beginning { offset: 1000, is_continued: false, is_cluster: true, is_marked: true };
    const UNMARKED: Beginning =
        Beginning { is_continued: true, is_cluster: false, is_marked: false, ..CLUSTER };

    fn new(beginning: Beginning) -> Dating {
        Dating::new(beginning, Placing::new(Probe::default(), 0, None))
    }

    fn feed(dating: &mut Dating, words: &[&str]) -> Vec<Point> {
        let mut bytes = Vec::new();
        encode_request(words, &mut bytes);
        dating.feed(&bytes, 1000).unwrap();
        dating.take_points()
    }

    fn mark(dating: &mut Dating, text: &str) -> Vec<Point> {
        feed(dating, &["ECHO", &format!("shoal-mark-1 {text}")])
    }

    #[test]
    fn a_point_needs_slots_and_a_majority() {
        let dating = &mut new(CLUSTER);
        assert_eq!(mark(dating, "100 all 9 first"), []);
        assert_eq!(mark(dating, "200 1000 9 next 0-5;;"), []);
        let offset = dating.offset();
        feed(dating, &["flushall"]);
        assert_eq!(mark(dating, &format!("300 {} 9 next", offset - 1)), []);
        let holding = Holding::parse(["0-5", "", ""]);
        assert_eq!(
            mark(dating, &format!("400 {offset} 9 next")),
            [Point { offset, time_ms: 200, holding, ..Point::default() }]
        );
        assert_eq!(mark(dating, "500 all 9 next")[0].flushes, ["FLUSHALL"]);
    }

    #[test]
    fn changes_without_marks_have_no_time() {
        let dating = &mut new(Beginning { is_continued: true, ..CLUSTER });
        feed(dating, &["PING"]);
        assert!(!mark(dating, "100 all 9 first")[0].ends_undated);
        feed(dating, &["DEL", "a"]);
        assert!(mark(dating, "900 all 9 first")[0].ends_undated);
    }

    #[test]
    fn another_server_gets_points_only_between_transactions_and_after_its_backlog() {
        let dating = &mut new(UNMARKED);
        dating.see_probe(Probe { offset: 1001, ..Probe::default() });
        dating.see_clock(110, None);
        assert_eq!(feed(dating, &["DEL", "a"]), []);
        let offset = dating.offset();
        dating.see_clock(210, None);
        assert!(feed(dating, &["MULTI"])[0].ends_undated);
        feed(dating, &["DEL", "b"]);
        dating.see_arrival(399, None);
        assert_eq!(
            feed(dating, &["EXEC"]),
            [Point { offset, time_ms: 300, changed: Some(offset), ..Point::default() }]
        );
    }

    #[test]
    fn any_key_of_a_node_without_marks_may_be_moving() {
        let dating = &mut new(Beginning { is_cluster: true, ..UNMARKED });
        let own = SlotRanges::from_iter([7]);
        dating.see_probe(Probe { offset: 1000, ..Probe::default() });
        dating.see_clock(100, Some(&own));
        let holding = dating.take_points().pop().unwrap().holding.unwrap();
        assert!(holding.migrating == own && holding.importing.contains(8));
    }

    #[test]
    fn a_silent_server_without_marks_gets_only_the_times_of_its_probes() {
        let times = |points: Vec<Point>| {
            Vec::from_iter(points.iter().map(|point| (point.time_ms, point.ends_undated)))
        };
        let dating = &mut new(UNMARKED);
        dating.see_probe(Probe { at_ms: 1000, offset: 1000, ..Probe::default() });
        (1..=40).for_each(|second| dating.see_clock(second * 1000, None));
        assert_eq!(times(dating.take_points()), [(1000, false), (2000, false)]);
        dating.see_probe(Probe { at_ms: 41_000, offset: 1020, ..Probe::default() });
        dating.see_probe(Probe { at_ms: 41_500, offset: 1040, ..Probe::default() });
        dating.see_arrival(60_000, None);
        assert_eq!(times(feed(dating, &["DEL", "a"])), [(41_000, true)]);
        assert_eq!(times(feed(dating, &["DEL", "b"])), [(41_500, false)]);
    }
}
