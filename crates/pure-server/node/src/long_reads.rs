//! The replies that are still being written (`shoal_store::long_read`).
//! Each fills a gap in the output of its client.
//!
//! ```text
//!  output:  [ earlier replies │ first slices │ gap │ later replies and messages │ gap │ … ]
//!                                               ▲ the next slice, when little is left before it
//! ```
//!
//! So a reply keeps its position, later commands of the client run at once, and a client that does not read
//! gets no further slices.
//!
//! Changes leave old values to a read. If these exceed the limits of its client, the read hurries: it writes
//! the whole rest, and frees them. So the limits disconnect a client only for the size of its replies, as in
//! Redis.

use crate::base::{Base, Below};
use shoal_coordinator::search::ENDED_SEARCHERS_MAX;
use shoal_protocol::command::Properties;
use shoal_protocol::{Command, CommandId, OutputBuffer, OwnedRequest, Reply, Request, errors};
use shoal_server_core::{Close, Handle, Session};
use shoal_state_machine::Monotonic;
use shoal_store::long_read::{LongRead, Progress};
use std::collections::{BTreeMap, VecDeque};

/// After this time in one turn, the other clients get their slices in the next turn.
const TURN_US: u64 = 250;
/// The time between two measurements of the memory that reads hold.
const REVIEW_MS: u64 = 10;
/// A client that holds less is not hurried for the total of all clients.
const SMALL_BYTES: u64 = 64 * 1024;

#[derive(Debug)]
pub(crate) struct Running {
    read: LongRead,
    command: &'static Command,
    request: OwnedRequest,
    is_resp3: bool,
    first_us: u64,
    /// The time of the steps after the command itself.
    later_us: u64,
    reply_bytes: usize,
}

/// A client with unfinished replies.
#[derive(Debug, Default)]
struct Reader {
    /// The reads in the order of their gaps. Each has cost a first slice or a request, so the limits of
    /// clients bound the list.
    reads: VecDeque<Running>,
    /// The replies are written whether the client reads or not.
    is_hurried: bool,
}

#[derive(Debug, Default)]
pub(crate) struct LongReads {
    readers: BTreeMap<Handle, Reader>,
    /// The client that comes first in the next turn.
    next: u32,
    reviewed_at: Monotonic,
}

/// A command whose handler has written the first slice of its reply.
#[derive(Clone, Copy)]
pub(crate) struct FirstSlice<'a> {
    pub command: &'static Command,
    pub request: Request<'a>,
    pub duration_us: u64,
    pub reply_bytes: usize,
}

impl Running {
    pub fn new(read: LongRead, session: &Session, first: FirstSlice<'_>) -> Self {
        let FirstSlice { command, request, duration_us: first_us, reply_bytes } = first;
        let request = OwnedRequest::copy(&request);
        Self { read, command, request, is_resp3: session.is_resp3, first_us, later_us: 0, reply_bytes }
    }

    /// Writes the whole rest now, for a client whose output cannot have a gap. That output has only this
    /// reply.
    pub fn finish_at_once(mut self, below: &mut Below<'_>, session: &mut Session) {
        let max_bytes = below.copied_reply_room().bytes;
        while session.output.len() <= max_bytes {
            match self.step(below, &mut session.output) {
                Progress::Continues => {}
                Progress::Needs(job) => job.run(|| below.host.stopwatch_us()),
                Progress::Ended { .. } => return self.end(below, session),
            }
        }
        session.output.clear();
        session.reply().error(&errors::long_reply(self.command));
        self.end(below, session);
    }

    fn step(&mut self, below: &mut Below<'_>, output: &mut OutputBuffer) -> Progress {
        let began_us = below.host.stopwatch_us();
        let before_bytes = output.len();
        let mut reply = Reply::new(output, self.is_resp3);
        let slice_bytes = slice_bytes(below);
        let progress = self.read.step(below.keys(), (self.command, &self.request), &mut reply, slice_bytes);
        if let (_, Some(code)) = reply.errors() {
            below.core_mut().stats.count_error(code);
            below.core_mut().stats.command(self.command.id).failed_calls += 1;
            // The error may replace a reply that had no room.
            below.return_pages_of_reply();
        }
        self.reply_bytes += output.len() - before_bytes;
        self.later_us += below.host.stopwatch_us().saturating_sub(began_us);
        if let Progress::Ended { elsewhere_us } = progress {
            self.later_us += elsewhere_us;
        }
        progress
    }

    /// Records the command with its whole cost, and frees its views.
    fn end(self, below: &mut Below<'_>, session: &Session) {
        let core = below.base.core_mut();
        let request = self.request.as_request();
        core.stats.command(self.command.id).duration_us += self.later_us;
        core.stats.command_us += self.later_us;
        core.record_if_slow(below.now, session, self.command, &request, self.first_us + self.later_us);
        core.record_sizes(below.now, session, (self.command, &request), self.reply_bytes);
        let garbage = self.read.end();
        if !garbage.is_empty() {
            below.host.process().free(garbage);
        }
    }
}

impl LongReads {
    /// Leaves a gap for the rest of a reply.
    pub fn begin(&mut self, handle: Handle, session: &mut Session, running: Running) {
        session.output.leave_gap();
        self.readers.entry(handle).or_default().reads.push_back(running);
    }

    #[inline]
    pub fn has_work(&self, base: &Base) -> bool {
        !self.readers.is_empty() && self.next_ready(base, 0).is_some()
    }

    /// Writes a slice for the clients that can take one, for a short time.
    #[inline]
    pub fn work(&mut self, below: &mut Below<'_>) {
        if !self.readers.is_empty() {
            self.write_slices(below);
        }
    }

    fn write_slices(&mut self, below: &mut Below<'_>) {
        /// The bound of a turn whose clock stands still.
        const STEPS_MAX: usize = 256;
        let until_us = below.host.stopwatch_us() + TURN_US;
        for _ in 0..STEPS_MAX {
            let next = self.next_ready(below, self.next).or_else(|| self.next_ready(below, 0));
            let Some(handle) = next else { break };
            self.next = handle.0 + 1;
            self.write_slice(below, handle);
            if below.host.stopwatch_us() >= until_us {
                break;
            }
        }
        if below.now.monotonic.ms_since(self.reviewed_at) >= REVIEW_MS {
            self.review(below);
        }
    }

    fn next_ready(&self, base: &Base, from: u32) -> Option<Handle> {
        let slice_bytes = slice_bytes(base);
        let (handle, _) = self.readers.range(Handle(from)..).find(|(handle, reader)| {
            let window_bytes = if reader.is_hurried { usize::MAX } else { slice_bytes };
            let takes_slice =
                |session: &Session| session.close != Close::Now && session.output.is_gap_within(window_bytes);
            base.session(**handle).is_some_and(takes_slice)
                && reader.reads.front().is_some_and(|running| running.read.is_ready())
        })?;
        Some(*handle)
    }

    fn write_slice(&mut self, below: &mut Below<'_>, handle: Handle) {
        let Some(Reader { reads, .. }) = self.readers.get_mut(&handle) else { return };
        let Some(running) = reads.front_mut() else { return };
        let Some(mut session) = below.core_mut().clients.take(handle) else { return };
        // A client that takes its reply, or waits for it, is not idle.
        session.last_input_at = below.now.monotonic;
        let mut slice = OutputBuffer::new();
        let progress = running.step(below, &mut slice);
        let has_ended = matches!(progress, Progress::Ended { .. });
        session.output.fill_gap(&mut slice, has_ended);
        if let Progress::Needs(job) = progress {
            below.host.process().run_aside(job);
        }
        if let Some(running) = reads.pop_front_if(|_| has_ended) {
            running.end(below, &session);
        }
        if reads.is_empty() {
            self.forget(below, handle, &mut session);
        }
        below.base.core_mut().end_request(below.now, below.host, handle, session, true);
        // A connection may have waited for the end of an empty rest.
        below.core_mut().clients.mark_pending(handle);
    }

    /// Measures what the reads hold, and hurries those that hold too much.
    fn review(&mut self, below: &mut Below<'_>) {
        self.reviewed_at = below.now.monotonic;
        let view_bytes = below.keys().view_memory().bytes();
        let limits = [below.core().client_limit_bytes(), below.budget().limit_bytes()];
        let is_full = limits.into_iter().flatten().any(|limit| view_bytes > limit / 2);
        for (&handle, reader) in &mut self.readers {
            let Some(limit) = below.session(handle).map(|session| below.core().output_limit(session)) else {
                continue;
            };
            let Some(session) = below.session_mut(handle) else { continue };
            if reader.reads.front().is_some_and(|running| !running.read.is_ready()) {
                session.last_input_at = self.reviewed_at;
            }
            let own_bytes = |running: &Running| running.read.own_bytes() + running.request.size_bytes();
            session.memory.long_read_bytes = reader.reads.iter().map(own_bytes).sum();
            let view_bytes: usize = reader.reads.iter().map(|running| running.read.view_bytes()).sum();
            let held_bytes = (view_bytes + session.memory.long_read_bytes) as u64;
            let exceeds = |limit_bytes: u64| limit_bytes > 0 && held_bytes > limit_bytes;
            reader.is_hurried |=
                exceeds(limit.hard_bytes) || exceeds(limit.soft_bytes) || is_full && exceeds(SMALL_BYTES);
            below.core_mut().record_client_memory(handle);
        }
    }

    /// Whether the reads of a client may continue after the end of its input.
    pub fn may_outlast_input(&self, base: &Base, client: Handle) -> bool {
        let Some(own) = self.readers.get(&client) else { return true };
        // A node cancels its question by closing the link.
        if own.reads.iter().any(|running| running.command.id == CommandId::FtShardAsk) {
            return false;
        }
        let searches =
            |reader: &Reader| reader.reads.iter().any(|running| running.command.has(Properties::INDEXED));
        let has_ended = |handle| base.core().close_of(handle) == Close::AfterReply;
        let others = self
            .readers
            .iter()
            .filter(|(handle, reader)| **handle != client && has_ended(**handle) && searches(reader));
        !searches(own) || others.count() < ENDED_SEARCHERS_MAX
    }

    /// Ends the reads of a client.
    pub fn forget(&mut self, below: &mut Below<'_>, handle: Handle, session: &mut Session) {
        session.memory.long_read_bytes = 0;
        let reads = self.readers.remove(&handle).unwrap_or_default().reads;
        reads.into_iter().for_each(|running| running.end(below, session));
    }
}

/// Reads that have begun continue in slices, even after the directive has turned them off.
fn slice_bytes(base: &Base) -> usize {
    /// The default of `reply-slice-size`.
    const USUAL_BYTES: usize = 128 * 1024;
    match base.config().reply_slice_size_bytes {
        0 => USUAL_BYTES,
        bytes => bytes as usize,
    }
}

#[cfg(test)]
mod tests;
