//! Checks that replicas receive the data of their primaries.

use crate::client::LinkedNode;
use crate::context::Context;
use crate::error::{Outcome, abort};
use crate::timeouts::Deadline;
use shoal_planner::facts::Facts;
use std::time::Duration;

/// A replica needs up to two seconds to connect. After this time, something is in its way.
const LINK_WAIT: Duration = Duration::from_secs(10);

/// Says why a replica receives nothing.
pub(crate) fn fault(replica: &mut LinkedNode) -> String {
    let info = replica.call(&["INFO", "replication"]).ok();
    let link = info.and_then(|info| Facts::read(&info.as_text()?, "").link);
    let cause = match link.as_ref().and_then(|link| link.error.last()) {
        _ if lacks_password(replica) => "It has no masterauth: CONFIG SET masterauth gives it the password of its master, and its configuration file needs it, too.".to_owned(),
        Some(error) => format!("Its last error is: {}", shoal_planner::text::printable(&error.text)),
        None => "Its log names the reason.".to_owned(),
    };
    format!("Node {} gets no data, because the link to its master is down. {cause}", replica.node.address())
}

/// Whether a replica receives data. `None` if the node is a primary, or will become a replica in a moment.
fn receives(node: &mut LinkedNode) -> Option<bool> {
    let info = node.call(&["INFO", "replication"]).ok()?;
    Facts::read(&info.as_text()?, "").link.map(|link| link.is_up || link.copied_bytes > 0)
}

/// Whether a replica has no password for its primary. All nodes of a cluster have the same password.
fn lacks_password(replica: &mut LinkedNode) -> bool {
    let mut is_set = |name: &str| {
        let reply = replica.call(&["CONFIG", "GET", name]).ok()?;
        Some(reply.as_elements()?.get(1)?.as_bytes()? != b"")
    };
    is_set("masterauth") == Some(false)
        && is_set("requirepass") == Some(true)
        && crate::node_settings::secret_rule(replica).is_none()
}

/// Waits until these replicas receive data. Prints what is in the way of the others, and returns false.
pub(crate) fn wait<'a>(replicas: impl Iterator<Item = &'a mut LinkedNode>, context: &Context) -> bool {
    let deadline = deadline(context);
    replicas
        .filter_map(|replica| wait_for(replica, &deadline).err())
        .inspect(|error| error.report(&context.operator))
        .count()
        == 0
}

/// Waits until a replica receives data, or ends the command.
pub(crate) fn require(replica: &mut LinkedNode, context: &Context) -> Outcome {
    wait_for(replica, &deadline(context))
}

fn deadline(context: &Context) -> Deadline {
    Deadline::of_answer(LINK_WAIT.min(context.access.limits.wait), &context.operator)
}

fn wait_for(replica: &mut LinkedNode, deadline: &Deadline) -> Outcome {
    let address = replica.node.address();
    let subject = || {
        format!(
            "{address} to get data from its primary. The primary may be preparing a snapshot, or may refuse the \
             connection. The replica's log names the reason."
        )
    };
    loop {
        match receives(replica) {
            Some(true) => return Ok(()),
            Some(false) if lacks_password(replica) || !deadline.allows_another_check(subject) => {
                abort!(Node: "[ERR] {}", fault(replica));
            }
            None if !deadline.allows_another_check(subject) => {
                abort!(Timeout: "[ERR] Node {} has not become a replica.", replica.node.address());
            }
            _ => {}
        }
    }
}
