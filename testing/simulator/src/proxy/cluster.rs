//! A model of a cluster: which node has which keys, and what it answers. All nodes share the data, so a replacement has them too.

use shoal_protocol::slot::{SLOT_COUNT, key_slot};
use shoal_protocol::{OutputBuffer, Reply, Request};
use shoal_state_machine::{Monotonic, Rng};
use std::collections::{BTreeMap, BTreeSet};

pub const NODES: usize = 4;
const FIRST_PORT: u16 = 7000;
/// The slots have this number of equal ranges, which move as a whole.
const RANGES: usize = 8;
const SLOTS_PER_RANGE: u16 = SLOT_COUNT / RANGES as u16;
const LOADING: &str = "LOADING Redis is loading the dataset in memory";

#[derive(Clone, Copy, Debug, Default)]
pub struct Node {
    /// A killed node is back at this time.
    pub down_until: Monotonic,
    /// After its start, it loads its data until this time.
    pub loads_until: Monotonic,
    /// A stopped node reads its requests at this time.
    pub stopped_until: Monotonic,
}

/// A range on its way to another node, and the keys that are already there.
#[derive(Debug)]
struct Move {
    range: usize,
    to: usize,
    arrived: BTreeSet<Vec<u8>>,
}

#[derive(Debug)]
pub struct Cluster {
    pub nodes: [Node; NODES],
    owners: [usize; RANGES],
    moving: Option<Move>,
    values: BTreeMap<Vec<u8>, Vec<u8>>,
}

pub fn port(node: usize) -> u16 {
    FIRST_PORT + node as u16
}

pub fn node_at(port: u16) -> Option<usize> {
    let node = usize::from(port.checked_sub(FIRST_PORT)?);
    (node < NODES).then_some(node)
}

impl Default for Cluster {
    fn default() -> Self {
        // The last node has no slots at first.
        let owners = std::array::from_fn(|range| range % (NODES - 1));
        Self { nodes: Default::default(), owners, moving: None, values: BTreeMap::new() }
    }
}

impl Cluster {
    /// Moves the ranges of a node to another one, as a failover does. Nodes that send or receive slots stay.
    pub fn replace(&mut self, node: usize, by: usize) {
        let is_busy = |moving: &Move| moving.to == node || self.owners[moving.range] == node;
        if !self.moving.as_ref().is_some_and(is_busy) {
            self.owners.iter_mut().filter(|owner| **owner == node).for_each(|owner| *owner = by);
        }
    }

    /// Begins to move a range, or ends it.
    pub fn move_slots(&mut self, rng: &mut Rng) {
        match self.moving.take() {
            Some(Move { range, to, .. }) => self.owners[range] = to,
            None => {
                let (range, to) = (rng.index(RANGES), rng.index(NODES));
                if self.owners[range] != to {
                    self.moving = Some(Move { range, to, arrived: BTreeSet::new() });
                }
            }
        }
    }

    /// Some more keys of the moving range arrive.
    pub fn move_keys(&mut self, rng: &mut Rng) {
        let Some(moving) = &mut self.moving else { return };
        let keys = self.values.keys().filter(|key| range_of(key) == moving.range);
        moving.arrived.extend(keys.filter(|_| rng.chance(1, 2)).cloned());
    }

    /// Carries out a request on a node.
    pub fn run(&mut self, now: Monotonic, node: usize, is_asking: bool, request: &Request<'_>) -> Vec<u8> {
        let mut output = OutputBuffer::new();
        let mut reply = Reply::new(&mut output, false);
        let name = request.argument(0).to_ascii_lowercase();
        match name.as_slice() {
            b"cluster" => self.write_slots(&mut reply),
            b"ping" | b"asking" | b"readonly" => reply.ok(),
            _ if request.len() < 2 => reply.error(&"ERR wrong number of arguments".to_owned().into()),
            _ if now < self.nodes[node].loads_until => reply.error(&LOADING.to_owned().into()),
            _ => match self.refusal(node, is_asking, request, &name) {
                Some(refusal) => reply.error(&refusal.into()),
                None => self.run_here(request, &name, &mut reply),
            },
        }
        output.to_vec()
    }

    fn run_here(&mut self, request: &Request<'_>, name: &[u8], reply: &mut Reply<'_>) {
        match name {
            b"set" | b"mset" => {
                for at in (1..request.len()).step_by(2) {
                    self.values.insert(request.argument(at).to_vec(), request.argument(at + 1).to_vec());
                }
                reply.ok();
            }
            b"get" => self.write_value(request.argument(1), reply),
            b"mget" => {
                reply.array(request.len() - 1);
                (1..request.len()).for_each(|at| self.write_value(request.argument(at), reply));
            }
            _ => reply.error(&"ERR unknown command".to_owned().into()),
        }
    }

    fn write_value(&self, key: &[u8], reply: &mut Reply<'_>) {
        match self.values.get(key) {
            Some(value) => reply.bulk(value),
            None => reply.null(),
        }
    }

    /// The redirection for a request that this node cannot carry out.
    fn refusal(&self, node: usize, is_asking: bool, request: &Request<'_>, name: &[u8]) -> Option<String> {
        let step = if name == b"mset" || name == b"set" { 2 } else { 1 };
        let keys: Vec<&[u8]> = (1..request.len()).step_by(step).map(|at| request.argument(at)).collect();
        let slot = key_slot(keys[0]);
        if keys.iter().any(|key| key_slot(key) != slot) {
            return Some("CROSSSLOT Keys in request don't hash to the same slot".to_owned());
        }
        let range = range_of(keys[0]);
        let owner = self.owners[range];
        let moving = self.moving.as_ref().filter(|moving| moving.range == range);
        let is_there = |key: &&&[u8]| {
            moving.is_some_and(|moving| moving.arrived.contains(**key)) || !self.values.contains_key(**key)
        };
        let there = keys.iter().filter(is_there).count();
        match moving {
            Some(moving) if node == moving.to && is_asking => None,
            Some(moving) if node == owner && there > 0 => Some(if there < keys.len() {
                "TRYAGAIN Multiple keys request during rehashing of slot".to_owned()
            } else {
                format!("ASK {slot} 127.0.0.1:{}", port(moving.to))
            }),
            _ if node == owner => None,
            _ => Some(format!("MOVED {slot} 127.0.0.1:{}", port(owner))),
        }
    }

    fn write_slots(&self, reply: &mut Reply<'_>) {
        reply.array(RANGES);
        for (range, &owner) in self.owners.iter().enumerate() {
            let first = range as u16 * SLOTS_PER_RANGE;
            reply.array(3);
            reply.integer(first.into());
            reply.integer((first + SLOTS_PER_RANGE - 1).into());
            reply.array(3);
            reply.bulk(b"127.0.0.1");
            reply.integer(port(owner).into());
            reply.bulk(format!("node{owner}").as_bytes());
        }
    }
}

fn range_of(key: &[u8]) -> usize {
    usize::from(key_slot(key) / SLOTS_PER_RANGE)
}
