//! Turns a command into a span when its handler needs [partners](shoal_protocol::partners) in other slots.

use crate::base::Verdict;
use crate::node::Node;
use shoal_coordinator::OperationKind;
use shoal_protocol::command::Properties;
use shoal_protocol::{Command, ErrorCode, Outcome, Request};
use shoal_server_core::{Handle, Session};
use shoal_upstream::CROSS_SHARD;

/// Returns true if [`submit`] must replace the error of a handler.
/// A script in its trial is undone instead, and repeated as a span.
#[cold]
pub(super) fn needs_span(node: &mut Node, session: &Session, command: &Command, outcome: &Outcome) -> bool {
    if !outcome.as_ref().is_err_and(|error| ErrorCode::of(error.as_bytes()) == ErrorCode::NeedsPartners) {
        return false;
    }
    if let Some(trial) = node.base.trial_mut().filter(|trial| trial.is_forwarded) {
        trial.verdict = Some(Verdict::GivenBack(CROSS_SHARD));
    }
    let is_part = command.has(Properties::LABELLED) && session.choices.answers_for_shard;
    node.spanning.is_some() && !session.is_script && !session.is_in_exec && !is_part
}

#[cold]
pub(super) fn submit(
    node: &mut Node,
    handle: Handle,
    session: &mut Session,
    command: &'static Command,
    request: Request<'_>,
) {
    if session.identity.is_forwarding {
        node.scripts.given_back = Some(CROSS_SHARD);
    } else if let Some(spanning) = &mut node.spanning {
        spanning.submit_for(handle, session, OperationKind::Command, vec![(command, request.into())]);
    }
}
