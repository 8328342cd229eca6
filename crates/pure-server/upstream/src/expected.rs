//! The record of a request whose reply is still to come.

use crate::resending::{Effect, Rule};
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, CommandId};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::{Monotonic, Now};

/// The client, request and part to which a reply belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recipient {
    pub client: Handle,
    /// The handle may belong to another client later.
    pub client_id: u64,
    pub number: u64,
    pub part: u32,
}

/// The special treatment of a request and its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    Usual,
    /// The command waits for data, so it needs a connection of its own.
    Waiting,
    /// The WATCH that chooses the connection of a transaction.
    FirstWatch,
    /// WATCH or EXEC on that connection.
    Watched,
    /// The request depends on earlier ones on its connection, and the client gets each reply.
    Bound,
    /// A script in a transaction of its own, which limits its permissions.
    /// The client gets only the result of the script.
    Restricted,
    /// A request of the proxy that may fail.
    Ignored,
    /// The request of `stops.rs`. It may fail too.
    Resume,
    ReplicaCheck,
    /// The question of `ring_replicas.rs`.
    Inspection,
    /// The PING for a failed server.
    Test,
    Version,
    /// The probe of `scripts.rs`, or a held request that waits for its result.
    Probe,
    /// A question of `stream_ends.rs`.
    StreamEnd,
    /// A question of the owner on the connection of WATCH.
    WatchCheck,
    /// The question of `recalls.rs`.
    ClientId,
}

/// A reply that a server will send.
#[derive(Clone, Copy, Debug)]
pub struct Expected {
    /// `None` for a request of the proxy itself.
    pub(crate) to: Option<Recipient>,
    /// `None` for commands that the command table does not have.
    pub(crate) command: Option<&'static Command>,
    /// The time when the client's request arrived.
    pub(crate) since: Monotonic,
    /// The time limit, or 0.
    pub(crate) limit_ms: u32,
    /// The size of the request.
    pub(crate) request_bytes: u32,
    /// How often a server has named another one for this request.
    pub(crate) redirections: u8,
    /// Whether ASKING has preceded the request.
    pub(crate) is_asking: bool,
    /// The number of replies before this one, if the request has several commands.
    pub(crate) skipped: u32,
    pub(crate) task: Task,
}

impl Expected {
    /// `skipped` replies come before that for the client, if the request has several commands.
    #[inline]
    pub fn with_task(self, task: Task, skipped: u32) -> Self {
        Self { task, skipped, ..self }
    }

    /// The reply to one part of a split request.
    #[inline]
    pub fn part(self, part: usize) -> Self {
        Self { to: self.to.map(|to| Recipient { part: part as u32, ..to }), ..self }
    }

    /// Whether the client of the request is still connected.
    pub fn has_recipient(&self, core: &ClientCore) -> bool {
        self.recipient(core).is_some()
    }

    /// A request of the proxy itself.
    #[inline]
    pub(crate) fn unanswered(now: Now, limit_ms: u32) -> Self {
        let since = now.monotonic;
        Self {
            to: None,
            command: None,
            since,
            limit_ms,
            request_bytes: 0,
            redirections: 0,
            is_asking: false,
            skipped: 0,
            task: Task::Usual,
        }
    }

    /// The client of the request, if it is still connected.
    #[inline]
    pub(crate) fn recipient(&self, core: &ClientCore) -> Option<Recipient> {
        self.to.filter(|to| core.clients.session(to.client).is_some_and(|session| session.id == to.client_id))
    }

    #[inline]
    pub(crate) fn may_write(&self) -> bool {
        self.command.is_none_or(|command| !command.flags.contains(Flags::READONLY))
    }

    /// WATCH ends with its connection. FT.CURSOR writes no key, but a repeated READ would skip a page.
    pub(crate) fn effect(&self) -> Effect {
        let uses_cursor = self.command.is_some_and(|command| command.parent == Some(CommandId::FtCursor));
        match self.task {
            Task::FirstWatch => Effect::None,
            Task::Waiting if !Rule::BlockedWrites.applies() => Effect::None,
            _ if self.may_write() || uses_cursor => Effect::Possible,
            _ => Effect::None,
        }
    }

    /// A request of the proxy itself without a time limit.
    pub(crate) fn unlimited() -> Self {
        Self::unanswered(Now::default(), 0)
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Monotonic> {
        (self.limit_ms > 0).then(|| self.since.plus_ms(self.limit_ms.into()))
    }
}
