//! Lets a request wait until the disk tier has read its cold values, so that it delays no other client.
//!
//! Waiting is only an optimisation. A command that meets a closed value reads it at once, and is still right.

use super::{Base, Below, Needs};
use crate::host::Action;
use shoal_protocol::{Command, CommandId, Request, RequestReader, keys, number};
use shoal_server_core::{ClientKind, Handle, Session};
use shoal_spanning::{Message, Verb};
use shoal_state_machine::Now;
use shoal_store::tier::{Demand, Tier};

/// A request waits again if a value has moved or become cold meanwhile. Then it reads what it still lacks.
const WAITS_MAX: u8 = 2;
/// The values of this many further requests of a pipeline are read together with those of the first.
const READ_AHEAD_REQUESTS: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ColdReads {
    /// A client has at most one entry.
    waiting: Vec<(Handle, Demand)>,
    /// The link to the primary while its stream waits. The link is not read meanwhile.
    stream: Option<(Handle, Demand)>,
}

impl ColdReads {
    pub fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.stream.is_some())
    }

    /// The link whose stream waits.
    #[inline]
    pub fn stream(&self) -> Option<Handle> {
        self.stream.as_ref().map(|(link, _)| *link)
    }

    pub fn has_deferred(&self, handle: Handle) -> bool {
        self.waiting.iter().rev().any(|(other, _)| *other == handle)
    }

    /// Removes a client that has disconnected.
    pub(super) fn forget(&mut self, handle: Handle) {
        self.waiting.retain(|(other, _)| *other != handle);
        self.stream.take_if(|(link, _)| *link == handle);
    }
}

impl Base {
    /// Whether a command on the guarded path can run without a read. Otherwise it takes the full path.
    #[inline]
    pub fn has_values(
        &mut self,
        now: Now,
        session: &mut Session,
        command: &Command,
        request: &Request<'_>,
    ) -> bool {
        !self.has_cold_values() || self.fetch_for_guarded(now, session, command, request)
    }

    /// Begins to read the cold values of a request. Returns true if its client now waits for them.
    pub fn waits_for_values(
        &mut self,
        now: Now,
        handle: Handle,
        session: &mut Session,
        needs: &Needs<'_>,
    ) -> bool {
        if !self.has_cold_values() || session.memory.disk_waits >= WAITS_MAX {
            return false;
        }
        // The node retries the stream at each tick.
        if self.cold_reads.stream() == Some(handle) {
            return true;
        }
        let mut demand = Demand::default();
        let mut database = session.database;
        for (command, request) in needs.commands_now(session) {
            self.fetch(now, &mut database, command, &request, &mut demand);
        }
        if demand.is_empty() {
            return false;
        }
        self.stats.disk_tier_waits += 1;
        session.memory.disk_waits += u8::from(!demand.is_partial());
        if session.kind == ClientKind::Primary {
            self.cold_reads.stream = Some((handle, demand));
        } else {
            session.is_deferred = true;
            self.cold_reads.waiting.push((handle, demand));
        }
        true
    }

    /// Begins the reads for the requests behind one that has just begun to wait for its values.
    pub fn read_ahead(&mut self, now: Now, handle: Handle, reader: &RequestReader) {
        let last = self.cold_reads.waiting.last().map(|(client, _)| *client);
        if last != Some(handle) && self.cold_reads.stream() != Some(handle) {
            return;
        }
        let Some(mut database) = self.session(handle).map(|session| session.database) else { return };
        let mut demand = Demand::default();
        reader.following(READ_AHEAD_REQUESTS, |request| {
            if let Ok(command) = self.core.names.find(&request) {
                self.fetch(now, &mut database, command, &request, &mut demand);
            }
        });
    }

    #[inline]
    fn has_cold_values(&self) -> bool {
        self.dataset.keys().tier().is_some_and(Tier::has_files)
    }

    #[inline(never)]
    fn fetch_for_guarded(
        &mut self,
        now: Now,
        session: &mut Session,
        command: &Command,
        request: &Request<'_>,
    ) -> bool {
        let mut demand = Demand::default();
        let mut database = session.database;
        self.fetch(now, &mut database, command, request, &mut demand);
        if demand.is_empty() {
            session.memory.disk_waits = 0;
        }
        demand.is_empty()
    }

    /// `database` follows the commands that select another one.
    fn fetch(
        &mut self,
        now: Now,
        database: &mut usize,
        command: &Command,
        request: &Request<'_>,
        demand: &mut Demand,
    ) {
        if command.id == CommandId::Select {
            let index = number::parse_i64(request.argument(1)).and_then(|index| usize::try_from(index).ok());
            *database =
                index.filter(|index| *index < self.dataset.keys().database_count()).unwrap_or(*database);
        }
        if command.id == CommandId::Span {
            return self.fetch_for_span(now, request, demand);
        }
        self.fetch_keys(now, *database, command, request, demand);
    }

    /// A commit cannot wait, so the values of queued commands are read when these arrive.
    fn fetch_for_span(&mut self, now: Now, request: &Request<'_>, demand: &mut Demand) {
        let Some(Message { verb: Verb::Run(steps) | Verb::Queue(steps), .. }) = Message::parse(request)
        else {
            return;
        };
        for step in steps {
            let request = step.words.request();
            if let Ok(command) = self.core.names.find(&request)
                && step.database < self.dataset.keys().database_count()
            {
                self.fetch_keys(now, step.database, command, &request, demand);
            }
        }
    }

    fn fetch_keys(
        &mut self,
        now: Now,
        database: usize,
        command: &Command,
        request: &Request<'_>,
        demand: &mut Demand,
    ) {
        self.dataset.with_tier(|tier, data| {
            keys::for_each_with_value(command, request, |key| {
                tier.fetch(data, database, key, now.unix_ms(), demand);
            });
        });
    }
}

impl Below<'_> {
    /// Opens the values that have arrived, and resumes the clients that have all of theirs. Returns whether a
    /// request is still to use such values.
    pub(super) fn end_cold_reads(&mut self) -> bool {
        let Base { cold_reads, dataset, .. } = self.base;
        let has_readers = cold_reads.len() > 0;
        // A read can end at any moment. So the clients are chosen first, and then all their values are
        // opened.
        let ready = Vec::from_iter(cold_reads.waiting.extract_if(.., |(_, demand)| demand.is_met()));
        let stream = cold_reads.stream.take_if(|(_, demand)| demand.is_met());
        dataset.with_tier(Tier::exchange);
        ready.into_iter().for_each(|(client, _)| self.resume(client));
        if let Some((link, _)) = stream {
            self.ask(Action::Resume(link));
        }
        has_readers
    }
}
