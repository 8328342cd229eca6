//! Keeps two clusters apart, although nodes meet the addresses of `cluster-join` without an operator.
//!
//! Such an address can lead to a node of another cluster with the same secret. So a cluster with a goal has a random mark,
//! which all gossip carries. A node takes the first mark that it learns, and ignores gossip with another one.

use super::state::State;
use crate::LogLevel;
use crate::messages::Header;

#[derive(Debug, Default)]
pub(super) struct Mark {
    own: Option<u64>,
    has_warned: bool,
}

impl Mark {
    pub fn new(own: Option<u64>) -> Self {
        Self { own, has_warned: false }
    }

    pub fn own(&self) -> Option<u64> {
        self.own
    }

    /// Takes a mark, unless this node has one.
    pub fn adopt(&mut self, state: &mut State, mark: u64) {
        if self.own.is_none() {
            self.own = Some(mark);
            state.changed();
        }
    }

    /// Whether gossip with this mark comes from another cluster.
    pub fn is_foreign(&mut self, state: &mut State, header: &Header, mark: u64) -> bool {
        // A new cluster has slots before it has a mark, and gets that from a node that it knows.
        let is_of_new_cluster = || {
            state.config().joins
                && state.nodes().voters().next().is_some()
                && state.nodes().find(&header.sender).is_none()
        };
        let is_foreign = self.own.map_or_else(is_of_new_cluster, |own| own != mark);
        if is_foreign && !std::mem::replace(&mut self.has_warned, true) {
            let text = format!(
                "Node {} belongs to another cluster, and is ignored. Give each cluster its own cluster-secret and \
                 cluster-join.",
                header.sender
            );
            state.log(LogLevel::Warning, text);
        }
        is_foreign
    }
}
