//! Clients whose command waits for a key: BLPOP, BZPOPMIN, XREAD and similar commands.
//!
//! ```text
//! run ── finds nothing ──▶ waiting, in a queue for each of its keys
//!                            │ ▲
//!    a key has changed ──────▶ retry ── finds something ──▶ reply, and propagate the effects;
//!                            │                              these may change further keys
//!                            ├── timeout ──▶ the null reply of the command
//!                            └── CLIENT UNBLOCK, a new role, a slot moved away ──▶ an error
//! ```
//!
//! A command can also ask for a retry after some time. Its first key then counts as changed.
//! TS.READ has a *last try*, which answers with the data so far at the timeout or after a deletion.
//!
//! Keys are processed in the order in which they changed. The clients of a key are served in the order in
//! which they arrived. A client that finds nothing again keeps its position. A client that was served leaves
//! the queue permanently. So the work always ends, even if served clients write to keys that other clients
//! wait for. Clients are served between commands, and after a complete transaction.

use shoal_protocol::{Command, OwnedRequest, Request};
use shoal_server_core::{Handle, Session};
use shoal_state_machine::{Monotonic, Now};
use shoal_store::Keyspace;
use shoal_store::context::{Block, TimeoutReply};
use shoal_store::types::Type;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// A client that waits.
#[derive(Debug)]
pub(crate) struct Waiter {
    /// The position in the order of arrival.
    number: u64,
    database: usize,
    keys: Vec<Vec<u8>>,
    kind: Type,
    until_key_goes: bool,
    deadline: Option<Monotonic>,
    retry_at: Option<Monotonic>,
    pub on_timeout: TimeoutReply,
    pub command: &'static Command,
    pub request: Arc<OwnedRequest>,
    pub retry: Arc<OwnedRequest>,
    last_try: Option<OwnedRequest>,
    /// The time that the command has run so far, without the waiting time.
    pub spent_us: u64,
}

/// A command that has found nothing, and must wait.
pub(crate) struct BlockedCommand<'a> {
    pub command: &'static Command,
    pub request: &'a Request<'a>,
    pub block: Block,
    /// The time that the command has run so far.
    pub spent_us: u64,
}

/// The clients at one key.
#[derive(Debug, Default)]
struct Queue {
    /// The clients by their `Waiter::number`.
    clients: BTreeMap<u64, Handle>,
    /// The number of clients that also want to know when the key is deleted.
    until_key_goes: usize,
    /// The key is in the list of changed keys.
    is_ready: bool,
    /// The key is in that list because its whole database has changed, so it may have expired long ago.
    may_be_expired: bool,
}

/// All clients that wait for keys.
#[derive(Debug, Default)]
pub(crate) struct Blocking {
    waiters: BTreeMap<Handle, Waiter>,
    /// The queues by database and key.
    queues: BTreeMap<usize, BTreeMap<Vec<u8>, Queue>>,
    deadlines: BTreeSet<(Monotonic, Handle)>,
    retries: BTreeSet<(Monotonic, Handle)>,
    /// Changed keys that clients wait for, in the order of processing.
    ready: VecDeque<(usize, Vec<u8>)>,
    next_number: u64,
}

impl Blocking {
    /// Whether no client waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Whether there are changed keys to process.
    #[inline]
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// The number of clients that wait with a timeout.
    pub fn deadline_count(&self) -> usize {
        self.deadlines.len()
    }

    /// The earliest deadline or timed retry of a waiting client.
    pub fn next_deadline(&self) -> Option<Monotonic> {
        self.deadlines.first().into_iter().chain(self.retries.first()).map(|&(at, _)| at).min()
    }

    /// Records a change of a key for each client whose timed retry is due.
    pub fn record_due_retries(&mut self, now: Monotonic) {
        while let Some(&(_, handle)) = self.retries.first().filter(|(at, _)| *at <= now) {
            self.retries.pop_first();
            let waiter = self.waiters.get(&handle);
            if let Some((database, key)) =
                waiter.and_then(|waiter| Some((waiter.database, waiter.keys.first()?.clone())))
            {
                self.record(database, &key);
            }
        }
    }

    /// The number of keys that clients wait for. The second number counts only the keys whose deletion also
    /// matters to a client.
    pub fn key_counts(&self) -> (usize, usize) {
        let queues = || self.queues.values().flat_map(BTreeMap::values);
        (queues().count(), queues().filter(|queue| queue.until_key_goes > 0).count())
    }

    /// Records that a key was changed or deleted, if a client waits for it.
    pub fn record(&mut self, database: usize, key: &[u8]) {
        if let Some(queue) = self.queues.get_mut(&database).and_then(|queues| queues.get_mut(key))
            && !queue.is_ready
        {
            queue.is_ready = true;
            queue.may_be_expired = false;
            self.ready.push_back((database, key.to_vec()));
        }
    }

    /// Records that all keys of a database may have changed.
    pub fn record_database(&mut self, database: usize) {
        let Some(queues) = self.queues.get_mut(&database) else { return };
        for (key, queue) in queues.iter_mut().filter(|(_, queue)| !queue.is_ready) {
            queue.is_ready = true;
            queue.may_be_expired = true;
            self.ready.push_back((database, key.clone()));
        }
    }

    /// Records that all keys of all databases may have changed.
    pub fn record_all(&mut self) {
        let databases: Vec<usize> = self.queues.keys().copied().collect();
        databases.into_iter().for_each(|database| self.record_database(database));
    }

    /// The waiting clients, each with its command and its first key.
    pub fn iter(&self) -> impl Iterator<Item = (Handle, &'static Command, &[u8])> {
        self.waiters
            .iter()
            .filter_map(|(&handle, waiter)| Some((handle, waiter.command, &**waiter.keys.first()?)))
    }

    pub fn waits_for(&self, database: usize, key: &[u8]) -> bool {
        self.queues.get(&database).is_some_and(|queues| queues.contains_key(key))
    }

    /// The next position in the order of arrival.
    pub fn take_turn(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    pub fn waiter(&self, handle: Handle) -> Option<&Waiter> {
        self.waiters.get(&handle)
    }

    /// A client whose timeout has passed.
    pub fn first_expired(&self, now: Monotonic) -> Option<Handle> {
        self.deadlines.first().filter(|(deadline, _)| *deadline <= now).map(|&(_, handle)| handle)
    }

    /// The clients whose timeouts have passed.
    pub fn all_expired(&self, now: Monotonic) -> Vec<Handle> {
        self.deadlines
            .iter()
            .take_while(|(deadline, _)| *deadline <= now)
            .map(|&(_, handle)| handle)
            .collect()
    }

    /// Lets the next retry of a client be its last try. Returns false if its command has none.
    pub fn use_last_try(&mut self, handle: Handle) -> bool {
        let Some(waiter) = self.waiters.get_mut(&handle) else { return false };
        waiter.last_try.take().map(|request| waiter.retry = Arc::new(request)).is_some()
    }

    /// Blocks a client whose command has found nothing.
    pub fn begin(&mut self, now: Now, handle: Handle, session: &mut Session, blocked: BlockedCommand<'_>) {
        let BlockedCommand { command, request, block, spent_us } = blocked;
        let retry_at = block.retry_after_ms.map(|after_ms| now.monotonic.plus_ms(after_ms));
        if let Some(before) = self.waiters.get(&handle).and_then(|waiter| waiter.retry_at) {
            self.retries.remove(&(before, handle));
        }
        self.retries.extend(retry_at.map(|at| (at, handle)));
        // A client that has retried keeps its position and its deadline.
        if let Some(waiter) = self.waiters.get_mut(&handle) {
            waiter.retry_at = retry_at;
            waiter.spent_us = spent_us;
            session.is_blocked = true;
            return;
        }
        let Block { keys, kind, timeout_ms, on_timeout, retry, last_try, until_key_goes, .. } = block;
        let mut known = BTreeSet::new();
        let keys: Vec<Vec<u8>> = keys.into_iter().filter(|key| known.insert(key.clone())).collect();
        let number = self.take_turn();
        session.is_blocked = true;
        let request = Arc::new(OwnedRequest::copy(request));
        let waiter = Waiter {
            number,
            database: session.database,
            keys,
            kind,
            until_key_goes,
            deadline: (timeout_ms > 0).then(|| now.monotonic.plus_ms(timeout_ms)),
            retry_at,
            on_timeout,
            command,
            retry: retry.map_or_else(|| Arc::clone(&request), Arc::new),
            last_try,
            request,
            spent_us,
        };
        self.add(handle, waiter);
    }

    pub fn remove(&mut self, handle: Handle) -> Option<Waiter> {
        let waiter = self.waiters.remove(&handle)?;
        if let Some(deadline) = waiter.deadline {
            self.deadlines.remove(&(deadline, handle));
        }
        if let Some(at) = waiter.retry_at {
            self.retries.remove(&(at, handle));
        }
        let queues = self.queues.get_mut(&waiter.database)?;
        for key in &waiter.keys {
            let Some(queue) = queues.get_mut(key) else { continue };
            queue.clients.remove(&waiter.number);
            queue.until_key_goes -= usize::from(waiter.until_key_goes);
            if queue.clients.is_empty() {
                queues.remove(key);
            }
        }
        if queues.is_empty() {
            self.queues.remove(&waiter.database);
        }
        Some(waiter)
    }

    /// Removes the next changed key from the list.
    pub fn take_ready(&mut self) -> Option<(usize, Vec<u8>)> {
        let (database, key) = self.ready.pop_front()?;
        if let Some(queue) = self.queues.get_mut(&database).and_then(|queues| queues.get_mut(&key)) {
            queue.is_ready = false;
        }
        Some((database, key))
    }

    /// The turns in all queues that are taken now, for [`Blocking::next_to_serve`].
    pub fn turns(&self) -> Range<u64> {
        0..self.next_number
    }

    /// The next client within `turns` that a changed key can serve.
    /// Removes its turn and the earlier ones from `turns`.
    pub fn next_to_serve(
        &self,
        keys: &Keyspace,
        now: Now,
        database: usize,
        key: &[u8],
        turns: &mut Range<u64>,
    ) -> Option<Handle> {
        let queue = self.queues.get(&database)?.get(key)?;
        let entry = keys.database(database).find(key).map(|found| keys.database(database).entry(found));
        // If a key has expired since its change, the retried command deletes it.
        let unix_ms = if queue.may_be_expired { now.unix_ms() } else { 0 };
        let kind =
            entry.filter(|entry| entry.expiry_ms().is_none_or(|at| at >= unix_ms)).map(|entry| entry.kind());
        if kind.is_none() && queue.until_key_goes == 0 {
            return None;
        }
        let can_serve = |waiter: &Waiter| kind == Some(waiter.kind) || waiter.until_key_goes;
        let mut clients = queue.clients.range(turns.clone());
        let (&number, &handle) =
            clients.find(|(_, handle)| self.waiters.get(handle).is_some_and(can_serve))?;
        turns.start = number + 1;
        Some(handle)
    }

    fn add(&mut self, handle: Handle, waiter: Waiter) {
        if let Some(deadline) = waiter.deadline {
            self.deadlines.insert((deadline, handle));
        }
        let queues = self.queues.entry(waiter.database).or_default();
        for key in &waiter.keys {
            let queue = queues.entry(key.clone()).or_default();
            queue.until_key_goes += usize::from(waiter.until_key_goes);
            queue.clients.insert(waiter.number, handle);
        }
        self.waiters.insert(handle, waiter);
    }
}

#[cfg(test)]
#[path = "blocking_tests.rs"]
mod tests;
