//! A connection of a Sentinel to a node or to another Sentinel.

use super::process::Process;
use crate::link::Flow;
use crate::whole_nodes::replication::member::Member;
use shoal_node::testing::Fixture;
use shoal_node::{ClientService, Handle, RequestStatus};
use shoal_protocol::OwnedRequest;
use shoal_protocol::value::{Decoder, NullKind, Value};
use shoal_sentinel::{Address, Answer, ConnectionId, Input, Request};
use shoal_server_core::Close;

/// The other side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    Node { index: usize, handle: Handle },
    Sentinel { index: usize },
}

pub(super) struct Link {
    /// The Sentinel that has opened the connection, and its life.
    pub owner: usize,
    owner_life: u64,
    pub connection: ConnectionId,
    pub peer: Peer,
    peer_life: u64,
    delay_ms: u64,
    to_peer: Flow<Vec<String>>,
    to_owner: Flow<Value>,
    decoder: Decoder,
    /// The question that the other Sentinel has not answered yet. Later requests wait.
    pub asked: Option<u64>,
}

impl Link {
    pub fn new(owner: (usize, u64), connection: ConnectionId, peer: (Peer, u64), delay_ms: u64) -> Self {
        Self {
            owner: owner.0,
            owner_life: owner.1,
            connection,
            peer: peer.0,
            peer_life: peer.1,
            delay_ms,
            to_peer: Flow::default(),
            to_owner: Flow::default(),
            decoder: Decoder::default(),
            asked: None,
        }
    }

    pub fn send(&mut self, now_ms: u64, requests: Vec<Vec<String>>) {
        for words in requests {
            self.to_peer.send(now_ms + self.delay_ms, words);
        }
    }

    pub fn reply(&mut self, now_ms: u64, value: Value) {
        self.to_owner.send(now_ms + self.delay_ms, value);
    }

    pub fn is_owner_alive(&self, processes: &[Process]) -> bool {
        let process = &processes[self.owner];
        process.machine.is_some() && process.life == self.owner_life
    }

    fn is_peer_alive(&self, nodes: &[Member], processes: &[Process]) -> bool {
        match self.peer {
            Peer::Node { .. } => self.is_node_alive(nodes),
            Peer::Sentinel { index } => {
                processes[index].machine.is_some() && processes[index].life == self.peer_life
            }
        }
    }

    /// Whether the connected node runs and has not started again.
    pub fn is_node_alive(&self, nodes: &[Member]) -> bool {
        matches!(self.peer, Peer::Node { index, .. } if nodes[index].fixture.is_some() && nodes[index].life == self.peer_life)
    }

    /// Delivers what is due. Returns false if the peer has closed the connection.
    pub fn carry(
        &mut self,
        now_ms: u64,
        nodes: &mut [Member],
        processes: &mut [Process],
        last_ticket: &mut u64,
    ) -> bool {
        if !self.is_peer_alive(nodes, processes) {
            return false;
        }
        while self.asked.is_none()
            && let Some(words) = self.to_peer.receive(now_ms)
        {
            match self.peer {
                Peer::Node { index, handle } => {
                    let Some(Fixture { node, host, .. }) = &mut nodes[index].fixture else { return false };
                    if node.core().close_of(handle) != Close::No {
                        return false;
                    }
                    let request = OwnedRequest::new(&words);
                    let status = node.execute(host.clock, host, handle, request.as_request());
                    if status == RequestStatus::Deferred {
                        self.to_peer.put_back(words);
                        break;
                    }
                }
                Peer::Sentinel { index } => {
                    // A process that stands still reads nothing.
                    if processes[index].still_until_ms > now_ms {
                        self.to_peer.put_back(words);
                        break;
                    }
                    match ask(&mut processes[index], &words, last_ticket) {
                        Ok(value) => self.reply(now_ms, value),
                        Err(ticket) => self.asked = Some(ticket),
                    }
                }
            }
        }
        if let Peer::Node { index, handle } = self.peer {
            let Some(Fixture { node, .. }) = &mut nodes[index].fixture else { return false };
            if let Some(output) = node.core_mut().output_mut(handle) {
                let bytes = output.to_vec();
                output.consume(bytes.len());
                self.decoder.feed(&bytes);
            }
            while let Ok(Some(value)) = self.decoder.next_value() {
                self.reply(now_ms, value);
            }
            if node.core().close_of(handle) != Close::No {
                return false;
            }
        }
        while let Some(value) = self.to_owner.receive(now_ms) {
            processes[self.owner].deliver(Input::Received { connection: self.connection, value });
        }
        true
    }
}

/// Sends a request to a Sentinel. Returns the reply, or the ticket of a question that it answers later.
fn ask(process: &mut Process, words: &[String], last_ticket: &mut u64) -> Result<Value, u64> {
    let ok = |text: &str| Ok(Value::Simple(text.as_bytes().to_vec()));
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["PING"] => ok("PONG"),
        ["INFO", ..] => Ok(Value::Bulk(b"shoal_version:1\r\n".to_vec())),
        ["PUBLISH", _, text] => {
            process.deliver(Input::Hello { text: text.as_bytes().to_vec() });
            Ok(Value::Integer(1))
        }
        ["SENTINEL", "IS-MASTER-DOWN-BY-ADDR", host, port, epoch, candidate] => {
            *last_ticket += 1;
            let request = Request::IsMasterDown {
                address: Address::new(*host, port.parse().unwrap_or(0)),
                epoch: epoch.parse().unwrap_or(0),
                candidate: (*candidate != "*").then(|| (*candidate).to_owned()),
            };
            process.deliver(Input::Request { ticket: *last_ticket, request });
            Err(*last_ticket)
        }
        _ => ok("OK"),
    }
}

/// The reply to a question about the master.
pub(super) fn answer_value(answer: &Answer) -> Value {
    let Answer::Vote { is_down, leader, epoch } = answer else { return Value::Null(NullKind::Bulk) };
    let leader = leader.clone().unwrap_or_else(|| "*".to_owned());
    let epoch = Value::Integer(epoch.cast_signed());
    Value::Array(vec![Value::Integer(i64::from(*is_down)), Value::Bulk(leader.into_bytes()), epoch])
}
