//! Checks that the data of a group are never replaced by empty or foreign ones.
//!
//! Each dataset has a key that names its group. A running node must keep this key, so the last copy is safe too.

use crate::whole_nodes::replication::member::Member;
use std::collections::BTreeMap;

pub(super) const OWN: &str = "own-data";
pub(super) const FOREIGN: &str = "foreign-data";

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// The life in which each node had the data of its group.
    holders: BTreeMap<usize, u64>,
}

impl Copies {
    pub fn check(&mut self, index: usize, node: &mut Member, mark: &str) -> Result<(), String> {
        // The reply is lost in the step in which a Sentinel disconnects the clients.
        let found = node.ask("GET mark");
        if found.contains(mark) {
            self.holders.insert(index, node.life);
        } else if self.is_held_by(index, node) && !found.is_empty() && !found.contains("LOADING") {
            return Err(format!("node {index} had {mark}, and has {found} now"));
        }
        Ok(())
    }

    pub fn is_held_by(&self, index: usize, node: &Member) -> bool {
        node.fixture.is_some() && self.holders.get(&index) == Some(&node.life)
    }
}
