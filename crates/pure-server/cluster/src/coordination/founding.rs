//! Makes sure that a cluster is founded only once.
//!
//! The founder asks all nodes that it knows, and these must be at least the expected number. A node pledges
//! itself only if it is empty, has never seen an owner of slots, and has met all addresses of `cluster-join`.
//! It saves the pledge first, and gives no second one until the attempt is over. With all pledges, the
//! founder takes all slots at once.

use super::message::{FoundingMessage, Message};
use super::record::{Pledge, Record};
use super::shared_goal::Size;
use super::{Action, Output, REPEAT_MS, Turn, is_founded, running_nodes};
use crate::view::ViewRole;
use crate::{LogLevel, NodeId};
use shoal_state_machine::Monotonic;
use std::collections::BTreeSet;

const ATTEMPT_MS: u64 = 3000;

#[derive(Debug, Default)]
pub(super) struct Founding {
    attempt: Option<Attempt>,
    repeat_at: Monotonic,
}

#[derive(Debug)]
struct Attempt {
    number: u64,
    shard: Vec<NodeId>,
    /// The nodes whose pledges are missing.
    awaited: BTreeSet<NodeId>,
    ends_at: Monotonic,
    /// The action that takes the slots was issued. The attempt stays open until a view shows its result.
    is_decided: bool,
}

impl Founding {
    pub fn is_running(&self) -> bool {
        self.attempt.is_some()
    }

    pub fn begin(&mut self, turn: &mut Turn<'_>, record: &Record) {
        let awaited: BTreeSet<NodeId> = running_nodes(turn.view).map(|node| node.id).collect();
        if self.is_running()
            || awaited.len() < turn.settings.line.nodes()
            || record.obstacle(turn.view).is_some()
        {
            return;
        }
        let replicas = running_nodes(turn.view).filter(|node| node.primary == Some(turn.me.key));
        let shard = std::iter::once(turn.me).chain(replicas).map(|node| node.id).collect();
        let ends_at = turn.now.plus_ms(ATTEMPT_MS);
        self.attempt =
            Some(Attempt { number: turn.rng.next_u64(), shard, awaited, ends_at, is_decided: false });
        self.repeat_at = turn.now;
        // Each node learns this epoch with the question, so a later founder has a greater one.
        turn.outputs.push(Output::Act(Action::BumpEpoch));
    }

    pub fn tick(&mut self, turn: &mut Turn<'_>, record: &Record) {
        let is_impossible = is_founded(turn.view) || turn.view.role != ViewRole::Primary;
        self.attempt.take_if(|attempt| is_impossible || attempt.ends_at <= turn.now);
        if let Some(attempt) =
            self.attempt.as_mut().filter(|attempt| attempt.awaited.is_empty() && !attempt.is_decided)
        {
            attempt.is_decided = true;
            // A command that the cluster state machine has not answered can still take effect.
            attempt.ends_at = Monotonic(u64::MAX);
            turn.log(LogLevel::Notice, "All nodes have pledged. This node founds the cluster.".to_owned());
            turn.outputs.push(Output::Act(Action::TakeAllSlots));
        }
        if is_founded(turn.view) || turn.now < self.repeat_at {
            return;
        }
        self.repeat_at = turn.now.plus_ms(REPEAT_MS);
        if let Some(Attempt { number, shard, awaited, .. }) = &self.attempt {
            let ask = FoundingMessage::Ask(*number, turn.settings.line, shard.clone());
            turn.send(awaited.iter().copied().collect(), &Message::Founding(ask));
        }
        if let Some(pledge) = record.pledge() {
            turn.send(vec![pledge.founder], &Message::Founding(FoundingMessage::Query(pledge.attempt)));
        }
    }

    /// `is_complete` tells that this node has met all addresses of `cluster-join`.
    pub fn receive(
        &mut self,
        turn: &mut Turn<'_>,
        record: &mut Record,
        from: NodeId,
        message: FoundingMessage,
        is_complete: bool,
    ) {
        if is_founded(turn.view) {
            return;
        }
        let own = self.attempt.as_mut();
        match message {
            FoundingMessage::Ask(attempt, size, shard) => {
                let pledge = Pledge { attempt, founder: from, shard };
                let is_repeated = record.pledge() == Some(&pledge);
                let is_free = own.is_none_or(|own| own.number == attempt) && is_complete;
                if is_repeated
                    || is_free
                        && may_pledge(turn, record, size, &pledge)
                        && record.save_pledge(turn, Some(pledge))
                {
                    turn.send(vec![from], &Message::Founding(FoundingMessage::Pledge(attempt)));
                }
            }
            FoundingMessage::Pledge(attempt) => {
                own.filter(|own| own.number == attempt).map(|own| own.awaited.remove(&from));
            }
            FoundingMessage::Query(attempt) if own.is_none_or(|own| own.number != attempt) => {
                turn.send(vec![from], &Message::Founding(FoundingMessage::Over(attempt)));
            }
            FoundingMessage::Query(_) => {}
            FoundingMessage::Over(attempt) => {
                if record.pledge().is_some_and(|pledge| (pledge.attempt, pledge.founder) == (attempt, from)) {
                    record.save_pledge(turn, None);
                }
            }
        }
    }
}

fn may_pledge(turn: &Turn<'_>, record: &Record, size: Size, pledge: &Pledge) -> bool {
    let knows_shard = pledge.shard.iter().all(|id| turn.view.node_by_name(id.as_bytes()).is_some());
    size == turn.settings.line && knows_shard && !turn.work.has_keys && record.obstacle(turn.view).is_none()
}
