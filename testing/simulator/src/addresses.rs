//! The addresses and host names of the simulated nodes. A node keeps its name, but can get another address.

use std::sync::Arc;

/// The number in the address of each node.
#[derive(Debug)]
pub(crate) struct Addresses {
    numbers: Vec<usize>,
    /// The node that has each number.
    nodes: Vec<Option<usize>>,
}

/// The address with which a node begins.
pub(crate) fn address(node: usize) -> Arc<str> {
    format!("10.0.0.{}", node + 1).into()
}

pub(crate) fn host_name(node: usize) -> Arc<str> {
    format!("node-{node}").into()
}

impl Addresses {
    pub(crate) fn new(count: usize) -> Self {
        Self { numbers: (0..count).collect(), nodes: (0..count).map(Some).collect() }
    }

    pub(crate) fn of(&self, node: usize) -> Arc<str> {
        address(self.numbers[node])
    }

    /// Returns the node with this address or host name.
    pub(crate) fn find(&self, host: &str) -> Option<usize> {
        if let Some(node) = host.strip_prefix("node-") {
            return node.parse().ok();
        }
        let number: usize = host.strip_prefix("10.0.0.")?.parse().ok()?;
        *self.nodes.get(number.checked_sub(1)?)?
    }

    /// Gives a node an address that no node has had.
    pub(crate) fn renew(&mut self, node: usize) {
        self.nodes[self.numbers[node]] = None;
        self.numbers[node] = self.nodes.len();
        self.nodes.push(Some(node));
    }

    pub(crate) fn exchange(&mut self, first: usize, second: usize) {
        self.nodes.swap(self.numbers[first], self.numbers[second]);
        self.numbers.swap(first, second);
    }
}
