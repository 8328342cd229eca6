//! Notices a node that was forked a second time, from a later copy of the original cluster.
//!
//! That node has the cluster ID and the ID of a member, but its epochs have grown elsewhere.
//! It could win against newer data.

use crate::NodeId;
use crate::machine::state::State;
use crate::messages::Header;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Forks {
    /// The first fork ID that each known node has sent to this process.
    first: BTreeMap<NodeId, u64>,
    /// The last process of each node that has sent another one. Only gossip has a fork ID.
    repeated: BTreeMap<NodeId, u64>,
}

impl Forks {
    pub fn is_repeated(&mut self, state: &State, header: &Header, fork_id: Option<u64>) -> bool {
        if let Some(fork_id) = fork_id
            && state.nodes().find(&header.sender).is_some()
            && *self.first.entry(header.sender).or_insert(fork_id) != fork_id
        {
            self.repeated.insert(header.sender, header.process);
        }
        self.repeated.get(&header.sender) == Some(&header.process)
    }
}
