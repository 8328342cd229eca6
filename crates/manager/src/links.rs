//! Checks that replicas receive the data of their primaries.

use super::client::Member;
use super::log::log;
use super::timeouts::{Deadline, milliseconds};
use crate::exit::{Exit, Step};
use crate::options::Options;
use shoal_planner::facts::Facts;
use std::time::Duration;

/// A replica needs up to two seconds to connect. After this time, something is in its way.
const LINK_WAIT: Duration = Duration::from_secs(10);

/// Says why a replica receives nothing.
pub(super) fn fault(replica: &mut Member) -> String {
    let cause = if lacks_password(replica) {
        "It has no masterauth: CONFIG SET masterauth gives it the password of its master, and its configuration file needs it, too."
    } else {
        "Its log names the reason."
    };
    format!("Node {} gets no data, because the link to its master is down. {cause}", replica.node.address())
}

/// Whether a replica receives data. `None` if the node is a primary, or will become a replica in a moment.
fn receives(node: &mut Member) -> Option<bool> {
    let info = node.call(&["INFO", "replication"]).ok()?;
    Facts::read(&info.as_text()?, "").link.map(|link| link.is_up || link.copied_bytes > 0)
}

/// Whether a replica has no password for its primary. All nodes of a cluster have the same password.
fn lacks_password(replica: &mut Member) -> bool {
    let mut is_set = |name: &str| {
        let reply = replica.call(&["CONFIG", "GET", name]).ok()?;
        Some(reply.as_elements()?.get(1)?.as_bytes()? != b"")
    };
    is_set("masterauth") == Some(false)
        && is_set("requirepass") == Some(true)
        && super::secret::rule_of(replica).is_none()
}

/// Waits until these replicas receive data. Prints what is in the way of the others, and returns false.
pub(super) fn wait<'a>(replicas: impl Iterator<Item = &'a mut Member>, options: &Options) -> bool {
    let deadline = Deadline::of_answer(LINK_WAIT.min(milliseconds(options.cluster.wait_timeout_ms)));
    let mut are_linked = true;
    for replica in replicas {
        loop {
            let state = receives(replica);
            if state == Some(true) {
                break;
            }
            let is_hopeless = state == Some(false) && lacks_password(replica);
            if !is_hopeless && deadline.allows_another_look() {
                continue;
            }
            let address = replica.node.address();
            let fault = match state {
                Some(_) => fault(replica),
                None => format!("Node {address} has not become a replica."),
            };
            log!(Error, "[ERR] {fault}\n");
            are_linked = false;
            break;
        }
    }
    are_linked
}

/// Waits until a replica receives data, or ends the command.
pub(super) fn require(replica: &mut Member, options: &Options) -> Step {
    if wait(std::iter::once(replica), options) { Ok(()) } else { Err(Exit(1)) }
}
