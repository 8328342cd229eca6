//! Waits until nodes serve keys.

use crate::client::LinkedNode;
use crate::context::Context;
use crate::error::Outcome;
use crate::timeouts::Deadline;

/// Waits until these nodes serve keys. They refuse commands for a short time after the last slot got an
/// owner.
pub(crate) fn wait<'a>(nodes: impl Iterator<Item = &'a mut LinkedNode>, context: &Context) -> Outcome {
    let deadline = Deadline::of_wait(context);
    for node in nodes {
        let subject = format!(
            "{} to serve keys. It says that the cluster is down, so a slot has no running primary, or it cannot reach most \
             primaries.",
            node.node.address()
        );
        if !deadline.wait(&subject, || Ok(node.text(&["CLUSTER", "INFO"])?.contains("cluster_state:ok")))? {
            let missing = format!("node {} still says that the cluster is down.", node.node.address());
            let advice =
                "It serves keys when no slot is uncovered: `--cluster fix`, and say yes to all that it asks.";
            return Err(deadline.complain(&missing, advice));
        }
    }
    Ok(())
}
