//! Checks that replicas receive the data of their primaries.

use super::client::Member;
use super::log::log;
use super::timeouts::{Deadline, milliseconds};
use crate::exit::{Exit, Step};
use crate::options::Options;
use shoal_protocol::info::{info_field, info_number};
use std::time::Duration;

/// A replica needs up to two seconds to connect. After this time, something is in its way.
const LINK_WAIT: Duration = Duration::from_secs(10);

/// Why a replica receives nothing. `None` if it does, or if it is a primary.
pub(super) fn fault(replica: &mut Member) -> Option<String> {
    (link(replica) == Link::Down).then(|| {
        let address = replica.node.address();
        let cause = if lacks_password(replica) {
            "It has no masterauth: CONFIG SET masterauth gives it the password of its master, and its configuration file needs it, too."
        } else {
            "Its log names the reason."
        };
        format!("Node {address} gets no data, because the link to its master is down. {cause}")
    })
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// The replica receives data.
    Up,
    Down,
    /// The node is a primary, or will become a replica in a moment.
    Missing,
}

fn link(node: &mut Member) -> Link {
    let Ok(info) = node.call(&["INFO", "replication"]) else { return Link::Missing };
    let info = info.as_text().unwrap_or_default();
    match info_field(&info, "master_link_status") {
        None => Link::Missing,
        Some("down") if info_number(&info, "master_sync_read_bytes") <= 0 => Link::Down,
        Some(_) => Link::Up,
    }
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
            let state = link(replica);
            if state == Link::Up {
                break;
            }
            let is_hopeless = state == Link::Down && lacks_password(replica);
            if !is_hopeless && deadline.allows_another_look() {
                continue;
            }
            let address = replica.node.address();
            let fault = fault(replica).unwrap_or_else(|| format!("Node {address} has not become a replica."));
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
