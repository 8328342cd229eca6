//! Finds keys of uncovered slots outside the working primaries. `fix` would give these slots to a node
//! without the keys, and the nodes with the keys would then drop them.

use crate::client::Cluster;
use crate::costs::count_keys;
use crate::error::{Outcome, fail};
use crate::node::Node;
use std::fmt::Write;

/// Refuses a repair that would lose keys of these slots.
pub(crate) fn require_none(cluster: &mut Cluster, uncovered: &[u16]) -> Outcome {
    if uncovered.is_empty() {
        return Ok(());
    }
    let nodes = cluster.nodes();
    let orphans = cluster.members.iter_mut().filter(|member| is_orphan(&member.node, &nodes));
    let failed = (cluster.failed_members.iter_mut())
        .filter(|member| !member.node.is_replica() || is_orphan(&member.node, &nodes));
    let mut holders = String::new();
    for member in orphans.chain(failed) {
        let keys: u64 = count_keys(member, uncovered)?.iter().sum();
        let role = if member.node.is_replica() { "a replica of a lost master" } else { "a failed master" };
        if keys > 0 {
            let _ = writeln!(holders, "    {}, {role}, has {keys} keys", member.node.address());
        }
    }
    if holders.is_empty() {
        return Ok(());
    }
    fail!(
        "[ERR] Nothing is changed, because a new owner would lack keys of the uncovered slots:\n{holders}\
         *** Bring the master back, or send CLUSTER FAILOVER TAKEOVER to one of its replicas.\n\
         *** To give these keys up, stop these nodes, and use --cluster-fix-with-unreachable-masters."
    )
}

/// Refuses to cover slots while a replica that may have their keys is down, unless its keys are given up.
pub(crate) fn require_replicas(cluster: &Cluster, gives_up_unreachable: bool) -> Outcome {
    let nodes = cluster.nodes();
    match cluster.unreachable.iter().find(|node| is_orphan(node, &nodes)) {
        Some(replica) if !gives_up_unreachable => fail!(
            "[ERR] Node {} cannot be reached. It is a replica of a lost master, and may have keys of the \
             uncovered slots.\n*** Start it. To give its keys up, use --cluster-fix-with-unreachable-masters.",
            replica.address()
        ),
        _ => Ok(()),
    }
}

/// Whether a node is a replica of none of the working nodes.
fn is_orphan(node: &Node, working: &[Node]) -> bool {
    node.is_replica() && working.iter().all(|other| node.primary_id.as_ref() != Some(&other.id))
}
