//! The surveys of a backup. It asks the nodes or the Sentinels in turn, and the shipped code interprets
//! their replies.

use crate::addresses::address;
use crate::whole_nodes::caller::Caller;
use crate::whole_nodes::network::{Actor, Network, node_at};
use crate::whole_nodes::watcher::GROUP;
use crate::world::PORT;
use shoal_client::Address;
use shoal_protocol::cluster_nodes::parse_nodes;
use shoal_protocol::value::Value;
use shoal_source::view::{Answer, Sender, SourceView, ViewFilter};
use shoal_source::{ErrorKind, Outcome, fail};
use std::collections::VecDeque;

const INTERVAL_US: u64 = 250_000;
const ANSWER_LIMIT_US: u64 = 2_000_000;

pub(super) struct Surveys {
    is_cluster: bool,
    /// The server that the user has named.
    entry: usize,
    /// The servers that can answer, the next one first.
    known: VecDeque<usize>,
    filter: ViewFilter,
    caller: Caller,
    question: Option<Question>,
    due_us: u64,
}

struct Question {
    node: usize,
    deadline_us: u64,
    replies: Vec<Value>,
}

impl Surveys {
    /// `entry` is a node of a cluster, or a Sentinel.
    pub fn new(entry: usize, is_cluster: bool) -> Self {
        Self {
            is_cluster,
            entry,
            known: VecDeque::from([entry]),
            filter: ViewFilter::default(),
            caller: Caller::new(Actor::Tool),
            question: None,
            due_us: 0,
        }
    }

    /// Returns the result of a survey that has just ended.
    pub fn run(&mut self, network: &mut Network) -> Option<Outcome<SourceView>> {
        if self.question.is_none() && network.now_us() >= self.due_us {
            self.ask(network);
        }
        let result = self.receive(network).transpose()?;
        let node = self.question.take()?.node;
        if result.is_ok() {
            self.due_us = network.now_us() + INTERVAL_US;
        } else {
            self.caller.close(network, node);
            self.due_us = network.now_us() + INTERVAL_US / self.known.len() as u64;
        }
        Some(result)
    }

    pub fn close(&mut self, network: &mut Network) {
        self.caller.close_all(network);
    }

    fn requests(&self) -> String {
        if self.is_cluster {
            "CLUSTER NODES".to_owned()
        } else {
            format!("SENTINEL MASTER {GROUP}\nSENTINEL SENTINELS {GROUP}\nSENTINEL REPLICAS {GROUP}")
        }
    }

    fn ask(&mut self, network: &mut Network) {
        let node = self.known[0];
        self.known.rotate_left(1);
        self.caller.open(network, node);
        self.caller.send(network, node, &self.requests());
        self.question =
            Some(Question { node, deadline_us: network.now_us() + ANSWER_LIMIT_US, replies: Vec::new() });
    }

    fn receive(&mut self, network: &mut Network) -> Outcome<Option<SourceView>> {
        let count = self.requests().lines().count();
        let Some(Question { node, deadline_us, replies }) = &mut self.question else { return Ok(None) };
        while replies.len() < count {
            match self.caller.receive(network, *node) {
                Ok(Some(reply)) if !reply.is_error() => replies.push(reply),
                Ok(None) if network.now_us() < *deadline_us => return Ok(None),
                _ => fail!(Server: "A server does not answer the survey."),
            }
        }
        let Answer { view, peers } = match &replies[..] {
            [primary, sentinels, replicas] => Answer::of_group(GROUP, primary, sentinels, replicas),
            _ => {
                let nodes = replies[0].as_text().and_then(|text| parse_nodes(&text));
                let nodes = nodes.ok_or_else(|| ErrorKind::Server.error("A list of nodes is invalid."))?;
                Answer::of_cluster(&nodes, &address_of(*node), "")?
            }
        };
        let sender = if *node == self.entry { Sender::NamedByUser } else { Sender::Peer };
        self.filter.accept(&view, sender, self.known.len())?;
        let peers = Vec::from_iter(peers.iter().filter_map(node_of));
        self.known.retain(|known| *known == self.entry || peers.contains(known));
        let new_peers = Vec::from_iter(peers.into_iter().filter(|peer| !self.known.contains(peer)));
        self.known.extend(new_peers);
        Ok(Some(view))
    }
}

pub fn address_of(node: usize) -> Address {
    Address::Tcp { host: address(node).to_string(), port: PORT.into() }
}

pub fn node_of(address: &Address) -> Option<usize> {
    let Address::Tcp { host, .. } = address else { return None };
    node_at(host)
}
