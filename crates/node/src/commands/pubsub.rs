//! PUBLISH and SPUBLISH.

use crate::base::Withheld;
use crate::context::NodeContext;
use shoal_cluster::NodeMessage;
use shoal_cluster::messages::Publication;
use shoal_protocol::{Arguments, Outcome};
use shoal_server_core::ClientKind;

pub(super) fn publish(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    deliver(context, arguments, false)
}

pub(super) fn spublish(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    deliver(context, arguments, true)
}

fn deliver(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>, is_sharded: bool) -> Outcome {
    let (channel, message) = (arguments.take()?, arguments.take()?);
    let base = &mut context.node.base;
    let count = match base.trial_mut() {
        Some(trial) => {
            trial.withheld.push(Withheld::Message {
                channel: channel.into(),
                message: message.into(),
                is_sharded,
            });
            base.core().count_receivers(channel, is_sharded)
        }
        None => send(context, channel, message, is_sharded),
    };
    context.reply().integer(count as i64);
    Ok(())
}

/// Returns the number of receivers on this node.
pub(super) fn send(context: &mut NodeContext<'_>, channel: &[u8], message: &[u8], is_sharded: bool) -> usize {
    let NodeContext { node, session, handle, host, .. } = context;
    let count = node.base.core_mut().deliver(channel, message, is_sharded, Some((*handle, &mut **session)));
    if node.base.is_cluster() {
        let publication = Publication { channel: channel.into(), message: message.into() };
        host.cluster_bus().notify(NodeMessage::Published { publication, sharded: is_sharded });
    } else if session.kind != ClientKind::Primary {
        let name: &[u8] = if is_sharded { b"SPUBLISH" } else { b"PUBLISH" };
        node.base.changes_mut().add_own(session.database, [name, channel, message]);
    }
    count
}
