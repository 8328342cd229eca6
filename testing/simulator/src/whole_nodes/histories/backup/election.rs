//! Asks the replicas of a primary that has just started whether one of them may replace it.

use super::surveys::node_of;
use crate::whole_nodes::caller::Caller;
use crate::whole_nodes::network::{Actor, Network};
use shoal_protocol::value::Value;
use shoal_source::election::Election;
use shoal_source::probe::Status;
use shoal_source::{ErrorKind, Outcome};
use std::collections::BTreeMap;

const ANSWER_LIMIT_US: u64 = 500_000;

/// The shipped code asks one replica after the other, and waits for each. An actor cannot wait, so it asks all of them first.
pub(super) struct Poll {
    election: Election,
    caller: Caller,
    /// The reply to INFO of each replica that was asked, as far as it has arrived.
    replies: BTreeMap<usize, Option<Value>>,
    /// `None` before the questions.
    deadline_us: Option<u64>,
}

impl Poll {
    pub fn new(election: Election) -> Self {
        Self { election, caller: Caller::new(Actor::Tool), replies: BTreeMap::new(), deadline_us: None }
    }

    /// Returns whether the primary may be read. `false` means that replies are still open.
    ///
    /// # Errors
    /// The primary may still be replaced.
    pub fn run(
        &mut self,
        network: &mut Network,
        primary: &Status,
        parse: impl Fn(&Value) -> Status,
    ) -> Outcome<bool> {
        for (node, reply) in self.replies.iter_mut().filter(|(_, reply)| reply.is_none()) {
            *reply = self.caller.receive(network, *node).ok().flatten();
        }
        let result = self.election.require_end_with(primary, |address| {
            let reply = node_of(address).and_then(|node| self.replies.get(&node)?.as_ref());
            reply.map(&parse).ok_or_else(|| ErrorKind::Server.error("it is silent"))
        });
        if result.is_err() && self.deadline_us.is_none() {
            self.ask(network);
        }
        let is_open = self.replies.values().any(Option::is_none) && self.deadline_us > Some(network.now_us());
        if result.is_err() && is_open { Ok(false) } else { result.map(|()| true) }
    }

    pub fn close(&mut self, network: &mut Network) {
        self.caller.close_all(network);
    }

    fn ask(&mut self, network: &mut Network) {
        self.deadline_us = Some(network.now_us() + ANSWER_LIMIT_US);
        for node in self.election.candidates.iter().filter_map(node_of) {
            self.caller.open(network, node);
            self.caller.send(network, node, "INFO");
            self.replies.insert(node, None);
        }
    }
}
