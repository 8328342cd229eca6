//! The nodes of a cluster, with their roles, slots and places.

use crate::goal::Progress;

/// A cluster as one observer sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layout {
    /// Among equal choices, the planner prefers the earlier node.
    pub nodes: Vec<Node>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub id: String,
    /// The name in messages, as `host:port`.
    pub address: String,
    pub place: Place,
    pub role: Role,
    /// The own slots in ascending order, as ranges from the first slot to the last.
    pub slots: Vec<(u16, u16)>,
    /// The time for which the node has been failing. `None` while it works.
    pub lost_for_ms: Option<u64>,
    pub progress: Progress,
}

/// The parts of the world that fail together with a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The value of `availability-zone`. Empty if the node has none.
    pub zone: String,
    /// The IP address.
    pub machine: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Primary,
    /// A replica of the node with this ID. The layout may lack that node.
    Replica(String),
}

impl Layout {
    pub fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// The primaries with slots.
    pub fn owners(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|node| node.has_slots())
    }

    /// The replicas of a node, also the lost ones.
    pub fn replicas<'a>(&'a self, primary: &'a Node) -> impl Iterator<Item = &'a Node> + Clone {
        self.nodes.iter().filter(|node| node.primary() == Some(&primary.id))
    }

    /// A primary and its replicas, also the lost ones.
    pub fn shard<'a>(&'a self, primary: &'a Node) -> impl Iterator<Item = &'a Node> + Clone {
        std::iter::once(primary).chain(self.replicas(primary))
    }
}

impl Node {
    /// The ID of the node that this one replicates.
    pub fn primary(&self) -> Option<&str> {
        match &self.role {
            Role::Primary => None,
            Role::Replica(primary) => Some(primary),
        }
    }

    pub fn has_slots(&self) -> bool {
        !self.slots.is_empty()
    }

    pub fn slot_count(&self) -> usize {
        self.slots.iter().map(|&(first, last)| usize::from(last.saturating_sub(first)) + 1).sum()
    }

    pub fn is_lost(&self) -> bool {
        self.lost_for_ms.is_some()
    }
}
