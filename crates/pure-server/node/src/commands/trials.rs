//! Begins and ends the [`Trial`] of a script or transaction.

use super::pubsub;
use crate::base::{Base, Trial, Verdict, Withheld};
use crate::context::NodeContext;
use crate::key_observers::publish_events;
use crate::scripts::KEY_LOCKED;
use shoal_protocol::reply::OutputPosition;
use shoal_protocol::{Outcome, errors};
use shoal_spanning::Need;
use shoal_upstream::MISSING_SCRIPT;

/// Whether the running script or transaction must end, because it will be undone.
#[inline]
pub(super) fn has_failed(base: &Base) -> bool {
    base.trial().is_some_and(|trial| trial.verdict.is_some())
}

/// Answers the call of an unknown script. A forwarding node can find it on another shard.
pub(super) fn miss_script(context: &mut NodeContext<'_>) -> Outcome {
    let base = &mut context.node.base;
    let can_return = context.session.takes_trials() && base.is_cluster();
    match base.trial_mut() {
        Some(trial) => trial.verdict = Some(Verdict::GivenBack(MISSING_SCRIPT)),
        None if can_return => give_back(context, MISSING_SCRIPT),
        None => return Err(errors::NO_SCRIPT),
    }
    Ok(())
}

/// Passes on the effects of a script or transaction, or undoes them. Its reply begins at `mark`.
#[inline]
pub(super) fn close_transaction(context: &mut NodeContext<'_>, mark: OutputPosition) {
    if let Some(trial) = context.node.base.take_trial() {
        end(context, *trial, mark);
    }
    context.node.base.changes_mut().close_transaction();
    if let Some(forwarding) = &mut context.node.cluster.forwarding
        && context.session.takes_trials()
    {
        forwarding.withhold_behind_own_messages(context.now, context.handle, context.session, mark);
    }
}

fn end(context: &mut NodeContext<'_>, mut trial: Trial, mark: OutputPosition) {
    if let Some(verdict) = trial.verdict.take() {
        let can_wait = !trial.was_suspended;
        trial.undo(context.node.base.dataset_mut());
        context.node.base.changes_mut().discard_collected();
        context.session.output.truncate(mark);
        return match verdict {
            Verdict::GivenBack(reply) => give_back(context, reply),
            Verdict::Locked(slots) => {
                let spans = &mut context.node.base.dataset_mut().spans;
                context.session.is_deferred = can_wait && spans.must_wait(context.handle.0, Need::Use, slots);
                if !context.session.is_deferred {
                    context.reply().error(&KEY_LOCKED);
                }
            }
        };
    }
    for withheld in trial.withheld {
        match withheld {
            Withheld::Events(events) => {
                let mut own = Some((context.handle, &mut *context.session));
                let is_replica = context.node.base.is_replica();
                publish_events(context.node.base.core_mut(), &mut own, &events, is_replica);
            }
            Withheld::Message { channel, message, is_sharded } => {
                _ = pubsub::send(context, &channel, &message, is_sharded);
            }
        }
    }
}

pub(super) fn give_back(context: &mut NodeContext<'_>, verdict: &'static [u8]) {
    if context.session.identity.is_forwarding {
        context.node.scripts.given_back = Some(verdict);
    } else {
        context.session.output.extend(verdict);
    }
}
