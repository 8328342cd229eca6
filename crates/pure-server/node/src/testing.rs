//! A node for tests. Its clients have no sockets, its clock moves only when the test moves it, and its host
//! records all calls.
//!
//! ```text
//! let mut fixture = Fixture::new();
//! fixture.check("SET k v", "+OK");
//! let other = fixture.connect();
//! fixture.check_as(other, "GET k", "\"v\"");
//! ```
//!
//! Replies are shown on one line: `+status`, `-ERR …`, `:7`, `"bytes"`, `nil`, `[a, b]`, `{k: v}`, `~[a]` for
//! a set, `>[a]` for a push message, `,1.5` for a double, `#t`, `(7` for a big number, `=txt:"text"` for a
//! verbatim string.

mod aof;
#[cfg(test)]
mod ground;
mod host;
mod received_snapshot;
mod show;
mod spool;
mod surroundings;
mod view;

pub use aof::TestAof;
#[cfg(test)]
pub(crate) use ground::Ground;
pub use host::TestHost;
pub use received_snapshot::TestReceivedSnapshot;
pub use show::show;
pub use spool::TestSpool;
pub use view::cluster_view;

use crate::host::{Action, SnapshotReport, SnapshotTarget};
use crate::node::{Node, NodeSettings};
use shoal_config::{Config, SetContext};
use shoal_protocol::quoting::split_arguments;
use shoal_protocol::value::Value;
use shoal_protocol::{ErrorReply, OwnedRequest};
use shoal_server_core::RequestStatus;
use shoal_server_core::{ClientService as _, Handle, Identity, LinkFailure, ServerIdentity, run_turn};
use std::collections::BTreeMap;
use std::sync::Arc;
use surroundings::{Surroundings, TestClient};

/// The start time of the test clock in microseconds since 1970: 2023-11-14 22:13:20 UTC.
pub const START_UNIX_US: u64 = 1_700_000_000_000_000;

pub struct Fixture {
    pub node: Node,
    pub host: TestHost,
    /// The actions of the node, without those that resume deferred clients.
    pub actions: Vec<Action>,
    /// The memory of the process without the keys.
    /// If it is set, the used memory is this value plus the size of all keys.
    pub base_memory_bytes: Option<u64>,
    clients: BTreeMap<Handle, TestClient>,
    /// The clients that the node has disconnected, with their unread output.
    departed: BTreeMap<Handle, TestClient>,
    first: Handle,
}

impl Node {
    /// The replies to INFO, CLUSTER INFO and CLUSTER NODES, without a client.
    /// The last two are empty outside a cluster.
    pub fn status_replies(&mut self, now: shoal_state_machine::Now, host: &mut TestHost) -> [String; 3] {
        let caller = shoal_server_core::Session::new(0, Identity::default(), now);
        let info = crate::commands::info(self, now, host, &caller, &[]);
        let Some(view) = self.base.view() else { return [info, String::new(), String::new()] };
        [info, view.info_text(now.monotonic), view.nodes_text(shoal_cluster::ClientNetwork::default())]
    }
}

impl Default for Fixture {
    fn default() -> Self {
        Self::new()
    }
}

impl Fixture {
    /// A node with the default configuration and one client. DEBUG is allowed.
    pub fn new() -> Self {
        Self::with_configuration(&[])
    }

    /// A node with these directives and one client. The other directives have their default values.
    ///
    /// # Panics
    /// If the configuration is not accepted.
    pub fn with_configuration(directives: &[(&str, &str)]) -> Self {
        Self::with_configuration_and_seed(directives, 1)
    }

    /// Does the same as [`Fixture::with_configuration`], with other random numbers.
    ///
    /// # Panics
    /// If the configuration is not accepted.
    pub fn with_configuration_and_seed(directives: &[(&str, &str)], seed: u64) -> Self {
        let standard = [("enable-debug-command", "yes"), ("enable-protected-configs", "yes")];
        let mut text = String::new();
        for (name, value) in standard.iter().chain(directives) {
            text.push_str(&format!("{name} {value}\n"));
        }
        Self::with_config_and_seed(configuration(&text), seed)
    }

    /// A node with this configuration and one client.
    ///
    /// # Panics
    /// If the configuration is not accepted.
    pub fn with_config(config: Config) -> Self {
        Self::with_config_and_seed(config, 1)
    }

    fn with_config_and_seed(config: Config, seed: u64) -> Self {
        let identity = ServerIdentity {
            run_id: format!("{seed:040x}"),
            commit: "1a2b3c4d",
            process_id: 4242,
            executable: "/usr/bin/shoal".to_owned(),
            system: "Linux 6.1 x86_64".to_owned(),
            supervised: "no",
            listeners: vec!["name=tcp,bind=*,bind=-::*,port=6379".to_owned()],
        };
        let host = TestHost::default();
        let settings = NodeSettings { config, identity, seed, hash_key: (1, 2) };
        let mut node = Node::new(settings, host.clock).expect("the test's configuration can be carried out");
        node.set_tier_disk(Arc::new(host.tier_disk.clone()), || 0).expect("the test's disk tier is valid");
        let mut fixture = Self {
            node,
            host,
            actions: Vec::new(),
            base_memory_bytes: None,
            clients: BTreeMap::new(),
            departed: BTreeMap::new(),
            first: Handle(0),
        };
        fixture.first = fixture.connect();
        fixture
    }

    /// Changes directives as CONFIG SET does, including those that CONFIG SET cannot change at run time.
    ///
    /// # Panics
    /// If the configuration is not accepted.
    pub fn configure(&mut self, words: &[&str]) {
        let context = SetContext { is_loading: false, is_local_client: true };
        self.node.base.core_mut().config.set(words, context).expect("the test's configuration is valid");
        self.node.base.configure();
    }

    /// The client that exists from the start.
    pub fn first(&self) -> Handle {
        self.first
    }

    /// Connects another client from this machine.
    ///
    /// # Panics
    /// If the node refuses it.
    pub fn connect(&mut self) -> Handle {
        let number = 50_000 + self.clients.len();
        self.connect_from(&format!("127.0.0.1:{number}"), true).expect("the node takes the client")
    }

    /// Connects another client from this address.
    ///
    /// # Errors
    /// The error of the node, if it refuses the connection.
    pub fn connect_from(&mut self, address: &str, is_local: bool) -> Result<Handle, ErrorReply> {
        let identity = Identity {
            address: address.to_owned(),
            local_address: "127.0.0.1:6379".to_owned(),
            is_local,
            is_unix_socket: false,
            descriptor: 8 + i32::try_from(self.clients.len()).unwrap_or(0),
            ..Identity::default()
        };
        let handle = self.node.base.core_mut().connect(self.host.clock, identity)?;
        self.clients.insert(handle, TestClient::default());
        self.departed.remove(&handle);
        Ok(handle)
    }

    /// Whether a connection is still open.
    pub fn is_connected(&self, client: Handle) -> bool {
        self.clients.contains_key(&client)
    }

    /// Closes a connection on the client side.
    pub fn disconnect(&mut self, client: Handle) {
        self.clients.remove(&client);
        self.node.disconnected(self.host.clock, &mut self.host, client);
    }

    /// Sends a line as the first client, and compares the reply. The line is quoted as in redis-cli.
    ///
    /// # Panics
    /// If the reply is different.
    #[track_caller]
    pub fn check(&mut self, line: &str, expected: &str) {
        self.check_as(self.first, line, expected);
    }

    /// Calls [`Fixture::check`] for each pair.
    ///
    /// # Panics
    /// If the reply is different.
    #[track_caller]
    pub fn check_all(&mut self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            self.check(line, expected);
        }
    }

    /// Sends a line as this client, and compares the replies. Several replies are joined with `" ; "`.
    ///
    /// # Panics
    /// If the reply is different.
    #[track_caller]
    pub fn check_as(&mut self, client: Handle, line: &str, expected: &str) {
        let answer = self.run_as(client, line);
        assert_eq!(answer, expected, "in answer to: {line}");
    }

    /// Sends a line as the first client, and compares the beginning of the reply.
    ///
    /// # Panics
    /// If the reply is different.
    #[track_caller]
    pub fn check_start(&mut self, line: &str, expected: &str) {
        let answer = self.run(line);
        assert!(answer.starts_with(expected), "in answer to: {line}: {answer}");
    }

    /// Sends a line as this client, and compares the beginning of the reply.
    ///
    /// # Panics
    /// If the beginning is different.
    #[track_caller]
    pub fn check_start_as(&mut self, client: Handle, line: &str, expected: &str) {
        let answer = self.run_as(client, line);
        assert!(answer.starts_with(expected), "in answer to: {line}: {answer}");
    }

    /// Sends a line as the first client. Returns the reply.
    #[track_caller]
    pub fn run(&mut self, line: &str) -> String {
        self.run_as(self.first, line)
    }

    /// Sends a line as this client. Returns the replies, joined with `" ; "`.
    ///
    /// # Panics
    /// If the line's quotes are not balanced.
    #[track_caller]
    pub fn run_as(&mut self, client: Handle, line: &str) -> String {
        let words = split_arguments(line.as_bytes()).expect("quotes are balanced");
        self.send_as(client, &words);
        self.received(client).join(" ; ")
    }

    /// Sends these arguments as this client, without reading the reply.
    pub fn send_as(&mut self, client: Handle, words: &[impl AsRef<[u8]>]) {
        let request = OwnedRequest::new(words);
        let bytes = request.size_bytes();
        self.node.input_arrived(self.host.clock, client, bytes, 0, 0);
        self.execute(client, request);
        self.settle();
    }

    /// Sends requests as the first client, all in one pipeline. A waiting client receives the rest later.
    /// Without `is_pipeline`, the node does not know that the requests belong together, so no command uses
    /// the fast path. Returns whether the first one can.
    pub fn send_pipeline(&mut self, requests: &[OwnedRequest], is_pipeline: bool) -> bool {
        let client = self.first;
        if is_pipeline {
            self.node.requests_begin(self.host.clock, &mut self.host, client);
        }
        let uses_fast_path = self.node.requests.path(client) != crate::requests::Path::Full;
        for request in requests {
            let status = self.node.execute(self.host.clock, &mut self.host, client, request.as_request());
            if status != RequestStatus::Done {
                break;
            }
        }
        self.node.requests_end(&mut self.host);
        self.settle();
        uses_fast_path
    }

    /// Sends a line as the first client. Returns the text of the bulk or verbatim string in the reply.
    ///
    /// # Panics
    /// If the reply has another type.
    #[track_caller]
    pub fn text(&mut self, line: &str) -> String {
        let words = split_arguments(line.as_bytes()).expect("quotes are balanced");
        self.send_as(self.first, &words);
        let value = self.values(self.first).pop();
        let text = value.as_ref().and_then(Value::as_text).expect("the answer is a string");
        text.into_owned()
    }

    /// The new replies and messages for a client, in their text form.
    pub fn received(&mut self, client: Handle) -> Vec<String> {
        self.values(client).iter().map(show).collect()
    }

    /// The new replies and messages for a client.
    ///
    /// # Panics
    /// If the output breaks the protocol.
    pub fn values(&mut self, client: Handle) -> Vec<Value> {
        let (node, mut surroundings) = self.parts();
        surroundings.collect(node, client);
        let connection = self.clients.get_mut(&client).or_else(|| self.departed.get_mut(&client));
        let Some(connection) = connection else { return Vec::new() };
        let mut values = Vec::new();
        while let Some(value) = connection.decoder.next_value().expect("replies follow the protocol") {
            values.push(value);
        }
        values
    }

    /// Advances the clock, and runs a turn with all timers.
    pub fn advance_ms(&mut self, duration_ms: u64) {
        self.host.advance_us(duration_ms * 1000);
        self.node.cron.run_at(self.host.clock.monotonic);
        self.settle();
    }

    /// Ends the running background snapshot with this result.
    pub fn end_snapshot(&mut self, result: Result<SnapshotReport, String>) {
        self.node.snapshot_ended(self.host.clock, &mut self.host, result);
        self.settle();
    }

    /// Ends the running snapshot if it sets data aside.
    pub fn finish_set_aside(&mut self) {
        while self.node.base.snapshots().is_writing(SnapshotTarget::SetAside) && self.host.walk.is_some() {
            self.settle();
        }
        if self.node.base.snapshots().is_writing(SnapshotTarget::SetAside)
            && let Some(image) = self.host.images.pop()
        {
            self.host.store_image(SnapshotTarget::SetAside, image);
            self.end_snapshot(Ok(SnapshotReport::default()));
        }
    }

    /// The unresolved losses, the newest first.
    pub fn losses(&mut self) -> Vec<shoal_protocol::loss::Loss> {
        shoal_protocol::loss::Loss::all_in(&self.text("INFO persistence"))
    }

    /// Runs one turn. It performs the actions of the node, and closes connections.
    pub fn settle(&mut self) {
        let (node, mut surroundings) = self.parts();
        surroundings.measure_memory(node);
        run_turn(node, &mut surroundings);
    }

    /// Updates the used memory of the process, if the test has set `base_memory_bytes`.
    pub fn measure_memory(&mut self) {
        let (node, mut surroundings) = self.parts();
        surroundings.measure_memory(node);
    }

    pub fn execute(&mut self, client: Handle, request: OwnedRequest) {
        let (node, mut surroundings) = self.parts();
        surroundings.execute(node, client, request);
    }

    fn parts(&mut self) -> (&mut Node, Surroundings<'_>) {
        let Self { node, host, actions, base_memory_bytes, clients, departed, .. } = self;
        (node, Surroundings { host, actions, base_memory_bytes: *base_memory_bytes, clients, departed })
    }
}

/// The failure of a link to a port without a server.
pub fn refused() -> LinkFailure {
    LinkFailure::of_network("Connection refused", true)
}

fn configuration(lines: &str) -> Config {
    let mut config = Config::default();
    let loaded = config.load(lines.as_bytes(), shoal_config::Mode::Server, &mut NoFiles);
    loaded.expect("the test's configuration is valid");
    config
}

struct NoFiles;

impl shoal_config::FileAccess for NoFiles {
    fn include(&mut self, pattern: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
        Err(format!("no file {pattern}"))
    }

    fn enter_directory(&mut self, path: &str) -> Result<String, String> {
        Ok(path.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_talk_to_the_node() {
        let mut fixture = Fixture::new();
        fixture.check_all(&[
            ("PING", "+PONG"),
            ("PING \"a b\"", "\"a b\""),
            ("NOSUCH a", "-ERR unknown command 'NOSUCH', with args beginning with: 'a' "),
            ("GET nothing", "nil"),
            ("MULTI", "+OK"),
            ("ECHO x", "+QUEUED"),
            ("EXEC", "[\"x\"]"),
        ]);
        let other = fixture.connect();
        assert!(fixture.run_as(other, "HELLO 3").starts_with("{\"server\": \"redis\""));
        fixture.send_as(other, &["QUIT"]);
        assert!(!fixture.is_connected(other) && fixture.is_connected(fixture.first()));
    }

    #[test]
    fn passwords_and_limits() {
        let mut fixture = Fixture::with_configuration(&[("requirepass", "secret"), ("maxclients", "2")]);
        fixture.check("PING", "-NOAUTH Authentication required.");
        fixture.check("AUTH secret", "+OK");
        fixture.check("PING", "+PONG");
        fixture.connect();
        let refused = fixture.connect_from("10.0.0.1:1", false).unwrap();
        fixture.check_as(refused, "GET k", "-ERR max number of clients reached");
    }
}
