//! The requests that wait for their next attempt, and the bound of their size.

use crate::expected::{Expected, Recipient, Task};
use crate::layout::Address;
use shoal_server_core::Handle;
use shoal_state_machine::Monotonic;
use std::collections::BTreeSet;

/// The time that a request waits for a server if the pool has no time limit.
pub const HOLD_LIMIT_MS: u64 = 10_000;
/// The maximum size of all held requests. Others get their error at once.
const HELD_MAX_BYTES: usize = 256 * 1024 * 1024;

/// The servers that can answer a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub home: usize,
    /// Whether a replica may answer.
    pub is_read: bool,
}

/// A request that waits for its next attempt.
#[derive(Debug)]
pub(crate) struct Held {
    pub(super) expected: Expected,
    pub(super) target: Target,
    pub(super) request: Vec<u8>,
    /// The reply if the time is over.
    pub(super) error: Vec<u8>,
    pub(super) keys: BTreeSet<Vec<u8>>,
    /// `None` if the pool chooses the server.
    pub(super) named: Option<Named>,
}

/// The server that a redirection has named.
#[derive(Debug)]
pub(super) struct Named {
    pub address: Address,
    pub is_asking: bool,
    /// The connection of the redirection, while only its requests can overtake the held one.
    pub on_link: Option<usize>,
}

impl Held {
    pub fn new(expected: Expected, target: Target, request: Vec<u8>, error: &[u8]) -> Self {
        Self { expected, target, request, error: error.to_vec(), keys: BTreeSet::new(), named: None }
    }

    pub fn position(&self) -> (u64, u32) {
        self.expected.to.map_or((0, 0), |to| (to.number, to.part))
    }

    pub fn ends_at(&self) -> Monotonic {
        self.expected.deadline().unwrap_or_else(|| self.expected.since.plus_ms(HOLD_LIMIT_MS))
    }
}

#[derive(Debug, Default)]
pub(super) struct Holds {
    /// By the handles of the clients.
    queues: Vec<Queue>,
    /// The clients that may have held requests, in the order of their attempts.
    clients: Vec<Handle>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Queue {
    /// In the order in which the client has sent them.
    requests: Vec<Held>,
    retry_at: Monotonic,
}

impl Holds {
    /// The held requests of a client, in their order.
    #[inline]
    pub fn of(&self, client: Handle) -> &[Held] {
        self.queues.get(client.0 as usize).map_or(&[], |queue| &queue.requests)
    }

    pub fn awaits_probe(&self, client: Handle) -> bool {
        self.of(client).iter().rev().any(|held| held.expected.task == Task::Probe)
    }

    pub fn clients(&self) -> &[Handle] {
        &self.clients
    }

    pub fn has_room_for(&self, held: &Held) -> bool {
        self.bytes + held.request.len() <= HELD_MAX_BYTES
    }

    pub fn retry_at(&self, client: Handle) -> Monotonic {
        self.queues.get(client.0 as usize).map_or(Monotonic(0), |queue| queue.retry_at)
    }

    pub fn set_retry_at(&mut self, client: Handle, at: Monotonic) {
        self.queue(client).retry_at = at;
    }

    /// Makes the requests of all clients due.
    pub fn hurry(&mut self, now: Monotonic) {
        for client in &self.clients {
            self.queues[client.0 as usize].retry_at = now;
        }
    }

    pub fn insert(&mut self, client: Handle, held: Held) {
        if self.of(client).is_empty() && !self.clients.contains(&client) {
            self.clients.push(client);
        }
        self.bytes += held.request.len();
        let all = &mut self.queue(client).requests;
        all.insert(all.partition_point(|other| other.position() < held.position()), held);
    }

    /// Removes some requests of a client. The caller must send, answer or hold each of them.
    pub fn extract(&mut self, client: Handle, is_meant: impl Fn(&Held) -> bool) -> Vec<Held> {
        let taken: Vec<Held> = self.queue(client).requests.extract_if(.., |held| is_meant(held)).collect();
        let bytes = taken.iter().map(|held| held.request.len()).sum();
        // A second end would run a request twice, or answer it twice.
        self.bytes = self.bytes.checked_sub(bytes).expect("a held request ends twice");
        taken
    }

    /// Makes a request that has waited for its probe a usual one.
    pub fn end_probe(&mut self, to: Recipient) -> Option<&Held> {
        let held = self.queue(to.client).requests.iter_mut().find(|held| held.expected.to == Some(to))?;
        held.expected.task = Task::Usual;
        Some(held)
    }

    /// Begins a round. [`Holds::end_visit`] must follow for each of the returned clients.
    pub fn begin_round(&mut self) -> Vec<Handle> {
        std::mem::take(&mut self.clients)
    }

    pub fn end_visit(&mut self, client: Handle) {
        if !self.of(client).is_empty() {
            self.clients.push(client);
        }
    }

    /// Drops the requests of a client without an answer. Returns the last one.
    pub fn forget(&mut self, client: Handle) -> Option<Held> {
        let last = self.extract(client, |_| true).pop();
        *self.queue(client) = Queue::default();
        self.clients.retain(|other| *other != client);
        last
    }

    fn queue(&mut self, client: Handle) -> &mut Queue {
        if self.queues.len() <= client.0 as usize {
            self.queues.resize_with(client.0 as usize + 1, Queue::default);
        }
        &mut self.queues[client.0 as usize]
    }
}
