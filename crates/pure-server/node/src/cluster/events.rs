//! The recent changes of the cluster, for `CLUSTER EVENTS`. The events are the differences between two
//! successive views of this node, with their causes, and the steps towards a goal.

mod causes;

use shoal_cluster::view::NodeFacts;
use shoal_cluster::{ClusterView, NodeFlags, NodeId};
use shoal_state_machine::Now;
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of events. The oldest events are deleted first.
pub(crate) const EVENTS_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterEvent {
    /// The number of the event. The first event has number 1.
    pub id: u64,
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// `joined`, `left`, `suspected`, `failed`, `recovered`, `role`, `address`, `slots`, `epoch`, `state` or
    /// `step`.
    pub kind: &'static str,
    pub node: NodeId,
    /// A description of the change.
    pub what: String,
    /// The reason, as far as this node knows it.
    pub why: String,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterEvents {
    events: VecDeque<ClusterEvent>,
    count: u64,
}

impl ClusterEvents {
    pub fn newest(&self) -> impl ExactSizeIterator<Item = &ClusterEvent> {
        self.events.iter().rev()
    }

    /// Records the differences between two views.
    pub fn record(&mut self, now: Now, old: &ClusterView, new: &ClusterView) {
        differences(old, new).into_iter().for_each(|difference| self.add(now, difference));
    }

    pub fn add(&mut self, now: Now, difference: Difference) {
        let (kind, node, what, why) = difference;
        self.count += 1;
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(ClusterEvent { id: self.count, at_ms: now.unix_ms(), kind, node, what, why });
    }
}

/// The kind of an event, its node, its description and its reason.
type Difference = (&'static str, NodeId, String, String);

fn differences(old: &ClusterView, new: &ClusterView) -> Vec<Difference> {
    let mut found = Vec::new();
    let before: BTreeMap<NodeId, &NodeFacts> = old.nodes.iter().map(|node| (node.id, node)).collect();
    let after: BTreeMap<NodeId, &NodeFacts> = new.nodes.iter().map(|node| (node.id, node)).collect();
    let is_known = |node: &NodeFacts| !node.flags.has(NodeFlags::HANDSHAKE);
    for node in new.nodes.iter().filter(|node| is_known(node)) {
        match before.get(&node.id).filter(|old| is_known(old)) {
            Some(earlier) => compare_nodes(old, new, earlier, node, &mut found),
            None => {
                let why = if node.key == new.myself {
                    "this node has started"
                } else {
                    "CLUSTER MEET or another member named it"
                };
                found.push((
                    "joined",
                    node.id,
                    format!("{}:{}", node.host, node.client_port(false)),
                    why.to_owned(),
                ));
            }
        }
    }
    for node in old.nodes.iter().filter(|node| is_known(node) && !after.contains_key(&node.id)) {
        let why = "it was forgotten by CLUSTER FORGET or RESET, here or at another member";
        found.push(("left", node.id, format!("{}:{}", node.host, node.client_port(false)), why.to_owned()));
    }
    compare_slots(old, new, &mut found);
    if let (true, Some(me)) = (old.is_ok != new.is_ok, new.my_facts()) {
        let (what, why) = if new.is_ok {
            ("ok", "all required slots are served, and a majority of primaries is reachable".to_owned())
        } else {
            ("fail", causes::of_outage(new))
        };
        found.push(("state", me.id, what.to_owned(), why));
    }
    found
}

fn compare_nodes(
    old: &ClusterView,
    new: &ClusterView,
    earlier: &NodeFacts,
    node: &NodeFacts,
    found: &mut Vec<Difference>,
) {
    let gained = |flag| node.flags.has(flag) && !earlier.flags.has(flag);
    if gained(NodeFlags::FAILED) {
        found.push(("failed", node.id, "declared as failed".to_owned(), causes::of_failure(node)));
    } else if gained(NodeFlags::SUSPECTED) {
        let why = "it does not answer on the bus";
        found.push(("suspected", node.id, "suspected by this node".to_owned(), why.to_owned()));
    }
    let was_down = earlier.flags.has(NodeFlags::FAILED) || earlier.flags.has(NodeFlags::SUSPECTED);
    if was_down && !node.flags.has(NodeFlags::FAILED) && !node.flags.has(NodeFlags::SUSPECTED) {
        found.push(("recovered", node.id, "reachable again".to_owned(), "it answered".to_owned()));
    }
    let name_of = |view: &ClusterView, node: &NodeFacts| {
        let primary = node.primary.and_then(|key| view.node(key));
        if node.flags.has(NodeFlags::REPLICA) { primary.map(|primary| primary.id) } else { None }
    };
    let followed = name_of(old, earlier);
    let follows = name_of(new, node);
    let was_replica = earlier.flags.has(NodeFlags::REPLICA);
    let is_replica = node.flags.has(NodeFlags::REPLICA);
    match (was_replica, is_replica) {
        (true, false) => {
            found.push(("role", node.id, "primary".to_owned(), causes::of_promotion(followed, node)));
        }
        (_, true) if followed != follows || !was_replica => {
            let primary = follows.map_or_else(|| "an unknown node".to_owned(), |id| id.to_string());
            let why = causes::of_following(old, earlier, node.primary.and_then(|key| new.node(key)));
            found.push(("role", node.id, format!("replica of {primary}"), why));
        }
        _ => {}
    }
    if (&*earlier.host, earlier.client_port(false)) != (&*node.host, node.client_port(false)) {
        let what = format!("{}:{}", node.host, node.client_port(false));
        let why = format!("it has moved from {}:{}", earlier.host, earlier.client_port(false));
        found.push(("address", node.id, what, why));
    }
    if earlier.config_epoch < node.config_epoch && !is_replica {
        let what = format!("{} after {}", node.config_epoch, earlier.config_epoch);
        found.push(("epoch", node.id, what, causes::of_epoch(old, earlier, node).to_owned()));
    }
}

/// Finds slots with a different owner, and groups them by their new owner.
fn compare_slots(old: &ClusterView, new: &ClusterView, found: &mut Vec<Difference>) {
    if std::sync::Arc::ptr_eq(&old.owners, &new.owners) {
        return;
    }
    let runs = |view: &ClusterView| -> Vec<(u16, u16, NodeId)> {
        let named = |(first, last, owner)| Some((first, last, view.node(owner)?.id));
        view.owners.runs().filter_map(named).collect()
    };
    let before = runs(old);
    let after = runs(new);
    let mut changed: BTreeMap<(Option<NodeId>, Option<NodeId>), u32> = BTreeMap::new();
    let mut one = before.iter().peekable();
    let mut other = after.iter().peekable();
    let mut slot = 0u32;
    while slot < u32::from(shoal_protocol::slot::SLOT_COUNT) {
        // The owner of the current slot, and the end of its run.
        let owner = |runs: &mut std::iter::Peekable<std::slice::Iter<'_, (u16, u16, NodeId)>>| {
            while runs.next_if(|(_, last, _)| u32::from(*last) < slot).is_some() {}
            match runs.peek() {
                Some((first, last, id)) if u32::from(*first) <= slot => (Some(*id), u32::from(*last) + 1),
                Some((first, ..)) => (None, u32::from(*first)),
                None => (None, u32::from(shoal_protocol::slot::SLOT_COUNT)),
            }
        };
        let (was, until) = owner(&mut one);
        let (is, also_until) = owner(&mut other);
        let end = until.min(also_until);
        if was != is {
            *changed.entry((was, is)).or_default() += end - slot;
        }
        slot = end;
    }
    for ((was, is), count) in changed {
        let epoch = is.and_then(|id| new.node_by_name(id.as_bytes())).map(|node| node.config_epoch);
        let (node, what) = match (was, is) {
            (Some(was), Some(is)) => (is, format!("{count} slots from {was}")),
            (None, Some(is)) => (is, format!("{count} slots without an owner")),
            (Some(was), None) => (was, format!("{count} slots have no owner now")),
            (None, None) => continue,
        };
        let why = match epoch {
            Some(epoch) => format!("it has taken them with epoch {epoch}"),
            None if new.node_by_name(node.as_bytes()).is_none() => "their owner was forgotten".to_owned(),
            None => "they were taken from their owner".to_owned(),
        };
        found.push(("slots", node, what, why));
    }
}
