//! Gets one answer for each document of the cluster.
//!
//! A primary answers for those of the wanted slots that it serves. The other slots are asked again at their
//! next owner. While a slot moves key by key, its source answers first and names its keys. The target then
//! answers for all other keys.

use super::messages::{Coverage, OTHER_DEFINITION, UNFINISHED};
use super::{Failure, STRANGE_REPLY};
use crate::spanning::calls::{CallContext, DAY_MS, is_passing};
use crate::spanning::carrier::failover_ms;
use crate::spanning::error_reply;
use crate::spanning::sweep::{Assignment, Share, Sweep};
use shoal_protocol::SlotSet;
use shoal_protocol::scanner::bulk;
use shoal_spanning::gather::Gather;

/// The answers of the shards to one `ASK` or `PURGE`.
pub(super) struct ShardAnswers {
    /// The words of each request before its share.
    head: Vec<Vec<u8>>,
    /// The time that a shard may compute. `None` means no limit.
    timeout_ms: Option<u64>,
    pub sweep: Sweep,
    pub answers: Vec<Vec<u8>>,
}

impl ShardAnswers {
    pub fn new(head: Vec<Vec<u8>>, timeout_ms: Option<u64>, gather: Gather<Share>) -> Self {
        Self { head, timeout_ms, sweep: Sweep::new(gather, SlotSet::full()), answers: Vec::new() }
    }

    /// Returns true at the end.
    pub fn advance(&mut self, context: &mut CallContext<'_, '_>) -> Result<bool, Failure> {
        while let Some((assignment, reply)) = self.sweep.next_reply(context, is_temporary) {
            self.take(context, assignment, &reply)?;
        }
        for mut assignment in self.sweep.take_due(context)? {
            // The node owns these slots, even if an earlier request has looked for them at the target of a
            // move.
            assignment.share.is_arriving = false;
            self.ask(context, assignment);
        }
        Ok(self.sweep.has_ended(context)?)
    }

    /// The node can wait for the initial indexing, then for its thread, and then compute.
    fn ask(&mut self, context: &mut CallContext<'_, '_>, assignment: Assignment) {
        let limit_ms = 2 * bounded_ms(context.below.config().search_timeout_ms)
            + self.timeout_ms.map_or(DAY_MS, bounded_ms)
            + failover_ms(context.below);
        let words = assignment.share.words(&self.head);
        let link = context.links.take(context.below, assignment.peer);
        self.sweep.send(context, link, assignment, &words, limit_ms);
    }

    fn take(
        &mut self,
        context: &mut CallContext<'_, '_>,
        assignment: Assignment,
        reply: &[u8],
    ) -> Result<(), Failure> {
        if reply == error_reply(&OTHER_DEFINITION) {
            return Err(Failure::OtherDefinition);
        }
        let (coverage, answer) = Coverage::read(reply).ok_or_else(|| Failure::of_shard(reply))?;
        if answer.starts_with(b"-") {
            return Err(Failure::Reply(answer.to_vec()));
        }
        if answer == UNFINISHED {
            self.sweep.gather.record_progress();
            self.ask(context, assignment);
            return Ok(());
        }
        if !coverage.slots.is_empty() {
            self.answers.push(bulk(answer).ok_or(STRANGE_REPLY)?.to_vec());
        }
        let share = assignment.share;
        for (target, mut moved) in coverage.moved {
            moved.skipped_keys.extend_from_slice(&share.skipped_keys);
            moved.skipped_keys.sort_unstable();
            moved.skipped_keys.dedup();
            // Two nodes could name each other as the target, so a second move counts as a retry.
            if share.is_arriving {
                self.sweep.gather.want(moved);
            } else {
                self.ask(context, Assignment { peer: target, share: moved });
            }
        }
        let slots = share.slots.minus(&coverage.slots);
        if !slots.is_empty() {
            self.sweep.gather.want(Share { slots, ..share });
        }
        Ok(())
    }
}

/// Repeating the request does not help against another definition, because the catalogues must be exchanged.
fn is_temporary(reply: &[u8]) -> bool {
    is_passing(reply) && reply != error_reply(&OTHER_DEFINITION)
}

fn bounded_ms(timeout_ms: u64) -> u64 {
    if timeout_ms == 0 { DAY_MS } else { timeout_ms.min(DAY_MS) }
}
