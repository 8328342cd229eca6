//! Forwarding: on a port of its own, a node serves the keys of the whole cluster.
//!
//! ```text
//!  client ─▶ own slot, and no open request could be overtaken ─▶ runs here ─────────────┐
//!         └▶ otherwise ─▶ Relay ─▶ Upstream ─▶ the ordinary port of the slot's primary ─┤
//!                                                              hold ◀─ output ◀─ queue ◀┘
//! ```
//!
//! [`Relay`] and [`Upstream`] are the same parts that the proxy uses. The queue puts the replies into the
//! order of the requests. In a durable shard, the output is held until a majority has confirmed the writes.
//!
//! This node is one of the servers of its own upstream. So its parts of split requests, its transactions and
//! its waiting commands move with their slots like all others. The ordinary port never forwards, so no
//! request is forwarded twice.

mod blocking_checks;
mod confirmations;
mod feeds;
mod held_messages;
mod known_scripts;
mod older_nodes;
mod peers;
mod pipelines;
mod pubsub;
mod questions;
mod requests;
mod routes;
mod sequence;
mod spans;
mod surveys;
mod waits;

pub use older_nodes::all_keep_order;
pub(crate) use peers::address_of;
pub use peers::endpoint;
pub(crate) use pipelines::Pipeline;
pub use questions::Question;
pub use requests::{Arrival, Placement};
pub use spans::{Operation, OperationKind, Origin, SCRIPTS_MAX, ShippedResults};
pub(crate) use spans::{OperationReply, SpanInput};

use crate::surroundings::{Action, Base, Below};
use blocking_checks::BlockingChecks;
use confirmations::Confirmations;
use feeds::Feeds;
use held_messages::HeldMessages;
pub use held_messages::Majority;
use known_scripts::KnownScripts;
use peers::Peers;
use pipelines::Pipelines;
use shoal_config::Config;
use shoal_protocol::OutputBuffer;
use shoal_protocol::request::ProtocolError;
use shoal_server_core::info::Lines;
use shoal_server_core::{ClientCore, ClientKind, Handle, Identity, Session, UNCHECKED_OUTPUT_BYTES};
use shoal_state_machine::{Monotonic, Now};
use shoal_upstream::{Event, LinkId, Relay, RelayContext, RelayDialect, Routes, Upstream};
use spans::Spans;
use surveys::Surveys;

/// The time between two checks of the clients that wait for a reply. It is shorter than any `timeout`.
const AWAKE_MS: u64 = 250;
/// The least time between two lines of the log about clients that an outage has disconnected.
const HANG_UP_LINE_MS: u64 = 5000;

const DIALECT: RelayDialect = RelayDialect {
    cross_slot_error: Some(
        "CROSSSLOT Keys in request don't hash to the same slot. Give keys that must change together the same hash tag",
    ),
    takes_handovers: true,
    ..RelayDialect::SHOAL
};

/// The state of a forwarding port.
pub struct Forwarding {
    relay: Relay,
    upstream: Upstream,
    routes: Routes,
    /// The addresses of the other nodes.
    peers: Peers,
    /// The requests with keys of several slots, until the coordinator takes them.
    spans: Spans,
    /// The subscriptions that bring the keyspace events of all primaries to this node.
    feeds: Feeds,
    /// The commands that ask several nodes, such as CLIENT LIST.
    surveys: Surveys,
    pipelines: Pipelines,
    /// The replies that wait until the other nodes have the Pub/Sub messages of their commands.
    confirmations: Confirmations,
    /// The Pub/Sub messages that wait for the majority of this node's shard.
    held_messages: HeldMessages,
    known_scripts: KnownScripts,
    /// The checks whether a forwarded blocking command really blocks.
    blocking_checks: BlockingChecks,
    /// The running script or transaction has published a message.
    has_published: bool,
    /// Replies wait for the majority of this node's shard.
    is_holding: bool,
    /// An empty buffer for the reply of a request that runs here while earlier ones are open.
    spare_output: OutputBuffer,
    /// Clients may have got output whose size was not checked yet.
    has_new_output: bool,
    /// The time of the next [`Forwarding::keep_awake`].
    awake_at: Monotonic,
    /// See [`HANG_UP_LINE_MS`].
    next_hang_up_line_at: Monotonic,
}

impl Forwarding {
    /// Returns `None` if the node does not forward.
    pub fn new(config: &Config, now: Now, seed: u64) -> Option<Box<Self>> {
        (config.cluster_enabled && config.cluster_forwarding).then(|| {
            Box::new(Self {
                relay: Relay::new(now, DIALECT),
                upstream: Upstream::new(now, peers::settings(config), seed),
                routes: routes::routes(),
                peers: Peers::default(),
                spans: Spans::default(),
                feeds: Feeds::default(),
                surveys: Surveys::default(),
                pipelines: Pipelines::default(),
                confirmations: Confirmations::default(),
                held_messages: HeldMessages::default(),
                known_scripts: KnownScripts::default(),
                blocking_checks: BlockingChecks::default(),
                has_published: false,
                is_holding: false,
                spare_output: OutputBuffer::new(),
                has_new_output: false,
                awake_at: now.monotonic,
                next_hang_up_line_at: now.monotonic,
            })
        })
    }

    /// Whether a client can use the fast path and the I/O threads.
    #[inline]
    pub fn is_idle(&self, client: Handle) -> bool {
        self.relay.is_idle(&self.upstream, client)
    }

    /// The time at which [`Forwarding::work`] must run again.
    #[inline]
    pub fn wake_at(&self) -> Option<Monotonic> {
        Monotonic::earliest([
            self.relay.wake_at(&self.upstream),
            self.feeds.wake_at(),
            self.surveys.wake_at(),
            self.confirmations.wake_at(),
            self.blocking_checks.wake_at(),
        ])
    }

    /// Whether [`Forwarding::work`] can resume a client.
    #[inline]
    pub fn has_work(&self, base: &(impl Base + ?Sized)) -> bool {
        let is_busy = |client| is_busy(base.core(), &self.upstream, client, self.is_holding);
        self.relay.can_resume(base.core(), &self.upstream, is_busy)
    }

    /// Follows the cluster, sends held requests, and resumes clients.
    pub fn work(&mut self, below: &mut Below<'_, impl Base + ?Sized>, is_holding: bool) {
        let now = below.now;
        self.is_holding = is_holding;
        self.follow_view(below, false);
        self.context(below.core_mut()).work(now);
        self.upstream.send_due(below.core_mut(), now);
        self.feeds.work(below, &mut self.upstream);
        self.surveys.work(below, &mut self.upstream);
        self.blocking_checks.work(below, &mut self.upstream, &mut self.surveys);
        self.settle(below);
        self.end_confirmations(below);
        let upstream = &self.upstream;
        let mut resumed = Vec::new();
        self.relay.resume(
            below.core_mut(),
            upstream,
            |core, client| is_busy(core, upstream, client, is_holding),
            |client| resumed.push(client),
        );
        resumed.into_iter().for_each(|client| below.ask(Action::Resume(client)));
        if std::mem::take(&mut self.has_new_output) {
            check_output_limits(below);
        }
        if below.config().timeout_seconds > 0 && self.awake_at <= now.monotonic {
            self.awake_at = now.monotonic.plus_ms(AWAKE_MS);
            self.keep_awake(below.core_mut(), now);
        }
    }

    /// Joins the `output` of a command on this node with the answers of the other nodes.
    pub fn ask_others(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        client: Handle,
        question: Question,
        output: &[u8],
    ) {
        self.surveys.begin(below, &mut self.upstream, client, question, output);
        self.settle(below);
    }

    /// Takes a new connection to a node. Returns `None` if it is no longer needed.
    pub fn link_opened(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        link: LinkId,
        identity: Identity,
    ) -> Option<Handle> {
        // The node may have restarted without its scripts.
        self.known_scripts.clear();
        self.upstream.set_greeting(peers::greeting(below.config()));
        self.upstream.open_link(below.base.core_mut(), below.now, link, identity)
    }

    /// Ends the forwarded blocking commands whose users have lost the permission for them.
    pub fn users_changed(&mut self, below: &mut Below<'_, impl Base + ?Sized>) {
        self.upstream.end_forbidden_waits(below.base.core_mut(), below.now);
        self.spans.add_input(SpanInput::UsersChanged);
        self.settle(below);
    }

    /// Takes back the forwarded blocking writes, such as BLPOP, before a shutdown. Otherwise one of them
    /// could remove an element that its client never gets. The caller repeats this while it returns true.
    pub fn recall_blocked_writes(&mut self, below: &mut Below<'_, impl Base + ?Sized>) -> bool {
        let has_workers = self.upstream.recall_waits(below.base.core_mut(), below.now);
        self.settle(below);
        has_workers
    }

    /// Forwards blocking writes again after [`Forwarding::recall_blocked_writes`], because the shutdown is
    /// cancelled. *Workers* are the clients of such writes.
    pub fn allow_workers(&mut self, core: &mut ClientCore) {
        self.upstream.allow_waits(core);
    }

    /// Whether a connection to a node is in use.
    pub fn is_link_busy(&self, link: LinkId) -> bool {
        self.upstream.is_busy(link)
    }

    /// Handles a connection that could not be opened.
    pub fn link_failed(&mut self, below: &mut Below<'_, impl Base + ?Sized>, link: LinkId, reason: &str) {
        self.upstream.link_failed(below.base.core_mut(), below.now, link, reason);
        self.settle(below);
    }

    /// Takes the bytes that a node has sent.
    pub fn link_input(&mut self, below: &mut Below<'_, impl Base + ?Sized>, link: LinkId, bytes: &[u8]) {
        self.upstream.set_read_max_bytes(below.copied_reply_room().bytes);
        self.context(below.base.core_mut()).link_input(below.now, link, bytes, |_, _| {});
        self.has_new_output = true;
        self.settle(below);
    }

    /// Handles the end of any connection. Its session has left the table of clients.
    pub fn disconnected(
        &mut self,
        below: &mut Below<'_, impl Base + ?Sized>,
        handle: Handle,
        session: &Session,
    ) {
        if session.kind == ClientKind::Server {
            self.upstream.link_ended(below.base.core_mut(), below.now, handle);
        } else if session.identity.is_forwarding {
            if self.upstream.clients().waits_for_data(handle) {
                self.spans.add_input(SpanInput::Left(handle));
            }
            self.context(below.core_mut()).forget(handle);
            self.pipelines.forget(handle);
            self.end_watch(handle);
        }
        self.settle(below);
    }

    /// Answers invalid input, after the replies to earlier requests.
    pub fn protocol_error(&mut self, base: &mut (impl Base + ?Sized), client: Handle, error: ProtocolError) {
        self.context(base.core_mut()).protocol_error(client, error);
    }

    /// Whether a request of a client waits for forwarded ones.
    /// It runs even if the client sends no more input.
    pub fn has_deferred_request(&self, base: &(impl Base + ?Sized), client: Handle) -> bool {
        base.session(client).is_some_and(|session| session.identity.is_forwarding)
            && self.upstream.clients().has_deferred_request(base.core(), client)
    }

    /// Returns true if a client without further input still gets forwarded replies.
    pub fn input_ended(&mut self, client: Handle) -> bool {
        self.upstream.input_ended(client)
    }

    /// Writes the fields for INFO.
    pub fn info(&self, base: &(impl Base + ?Sized), lines: &mut Lines) {
        let connections: u64 = self.upstream.server_reports().iter().map(|report| report.connections).sum();
        lines.field("forwarded_requests", base.stats().forwarded_requests);
        lines.field("forwarding_errors", base.stats().forwarding_errors);
        lines.field("forwarding_open_requests", self.upstream.clients().open_requests());
        lines.field("forwarding_connections", connections);
    }

    #[inline]
    fn context<'a>(&'a mut self, core: &'a mut ClientCore) -> RelayContext<'a> {
        RelayContext { relay: &mut self.relay, upstream: &mut self.upstream, core }
    }

    /// Gives the upstream the owners of the slots, if they have changed.
    #[inline]
    fn follow_view(&mut self, below: &mut Below<'_, impl Base + ?Sized>, is_urgent: bool) {
        let changed = below.view().and_then(|view| self.peers.follow(view, below.config(), is_urgent));
        if let Some(view) = changed {
            self.context(below.base.core_mut()).apply_view(below.now, view);
            self.settle(below);
        }
    }

    /// Handles the events of the upstream. It must follow each input.
    #[inline]
    fn settle(&mut self, below: &mut Below<'_, impl Base + ?Sized>) {
        while let Some(event) = self.context(below.core_mut()).take_event() {
            self.handle(below, event);
        }
        below.stats_mut().forwarding_errors += self.upstream.take_refused();
    }

    fn handle(&mut self, below: &mut Below<'_, impl Base + ?Sized>, event: Event) {
        match event {
            Event::Connect { link, address } => {
                match below.view().and_then(|view| peers::find(view, below.config(), &address)) {
                    Some((host, port)) => below.ask(Action::ConnectPeer { link, host, port }),
                    None => self.upstream.link_failed(
                        below.base.core_mut(),
                        below.now,
                        link,
                        "is not a known node of the cluster",
                    ),
                }
            }
            Event::Disconnect(link) => below.ask(Action::DisconnectPeer(link)),
            Event::Handover(handover) => self.take_handover(below.core_mut(), *handover),
            Event::WatchChecked { client, reply } => {
                self.spans.add_input(SpanInput::WatchChecked(client, reply));
            }
            Event::Aside { link, frame } => {
                self.feeds.hear(below, link, &frame);
                self.surveys.hear(below, &mut self.upstream, link, &frame);
            }
            Event::AsideEnded { link, was_ready } => {
                self.feeds.lose(below.now.monotonic, link);
                self.surveys.lose(below, &mut self.upstream, link, was_ready);
            }
            Event::ViewInDoubt => self.peers.doubt(),
            Event::HungUp(error) => self.log_hang_up(below, &error),
            Event::Notice(text) => below.notice(&format!("Forwarding: {text}")),
            Event::LinkLost { .. } | Event::SourceFailed(_) => {}
        }
    }

    /// Names the cause of a closed connection in the log, because its client cannot see it.
    fn log_hang_up(&mut self, below: &mut Below<'_, impl Base + ?Sized>, error: &str) {
        if self.next_hang_up_line_at <= below.now.monotonic {
            self.next_hang_up_line_at = below.now.monotonic.plus_ms(HANG_UP_LINE_MS);
            below.notice(&format!(
                "Forwarding: a client is disconnected instead of getting this error: {error}"
            ));
        }
    }

    /// Keeps the directive `timeout` from disconnecting the clients that wait for a forwarded reply.
    fn keep_awake(&self, core: &mut ClientCore, now: Now) {
        let waiting = core
            .clients
            .iter()
            .map(|(client, _)| client)
            .filter(|&client| self.upstream.clients().owes_replies(client));
        for client in waiting.collect::<Vec<_>>() {
            core.clients
                .session_mut(client)
                .into_iter()
                .for_each(|session| session.last_input_at = now.monotonic);
        }
    }
}

/// Whether [`shoal_upstream::PauseCause::Client`] lasts.
/// The open requests of the client still fill half of their limit, or it has a reply that must not leave yet.
#[inline]
fn is_busy(core: &ClientCore, upstream: &Upstream, client: Handle, is_holding: bool) -> bool {
    let is_held =
        |session: &Session| session.output.has_withheld() || is_holding && !session.output.is_approved();
    upstream.clients().has_enough(client, 2) || core.clients.session(client).is_some_and(is_held)
}

/// Applies `client-output-buffer-limit` to forwarded replies.
fn check_output_limits(below: &mut Below<'_, impl Base + ?Sized>) {
    let mut large = Vec::new();
    below.core_mut().clients.for_each_pending(|client, session| {
        if session.identity.is_forwarding && session.output.len() > UNCHECKED_OUTPUT_BYTES {
            large.push((client, session.output.len()));
        }
    });
    if !large.is_empty() {
        large.into_iter().for_each(|(client, bytes)| below.core_mut().record_output(client, bytes));
        below.base.core_mut().check_output_limits(below.now, below.host);
    }
}
