//! The line of a client in `CLIENT LIST` and `CLIENT INFO`, and the types for selecting clients.

use crate::session::Traffic;
use crate::{Channel, ClientKind, Session};
use shoal_acl::Users;
use shoal_config::ClientClass;
use shoal_protocol::Command;
use shoal_protocol::reply::KEPT_BYTES;
use shoal_state_machine::Now;
use std::fmt::Write as _;

/// The type of a client, as `CLIENT LIST TYPE` and `CLIENT KILL TYPE` choose it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientType {
    /// An ordinary client. Clients in MONITOR have this type too.
    Normal,
    Replica,
    Pubsub,
    Primary,
}

impl ClientType {
    /// Finds a type by its name. Upper and lower case are the same.
    pub fn parse(word: &[u8]) -> Option<Self> {
        match word.to_ascii_lowercase().as_slice() {
            b"normal" => Some(Self::Normal),
            b"slave" | b"replica" => Some(Self::Replica),
            b"pubsub" => Some(Self::Pubsub),
            b"master" | b"primary" => Some(Self::Primary),
            _ => None,
        }
    }

    pub fn of(session: &Session) -> Self {
        match session.kind {
            ClientKind::Primary | ClientKind::Server => Self::Primary,
            ClientKind::Replica if !session.is_monitor => Self::Replica,
            _ if !session.subscriptions.is_empty() => Self::Pubsub,
            _ => Self::Normal,
        }
    }

    /// The class that determines the output limits.
    pub fn class(self) -> ClientClass {
        match self {
            Self::Normal | Self::Primary => ClientClass::Normal,
            Self::Replica => ClientClass::Replica,
            Self::Pubsub => ClientClass::Pubsub,
        }
    }
}

/// The memory of a session without its buffers.
const SESSION_BYTES: usize = size_of::<Session>();

/// The memory that a client can use at any time. This is [`held_bytes`] plus the size that an output buffer
/// may keep.
pub fn memory_bytes(session: &Session) -> usize {
    held_bytes(session) + KEPT_BYTES.saturating_sub(session.output.capacity_bytes())
}

/// The value of [`memory_bytes`] for a client without any data.
pub const IDLE_BYTES: usize = SESSION_BYTES + KEPT_BYTES;

/// The memory that a client uses now.
pub fn held_bytes(session: &Session) -> usize {
    SESSION_BYTES + session.output.capacity_bytes() + other_bytes(session)
}

/// The memory that would be free without the data of this client.
/// Values that it shares with keys count in part.
pub fn own_bytes(session: &Session) -> usize {
    session.output.own_bytes() + other_bytes(session)
}

/// The memory for data of a client besides its output.
fn other_bytes(session: &Session) -> usize {
    let queued = session.transaction.as_ref().map_or(0, |transaction| transaction.size_bytes);
    session.memory.input_bytes
        + session.memory.input_free_bytes
        + session.subscriptions.size_bytes()
        + session.watches.size_bytes
        + session.fieldsets.size_bytes()
        + session.memory.tracked_prefix_bytes
        + session.memory.long_read_bytes
        + session.memory.relayed_bytes
        + queued
}

/// Appends the line of a client, with a line end. `running` is set only for the client that sent
/// the request. It has the running command and the size of its arguments.
pub fn write_line(
    out: &mut String,
    session: &Session,
    users: &Users,
    now: Now,
    running: Option<(&Command, usize)>,
) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let seconds = |since| now.monotonic.ms_since(since) / 1000;
    let count = |kind| session.subscriptions.of(kind).len();
    let (queued, queue_bytes) = session
        .transaction
        .as_ref()
        .map_or((-1, 0), |transaction| (transaction.queue.len() as i64, transaction.size_bytes));
    let command = running.map(|(command, _)| command).or(session.last_command);
    let output = &session.output;
    let in_blocks = if output.is_contiguous() { 0 } else { output.len() };
    let is_output_waiting = session.has_pending_output && !output.is_empty();
    let user = if session.kind == ClientKind::Primary { b"(superuser)" } else { users.name(session.user) };
    let user = text(user);
    let _ = write!(
        out,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} multi={queued} \
         qbuf={} qbuf-free={} argv-mem={} multi-mem={queue_bytes} rbs={} rbp={} obl={} oll={} omem={in_blocks} \
         tot-mem={} events={} cmd={} user={user} redir={} resp={} lib-name={} lib-ver={}",
        session.id,
        session.identity.address,
        session.identity.local_address,
        session.identity.descriptor,
        text(&session.name),
        seconds(session.created_at.monotonic),
        seconds(session.last_input_at),
        session.flag_letters(),
        session.database,
        count(Channel::Plain),
        count(Channel::Pattern),
        count(Channel::Shard),
        session.memory.input_bytes,
        session.memory.input_free_bytes,
        running.map_or(0, |(_, bytes)| bytes),
        output.capacity_bytes() - in_blocks.min(output.capacity_bytes()),
        output.capacity_bytes() - in_blocks.min(output.capacity_bytes()),
        output.len() - in_blocks,
        output.block_count(),
        memory_bytes(session),
        if is_output_waiting { "rw" } else { "r" },
        command.map_or("NULL", |command| command.name),
        session.tracking.redirect_id,
        if session.is_resp3 { 3 } else { 2 },
        text(&session.library.name),
        text(&session.library.version),
    );
    write_newer_fields(out, session, in_blocks);
}

/// Appends the fields of Redis 8 and Valkey. They come last, so that the older ones keep their positions.
fn write_newer_fields(out: &mut String, session: &Session, output_bytes: usize) {
    let Traffic { input_bytes, output_bytes: sent_bytes, commands, reads, pipelines, thread, .. } =
        session.traffic;
    let shared_bytes = session.output.shared_bytes().min(output_bytes);
    let _ = write!(
        out,
        " watch={} capa={} omem-shared={shared_bytes} omem-unshared={} io-thread={thread} tot-net-in={input_bytes} \
         tot-net-out={sent_bytes} tot-cmds={commands} read-events={reads} avg-pipeline-len-sum={} avg-pipeline-len-cnt={}",
        session.watches.keys.len(),
        if session.choices.follows_redirects { "r" } else { "" },
        output_bytes - shared_bytes,
        pipelines.requests,
        pipelines.count,
    );
    // Some libraries refuse unknown fields in the reply to CLIENT INFO, so the lines of applications lack it.
    if let Some(link) = link_name(session) {
        let _ = write!(out, " link={link}");
    }
    out.push('\n');
}

/// The kind of program on the other side, unless it is an application.
fn link_name(session: &Session) -> Option<&'static str> {
    match session.kind {
        ClientKind::Replica if session.is_monitor => None,
        ClientKind::Replica | ClientKind::Primary => Some("replication"),
        ClientKind::Normal if session.admission != crate::session::Admission::Link => None,
        ClientKind::Normal if session.name.starts_with(b"sentinel-") => Some("sentinel"),
        _ => Some("node"),
    }
}
