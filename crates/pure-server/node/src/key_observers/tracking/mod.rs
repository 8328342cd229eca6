//! Client-side caching: messages to clients whose copies of keys are outdated (`CLIENT TRACKING`).
//!
//! ```text
//!  a tracking client reads a key ──▶ TrackedKeys: key ─▶ clients
//!                                       │ the key changes, expires or is evicted, or the table is full
//!                                       ▼
//!                                    `invalidate` to each client, once; the key leaves the table
//!
//!  any key changes ──▶ Broadcasts: prefix ─▶ changed keys
//!                         │ the turn ends
//!                         ▼
//!                      one `invalidate` for each prefix
//! ```
//!
//! [`Tracking::track`] follows every command. Changes without a command come through
//! [`Tracking::invalidate`], and replaced or emptied datasets through [`Tracking::invalidate_all`]. The
//! client whose command runs gets its messages after the reply.

mod broadcast;
mod client;
mod keys;

pub(crate) use client::{Redirect, TrackingClient, TrackingOptions};

use super::Audience;
use crate::dataset::Dataset;
use broadcast::{Broadcasts, WAITING_KEYS_MAX};
use keys::TrackedKeys;
use shoal_cluster::SlotRanges;
use shoal_protocol::command::{Categories, Flags, Properties};
use shoal_protocol::keys as request_keys;
use shoal_protocol::{Command, CommandId, ErrorReply, Reply, Request};
use shoal_server_core::{Handle, Session, TrackingSummary};
use shoal_store::table::Item;
use shoal_store::{Effects, Hasher};
use std::collections::{BTreeMap, BTreeSet};

/// The channel of the messages to clients that speak RESP2.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// Keys that one step removes from a table that is too large, in addition to those that were just added.
const REMOVED_PER_STEP: usize = 1000;

/// Memory of a prefix in addition to its bytes: in the settings of the client, and in the table of prefixes.
const PREFIX_OVERHEAD_BYTES: usize = 96;

/// The state of client-side caching.
#[derive(Debug)]
pub(crate) struct Tracking {
    clients: BTreeMap<Handle, TrackingClient>,
    /// The handles of the same clients, by client id.
    handles: BTreeMap<u64, Handle>,
    /// The ids of connected clients that have ended their tracking. As in Redis, the table keeps their keys.
    /// So a client can end tracking and start it again with other options.
    paused: BTreeSet<u64>,
    keys: TrackedKeys,
    broadcasts: Broadcasts,
    /// Messages that could not be written because a command or script of their client was running. Each entry
    /// has the tracking client and the key, or `None` for all keys. The messages follow after the command, or
    /// at the end of the turn.
    missed: Vec<(Handle, Option<Vec<u8>>)>,
}

/// The keys that a message names.
#[derive(Clone, Copy, Debug)]
enum Outdated<'a> {
    All,
    Keys(&'a [&'a [u8]]),
}

impl Outdated<'_> {
    fn write_to(self, reply: &mut Reply<'_>) {
        match self {
            Self::All => reply.null(),
            Self::Keys(keys) => {
                reply.array(keys.len());
                keys.iter().for_each(|key| reply.bulk(key));
            }
        }
    }
}

impl Tracking {
    /// No clients, and a table that uses this hasher.
    pub fn new(hasher: Hasher) -> Self {
        Self {
            clients: BTreeMap::new(),
            handles: BTreeMap::new(),
            paused: BTreeSet::new(),
            keys: TrackedKeys::new(hasher),
            broadcasts: Broadcasts::default(),
            missed: Vec::new(),
        }
    }

    /// Whether no client tracks keys.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    /// The number of tracked keys, of clients at all these keys together, and of prefixes.
    pub fn counts(&self) -> (usize, usize, usize) {
        (self.keys.len(), self.keys.item_count(), self.broadcasts.prefix_count())
    }

    /// The settings of a client, or `None` if the client tracks no keys.
    pub fn client(&self, session: &Session) -> Option<&TrackingClient> {
        self.clients.get(self.handles.get(&session.id)?)
    }

    /// `CLIENT CACHING YES` or `NO`.
    ///
    /// # Errors
    /// The client does not track keys in a mode that this word fits.
    pub fn take_caching_word(&mut self, client: Handle, word: &[u8]) -> Result<(), ErrorReply> {
        let client = self.clients.get_mut(&client).ok_or(ErrorReply::new(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        ))?;
        client.take_caching_word(word)
    }

    /// Ends the effect of `CLIENT CACHING` after the next command. Subcommands of CLIENT do not count.
    pub fn end_client_caching(&mut self, client: Handle, session: &Session, command: Option<&Command>) {
        let is_about_clients = command.is_some_and(|command| command.parent == Some(CommandId::Client));
        if !is_about_clients
            && session.transaction.is_none()
            && let Some(client) = self.clients.get_mut(&client)
        {
            client.end_client_caching();
        }
    }

    /// `CLIENT TRACKING ON`.
    ///
    /// # Errors
    /// The options contradict each other or the current settings of the client.
    pub fn begin(
        &mut self,
        handle: Handle,
        session: &mut Session,
        options: TrackingOptions,
    ) -> Result<(), ErrorReply> {
        let client = TrackingClient::new(session.id, options, self.clients.get(&handle))?;
        let size_bytes = |prefix: &Vec<u8>| prefix.len() + PREFIX_OVERHEAD_BYTES;
        session.memory.tracked_prefix_bytes = client.prefixes().iter().map(size_bytes).sum();
        session.tracking = client.summary();
        client.prefixes().iter().for_each(|prefix| self.broadcasts.add(prefix, handle));
        self.paused.remove(&client.id);
        self.handles.insert(client.id, handle);
        self.clients.insert(handle, client);
        Ok(())
    }

    /// Ends the tracking of a client, for `CLIENT TRACKING OFF` or `RESET`. The client may begin again.
    pub fn end(&mut self, handle: Handle, session: &mut Session) {
        session.memory.tracked_prefix_bytes = 0;
        session.tracking = TrackingSummary::OFF;
        self.remove(handle);
    }

    /// Forgets a client that has disconnected. Its id stays in the table until its keys change, or no client
    /// needs the table.
    pub(super) fn forget(&mut self, dataset: &mut Dataset, handle: Handle, id: u64) {
        self.remove(handle);
        if self.paused.remove(&id) && self.paused.is_empty() && self.clients.is_empty() {
            dataset.discard(self.keys.clear());
        }
    }

    fn remove(&mut self, handle: Handle) {
        let Some(client) = self.clients.remove(&handle) else { return };
        self.handles.remove(&client.id);
        self.missed.retain(|(client, _)| *client != handle);
        for prefix in client.prefixes() {
            self.broadcasts.remove(prefix, handle);
        }
        self.paused.insert(client.id);
    }

    /// Processes a command that has run. Reports the keys that it changed, and remembers the keys that a
    /// tracking client read.
    pub fn track(
        &mut self,
        audience: &mut Audience<'_>,
        effects: &Effects,
        command: &'static Command,
        request: &Request<'_>,
    ) {
        let Some(handle) = audience.own.as_ref().map(|(handle, _)| *handle) else { return };
        // A command that only reads changes no keys, but it deletes those that have expired.
        let changed_by = if command.flags.contains(Flags::READONLY) { None } else { Some(handle) };
        for (_, key) in &effects.changed_keys {
            self.invalidate(audience, key, changed_by);
        }
        // The groups and counters of a stream change without a note in `changed_keys`, because WATCH ignores
        // them.
        if effects.dirty > 0 && command.categories.intersects(Categories::STREAM) {
            request_keys::for_each(command, request, |key| self.invalidate(audience, key, changed_by));
        }
        let is_swap = command.id == CommandId::Swapdb && !effects.changed_databases.is_empty();
        if is_swap || command.id == CommandId::Debug && request.argument(1).eq_ignore_ascii_case(b"populate")
        {
            self.invalidate_all(audience);
        }
        self.remember_keys(audience, command, request, handle);
        // The open bucket of a series changes with its source, which can be on another node.
        if command.has(Properties::FOLLOWS_LINKS)
            && self.clients.contains_key(&handle)
            && request.iter().skip(2).any(|word| word.eq_ignore_ascii_case(b"latest"))
        {
            request_keys::for_each(command, request, |key| self.invalidate(audience, key, None));
        }
    }

    /// Ends a command that is not a part of a transaction or a script.
    #[inline]
    pub fn end_command(&mut self, audience: &mut Audience<'_>, command: &Command) {
        if !self.missed.is_empty() {
            self.send_missed(audience);
        }
        if let Some((handle, session)) = &audience.own
            && !session.is_blocked
            && session.tracking != TrackingSummary::OFF
        {
            self.end_client_caching(*handle, session, Some(command));
        }
    }

    /// Remembers the keys of a read command, even if it failed or found nothing.
    /// Scripts that only read are left out, because their commands are remembered one by one.
    fn remember_keys(
        &mut self,
        audience: &mut Audience<'_>,
        command: &'static Command,
        request: &Request<'_>,
        client: Handle,
    ) {
        let is_script = matches!(command.id, CommandId::EvalRo | CommandId::EvalshaRo | CommandId::FcallRo);
        if !command.flags.contains(Flags::READONLY) || is_script {
            return;
        }
        let Self { clients, handles, paused, keys, .. } = self;
        let Some(client) = clients.get(&client).filter(|client| client.tracks_reads()) else { return };
        let mut count = 0;
        request_keys::for_each(command, request, |key| {
            keys.add(key, client.id, |id| handles.contains_key(&id) || paused.contains(&id));
            count += 1;
        });
        self.limit_tracked_keys(audience, count + REMOVED_PER_STEP);
    }

    /// Removes random keys from the table while it has more than `tracking-table-max-keys`, but at most
    /// `count` keys. Informs the clients of these keys. This includes clients with NOLOOP, because they would
    /// not learn about the next change.
    fn limit_tracked_keys(&mut self, audience: &mut Audience<'_>, count: usize) {
        let limit = match audience.core.config.tracking_table_max_keys {
            0 => return,
            limit => usize::try_from(limit).unwrap_or(usize::MAX),
        };
        for _ in 0..count {
            if self.keys.len() <= limit {
                return;
            }
            let Some(key) = self.keys.random(audience.rng) else { return };
            self.invalidate_tracked(audience, &key, None);
        }
    }

    /// Reports a changed key to the clients that may hold a copy.
    /// `changed_by` is the client whose command changed it. With NOLOOP this client receives no message.
    pub fn invalidate(&mut self, audience: &mut Audience<'_>, key: &[u8], changed_by: Option<Handle>) {
        if self.is_empty() {
            return;
        }
        self.invalidate_tracked(audience, key, changed_by);
        self.broadcasts.record(key, changed_by);
        if self.broadcasts.waiting_count() >= WAITING_KEYS_MAX {
            self.send_broadcasts(audience);
        }
    }

    fn invalidate_tracked(&mut self, audience: &mut Audience<'_>, key: &[u8], changed_by: Option<Handle>) {
        let recent = audience
            .dataset
            .keys()
            .database(audience.own.as_ref().map_or(0, |(_, session)| session.database));
        for id in self.keys.take(key, recent, audience.dataset.keys().keeps_size()) {
            let Self { clients, handles, .. } = self;
            let Some(&handle) = handles.get(&id) else { continue };
            let is_told = |client: &TrackingClient| {
                !(client.is_broadcast() || client.no_loop && changed_by == Some(handle))
            };
            if clients.get(&handle).is_some_and(is_told) {
                self.send_outdated(audience, handle, Outdated::Keys(&[key]));
            }
        }
    }

    /// Tells all tracking clients to drop all copies, because a database or the whole dataset was emptied or
    /// replaced.
    pub fn invalidate_all(&mut self, audience: &mut Audience<'_>) {
        if self.keys.len() > 0 {
            let garbage = self.keys.clear();
            audience.dataset.discard(garbage);
        }
        let clients: Vec<Handle> = self.clients.keys().copied().collect();
        for client in clients {
            self.send_outdated(audience, client, Outdated::All);
        }
    }

    /// Reports the keys of slots that this node no longer serves. Keys that are hidden were reported before.
    /// If there are too many keys, the clients drop all copies instead.
    pub fn invalidate_slots(&mut self, audience: &mut Audience<'_>, slots: &SlotRanges) {
        if self.is_empty() {
            return;
        }
        let keyspace = audience.dataset.keys();
        let slots: Vec<u16> = slots.iter().filter(|&slot| !keyspace.database(0).is_hidden(slot)).collect();
        if slots.iter().map(|&slot| keyspace.slot_len(slot)).sum::<usize>() > WAITING_KEYS_MAX {
            return self.invalidate_all(audience);
        }
        let mut keys = Vec::new();
        for slot in slots {
            for database in keyspace.databases() {
                database.slot_entries(slot, usize::MAX, |entry| keys.push(entry.key().to_vec()));
            }
        }
        for key in &keys {
            self.invalidate(audience, key, None);
        }
    }

    /// Sends the messages that were collected during this turn of the event loop.
    #[inline]
    pub fn end_turn(&mut self, audience: &mut Audience<'_>) {
        if self.broadcasts.waiting_count() > 0 {
            self.send_broadcasts(audience);
        }
        self.send_missed(audience);
    }

    fn send_missed(&mut self, audience: &mut Audience<'_>) {
        for (client, key) in std::mem::take(&mut self.missed) {
            match &key {
                Some(key) => self.send_outdated(audience, client, Outdated::Keys(&[key])),
                None => self.send_outdated(audience, client, Outdated::All),
            }
        }
    }

    /// Keeps a message for later. If there are too many, the client drops all copies instead.
    fn miss(&mut self, client: Handle, outdated: Outdated<'_>) {
        let missed = &mut self.missed;
        let key = match outdated {
            Outdated::Keys([key]) if missed.len() < WAITING_KEYS_MAX => Some(key.to_vec()),
            _ => None,
        };
        if key.is_none() {
            missed.retain(|(other, _)| *other != client);
        }
        missed.push((client, key));
    }

    fn send_broadcasts(&mut self, audience: &mut Audience<'_>) {
        for (clients, changed) in self.broadcasts.take_changed() {
            for client in clients {
                let no_loop = self.clients.get(&client).is_some_and(|client| client.no_loop);
                let is_told = |changed_by: Option<Handle>| !(no_loop && changed_by == Some(client));
                let mut keys: Vec<&[u8]> = changed
                    .iter()
                    .filter(|(_, changed_by)| is_told(**changed_by))
                    .map(|(key, _)| key.as_slice())
                    .collect();
                let own = audience.own.as_ref().filter(|(handle, _)| *handle == client);
                let session =
                    own.map(|(_, session)| &**session).or_else(|| audience.core.clients.session(client));
                match session {
                    Some(session) => keys.retain(|key| audience.core.may_read(session, key)),
                    None if keys.is_empty() => {}
                    // The command of the client is running, so its user is not known here.
                    None => {
                        self.miss(client, Outdated::All);
                        continue;
                    }
                }
                if !keys.is_empty() {
                    self.send_outdated(audience, client, Outdated::Keys(&keys));
                }
            }
        }
    }

    /// Tells a tracking client which copies are outdated. If the client uses REDIRECT, the other client
    /// receives the message. A client that speaks RESP2 can receive it only on a channel, and only as the
    /// target of REDIRECT.
    fn send_outdated(&mut self, audience: &mut Audience<'_>, client: Handle, outdated: Outdated<'_>) {
        let Some(settings) = self.clients.get(&client) else { return };
        let redirect = settings.redirect;
        let target = redirect.map_or(client, |redirect| redirect.handle);
        // The session of a script has neither the protocol nor the subscriptions of its caller.
        let is_own_script = audience
            .own
            .as_ref()
            .is_some_and(|(handle, session)| session.is_script && (*handle == client || *handle == target));
        if is_own_script {
            return self.miss(client, outdated);
        }
        let Some(session) = audience.session(target) else {
            if audience.core.clients.is_running(target) {
                self.miss(client, outdated);
            } else {
                self.report_broken_redirect(audience, client);
            }
            return;
        };
        if redirect.is_some_and(|redirect| redirect.id != session.id) {
            return self.report_broken_redirect(audience, client);
        }
        let is_resp3 = session.is_resp3;
        if !is_resp3 && (redirect.is_none() || session.subscriptions.is_empty()) {
            return;
        }
        audience.core.push_to(target, audience.own.as_mut(), |reply| {
            if is_resp3 {
                reply.push(2);
                reply.bulk(b"invalidate");
            } else {
                reply.push(3);
                reply.bulk(b"message");
                reply.bulk(CHANNEL);
            }
            outdated.write_to(reply);
        });
    }

    /// Records that the target of REDIRECT has disconnected.
    /// A client that speaks RESP3 is informed at every lost message.
    fn report_broken_redirect(&mut self, audience: &mut Audience<'_>, client: Handle) {
        let Some(settings) = self.clients.get_mut(&client) else { return };
        settings.is_redirect_broken = true;
        let id = settings.redirect_id();
        let summary = settings.summary();
        let Some(session) = audience.session(client) else { return };
        session.tracking = summary;
        if session.is_resp3 {
            audience.core.push_to(client, audience.own.as_mut(), |reply| {
                reply.push(2);
                reply.bulk(b"tracking-redir-broken");
                reply.integer(id.cast_signed());
            });
        }
    }

    /// Applies the limit of the table, because `CONFIG SET` may have lowered it.
    #[inline]
    pub fn apply_limit(&mut self, audience: &mut Audience<'_>) {
        if !self.is_empty() && self.keys.len() as u64 > audience.core.config.tracking_table_max_keys {
            self.limit_tracked_keys(audience, REMOVED_PER_STEP);
        }
    }
}

#[cfg(test)]
mod tests;
