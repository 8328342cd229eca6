//! Decides where a request goes, whether it may be sent again, and when to give up.
//!
//! A caller works in rounds:
//!
//! ```text
//!   ┌─► destination ──► send ──► a reply ──────────► see_error, for an error ─┐
//!   │        │            └────► no reply ─────────► see_lost ────────────────┤
//!   │        └─────────────────► no node, no link ─► see_unsent ──────────────┤
//!   └──── next_round: pause, load a new map, or give up ◄─── Verdict::Again ──┘
//! ```
//!
//! A request is repeated only if its error proves that it has not run, or if the [`Policy`] says that a
//! second run does no harm. Requests can overtake each other when one of them is repeated.

use crate::{FailureSeries, Pace, SlotMap, Trail};
use shoal_protocol::ErrorCode;
use shoal_protocol::redirection::Redirection;

/// The wishes of one tool.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// The time for which requests are repeated.
    pub time_limit_ms: u64,
    /// Temporary errors that the tool reports at once, instead of waiting for their end.
    pub reported: &'static [ErrorCode],
    /// Whether a request is repeated after its reply was lost.
    pub may_run_twice: bool,
}

#[derive(Debug)]
pub struct Router {
    policy: Policy,
    map: SlotMap,
    failures: FailureSeries,
    /// The needs of the requests that wait for the next round.
    next: Round,
    has_seen_moved: bool,
}

/// The router's knowledge about one request.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// `None` for a request without keys, which the first node gets.
    slot: Option<u16>,
    /// The last reply, if it was `ASK`.
    ask: Option<Box<Redirection>>,
    trail: Trail,
    is_doubtful: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination {
    /// An index of the [`SlotMap`].
    pub node: usize,
    /// Whether `ASKING` must precede each command.
    pub needs_asking: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Verdict {
    /// The caller sends the request again in the next round.
    Again,
    /// The caller takes the error as the result of the request.
    Final,
}

/// The beginning of a round that repeats requests. Each variant includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Round {
    AtOnce,
    /// The caller asks for the present primaries, and calls [`Router::set_map`].
    WithNewMap,
    /// The caller first waits for [`crate::PAUSE_MS`]. Any long wait can end in a failover, so the map is
    /// renewed too.
    AfterPause,
}

impl Route {
    pub fn new(slot: Option<u16>) -> Self {
        Self { slot, ..Self::default() }
    }

    /// Whether an earlier attempt has lost its reply, so that the request may have run already.
    pub fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }
}

impl Router {
    pub fn new(policy: Policy, map: SlotMap) -> Self {
        Self { policy, map, failures: FailureSeries::default(), next: Round::AtOnce, has_seen_moved: false }
    }

    pub fn map(&self) -> &SlotMap {
        &self.map
    }

    /// Replaces the map. Earlier destinations are then invalid, so no request may be on its way.
    pub fn set_map(&mut self, map: SlotMap) {
        self.map = map;
        self.has_seen_moved = false;
    }

    /// Whether `MOVED` has arrived since the caller has made the map.
    pub fn has_seen_moved(&self) -> bool {
        self.has_seen_moved
    }

    /// Returns `None` if the slot has no owner. After `ASK`, the node can be a new one at the end of the map.
    pub fn destination(&mut self, route: &Route) -> Option<Destination> {
        let node = match (&route.ask, route.slot) {
            (Some(ask), _) => self.map.follow_ask(ask),
            (None, Some(slot)) => self.map.owner(slot)?,
            (None, None) => 0,
        };
        Some(Destination { node, needs_asking: route.ask.is_some() })
    }

    /// Takes an error with which `node` has answered a request.
    pub fn see_error(&mut self, route: &mut Route, node: usize, error: &[u8]) -> Verdict {
        let Some(hop) = route.trail.follow(error, &self.map.node(node).host) else {
            let code = ErrorCode::of(error);
            if !code.is_temporary() || self.policy.reported.contains(&code) {
                return Verdict::Final;
            }
            self.see_unsent(route);
            return Verdict::Again;
        };
        if hop.pace != Pace::AtOnce {
            self.next = Round::AfterPause;
        }
        if hop.to.is_ask {
            route.ask = Some(Box::new(hop.to));
            return Verdict::Again;
        }
        route.ask = None;
        self.has_seen_moved = true;
        if !self.map.follow_moved(&hop.to) {
            self.next = self.next.max(Round::WithNewMap);
        }
        Verdict::Again
    }

    /// Takes a request that was sent, and whose connection has ended before the reply.
    pub fn see_lost(&mut self, route: &mut Route) -> Verdict {
        route.is_doubtful = true;
        self.see_unsent(route);
        if self.policy.may_run_twice { Verdict::Again } else { Verdict::Final }
    }

    /// Takes a request that has not run, because it has no destination or no connection. It is always
    /// repeated.
    pub fn see_unsent(&mut self, route: &mut Route) {
        // The move can end meanwhile, so the owner is asked again.
        route.ask = None;
        self.next = Round::AfterPause;
    }

    /// Takes the failure to get a new map. The requests wait for another round.
    pub fn see_no_map(&mut self) {
        self.next = Round::AfterPause;
    }

    /// Ends a round after which requests must be repeated. Returns `None` if the caller gives up.
    pub fn next_round(&mut self, now_ms: u64) -> Option<Round> {
        let round = std::mem::replace(&mut self.next, Round::AtOnce);
        self.failures.see_failure(now_ms, self.policy.time_limit_ms).then_some(round)
    }

    /// Follows the last round of some requests. Later ones get the whole time limit again.
    pub fn end_rounds(&mut self) {
        self.failures.see_success();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slot_map::tests::map;

    const POLICY: Policy = Policy { time_limit_ms: 1000, reported: &[ErrorCode::Busy], may_run_twice: false };

    fn to(node: usize, needs_asking: bool) -> Option<Destination> {
        Some(Destination { node, needs_asking })
    }

    #[test]
    fn an_error_decides_the_next_round_and_the_next_node() {
        for (error, verdict, round, destination) in [
            ("MOVED 5 h:2", Verdict::Again, Round::AtOnce, to(1, false)),
            ("MOVED 5 h:3", Verdict::Again, Round::WithNewMap, to(0, false)),
            ("ASK 5 :2", Verdict::Again, Round::AtOnce, to(1, true)),
            ("ASK 5 new:9", Verdict::Again, Round::AtOnce, to(4, true)),
            ("TRYAGAIN later", Verdict::Again, Round::AfterPause, to(0, false)),
            ("READONLY replica", Verdict::Again, Round::AfterPause, to(0, false)),
            ("BUSY script", Verdict::Final, Round::AtOnce, to(0, false)),
            ("OOM full", Verdict::Final, Round::AtOnce, to(0, false)),
            ("MOVED nonsense", Verdict::Final, Round::AtOnce, to(0, false)),
        ] {
            let mut router = Router::new(POLICY, map());
            let mut route = Route::new(Some(5));
            assert_eq!(router.see_error(&mut route, 0, error.as_bytes()), verdict, "{error}");
            assert_eq!(router.next_round(0), Some(round), "{error}");
            assert_eq!(router.destination(&route), destination, "{error}");
            assert!(!route.is_doubtful(), "{error}");
        }
    }

    #[test]
    fn a_lost_request_is_repeated_only_if_it_may_run_twice() {
        for (may_run_twice, verdict) in [(false, Verdict::Final), (true, Verdict::Again)] {
            let mut router = Router::new(Policy { may_run_twice, ..POLICY }, map());
            let mut route = Route::new(Some(5));
            _ = router.see_error(&mut route, 0, b"ASK 5 h:2");
            assert_eq!(router.see_lost(&mut route), verdict);
            assert!(route.is_doubtful());
            assert_eq!(router.destination(&route), to(0, false));
        }
    }

    #[test]
    fn nodes_that_disagree_get_pauses_until_the_time_limit() {
        let mut router = Router::new(POLICY, map());
        let mut route = Route::new(Some(5));
        let rounds = [0, 1, 2, 3, 4, 5, 999, 1000].map(|now_ms| {
            _ = router.see_error(&mut route, 0, b"ASK 5 h:2");
            router.next_round(now_ms)
        });
        assert_eq!(rounds[..5], [Some(Round::AtOnce); 5]);
        assert_eq!(rounds[5..], [Some(Round::AfterPause), Some(Round::AfterPause), None]);
    }

    #[test]
    fn later_requests_get_the_whole_time_limit() {
        let mut router = Router::new(POLICY, map());
        assert!(router.next_round(0).is_some());
        router.end_rounds();
        assert_eq!([5000, 5999, 6000].map(|now_ms| router.next_round(now_ms).is_some()), [true, true, false]);
    }
}
