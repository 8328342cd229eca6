//! Checks that the data of a group are never replaced by empty or unrelated ones.
//!
//! Each dataset has a key that names its group. A running node must keep this key, so the last copy is safe
//! too.

use crate::whole_nodes::cluster::Cluster;
use shoal_node::testing::show;
use std::collections::BTreeMap;

pub(in crate::whole_nodes) const OWN: &str = "own-data";
pub(in crate::whole_nodes) const UNRELATED: &str = "unrelated-data";

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The life in which each node had the data of its group.
    holders: BTreeMap<usize, u64>,
}

impl Copies {
    /// Must follow each turn of a node.
    pub fn check(&mut self, cluster: &mut Cluster, node: usize) -> Result<(), String> {
        let mark = if cluster.files_of(node).is_unrelated { UNRELATED } else { OWN };
        let Some(reply) = cluster.peek(node, &["GET", "mark"]) else { return Ok(()) };
        let is_loading = reply.as_error().is_some_and(|text| text.starts_with("LOADING"));
        if reply.as_bytes() == Some(mark.as_bytes()) {
            self.holders.insert(node, cluster.life(node));
        } else if self.is_held_by(cluster, node) && !is_loading {
            return Err(format!("it had {mark}, and has {} now", show(&reply)));
        }
        Ok(())
    }

    pub fn is_held_by(&self, cluster: &Cluster, node: usize) -> bool {
        self.holders.get(&node) == Some(&cluster.life(node))
    }
}
