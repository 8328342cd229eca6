//! Finds the node for a slot, and for a redirection.

use shoal_protocol::SlotRanges;
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::redirection::Redirection;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};

/// The owner of each slot. A node is named by its index, in the order in which the map got the nodes.
/// A server outside a cluster is one node with all slots.
#[derive(Clone, Debug)]
pub struct SlotMap {
    nodes: Vec<Endpoint>,
    owners: Vec<Option<u16>>,
}

/// A node of a [`SlotMap`].
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    pub host: String,
    pub port: i64,
    /// A further host under which redirections can name the node.
    alias: Option<String>,
    /// Whether the node was a primary with slots when the map was made.
    is_owner: bool,
    importing: Vec<u16>,
}

impl Endpoint {
    /// `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

impl Default for SlotMap {
    fn default() -> Self {
        Self { nodes: Vec::new(), owners: vec![None; usize::from(SLOT_COUNT)] }
    }
}

impl SlotMap {
    /// Gives each primary its slots. If several claim a slot, the last one has it.
    pub fn of_nodes<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        let mut map = Self::default();
        for node in nodes {
            let index = map.add(&node.host, node.port);
            map.nodes[index].importing.extend(node.importing.keys());
            if !node.is_replica() {
                map.assign(index, &node.slots.iter().copied().collect());
            }
        }
        map
    }

    /// Adds a node without slots, and returns its index.
    pub fn add(&mut self, host: &str, port: i64) -> usize {
        self.nodes.push(Endpoint { host: host.to_owned(), port, ..Endpoint::default() });
        self.nodes.len() - 1
    }

    /// Makes a node the owner of these slots.
    pub fn assign(&mut self, index: usize, slots: &SlotRanges) {
        self.nodes[index].is_owner |= !slots.is_empty();
        for &(first, last) in slots.as_slice() {
            if let Some(owners) = self.owners.get_mut(usize::from(first)..=usize::from(last)) {
                owners.fill(u16::try_from(index).ok());
            }
        }
    }

    /// Records that the cluster knows a node under another host than the caller does.
    pub fn set_alias(&mut self, index: usize, host: &str) {
        self.nodes[index].alias = Some(host.to_owned());
    }

    /// The node with this index.
    pub fn node(&self, index: usize) -> &Endpoint {
        &self.nodes[index]
    }

    /// Returns `None` if no node has this slot.
    pub fn owner(&self, slot: u16) -> Option<usize> {
        self.owners.get(usize::from(slot))?.map(usize::from)
    }

    /// The owner of the slot of a key.
    pub fn owner_of(&self, key: &[u8]) -> Option<usize> {
        self.owner(key_slot(key))
    }

    /// Gives a slot to the node that `MOVED` names. Returns false if the map lacks that node, or if the node
    /// had no slots. Then more has changed than one slot, for example in a failover.
    pub(crate) fn follow_moved(&mut self, moved: &Redirection) -> bool {
        let owner = self.find(moved).filter(|&index| self.nodes[index].is_owner && moved.slot < SLOT_COUNT);
        if let Some(owner) = owner {
            self.assign(owner, &SlotRanges::one(moved.slot));
        }
        owner.is_some()
    }

    /// Returns the node that `ASK` names, and adds it if necessary.
    pub(crate) fn follow_ask(&mut self, ask: &Redirection) -> usize {
        // The error can have a host name, which the map lacks.
        let importer = || self.nodes.iter().position(|node| node.importing.contains(&ask.slot));
        self.find(ask).or_else(importer).unwrap_or_else(|| self.add(&ask.host, ask.port.into()))
    }

    fn find(&self, Redirection { host, port, .. }: &Redirection) -> Option<usize> {
        let has_host = |node: &Endpoint| node.host == *host || node.alias.as_ref() == Some(host);
        self.nodes.iter().position(|node| node.port == i64::from(*port) && has_host(node))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use shoal_protocol::cluster_nodes::parse_nodes;

    const NODES: &str = "\
a h:1@11 master - 0 0 1 connected 0-99
b h:2@12 master - 0 0 2 connected 100-16000
c h:3@13 slave a 0 0 1 connected 16001
d h:4@14 master - 0 0 3 connected [7-<-a]
";

    pub(crate) fn map() -> SlotMap {
        SlotMap::of_nodes(&parse_nodes(NODES).unwrap())
    }

    fn redirection(error: &str) -> Redirection {
        Redirection::parse(error.as_bytes()).unwrap()
    }

    #[test]
    fn only_moved_changes_an_owner() {
        let mut map = map();
        assert_eq!([5, 100, 16001, u16::MAX].map(|slot| map.owner(slot)), [Some(0), Some(1), None, None]);
        assert_eq!(map.follow_ask(&redirection("ASK 5 h:4")), 3);
        assert_eq!(map.owner(5), Some(0));
        assert!(map.follow_moved(&redirection("MOVED 5 h:2")));
        assert_eq!([5, 6].map(|slot| map.owner(slot)), [Some(1), Some(0)]);
    }

    #[test]
    fn moved_can_show_that_the_map_is_old() {
        let mut map = map();
        for error in ["MOVED 5 h:3", "MOVED 5 h:4", "MOVED 5 other:2", "MOVED 60000 h:2"] {
            assert!(!map.follow_moved(&redirection(error)), "{error}");
            assert_eq!(map.owner(5), Some(0), "{error}");
        }
        map.set_alias(1, "other");
        assert!(map.follow_moved(&redirection("MOVED 5 other:2")));
    }

    #[test]
    fn ask_finds_the_importing_node_under_any_name_or_adds_a_node() {
        let mut map = map();
        assert_eq!(map.follow_ask(&redirection("ASK 7 name:4")), 3);
        assert_eq!([(); 2].map(|()| map.follow_ask(&redirection("ASK 5 h:9"))), [4, 4]);
        assert_eq!(map.node(4).port, 9);
    }
}
