//! A client with one connection to each node. It never gives up a request, so paused and blocked commands can
//! end later.

use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::network::{Actor, Network};
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::value::{Value, encode_request};
use std::collections::BTreeMap;

pub(super) struct Client {
    caller: Caller,
    /// The number of replies that each node owes.
    awaited: BTreeMap<usize, usize>,
    /// The late replies that were neither errors nor null.
    pub late_results: u64,
}

impl Client {
    pub fn new() -> Self {
        Self { caller: Caller::new(Actor::Operator), awaited: BTreeMap::new(), late_results: 0 }
    }

    /// Sends one request for each line, quoted as in `redis-cli`. Returns false if the client still waits for
    /// this node.
    pub fn send(&mut self, network: &mut Network, node: usize, lines: &str) -> bool {
        if self.awaited.contains_key(&node) {
            return false;
        }
        let mut bytes = Vec::new();
        for line in lines.lines() {
            encode_request(&split_arguments(line.as_bytes()).expect("quotes are balanced"), &mut bytes);
        }
        self.caller.open(network, node);
        self.caller.send_bytes(network, node, bytes);
        self.awaited.insert(node, lines.lines().count());
        true
    }

    /// Returns the last reply of a node, if it has arrived.
    pub fn receive(&mut self, network: &mut Network, node: usize) -> Option<Result<Value, Broken>> {
        let awaited = self.awaited.get_mut(&node)?;
        loop {
            let result = self.caller.receive(network, node).transpose()?;
            *awaited -= 1;
            if *awaited == 0 || result.is_err() {
                self.awaited.remove(&node);
                return Some(result);
            }
        }
    }

    pub fn receive_late_replies(&mut self, network: &mut Network) {
        for node in Vec::from_iter(self.awaited.keys().copied()) {
            if let Some(Ok(reply)) = self.receive(network, node) {
                self.late_results += u64::from(!reply.is_error() && !matches!(reply, Value::Null(_)));
            }
        }
    }
}
