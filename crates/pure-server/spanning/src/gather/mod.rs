//! Tracks a question for several nodes: which answers are missing, when to ask again, and when to give up.
//!
//! ```text
//!  want ─▶ missing ── take_due ──▶ caller ── record_request ──▶ asked ── end_request ──▶ caller
//!             ▲                                                                            │
//!             └────────────── want, lose or refuse: the unanswered rest ───────────────────┘
//! ```
//!
//! A *part* is a piece of the question that one request can answer, such as some slots or one node. The
//! question is answered when no part is missing or asked.
//! The caller sends the requests and joins the answers.
//!
//! A *gap* is a part that was given up, so the result is partial. [`Gaps`] says whether the caller accepts
//! that.

#[cfg(test)]
mod tests;

use shoal_state_machine::{Backoff, Monotonic};

/// The pauses between two attempts.
const PAUSES: Backoff = Backoff::new(1, 200);

/// The state of one question. `P` is the type of its parts.
#[derive(Debug)]
pub struct Gather<P> {
    gaps: Gaps,
    deadline: Option<Monotonic>,
    /// The parts for the next attempt.
    missing: Vec<P>,
    /// The parts whose requests have no reply yet.
    asked: Vec<(Ticket, P)>,
    last_ticket: u64,
    retries: Retries,
    has_gap: bool,
}

/// Whether the result may lack the parts of nodes that have failed or are late.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gaps {
    Allowed,
    Refused,
}

/// Names one request of a [`Gather`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket(u64);

/// The reason why a question has no complete answer.
#[derive(Debug, PartialEq, Eq)]
pub enum GatherError {
    /// The deadline has passed.
    TimedOut,
    /// The attempts have failed for too long, and the last failed request had no reply.
    Unanswered,
    /// The attempts have failed for too long. This is the last error reply of a node.
    Refused(Vec<u8>),
}

/// Allows attempts with growing pauses, for a limited time.
#[derive(Debug, Default)]
pub struct Retries {
    next_at: Option<Monotonic>,
    failing_since: Option<Monotonic>,
    /// The last error reply of a node.
    pub refusal: Option<Vec<u8>>,
}

impl<P> Gather<P> {
    /// Begins a question without parts. Without a deadline, only failed attempts can end it early.
    pub fn new(gaps: Gaps, deadline: Option<Monotonic>) -> Self {
        Self {
            gaps,
            deadline,
            missing: Vec::new(),
            asked: Vec::new(),
            last_ticket: 0,
            retries: Retries::default(),
            has_gap: false,
        }
    }

    /// Adds a part to the next attempt, for example slots that have moved to another node.
    pub fn want(&mut self, part: P) {
        self.missing.push(part);
    }

    /// Handles a part whose node has failed. It is asked again, unless gaps are allowed.
    pub fn lose(&mut self, part: P) {
        match self.gaps {
            Gaps::Allowed => self.has_gap = true,
            Gaps::Refused => self.want(part),
        }
    }

    /// Loses a part after its request has got a temporary error, or no reply.
    pub fn refuse(&mut self, part: P, refusal: Option<Vec<u8>>) {
        self.retries.refusal = refusal;
        self.lose(part);
    }

    /// Returns the parts that the caller must ask for now. An attempt begins only after all requests of the
    /// previous one have ended. The pause counts from the start of that attempt, so it may be over by then.
    ///
    /// # Errors
    /// The attempts have failed for longer than `patience_ms`.
    pub fn take_due(&mut self, now: Monotonic, patience_ms: u64) -> Result<Vec<P>, GatherError> {
        if self.is_pausing() && self.retries.is_due(now, patience_ms)? {
            Ok(std::mem::take(&mut self.missing))
        } else {
            Ok(Vec::new())
        }
    }

    /// Records that the caller sends a request for a part.
    pub fn record_request(&mut self, part: P) -> Ticket {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.asked.push((ticket, part));
        ticket
    }

    /// Returns the part of a request that has ended, or `None` if the request was cancelled. The part now
    /// counts as answered, unless the caller gives it back.
    pub fn end_request(&mut self, ticket: Ticket) -> Option<P> {
        let index = self.asked.iter().position(|(other, _)| *other == ticket)?;
        Some(self.asked.swap_remove(index).1)
    }

    /// Forgets the failed attempts, because a node has made progress with long work.
    pub fn record_progress(&mut self) {
        self.retries = Retries::default();
    }

    /// Whether no part is missing or asked.
    pub fn is_complete(&self) -> bool {
        self.asked.is_empty() && self.missing.is_empty()
    }

    /// Whether the result lacks a part.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Whether the caller must join the answers now. After the deadline, it must also call [`Self::cancel`].
    ///
    /// # Errors
    /// The deadline has passed, and gaps are refused.
    pub fn has_ended(&self, now: Monotonic) -> Result<bool, GatherError> {
        if self.is_complete() {
            return Ok(true);
        }
        if self.deadline.is_none_or(|deadline| now < deadline) {
            return Ok(false);
        }
        match self.gaps {
            Gaps::Allowed => Ok(true),
            Gaps::Refused => Err(GatherError::TimedOut),
        }
    }

    /// Gives up all parts without an answer, and returns them.
    pub fn cancel(&mut self) -> Vec<P> {
        self.has_gap |= !self.is_complete();
        let asked = self.asked.drain(..).map(|(_, part)| part);
        asked.chain(self.missing.drain(..)).collect()
    }

    /// The time after which the question waits no longer.
    pub fn deadline(&self) -> Option<Monotonic> {
        self.deadline
    }

    /// The time of the next attempt, if nothing but the pause delays it.
    pub fn retry_at(&self) -> Option<Monotonic> {
        if self.is_pausing() { self.retries.next_at } else { None }
    }

    fn is_pausing(&self) -> bool {
        self.asked.is_empty() && !self.missing.is_empty()
    }
}

impl Retries {
    /// Returns true if an attempt must begin now.
    /// The pause is half of the time for which attempts have failed.
    ///
    /// # Errors
    /// That time is longer than `patience_ms`.
    pub fn is_due(&mut self, now: Monotonic, patience_ms: u64) -> Result<bool, GatherError> {
        let failing_ms = match self.next_at {
            None => 0,
            Some(at) if now < at => return Ok(false),
            Some(_) => now.ms_since(*self.failing_since.get_or_insert(now)),
        };
        self.next_at = Some(now.plus_ms(PAUSES.after_failing_ms(failing_ms)));
        if failing_ms <= patience_ms {
            return Ok(true);
        }
        Err(self.refusal.clone().map_or(GatherError::Unanswered, GatherError::Refused))
    }

    /// The end of the pause, or `None` before the first attempt.
    pub fn next_at(&self) -> Option<Monotonic> {
        self.next_at
    }
}
