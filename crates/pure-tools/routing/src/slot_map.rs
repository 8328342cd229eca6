//! Finds the node for a key, and for a redirection.
//! The caller owns the connections, and decides when to repeat a request.

use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::redirection::Redirection;
use shoal_protocol::slot::{SLOT_COUNT, key_slot};

/// The owner of each slot. A node is named by its index, in the order in which the map got the nodes.
#[derive(Clone, Debug, Default)]
pub struct SlotMap {
    nodes: Vec<Node>,
    /// Further hosts under which redirections can name these nodes.
    aliases: Vec<(usize, String)>,
    owners: Vec<Option<usize>>,
}

impl SlotMap {
    /// Gives each primary its slots. If several claim a slot, the last one has it.
    pub fn new(nodes: Vec<Node>) -> Self {
        let mut owners = vec![None; usize::from(SLOT_COUNT)];
        for (index, node) in nodes.iter().enumerate().filter(|(_, node)| !node.is_replica()) {
            node.slots.iter().for_each(|slot| owners[usize::from(*slot)] = Some(index));
        }
        Self { nodes, aliases: Vec::new(), owners }
    }

    /// Adds a node without slots, and returns its index.
    pub fn add(&mut self, host: &str, port: u16) -> usize {
        self.nodes.push(Node::at(host, port.into()));
        self.nodes.len() - 1
    }

    /// Records that the cluster knows a node under another host than the caller does.
    pub fn add_alias(&mut self, index: usize, host: &str) {
        self.aliases.push((index, host.to_owned()));
    }

    /// The node with this index.
    pub fn node(&self, index: usize) -> &Node {
        &self.nodes[index]
    }

    /// Returns `None` if no node has this slot.
    pub fn owner(&self, slot: u16) -> Option<usize> {
        *self.owners.get(usize::from(slot))?
    }

    /// The owner of the slot of a key.
    pub fn owner_of(&self, key: &[u8]) -> Option<usize> {
        self.owner(key_slot(key))
    }

    /// Returns the node that a redirection names. MOVED also makes it the owner of the slot.
    ///
    /// `None` means that the map is out of date. It lacks the node, or MOVED names one that was not a primary
    /// with slots.
    pub fn follow(&mut self, Redirection { is_ask, slot, host, port }: &Redirection) -> Option<usize> {
        let is_named = |(index, node): &(usize, &Node)| {
            node.port == i64::from(*port)
                && (node.host == *host || self.aliases.contains(&(*index, host.clone())))
        };
        let (index, node) = self.nodes.iter().enumerate().find(is_named)?;
        if !is_ask {
            let may_own = !node.is_replica() && !node.slots.is_empty();
            if !may_own {
                return None;
            }
            *self.owners.get_mut(usize::from(*slot))? = Some(index);
        }
        Some(index)
    }
}

/// Reads the error MOVED or ASK of the node at `sender_host`.
/// An error without a host means the host of its sender.
pub fn redirection_in(error: &[u8], sender_host: &str) -> Option<Redirection> {
    let mut redirection = Redirection::parse(error)?;
    if redirection.host.is_empty() {
        sender_host.clone_into(&mut redirection.host);
    }
    Some(redirection)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::cluster_nodes::parse_nodes;

    const NODES: &str = "\
a h:1@11 master - 0 0 1 connected 0-99
b h:2@12 master - 0 0 2 connected 100-16000
c h:3@13 slave a 0 0 1 connected 16001
d h:4@14 master - 0 0 3 connected
";

    fn follow(map: &mut SlotMap, error: &str) -> Option<usize> {
        map.follow(&redirection_in(error.as_bytes(), "h").unwrap())
    }

    #[test]
    fn addresses_are_read() {
        let read = |error: &str| {
            redirection_in(error.as_bytes(), "h")
                .map(|found| (found.is_ask, format!("{}:{}", found.host, found.port)))
        };
        assert_eq!(read("ASK 5 10.0.0.1:7000"), Some((true, "10.0.0.1:7000".to_owned())));
        assert_eq!(read("ASK 5 :7000"), Some((true, "h:7000".to_owned())));
        assert_eq!(read("MOVED 5 10.0.0.1:7000"), Some((false, "10.0.0.1:7000".to_owned())));
        assert_eq!(read("TRYAGAIN 5 h:1"), None);
    }

    #[test]
    fn only_moved_changes_an_owner() {
        let mut map = SlotMap::new(parse_nodes(NODES).unwrap());
        assert_eq!([5, 100, 16001, u16::MAX].map(|slot| map.owner(slot)), [Some(0), Some(1), None, None]);
        assert_eq!(follow(&mut map, "ASK 5 h:4"), Some(3));
        assert_eq!(map.owner(5), Some(0));
        assert_eq!(follow(&mut map, "MOVED 5 :2"), Some(1));
        assert_eq!([5, 6].map(|slot| map.owner(slot)), [Some(1), Some(0)]);
    }

    #[test]
    fn a_redirection_can_show_that_the_map_is_old() {
        let mut map = SlotMap::new(parse_nodes(NODES).unwrap());
        for error in ["MOVED 5 h:3", "MOVED 5 h:4", "MOVED 5 other:2", "MOVED 60000 h:2", "ASK 5 h:9"] {
            assert_eq!(follow(&mut map, error), None, "{error}");
            assert_eq!(map.owner(5), Some(0), "{error}");
        }
        map.add_alias(1, "other");
        assert_eq!(follow(&mut map, "MOVED 5 other:2"), Some(1));
        assert_eq!(map.add("h", 9), 4);
        assert_eq!(follow(&mut map, "ASK 5 h:9"), Some(4));
    }
}
