//! A server process for the comparison, with its connections.

use crate::generate::{Reference, Vocabulary};
use shoal_client::{Address, Client, ClientError, Timeouts, wait_for};
use shoal_harness::{Daemon, Outcome, Port, trial};
use shoal_protocol::OwnedRequest;
use shoal_protocol::value::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// How long a server may take to start or to answer.
pub const LIMIT: Duration = Duration::from_secs(20);
/// The number of connections to each server. Two run usual commands, one runs blocking commands, one receives events, and
/// one is for the test itself.
pub const CLIENTS: usize = 5;
/// The connection for the commands of the test itself.
pub const CONTROL: usize = CLIENTS - 1;

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    Value(Value),
    Closed,
    /// No reply arrived within the time limit.
    Silent,
}

/// A server and connections to it.
pub struct Peer {
    name: &'static str,
    command: Vec<String>,
    process: Daemon,
    /// The port for clients comes first.
    ports: Vec<Port>,
    directory: TempDir,
    clients: Vec<Connection>,
}

struct Connection {
    client: Client,
    /// The limit that is set on the socket.
    limit: Duration,
    /// The client id that the server has assigned.
    id: i64,
}

impl Peer {
    /// Starts a server. `command` is the program with its first arguments. The port and the directory are added.
    pub fn start(name: &'static str, command: &[&str]) -> Outcome<Self> {
        Self::start_with(name, command, place()?, |ports| trial::server_options(ports[0].number()))
    }

    /// Starts a server with copies of another one's data files, and waits until it has loaded them.
    pub fn start_on_copy(name: &'static str, command: &[&str], other: &Self) -> Outcome<Self> {
        let (ports, directory) = place()?;
        let files = ["dump.rdb", "appendonlydir"].map(|name| other.directory.path().join(name));
        let copied = Command::new("cp").arg("-R").args(files).arg(directory.path()).status();
        if !copied.is_ok_and(|status| status.success()) {
            return Err(format!("{name} cannot be copied"));
        }
        let mut peer = Self::start_with(name, command, (ports, directory), |ports| {
            trial::server_options(ports[0].number())
        })?;
        peer.wait_for_zeros(&["loading"])?;
        Ok(peer)
    }

    /// Starts a node of a cluster. The connections lead to its forwarding port.
    pub fn forwarding(command: &[&str]) -> Outcome<Self> {
        Self::start_with("shoal", command, place()?, |ports| {
            let own = format!(
                "--cluster-enabled yes --cluster-forwarding yes --cluster-forwarding-port {}",
                ports[0].number()
            );
            own.split(' ').map(str::to_owned).chain(trial::server_options(ports[1].number())).collect()
        })
    }

    pub fn port(&self) -> u16 {
        self.ports[0].number()
    }

    /// The ordinary port of [`Peer::forwarding`].
    pub fn node_port(&self) -> u16 {
        self.ports[1].number()
    }

    fn start_with(
        name: &'static str,
        command: &[&str],
        (ports, directory): (Vec<Port>, TempDir),
        port_options: impl Fn(&[Port]) -> Vec<String>,
    ) -> Outcome<Self> {
        let mut command: Vec<String> = command.iter().map(|&word| word.to_owned()).collect();
        command.extend(port_options(&ports));
        let options =
            "--bind 127.0.0.1 --daemonize no --enable-debug-command yes --rdbcompression no --maxmemory 1gb";
        command.extend(options.split(' ').map(str::to_owned));
        let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
        command.extend(["--save", "", "--logfile", &path("log"), "--dir", &path("")].map(str::to_owned));
        Self::launch(name, command, ports, directory)
    }

    /// Starts Shoal's proxy in front of these servers.
    pub fn proxy(binary: &str, servers: &[Self]) -> Outcome<Self> {
        let (ports, directory) = place()?;
        let port = ports[0].number();
        let servers: Vec<String> =
            servers.iter().map(|server| format!("\"127.0.0.1:{}\"", server.ports[0].number())).collect();
        let text =
            format!("[pools.diff]\nlisten = \"127.0.0.1:{port}\"\nservers = [{}]\n", servers.join(", "));
        let file = directory.path().join("proxy.toml");
        std::fs::write(&file, text + &trial::pool_lines()).map_err(|error| error.to_string())?;
        let statistics = ports[1].number().to_string();
        let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
        let command =
            [binary, "proxy", &path("proxy.toml"), "-o", &path("log"), "-a", "127.0.0.1", "-s", &statistics];
        Self::launch("proxy", command.map(str::to_owned).to_vec(), ports, directory)
    }

    fn launch(
        name: &'static str,
        command: Vec<String>,
        ports: Vec<Port>,
        directory: TempDir,
    ) -> Outcome<Self> {
        let process = spawn(&command, directory.path())?;
        let mut peer = Self { name, command, process, ports, directory, clients: Vec::new() };
        peer.connect()?;
        Ok(peer)
    }

    /// Sends a command and waits for its answer.
    pub fn call(&mut self, client: usize, words: &[Vec<u8>]) -> Answer {
        match self.send(client, words) {
            true => self.answer(client, LIMIT),
            false => Answer::Closed,
        }
    }

    /// Sends a command. Returns false if the connection is closed.
    pub fn send(&mut self, client: usize, words: &[Vec<u8>]) -> bool {
        self.clients.get_mut(client).is_some_and(|connection| connection.client.send(words).is_ok())
    }

    /// The next answer, if it comes in time.
    pub fn answer(&mut self, client: usize, limit: Duration) -> Answer {
        self.clients.get_mut(client).map_or(Answer::Closed, |connection| connection.answer(limit))
    }

    /// Sends a command on a connection that may be subscribed. Returns all messages and replies up to now as an array.
    pub fn call_subscriber(&mut self, client: usize, words: &[Vec<u8>]) -> Answer {
        // This request always gets the same error, whatever the state and the rights of the client are.
        let end = [b"AUTH".to_vec()];
        if !self.send(client, words) || !self.send(client, &end) {
            return Answer::Closed;
        }
        let mut answers = Vec::new();
        loop {
            match self.answer(client, LIMIT) {
                Answer::Value(Value::Error(text)) if text.ends_with(b"arguments for 'auth' command") => {
                    return Answer::Value(Value::Array(answers));
                }
                Answer::Value(answer) => answers.push(answer),
                answer => return answer,
            }
        }
    }

    /// Returns the messages that were published to a connection so far.
    pub fn messages(&mut self, client: usize) -> Vec<Value> {
        let mut messages = Vec::new();
        if !self.send(client, &[b"PING".to_vec()]) {
            return messages;
        }
        loop {
            match self.answer(client, LIMIT) {
                Answer::Value(Value::Array(parts))
                    if parts.first().and_then(Value::as_bytes) == Some(b"pong") =>
                {
                    return messages;
                }
                Answer::Value(message) => messages.push(message),
                Answer::Closed | Answer::Silent => return messages,
            }
        }
    }

    /// Runs a command whose words have no spaces.
    pub fn run(&mut self, client: usize, line: &str) -> Answer {
        self.call(client, &words(line))
    }

    /// Runs a command of the test itself.
    pub fn expect_ok(&mut self, line: &str) -> Outcome<()> {
        match self.run(CONTROL, line) {
            Answer::Value(Value::Simple(status)) if status == b"OK" => Ok(()),
            other => Err(format!("{}: {line}: {other:?}\n{}", self.name, self.log())),
        }
    }

    /// A field of INFO.
    pub fn info(&mut self, name: &str) -> Option<String> {
        let Answer::Value(text) = self.run(CONTROL, "INFO clients persistence stats replication") else {
            return None;
        };
        text.as_text()?.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned()))
    }

    pub fn wait_for_zeros(&mut self, names: &[&str]) -> Outcome<()> {
        let are_zero = || match names.iter().all(|name| self.info(name).is_some_and(|value| value == "0")) {
            true => Some(Ok(())),
            false => self.is_dead().then(|| Err("the server has ended".to_owned())),
        };
        let outcome = wait_for(&names.join(", "), LIMIT, are_zero).map_err(|error| error.to_string());
        outcome.flatten().map_err(|error| format!("{}: {error}\n{}", self.name, self.log()))
    }

    pub fn wait_for_snapshots(&mut self) -> Outcome<()> {
        self.wait_for_zeros(&["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"])
    }

    /// The commands and options of the server, which is of this kind.
    pub fn vocabulary(&mut self, kind: Reference) -> Outcome<Vocabulary> {
        match self.run(CONTROL, "COMMAND DOCS") {
            _ if kind == Reference::Redis70 => Ok(Vocabulary::Redis70),
            Answer::Value(docs) if !docs.is_error() => Ok(Vocabulary::documented(&docs)),
            other => Err(format!("COMMAND DOCS: {other:?}")),
        }
    }

    /// Makes the server record its replication stream, by asking for it once.
    pub fn begin_stream(&mut self) -> Outcome<()> {
        let mut replica = self.new_connection()?;
        replica.client.send(&words("PSYNC ? -1")).map_err(|error| error.to_string())?;
        let has_backlog = || self.info("repl_backlog_active").filter(|active| active == "1");
        wait_for("the backlog", LIMIT, has_backlog).map_err(|error| error.to_string())?;
        self.run(CONTROL, "CLIENT KILL TYPE replica");
        self.wait_for_snapshots()
    }

    pub fn stream_offset(&mut self) -> Outcome<u64> {
        let offset = self.info("master_repl_offset").and_then(|offset| offset.parse().ok());
        offset.ok_or_else(|| format!("{} shows no offset\n{}", self.name, self.log()))
    }

    /// The commands in the replication stream after `offset`, which moves to their end.
    pub fn read_stream(&mut self, offset: &mut u64) -> Outcome<Vec<Vec<Vec<u8>>>> {
        let (end, mut replica, mut commands) = (self.stream_offset()?, self.new_connection()?, Vec::new());
        let request = format!("PSYNC {} {}", self.info("master_replid").unwrap_or_default(), *offset + 1);
        replica.client.send(&words(&request)).map_err(|error| error.to_string())?;
        let greeting = replica.answer(LIMIT);
        while *offset < end {
            let Answer::Value(Value::Array(parts)) = replica.answer(LIMIT) else {
                return Err(format!("{}: no stream after {greeting:?}", self.name));
            };
            let command: Vec<Vec<u8>> =
                parts.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect();
            *offset += OwnedRequest::new(&command).as_request().encoded_bytes() as u64;
            commands.push(command);
        }
        self.run(CONTROL, "CLIENT KILL TYPE replica");
        Ok(commands)
    }

    /// Whether a client is blocked by a command.
    pub fn has_waiting_client(&mut self) -> bool {
        self.info("blocked_clients").is_some_and(|count| count != "0")
    }

    pub fn unblock(&mut self, client: usize) {
        let id = self.clients.get(client).map_or(0, |connection| connection.id);
        self.call(CONTROL, &[b"CLIENT".to_vec(), b"UNBLOCK".to_vec(), id.to_string().into_bytes()]);
    }

    /// Replaces all connections with new ones. Starts the server again if it has died.
    pub fn connect(&mut self) -> Outcome<()> {
        if self.is_dead() {
            self.process = spawn(&self.command, self.directory.path())?;
        }
        self.clients.clear();
        while self.clients.len() < CLIENTS {
            let connection = self.new_connection()?;
            self.clients.push(connection);
        }
        for client in 0..CLIENTS {
            let answer = self.call(client, &[b"CLIENT".to_vec(), b"ID".to_vec()]);
            if let (Answer::Value(Value::Integer(id)), Some(connection)) =
                (answer, self.clients.get_mut(client))
            {
                connection.id = id;
            }
        }
        Ok(())
    }

    /// Replaces one connection.
    pub fn reconnect(&mut self, client: usize) -> Outcome<()> {
        let connection = self.new_connection()?;
        if let Some(old) = self.clients.get_mut(client) {
            *old = connection;
        }
        // The rights of the connection depend on the users at the time when the server accepts it.
        self.call(client, &[b"AUTH".to_vec()]);
        Ok(())
    }

    fn new_connection(&self) -> Outcome<Connection> {
        let address = Address::local(self.ports[0].number());
        let connect = || Client::connect(&address, Timeouts::NONE).ok();
        let client = wait_for("the server accepts connections", LIMIT, connect)
            .map_err(|error| format!("{}: {error}\n{}", self.name, self.log()))?;
        Ok(Connection { client, limit: Duration::ZERO, id: 0 })
    }

    /// The end of what the server logged.
    pub fn log(&self) -> String {
        self.process.log_end()
    }

    /// Whether the process has ended.
    pub fn is_dead(&mut self) -> bool {
        self.process.status().is_some()
    }
}

impl Connection {
    fn answer(&mut self, limit: Duration) -> Answer {
        // Zero would mean to wait forever.
        let limit = limit.max(Duration::from_micros(1));
        if limit != self.limit {
            if self.client.set_reply_timeout(Some(limit)).is_err() {
                return Answer::Closed;
            }
            self.limit = limit;
        }
        match self.client.receive_any() {
            Ok(value) => Answer::Value(value),
            Err(ClientError::Protocol(error)) => {
                Answer::Value(Value::Error(format!("no RESP: {error}").into_bytes()))
            }
            Err(error) if error.is_timeout() => Answer::Silent,
            Err(_) => Answer::Closed,
        }
    }
}

pub fn words(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(Vec::from).collect()
}

/// Two ports and a new directory. The second port is for the statistics of a proxy, or the ordinary port of a node.
fn place() -> Outcome<(Vec<Port>, TempDir)> {
    Ok((Port::reserve_row(2)?, tempfile::tempdir().map_err(|error| error.to_string())?))
}

fn spawn(command: &[String], directory: &Path) -> Outcome<Daemon> {
    let (program, arguments) = command.split_first().ok_or("no program")?;
    Daemon::spawn(Command::new(program).args(arguments), &directory.join("log"))
}
