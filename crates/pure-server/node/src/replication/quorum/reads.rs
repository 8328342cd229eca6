//! The reads at a replica. They show no write that a failover could take back.
//!
//! A replica that is a majority together with its leader has only confirmed data. Any other one holds its
//! replies until the leader confirms their offset. If that cannot happen, the replica is *in doubt*, and
//! refuses commands on data.

use super::held::{HELD_MAX_BYTES, HeldReplies, Need};
use crate::base::Below;
use shoal_state_machine::Monotonic;

/// A replica's knowledge about the safety of its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Safe {
    /// All data may be shown.
    All,
    /// A majority has the stream up to this offset.
    Until(u64),
}

#[derive(Debug)]
pub(super) struct Reads {
    safe: Safe,
    held: HeldReplies,
    /// The time since which the data have been ahead of `safe`, and `safe` has stood still.
    waiting_since: Option<Monotonic>,
    is_in_doubt: bool,
}

impl Safe {
    fn covers(self, offset: u64) -> bool {
        !matches!(self, Self::Until(end) if end < offset)
    }
}

impl Reads {
    /// `offset` is the end of the present data.
    pub fn new(safe: Safe, offset: u64) -> Self {
        Self { safe, held: HeldReplies::default(), waiting_since: None, is_in_doubt: !safe.covers(offset) }
    }

    pub fn safe(&self) -> Safe {
        self.safe
    }

    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt
    }

    pub fn held_bytes(&self) -> usize {
        self.held.size_bytes()
    }

    /// Runs at the end of each turn, before output is sent.
    /// `news` is `None` while no primary feeds this replica. Returns true if replies were dropped.
    pub fn advance(&mut self, below: &mut Below<'_>, news: Option<Safe>) -> bool {
        let now = below.now.monotonic;
        let offset = below.stream().offset();
        if let Some(safe) = news.filter(|safe| *safe != self.safe) {
            self.safe = safe;
            self.waiting_since = None;
        }
        let safe = self.safe;
        self.held.release(below, |need| safe.covers(need.offset));
        let is_ahead = !safe.covers(offset);
        self.held.hold(below, (is_ahead && !self.is_in_doubt).then_some(Need { offset, at: now }), now);

        self.waiting_since = is_ahead.then(|| self.waiting_since.unwrap_or(now));
        let timeout_ms = u64::from(below.config().durability_timeout_ms);
        let is_overdue = self.waiting_since.is_some_and(|since| now.ms_since(since) >= timeout_ms);
        let is_full = self.held_bytes() as u64 > HELD_MAX_BYTES;
        self.is_in_doubt = is_ahead && (news.is_none() || is_overdue || is_full);
        let must_drop = self.is_in_doubt && self.held.oldest().is_some();
        if must_drop {
            self.held.give_up(below, |_| true);
        }
        must_drop
    }
}
