//! The Sentinel program without its sockets: clients send commands, and the state machine decides.
//!
//! ```text
//!  event loop ── requests, replies of servers, timers ──▶ SentinelServer ── inputs ──▶ Sentinel
//!             ◀── output of sessions, actions ────────────                ◀── outputs ──
//! ```
//!
//! Each connection to a server or to another Sentinel has a session, like the connections of clients.
//! A command that must wait for the disk blocks its client until the state machine answers.

mod commands;
#[cfg(test)]
mod tests;

use crate::event::Event;
use crate::interface::{Address, Answer, ConnectionId, Input, Level, Output, Request, ScriptEnd};
use crate::machine::Sentinel;
use crate::settings::State;
use commands::has_handler;
use shoal_config::Config;
use shoal_protocol::address::host_of;
use shoal_protocol::value::{Decoder, encode_request};
use shoal_protocol::{ErrorReply, Request as ClientRequest};
use shoal_server_core::{
    AclHost, ClientCore, ClientKind, ClientService, Close, Handle, Identity, LinkFailure, LogLevel,
    RequestStatus, ServerIdentity, Service, ShutdownRequest,
};
use shoal_state_machine::{Machine, Monotonic, Now};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The interval between samples of the rates.
const SAMPLE_INTERVAL_MS: u64 = 100;

/// The outside world of a Sentinel.
pub trait SentinelHost: AclHost {
    /// Whether a file exists and can be executed.
    fn is_executable(&self, path: &str) -> bool;

    /// The CPU time in microseconds, in kernel mode and in user mode: of the process, its finished children,
    /// and this thread.
    fn cpu_times_us(&mut self) -> [[u64; 3]; 2];

    /// A time as the log shows it: `Sat Dec 19 00:53:41 2026`.
    fn local_time(&self, unix_s: u64) -> String;

    /// Sets the lowest level that is logged.
    fn set_log_level(&mut self, level: LogLevel);
}

/// What a Sentinel asks the event loop to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Continue with the input of a client whose command has waited.
    Resume(Handle),
    Connect {
        connection: ConnectionId,
        address: Address,
    },
    /// Close a connection to another server, also if it is not open yet.
    Disconnect(ConnectionId),
    /// Replace the state on the disk, and call [`SentinelServer::saved`].
    Save {
        version: u64,
        state: Arc<State>,
        /// The new arguments of the `user` lines. `None` if the lines stay as they are.
        users: Option<Vec<String>>,
    },
    /// Find the IP address of a host, and call [`SentinelServer::resolved`].
    Resolve {
        host: String,
    },
    /// Run a script, and call [`SentinelServer::script_started`] and [`SentinelServer::script_ended`].
    RunScript {
        script: u64,
        words: Vec<String>,
    },
    KillScript {
        script: u64,
    },
    /// End the process in the normal way.
    Shutdown,
    /// End the process at once, as `SENTINEL SIMULATE-FAILURE` has asked for.
    Crash,
}

/// An open connection to another server.
#[derive(Debug)]
struct Link {
    handle: Handle,
    decoder: Decoder,
}

/// A Sentinel with its clients.
pub struct SentinelServer {
    core: ClientCore,
    sentinel: Sentinel,
    actions: Vec<Action>,
    /// The events that subscribers have not received yet.
    unpublished: Vec<Event>,
    links: BTreeMap<ConnectionId, Link>,
    /// The clients that wait for an answer, with their ids, by ticket.
    waiting: BTreeMap<u64, (Handle, u64)>,
    /// A command of a client is running. Events are published after its reply.
    is_running: bool,
    /// An answer for the client whose command is running.
    own_answer: Option<(u64, Result<Answer, ErrorReply>)>,
    last_ticket: u64,
    next_sample_at: Monotonic,
    /// A client has changed the users since the start.
    has_new_users: bool,
    /// The log level that the host has.
    log_level: LogLevel,
}

impl SentinelServer {
    /// A Sentinel that continues with the stored state.
    ///
    /// # Errors
    /// The text to show for a configuration that cannot be carried out.
    pub fn new(
        now: Now,
        config: Config,
        identity: ServerIdentity,
        state: State,
        seed: u64,
    ) -> Result<Self, String> {
        let mut core = ClientCore::new(config, identity, has_handler, now)?;
        core.mode = "sentinel";
        core.has_links = true;
        let log_level = state.settings.log_level;
        Ok(Self {
            log_level,
            core,
            sentinel: Sentinel::new(now, state, seed),
            actions: Vec::new(),
            unpublished: Vec::new(),
            links: BTreeMap::new(),
            waiting: BTreeMap::new(),
            is_running: false,
            own_answer: None,
            last_ticket: 0,
            next_sample_at: now.monotonic,
            has_new_users: false,
        })
    }

    pub fn sentinel(&self) -> &Sentinel {
        &self.sentinel
    }

    /// The state with this version is on the disk, or the reason why it is not.
    pub fn saved(&mut self, now: Now, host: &mut dyn SentinelHost, version: u64, result: Result<(), String>) {
        let input = match result {
            Ok(()) => Input::Saved { version },
            Err(reason) => Input::SaveFailed { version, reason },
        };
        self.give(now, host, input);
    }

    /// Reports that the file no longer seems writable.
    pub fn file_locked(&mut self, now: Now, host: &mut dyn SentinelHost) {
        self.give(now, host, Input::FileLocked);
    }

    /// The result of a search for the IP address of a host.
    pub fn resolved(&mut self, now: Now, host: &mut dyn SentinelHost, name: String, ip: Option<String>) {
        self.give(now, host, Input::Resolved { host: name, ip });
    }

    pub fn script_started(&mut self, now: Now, host: &mut dyn SentinelHost, script: u64, process_id: u32) {
        self.give(now, host, Input::ScriptStarted { script, process_id });
    }

    pub fn script_ended(&mut self, now: Now, host: &mut dyn SentinelHost, script: u64, end: ScriptEnd) {
        self.give(now, host, Input::ScriptEnded { script, end });
    }

    /// A signal asks this Sentinel to stop.
    pub fn begin_shutdown(&mut self, _request: ShutdownRequest) {
        self.actions.push(Action::Shutdown);
    }

    /// The text of INFO.
    pub fn measurements(&mut self, now: Now, host: &mut dyn SentinelHost) -> String {
        let caller = self.core.new_session(now, Identity::default());
        self.info(now, host, &caller, &[]) + &self.sentinel.measurements()
    }

    /// Describes the Sentinel and its clients, for a crash report.
    pub fn describe(&mut self, now: Now, host: &mut dyn SentinelHost, write: &mut dyn FnMut(&str)) {
        let caller = self.core.new_session(now, Identity::default());
        write(&self.info(now, host, &caller, &[]).replace('\r', ""));
        for (_, session) in self.core.clients.iter() {
            let mut line = String::new();
            shoal_server_core::write_line(&mut line, session, &self.core.users, now, None);
            write(&line);
        }
    }

    /// Passes an input to the state machine, and carries out its outputs.
    fn give(&mut self, now: Now, host: &mut dyn SentinelHost, input: Input) {
        let mut outputs = Vec::new();
        self.sentinel.handle(now, input, &mut outputs);
        self.carry_out(now, host, outputs);
    }

    fn carry_out(&mut self, now: Now, host: &mut dyn SentinelHost, outputs: Vec<Output>) {
        for output in outputs {
            match output {
                Output::Connect { connection, address } => {
                    self.actions.push(Action::Connect { connection, address });
                }
                Output::Close { connection } => {
                    if let Some(link) = self.links.remove(&connection) {
                        self.core.clients.remove(link.handle);
                    }
                    self.actions.push(Action::Disconnect(connection));
                }
                Output::Send { connection, requests } => self.send(connection, &requests),
                Output::Save { version, state } => {
                    let users = self.changed_user_lines(host);
                    self.actions.push(Action::Save { version, state, users });
                }
                Output::Answer { ticket, answer } => self.answer(ticket, answer),
                Output::Event(event) => {
                    host.log(log_level(event.level), &format!("{} {}", event.name, event.text));
                    if event.level != Level::Debug {
                        self.unpublished.push(event);
                    }
                }
                Output::Log { level, text } => host.log(log_level(level), &text),
                Output::FailoverDelayed { until_unix_us } => {
                    let until = host.local_time(until_unix_us / 1_000_000);
                    let text = format!("Next failover delay: I will not start a failover before {until}");
                    host.log(LogLevel::Notice, &text);
                }
                Output::Resolve { host } => self.actions.push(Action::Resolve { host }),
                Output::RunScript { script, words } => self.actions.push(Action::RunScript { script, words }),
                Output::KillScript { script } => self.actions.push(Action::KillScript { script }),
                Output::Crash => self.actions.push(Action::Crash),
            }
        }
        if self.log_level != self.sentinel.log_level() {
            self.log_level = self.sentinel.log_level();
            host.set_log_level(self.log_level);
        }
        if !self.is_running {
            self.publish();
        }
        self.core.check_output_limits(now, host);
    }

    /// Saves the users without delay. Redis saves them only together with the next change of its state.
    /// If there is an ACL file, ACL SAVE saves them.
    fn users_changed(&mut self, now: Now, host: &mut dyn SentinelHost) {
        if !self.core.config.aclfile.is_empty() {
            return;
        }
        self.has_new_users = true;
        // No client waits for this ticket.
        self.last_ticket += 1;
        self.give(now, host, Input::Request { ticket: self.last_ticket, request: Request::Flush });
    }

    /// The `user` lines to write, or `None` if the old ones stay.
    fn changed_user_lines(&self, host: &mut dyn SentinelHost) -> Option<Vec<String>> {
        if !self.has_new_users {
            return None;
        }
        let failed = |reason: &String| {
            host.log(LogLevel::Warning, &format!("The users were not saved: {reason}"));
        };
        self.core.user_lines().inspect_err(failed).ok()
    }

    /// Sends the new events to their subscribers.
    fn publish(&mut self) {
        for event in std::mem::take(&mut self.unpublished) {
            self.core.deliver(event.name.as_bytes(), event.text.as_bytes(), false, None);
        }
    }

    fn send(&mut self, connection: ConnectionId, requests: &[Vec<String>]) {
        let Some(handle) = self.links.get(&connection).map(|link| link.handle) else { return };
        let Some(output) = self.core.output_mut(handle) else { return };
        let mut bytes = Vec::new();
        requests.iter().for_each(|words| encode_request(words, &mut bytes));
        output.extend(&bytes);
        self.core.clients.mark_pending(handle);
    }

    /// Passes a request of a client to the state machine. Returns its answer, unless the client must wait.
    fn ask(
        &mut self,
        now: Now,
        host: &mut dyn SentinelHost,
        handle: Handle,
        client_id: u64,
        request: Request,
    ) -> Option<Result<Answer, ErrorReply>> {
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        self.waiting.insert(ticket, (handle, client_id));
        self.give(now, host, Input::Request { ticket, request });
        let (_, answer) = self.own_answer.take_if(|(answered, _)| *answered == ticket)?;
        Some(answer)
    }

    fn answer(&mut self, ticket: u64, answer: Result<Answer, ErrorReply>) {
        let Some((handle, id)) = self.waiting.remove(&ticket) else { return };
        if self.core.clients.is_running(handle) {
            self.own_answer = Some((ticket, answer));
            return;
        }
        let Some(session) = self.core.clients.session_mut(handle).filter(|session| session.id == id) else {
            return;
        };
        session.is_blocked = false;
        crate::commands::write_answer(&mut session.reply(), &answer);
        self.core.clients.mark_pending(handle);
        self.actions.push(Action::Resume(handle));
    }

    /// Forgets a connection that has ended, and tells the state machine.
    fn link_ended(&mut self, now: Now, host: &mut dyn SentinelHost, handle: Handle) {
        let found =
            self.links.iter().find(|(_, link)| link.handle == handle).map(|(connection, _)| *connection);
        if let Some(connection) = found {
            self.links.remove(&connection);
            self.give(now, host, Input::Closed { connection });
        }
    }
}

impl Service for SentinelServer {
    type Host = dyn SentinelHost;
    type Action = Action;

    fn take_actions(&mut self) -> Vec<Action> {
        std::mem::take(&mut self.actions)
    }

    fn work(&mut self, host: &mut Self::Host) {
        let now = host.now();
        if self.sentinel.next_deadline().is_some_and(|at| at <= now.monotonic) {
            let mut outputs = Vec::new();
            self.sentinel.handle_timers(now, &mut outputs);
            self.carry_out(now, host, outputs);
        }
        if now.monotonic >= self.next_sample_at {
            self.next_sample_at = now.monotonic.plus_ms(SAMPLE_INTERVAL_MS);
            self.core.stats.sample(now.monotonic.as_ms(), 0, 0);
            self.core.close_idle_clients(now);
        }
    }

    /// The state machine holds answers back until their state is saved.
    fn commit(&mut self, _: &mut Self::Host) {}

    fn wake_at(&self) -> Option<Monotonic> {
        self.sentinel.next_deadline()
    }

    fn has_more(&self) -> bool {
        self.core.clients.has_pending() || !self.actions.is_empty()
    }
}

impl ClientService for SentinelServer {
    type Link = ConnectionId;

    fn core(&self) -> &ClientCore {
        &self.core
    }

    fn core_mut(&mut self) -> &mut ClientCore {
        &mut self.core
    }

    fn execute(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        handle: Handle,
        request: ClientRequest<'_>,
    ) -> RequestStatus {
        self.run_request(now, host, handle, request)
    }

    fn disconnected(&mut self, now: Now, host: &mut Self::Host, handle: Handle) {
        let Some(mut session) = self.core.clients.remove(handle) else { return };
        self.core.forget(handle, &mut session);
        self.waiting.retain(|_, (other, _)| *other != handle);
        if session.kind == ClientKind::Server {
            self.link_ended(now, host, handle);
        }
    }

    fn link_opened(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        connection: ConnectionId,
        identity: Identity,
    ) -> Option<Handle> {
        let ip = |address: &str| host_of(address).to_owned();
        let peer_ip = ip(&identity.address);
        let local_ip = ip(&identity.local_address);
        let mut session = self.core.new_session(now, identity);
        session.kind = ClientKind::Server;
        session.is_authenticated = true;
        let handle = self.core.clients.insert(session);
        self.links.insert(connection, Link { handle, decoder: Decoder::new() });
        self.give(now, host, Input::Opened { connection, peer_ip, local_ip });
        // The machine may have closed the connection in the meantime.
        self.links.contains_key(&connection).then_some(handle)
    }

    fn uses_tls(&self, _: ConnectionId) -> bool {
        self.core.config.tls_replication
    }

    fn link_failed(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        connection: ConnectionId,
        failure: &LinkFailure,
    ) {
        self.give(now, host, Input::Unreachable { connection, failure: failure.clone() });
    }

    fn link_input(
        &mut self,
        now: Now,
        host: &mut Self::Host,
        connection: ConnectionId,
        handle: Handle,
        bytes: &[u8],
    ) {
        if let Some(link) = self.links.get_mut(&connection) {
            link.decoder.feed(bytes);
        }
        // An answer can make the machine close the connection.
        while let Some(link) = self.links.get_mut(&connection) {
            match link.decoder.next_value() {
                Ok(Some(value)) => self.give(now, host, Input::Received { connection, value }),
                Ok(None) => return,
                Err(error) => {
                    let address =
                        self.core.clients.session(handle).map(|session| session.identity.address.clone());
                    let address = address.unwrap_or_default();
                    host.log(
                        LogLevel::Warning,
                        &format!("{address} does not speak the protocol of Redis: {error}"),
                    );
                    self.core.close(handle, Close::Now);
                    return;
                }
            }
        }
    }
}

fn log_level(level: Level) -> LogLevel {
    match level {
        Level::Debug => LogLevel::Debug,
        Level::Verbose => LogLevel::Verbose,
        Level::Notice => LogLevel::Notice,
        Level::Warning => LogLevel::Warning,
    }
}
