//! A connection to a forwarding port that sends pipelines, and the meaning of its replies.

use super::ACTOR;
use super::scene::Scene;
use crate::whole_nodes::caller::{Broken, Caller};
use crate::whole_nodes::journal::Journal;
use crate::whole_nodes::network::Network;
use shoal_bank::{APPLIED, DOUBTS, REFUSALS, describe};
use shoal_protocol::value::Value;
use std::collections::VecDeque;

/// The time without a reply after which the client closes its connection.
const TIMEOUT_US: u64 = 4_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The request may take effect at any time, or never.
    Unknown,
    Refused,
    Applied {
        end_us: u64,
    },
}

/// A request with its number. It has one command on each line.
pub(super) type Numbered = (usize, String);

pub(super) struct Pipeliner {
    caller: Caller,
    node: Option<usize>,
    open: VecDeque<Numbered>,
    /// The replies to the first open request.
    replies: Vec<Value>,
    deadline_us: u64,
    /// The number of the first request of the connection.
    connection: usize,
}

pub(super) struct Answer {
    pub number: usize,
    pub fate: Fate,
    /// The reply to the last command.
    pub reply: Value,
}

impl Default for Pipeliner {
    fn default() -> Self {
        let (open, replies) = (VecDeque::new(), Vec::new());
        Self { caller: Caller::new(ACTOR), node: None, open, replies, deadline_us: 0, connection: 0 }
    }
}

impl Pipeliner {
    pub fn is_idle(&self) -> bool {
        self.open.is_empty()
    }

    /// Opens a connection to a random node, unless one is open. See [`Pipeliner::connect_to`].
    pub fn connect(&mut self, scene: &Scene, network: &mut Network, next_number: usize) -> usize {
        let node = scene.any_node(&mut network.rng);
        self.connect_to(node, network, next_number)
    }

    /// Opens a connection, unless one is open. Returns the number of its first request, which identifies it.
    pub fn connect_to(&mut self, node: usize, network: &mut Network, next_number: usize) -> usize {
        if self.node.is_none() {
            self.caller.open(network, node);
            (self.node, self.connection) = (Some(node), next_number);
        }
        self.connection
    }

    /// Sends requests with one write.
    pub fn send(&mut self, requests: Vec<Numbered>, network: &mut Network, journal: &mut Journal) {
        let Some(node) = self.node else { return };
        for (number, text) in &requests {
            journal.record(network.now_us(), || format!("v n{node} sends #{number} {text:?}"));
        }
        let texts: Vec<&str> = requests.iter().map(|(_, text)| text.as_str()).collect();
        self.caller.send(network, node, &texts.join("\n"));
        self.open.extend(requests);
        self.deadline_us = network.now_us() + TIMEOUT_US;
        network.wake(ACTOR, self.deadline_us);
    }

    /// Closes the connection as the node sees it. The checker still overhears the replies.
    pub fn leave(&mut self, network: &mut Network) {
        self.node.into_iter().for_each(|node| self.caller.leave(network, node));
    }

    pub fn close(&mut self, network: &mut Network) {
        self.node.take().into_iter().for_each(|node| self.caller.close(network, node));
        self.open.clear();
        self.replies.clear();
    }

    /// Returns the next request that has all its replies. An impossible reply fails the run.
    pub fn receive(&mut self, network: &mut Network, journal: &mut Journal) -> Option<Answer> {
        let (node, now_us) = (self.node?, network.now_us());
        while self.open.front().is_none_or(|(_, text)| self.replies.len() < text.lines().count()) {
            match self.caller.receive(network, node) {
                Ok(Some(reply)) if self.is_idle() => {
                    journal.fail(format!("n{node} sends {reply:?} unasked"));
                }
                Ok(Some(reply)) => self.replies.push(reply),
                Ok(None) if self.is_idle() || now_us < self.deadline_us => return None,
                Ok(None) | Err(Broken) => {
                    if let Some((number, _)) = self.open.front() {
                        journal.record(now_us, || format!("v n{node} has no reply from #{number} on"));
                    }
                    self.close(network);
                    return None;
                }
            }
        }

        let (number, request) = self.open.pop_front()?;
        let mut replies = std::mem::take(&mut self.replies);
        let text = || format!("v n{node} #{number} {request:?}: {}", describe(&replies));
        journal.record(now_us, text);
        let fate = fate_of(&request, &replies, now_us).unwrap_or_else(|| {
            journal.fail(format!("an unexpected reply: {}", text()));
            Fate::Unknown
        });
        Some(Answer { number, fate, reply: replies.pop()? })
    }
}

/// Whether an error says that the request has failed, or may have failed.
pub(super) fn is_failure(reply: &Value) -> bool {
    begins(reply, &REFUSALS) || begins(reply, &DOUBTS) || begins(reply, &[APPLIED])
}

/// Returns `None` if no correct server gives these replies.
fn fate_of(request: &str, replies: &[Value], end_us: u64) -> Option<Fate> {
    let last = replies.last()?;
    // The commands after a refused MULTI run one by one.
    if request.lines().zip(replies).any(|(line, reply)| line == "MULTI" && is_failure(reply)) {
        return Some(Fate::Unknown);
    }
    if begins(last, &REFUSALS) || request.ends_with("EXEC") && matches!(last, Value::Null(_)) {
        return Some(Fate::Refused);
    }
    if is_failure(last) {
        return Some(Fate::Unknown);
    }
    let has_error = last.is_error() || last.as_elements().unwrap_or_default().iter().any(Value::is_error);
    (!has_error).then_some(Fate::Applied { end_us })
}

pub(super) fn begins(reply: &Value, beginnings: &[&str]) -> bool {
    reply.as_error().is_some_and(|text| beginnings.iter().any(|beginning| text.starts_with(beginning)))
}
