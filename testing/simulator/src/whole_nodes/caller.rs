//! Connections to the client ports of nodes, for clients, the operator and MIGRATE.

use super::network::{Actor, Network, Packet, Socket};
use shoal_protocol::value::{Decoder, Value, encode_request};
use std::collections::{BTreeMap, VecDeque};

/// The connection has ended, or has carried an invalid reply. Requests without a reply may have run.
#[derive(Debug)]
pub(super) struct Broken;

pub(super) struct Caller {
    actor: Actor,
    connections: BTreeMap<usize, Connection>,
}

struct Connection {
    socket: Socket,
    decoder: Decoder,
    database: usize,
    /// For each request of [`Caller::send`] without a reply, whether [`Caller::select`] has sent it.
    are_selects: VecDeque<bool>,
}

impl Caller {
    pub fn new(actor: Actor) -> Self {
        Self { actor, connections: BTreeMap::new() }
    }

    /// Connects to a node, unless a connection is open. Returns whether the connection is new.
    pub fn open(&mut self, network: &mut Network, node: usize) -> bool {
        let is_new = self.receive(network, node).is_err();
        if is_new {
            let socket = network.connect(self.actor, Actor::Executor(node));
            self.connections.insert(
                node,
                Connection { socket, decoder: Decoder::new(), database: 0, are_selects: VecDeque::new() },
            );
        }
        is_new
    }

    pub fn send_bytes(&mut self, network: &mut Network, node: usize, bytes: Vec<u8>) {
        if let Some(Connection { socket, .. }) = self.connections.get(&node) {
            network.send(*socket, bytes);
        }
    }

    /// Sends one request whose words can have spaces.
    pub fn send_words(&mut self, network: &mut Network, node: usize, words: &[impl AsRef<[u8]>]) {
        let mut bytes = Vec::new();
        encode_request(words, &mut bytes);
        self.send_bytes(network, node, bytes);
    }

    /// Sends one request for each line on an open connection. Spaces separate the words.
    pub fn send(&mut self, network: &mut Network, node: usize, lines: &str) {
        let mut bytes = Vec::new();
        lines.lines().for_each(|line| encode_request(&line.split(' ').collect::<Vec<_>>(), &mut bytes));
        self.send_bytes(network, node, bytes);
        if let Some(connection) = self.connections.get_mut(&node) {
            connection.are_selects.extend(lines.lines().map(|line| line.starts_with("SELECT ")));
        }
    }

    /// Lets the next requests on an open connection use a database. A refusal breaks the connection.
    pub fn select(&mut self, network: &mut Network, node: usize, database: usize) {
        let connection = self.connections.get_mut(&node);
        if connection
            .is_some_and(|connection| std::mem::replace(&mut connection.database, database) != database)
        {
            self.send(network, node, &format!("SELECT {database}"));
        }
    }

    /// Returns the next reply of a node, if it has arrived.
    pub fn receive(&mut self, network: &mut Network, node: usize) -> Result<Option<Value>, Broken> {
        let Connection { socket, decoder, are_selects, .. } =
            self.connections.get_mut(&node).ok_or(Broken)?;
        while let Ok(value) = decoder.next_value() {
            match value {
                // A full server closes the connection after this error.
                Some(reply) if reply.as_error().is_some_and(|text| text.starts_with("ERR max number")) => {
                    break;
                }
                Some(reply) if are_selects.pop_front() != Some(true) => return Ok(Some(reply)),
                Some(reply) if reply.is_error() => break,
                Some(_) => continue,
                None => {}
            }
            match network.receive(*socket) {
                None => return Ok(None),
                Some(Packet::Opened) => {}
                Some(Packet::Bytes(bytes)) => decoder.feed(&bytes),
                Some(Packet::Closed { .. }) => break,
            }
        }
        self.close(network, node);
        Err(Broken)
    }

    /// See [`Network::leave`].
    pub fn leave(&mut self, network: &mut Network, node: usize) {
        if let Some(Connection { socket, .. }) = self.connections.get(&node) {
            network.leave(*socket);
        }
    }

    pub fn close_all(&mut self, network: &mut Network) {
        for connection in std::mem::take(&mut self.connections).into_values() {
            network.close(connection.socket);
        }
    }

    pub fn close(&mut self, network: &mut Network, node: usize) {
        if let Some(Connection { socket, .. }) = self.connections.remove(&node) {
            network.close(socket);
        }
    }
}
