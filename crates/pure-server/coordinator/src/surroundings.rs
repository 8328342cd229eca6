//! The interface through which this crate sees its node.
//!
//! Each call receives a [`Below`]. Forwarding is generic over its [`Base`], so a forwarded request makes no
//! dynamic call. Spans wait for other nodes anyway, and use `dyn Base`.

use shoal_cluster::{ClusterView, NodeMessage};
use shoal_config::{Config, LogLevel};
use shoal_protocol::command::Flags;
use shoal_protocol::{Command, ReplyRoom, Request};
use shoal_script_store::{Libraries, ScriptCache};
use shoal_server_core::{ClientCore, CoreHost, Handle, Session};
use shoal_spanning::{Recovery, SlotCommand};
use shoal_state_machine::{Now, Rng};
use shoal_store::context::Keys;
use shoal_store::long_read::Job;
use shoal_store::{Access, Effects, Keyspace, StoreOptions};
use shoal_upstream::LinkId;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The node, the outside world and the time during one call.
pub struct Below<'a, B: ?Sized = dyn Base> {
    pub base: &'a mut B,
    pub host: &'a mut dyn Host,
    pub now: Now,
}

/// The parts of a node that all its subsystems share: clients, data and the view of the cluster.
pub trait Base {
    /// The clients, users and configuration.
    fn core(&self) -> &ClientCore;

    /// See [`Base::core`].
    fn core_mut(&mut self) -> &mut ClientCore;

    /// The newest view of the cluster, or `None` before the first one.
    fn view(&self) -> Option<&Arc<ClusterView>>;

    /// The counters of this crate. The node keeps them, because it resets them.
    fn stats(&self) -> &Stats;

    /// See [`Base::stats`].
    fn stats_mut(&mut self) -> &mut Stats;

    /// The seeded random numbers of the node.
    fn rng(&mut self) -> &mut Rng;

    /// A new number for a connection. It is never 0.
    fn new_ticket(&mut self) -> u64;

    /// Asks the shell to do something after the current input.
    fn ask(&mut self, action: Action);

    // The state of the node.

    /// Whether the data change only through the stream of another node.
    fn is_replica(&self) -> bool;

    /// Whether the node loads its files.
    fn is_loading(&self) -> bool;

    /// Whether replies wait for a majority of the shard.
    fn is_durable(&self) -> bool;

    /// Whether a slow script is suspended, so that the data may be half changed.
    fn is_script_running(&self) -> bool;

    /// Whether this node can answer for all keys alone: it serves each slot, and no slot is leaving it.
    fn has_all_keys(&self) -> bool;

    /// Whether replicas or the append-only file read the changes.
    fn has_log_readers(&self) -> bool;

    /// The ends of the replication stream and of the append-only file.
    fn log_positions(&self) -> (u64, u64);

    /// Whether this primary has locks or records of spans.
    fn has_locks(&self) -> bool;

    /// The recoveries for the records whose coordinator is silent.
    fn orphans(&self) -> Box<dyn Iterator<Item = Recovery> + '_>;

    // Scripts.

    /// The scripts of EVAL and SCRIPT LOAD.
    fn scripts(&self) -> &ScriptCache;

    /// See [`Base::scripts`].
    fn scripts_mut(&mut self) -> &mut ScriptCache;

    /// The functions of FUNCTION LOAD.
    fn libraries(&self) -> &Libraries;

    /// The flags of a command, with those that its script declares.
    fn flags_of(&self, command: &Command, request: &Request<'_>) -> Flags;

    // Keys and search indexes. Clients change them only through requests, even on this node.

    /// All databases.
    fn keys(&self) -> &Keyspace;

    /// The settings for the handlers of data commands.
    fn options(&self) -> &StoreOptions;

    /// Gives access to the cursors and timers of search indexes.
    fn keys_and_options(&mut self) -> (Keys<'_>, &StoreOptions);

    /// Whether the node can change a search catalogue by itself now.
    fn may_change_catalogue(&self) -> bool;

    /// Drops the search catalogue of a database, also at the replicas.
    fn forget_catalogue(&mut self, now: Now, database: usize);

    /// The memory for one reply that this node collects from others.
    fn copied_reply_room(&self) -> ReplyRoom;

    /// Runs a data command on `keys`, which no client sees. Returns its reply.
    fn run_privately(
        &mut self,
        keys: &mut Keyspace,
        now: Now,
        access: Access,
        effects: &mut Effects,
        command: &'static Command,
        step: &SlotCommand,
    ) -> Vec<u8>;

    // Short forms.

    /// The configuration in force.
    #[inline]
    fn config(&self) -> &Config {
        &self.core().config
    }

    /// The session of a client. It is missing while a command of that client runs.
    #[inline]
    fn session(&self, handle: Handle) -> Option<&Session> {
        self.core().clients.session(handle)
    }

    /// See [`Base::session`].
    #[inline]
    fn session_mut(&mut self, handle: Handle) -> Option<&mut Session> {
        self.core_mut().clients.session_mut(handle)
    }
}

/// The calls to the outside world that act at once.
pub trait Host: CoreHost {
    /// Sends a message to the cluster state machine.
    fn notify(&mut self, message: NodeMessage);

    /// Runs long work on another thread, and begins a turn afterwards.
    fn run_aside(&mut self, job: Job);
}

/// The node's decisions about the keys of a request.
pub trait Router<B: ?Sized> {
    /// The slot of the first key, or `None` without keys.
    fn slot(
        &self,
        base: &B,
        session: &Session,
        command: &'static Command,
        request: Request<'_>,
    ) -> Option<u16>;

    /// Whether the node would run the request now, and not redirect or refuse it.
    fn serves(
        &self,
        base: &B,
        now: Now,
        session: &Session,
        command: &'static Command,
        request: Request<'_>,
    ) -> bool;
}

/// An action that the shell performs after the current input.
#[derive(Debug)]
pub enum Action {
    /// Continue with the input of a client that was blocked or deferred.
    Resume(Handle),
    /// Connect to a node for forwarded requests.
    ConnectPeer { link: LinkId, host: String, port: u16 },
    /// Close such a connection, even if it is not open yet.
    DisconnectPeer(LinkId),
    /// Connect to a node for transactions across shards.
    ConnectSpan { ticket: u64, host: String, port: u16 },
    /// Close such a connection, even if it is not open yet.
    DisconnectSpan(u64),
}

/// The counters for INFO.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// The requests on the forwarding port that were not run at once on this node.
    pub forwarded_requests: u64,
    /// The requests on that port that were refused before they reached a node, or have lost their node.
    pub forwarding_errors: u64,
    /// The transactions, scripts and commands across slots that this node has coordinated to their end.
    pub span_commits: u64,
    /// The groups of pipelined requests that it has committed together.
    pub span_pipelines: u64,
    /// The attempts of both that were repeated.
    pub span_retries: u64,
}

impl<B: ?Sized> Below<'_, B> {
    pub(crate) fn notice(&mut self, text: &str) {
        self.host.log(LogLevel::Notice, text);
    }

    pub(crate) fn warn(&mut self, text: &str) {
        self.host.log(LogLevel::Warning, text);
    }
}

impl<B: ?Sized> Deref for Below<'_, B> {
    type Target = B;

    #[inline]
    fn deref(&self) -> &B {
        self.base
    }
}

impl<B: ?Sized> DerefMut for Below<'_, B> {
    #[inline]
    fn deref_mut(&mut self) -> &mut B {
        self.base
    }
}
