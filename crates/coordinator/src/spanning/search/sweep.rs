//! Gets one answer for each document of the cluster.
//!
//! A primary answers for those of the wanted slots that it serves. The other slots are asked again at their next owner. While a
//! slot moves key by key, its source answers first and names its keys. The target then answers for all other keys.

use super::messages::{Coverage, OTHER_DEFINITION, Share, UNFINISHED};
use super::{Failure, Retries, STRANGE_REPLY};
use crate::spanning::calls::{Calls, DAY_MS, Line, is_failing, is_passing};
use crate::spanning::carrier::failover_ms;
use crate::spanning::error_reply;
use shoal_protocol::SlotSet;
use shoal_protocol::scanner::bulk;
use shoal_query::TIMEOUT_ERROR;
use shoal_spanning::Peer;
use shoal_state_machine::Monotonic;

pub(super) struct Sweep {
    head: Vec<Vec<u8>>,
    timeout_ms: u64,
    allows_gaps: bool,
    calls: Calls<(Peer, Share)>,
    /// The shares that their owners must still answer.
    missing: Vec<Share>,
    pub deadline: Option<Monotonic>,
    pub retries: Retries,
    pub answers: Vec<Vec<u8>>,
    pub has_gap: bool,
}

impl Sweep {
    pub fn new(head: Vec<Vec<u8>>, timeout_ms: u64, allows_gaps: bool) -> Self {
        Self {
            head,
            timeout_ms,
            allows_gaps,
            calls: Calls::new(),
            missing: vec![Share::of(SlotSet::full())],
            deadline: None,
            retries: Retries::default(),
            answers: Vec::new(),
            has_gap: false,
        }
    }

    /// Returns true at the end.
    pub fn advance(&mut self, line: &mut Line<'_, '_>) -> Result<bool, Failure> {
        while let Some(((peer, share), reply)) = self.calls.next(line) {
            self.take(line, peer, share, reply)?;
        }
        if self.calls.is_empty() && !self.missing.is_empty() && self.retries.is_due(line.below)? {
            std::mem::take(&mut self.missing).into_iter().for_each(|share| self.ask_owners(line, share));
        }
        let has_ended = self.calls.is_empty() && self.missing.is_empty();
        if has_ended || self.deadline.is_none_or(|deadline| line.below.now.monotonic < deadline) {
            return Ok(has_ended);
        }
        self.cancel(line);
        self.has_gap = true;
        if self.allows_gaps { Ok(true) } else { Err(TIMEOUT_ERROR.into()) }
    }

    pub fn is_pausing(&self) -> bool {
        self.calls.is_empty()
    }

    pub fn cancel(&mut self, line: &mut Line<'_, '_>) {
        self.calls.cancel(line);
    }

    fn ask_owners(&mut self, line: &mut Line<'_, '_>, share: Share) {
        let (view, mut unowned) = (line.below.view().cloned(), share.slots.clone());
        for node in
            view.iter().flat_map(|view| &view.nodes).filter(|node| !node.slots.is_disjoint(&share.slots))
        {
            let part =
                Share { slots: node.slots.intersection(&unowned), is_arriving: false, ..share.clone() };
            unowned = unowned.minus(&part.slots);
            if is_failing(node) { self.lose(part) } else { self.ask(line, Peer(*node.id.as_bytes()), part) }
        }
        if !unowned.is_empty() {
            self.lose(Share { slots: unowned, ..share });
        }
    }

    /// The node can wait for a first scan, then for its thread, and then compute.
    fn ask(&mut self, line: &mut Line<'_, '_>, peer: Peer, share: Share) {
        let limit_ms = 2 * bounded_ms(line.below.config().search_timeout_ms)
            + bounded_ms(self.timeout_ms)
            + failover_ms(line.below);
        self.calls.send(line, peer, &share.words(&self.head), limit_ms, (peer, share));
    }

    fn lose(&mut self, share: Share) {
        self.has_gap |= self.allows_gaps;
        self.missing.extend((!self.allows_gaps).then_some(share));
    }

    fn take(
        &mut self,
        line: &mut Line<'_, '_>,
        peer: Peer,
        share: Share,
        reply: Option<Vec<u8>>,
    ) -> Result<(), Failure> {
        let reply = match reply {
            Some(reply) if reply == error_reply(&OTHER_DEFINITION) => return Err(Failure::OtherDefinition),
            Some(reply) if !is_passing(&reply) => reply,
            refusal => {
                self.retries.refusal = refusal;
                self.lose(share);
                return Ok(());
            }
        };
        let (coverage, answer) = Coverage::read(&reply).ok_or_else(|| Failure::of_shard(&reply))?;
        if answer.starts_with(b"-") {
            return Err(Failure::Reply(answer.to_vec()));
        }
        if answer == UNFINISHED {
            self.retries = Retries::default();
            self.ask(line, peer, share);
            return Ok(());
        }
        if !coverage.slots.is_empty() {
            self.answers.push(bulk(answer).ok_or(STRANGE_REPLY)?.to_vec());
        }
        for (target, mut moved) in coverage.moved {
            moved.skipped_keys.extend_from_slice(&share.skipped_keys);
            moved.skipped_keys.sort_unstable();
            moved.skipped_keys.dedup();
            // Two nodes could name each other as the target, so a second move counts as a retry.
            if share.is_arriving { self.missing.push(moved) } else { self.ask(line, target, moved) }
        }
        let slots = share.slots.minus(&coverage.slots);
        self.missing.extend((!slots.is_empty()).then_some(Share { slots, ..share }));
        Ok(())
    }
}

fn bounded_ms(timeout_ms: u64) -> u64 {
    if timeout_ms == 0 { DAY_MS } else { timeout_ms.min(DAY_MS) }
}
