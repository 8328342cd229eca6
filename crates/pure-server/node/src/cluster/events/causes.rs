//! The causes of events, as far as two successive views show them.

use shoal_cluster::view::NodeFacts;
use shoal_cluster::{ClusterView, NodeFlags, NodeId};
use shoal_protocol::slot::SLOT_COUNT;

/// A node can learn the decision of the majority before it gets any report.
pub(super) fn of_failure(node: &NodeFacts) -> String {
    match node.failure_reports {
        0 => "a majority of primaries suspected it".to_owned(),
        count => format!("a majority of primaries suspected it, and {count} of them told this node"),
    }
}

/// `followed` is the former primary of the node.
pub(super) fn of_promotion(followed: Option<NodeId>, node: &NodeFacts) -> String {
    match followed {
        Some(primary) => format!("it took the place of {primary} with epoch {}", node.config_epoch),
        None => "it no longer follows a primary".to_owned(),
    }
}

/// `earlier` is the node in the old view, and `primary` is its new primary in the new view.
pub(super) fn of_following(old: &ClusterView, earlier: &NodeFacts, primary: Option<&NodeFacts>) -> String {
    let Some(primary) = primary else { return "this node does not know its primary yet".to_owned() };
    let before = old.node_by_name(primary.id.as_bytes());
    if earlier.flags.has(NodeFlags::REPLICA) {
        let followed = earlier.primary.and_then(|key| old.node(key));
        return match followed {
            None => "this node has learned its primary".to_owned(),
            Some(followed) if followed.shard_id == primary.shard_id => {
                "its shard has a new primary".to_owned()
            }
            Some(followed) => format!("it has left the shard of {}", followed.id),
        };
    }
    if earlier.slots.iter().any(|slot| primary.slots.contains(slot)) {
        format!("that node has taken its slots with epoch {}", primary.config_epoch)
    } else if before.is_some_and(|before| before.primary == Some(earlier.key)) {
        "its replica has replaced it".to_owned()
    } else if earlier.slots.iter().next().is_none() {
        "it had no slots".to_owned()
    } else {
        "it has given up its slots".to_owned()
    }
}

pub(super) fn of_epoch(old: &ClusterView, earlier: &NodeFacts, node: &NodeFacts) -> &'static str {
    let has_same_epoch = |other: &NodeFacts| {
        other.id != node.id
            && other.flags.has(NodeFlags::PRIMARY)
            && other.config_epoch == earlier.config_epoch
    };
    if earlier.flags.has(NodeFlags::REPLICA) {
        "it has become a primary"
    } else if node.slots.iter().any(|slot| !earlier.slots.contains(slot)) {
        "it has taken slots"
    } else if old.nodes.iter().any(has_same_epoch) {
        "another primary had the same epoch"
    } else {
        "it has raised its epoch without taking slots"
    }
}

pub(super) fn of_outage(view: &ClusterView) -> String {
    let is_failed = |key| view.node(key).is_some_and(|node| node.flags.has(NodeFlags::FAILED));
    let served = |failed: bool| -> u32 {
        let runs = view.owners.runs().filter(|(.., owner)| is_failed(*owner) == failed);
        runs.map(|(first, last, _)| u32::from(last) - u32::from(first) + 1).sum()
    };
    let lost = served(true);
    let unowned = u32::from(SLOT_COUNT) - lost - served(false);
    let owners = view.nodes.iter().filter(|node| node.slots.iter().next().is_some());
    match (lost, unowned, owners.filter(|node| node.flags.has(NodeFlags::SUSPECTED)).count()) {
        (0, 0, 0) => "this node is not ready to serve yet".to_owned(),
        (0, 0, silent) => format!("{silent} of {} primaries are out of reach", view.size),
        _ => format!("{unowned} slots have no owner, and {lost} belong to failed nodes"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::differences;
    use crate::testing::cluster_view;
    use shoal_cluster::view::{NodeKey, SlotOwners};
    use shoal_cluster::{ClusterView, NodeFlags};

    /// Four nodes, of which `owners` share the slots.
    fn view(owners: [u32; 2]) -> ClusterView {
        let mut slots = SlotOwners::none();
        (0..16_384).for_each(|slot| slots.set(slot, Some(NodeKey(owners[usize::from(slot >= 8192)]))));
        ClusterView { size: 2, ..cluster_view(4, slots) }
    }

    fn follow(view: &mut ClusterView, replica: usize, primary: usize) {
        view.nodes[replica].flags = NodeFlags::REPLICA;
        view.nodes[replica].primary = Some(view.nodes[primary].key);
        view.nodes[replica].shard_id = view.nodes[primary].shard_id;
    }

    fn causes(old: &ClusterView, new: &ClusterView) -> Vec<String> {
        differences(old, new).into_iter().map(|(.., why)| why).collect()
    }

    #[test]
    fn a_failover_has_one_cause_for_each_event() {
        let mut old = view([0, 1]);
        let mut new = view([0, 2]);
        follow(&mut old, 2, 1);
        follow(&mut old, 3, 1);
        new.nodes[2].shard_id = old.nodes[1].shard_id;
        new.nodes[2].config_epoch = 9;
        follow(&mut new, 1, 2);
        follow(&mut new, 3, 2);
        let expected = [
            "that node has taken its slots with epoch 9",
            &format!("it took the place of {} with epoch 9", old.nodes[1].id),
            "it has become a primary",
            "its shard has a new primary",
            "it has taken them with epoch 9",
        ];
        assert_eq!(causes(&old, &new), expected);
    }

    #[test]
    fn a_new_replica_and_a_moved_one_differ() {
        let mut old = view([0, 1]);
        let mut new = view([0, 1]);
        follow(&mut old, 3, 0);
        follow(&mut new, 2, 1);
        follow(&mut new, 3, 1);
        let moved = format!("it has left the shard of {}", old.nodes[0].id);
        assert_eq!(causes(&old, &new), ["it had no slots", &moved]);
    }

    #[test]
    fn reports_are_counted_only_if_some_have_arrived() {
        let old = view([0, 1]);
        let mut new = view([0, 1]);
        new.nodes[2].flags.set(NodeFlags::FAILED);
        new.nodes[3].flags.set(NodeFlags::FAILED);
        new.nodes[3].failure_reports = 1;
        let cause = "a majority of primaries suspected it";
        assert_eq!(causes(&old, &new), [cause, &format!("{cause}, and 1 of them told this node")]);
    }

    #[test]
    fn an_outage_counts_the_silent_primaries() {
        let old = view([0, 1]);
        let mut new = view([0, 1]);
        new.nodes[1].flags.set(NodeFlags::SUSPECTED);
        new.is_ok = false;
        assert_eq!(
            causes(&old, &new),
            ["it does not answer on the bus", "1 of 2 primaries are out of reach"]
        );
    }
}
