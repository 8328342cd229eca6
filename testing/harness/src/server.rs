//! One server process, of Shoal or Redis.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::daemon::end_of;
use crate::{
    Certificates, Connection, Daemon, Kind, LATER, Port, SOON, field, outside, signal, succeed, wait_for,
};

/// The environment variable with the value of `io-threads` for all servers of Shoal.
const IO_THREADS_VARIABLE: &str = "SHOAL_TEST_IO_THREADS";
/// The place of the TLS port in a configuration.
const TLS_PORT: &str = "{tls-port}";
/// The time limit for one call of an external client, in seconds.
const CLIENT_TIMEOUT_S: &str = "60";
/// A start includes the load of the data. That takes seconds of CPU time, which the other tests share.
const START_LIMIT: Duration = Duration::from_secs(180);

/// The options for the start of a server.
#[derive(Clone, Debug)]
pub struct Setup {
    kind: Kind,
    host: String,
    configuration: String,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    wrapper: Vec<String>,
    password: Option<String>,
    is_sentinel: bool,
}

impl Setup {
    /// Creates the setup of a server of this kind on 127.0.0.1, without snapshots.
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            host: "127.0.0.1".into(),
            configuration: "save \"\"\nenable-debug-command yes\n".into(),
            arguments: Vec::new(),
            environment: Vec::new(),
            wrapper: Vec::new(),
            password: None,
            is_sentinel: false,
        }
    }

    /// Creates the setup of a Sentinel with these configuration lines.
    pub fn sentinel(kind: Kind, lines: &str) -> Self {
        let configuration = String::new();
        Self { is_sentinel: true, configuration, ..Self::new(kind) }.conf(lines)
    }

    /// The binary under test.
    pub fn shoal() -> Self {
        Self::new(Kind::Shoal)
    }

    /// The installed `redis-server`.
    pub fn redis() -> Self {
        Self::new(Kind::Redis)
    }

    /// Binds the server to this address instead.
    pub fn host(mut self, host: &str) -> Self {
        self.host = host.into();
        self
    }

    /// Adds lines to the configuration file, after `port`, `bind`, `dir` and `logfile`.
    pub fn conf(mut self, lines: &str) -> Self {
        self.configuration.push_str(lines);
        self.configuration.push('\n');
        self
    }

    /// Opens a TLS port beside the other one. The bus port stays 10000 above the other port.
    pub fn tls(self, certificates: &Certificates) -> Self {
        self.conf(&format!("tls-port {TLS_PORT}\n{}", certificates.lines()))
    }

    /// Adds arguments to the command line, after the configuration file.
    pub fn arguments(mut self, words: &[&str]) -> Self {
        self.arguments.extend(words.iter().map(ToString::to_string));
        self
    }

    /// Sets an environment variable.
    pub fn environment(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.into(), value.into()));
        self
    }

    /// Starts the server through another program (`ip netns exec NAME`). This program must replace itself with the server.
    pub fn through(mut self, words: &[&str]) -> Self {
        self.wrapper = words.iter().map(ToString::to_string).collect();
        self
    }

    /// Sets a password for the server, and uses it in every call.
    pub fn password(mut self, password: &str) -> Self {
        self.password = Some(password.into());
        self.conf(&format!("requirepass {password}\nmasterauth {password}"))
    }

    /// Starts the server and waits until it answers.
    pub fn start(self) -> Server {
        let mut server = self.prepare();
        server.start();
        server
    }

    /// Creates the directory and the configuration, but does not start the server.
    pub fn prepare(self) -> Server {
        let directory = succeed(crate::directory());
        let tls_port = self.configuration.contains(TLS_PORT).then(Port::take);
        Server { setup: self, port: Port::take(), tls_port, directory, process: None }
    }
}

/// A server with its directory. Dropping the value ends the process and deletes the directory.
pub struct Server {
    setup: Setup,
    port: Port,
    tls_port: Option<Port>,
    directory: TempDir,
    process: Option<Daemon>,
}

impl Server {
    /// Starts the binary under test with these configuration lines.
    pub fn shoal(lines: &str) -> Self {
        Setup::shoal().conf(lines).start()
    }

    /// Starts the installed `redis-server` with these configuration lines.
    pub fn redis(lines: &str) -> Self {
        Setup::redis().conf(lines).start()
    }

    /// Starts the process (again) and waits until it answers. Only the first start writes the configuration file, so changes
    /// from CONFIG REWRITE stay.
    pub fn start(&mut self) {
        self.spawn();
        let mut process = self.process.take().unwrap();
        succeed(process.wait_until("the server answers", START_LIMIT, || self.is_answering()));
        self.process = Some(process);
    }

    /// Starts the process (again) without waiting.
    pub fn spawn(&mut self) {
        assert!(self.process.is_none(), "already running");
        let conf = self.path("server.conf");
        if !conf.exists() {
            fs::write(&conf, self.configuration()).unwrap();
        }
        let program = program(self.setup.kind);
        let mut words: Vec<&str> = self.setup.wrapper.iter().map(String::as_str).collect();
        words.push(program.to_str().unwrap());
        if self.setup.kind == Kind::Shoal {
            words.push(if self.setup.is_sentinel { "sentinel" } else { "server" });
        }
        let mode = (self.setup.is_sentinel && self.setup.kind != Kind::Shoal).then_some("--sentinel");
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg(&conf).args(mode).args(&self.setup.arguments);
        command.envs(self.setup.environment.iter().cloned()).current_dir(self.directory.path());
        self.process = Some(succeed(Daemon::spawn(&mut command, &self.path("output"))));
    }

    pub fn kind(&self) -> Kind {
        self.setup.kind
    }

    /// Changes the kind of server for the next start in the same directory. Redis does not get the configuration lines that
    /// only Shoal knows.
    pub fn change_kind(&mut self, kind: Kind) {
        assert!(self.process.is_none(), "still running");
        self.setup.kind = kind;
        let mut text = self.configuration();
        if kind != Kind::Shoal {
            let is_known = |line: &&str| !line.starts_with("rdb-version-compat");
            text = text.lines().filter(is_known).collect::<Vec<_>>().join("\n");
        }
        fs::write(self.path("server.conf"), text).unwrap();
    }

    /// Lets another program use the directory and the configuration file at the next start.
    pub fn hand_over(&mut self, kind: Kind) {
        assert!(self.process.is_none(), "still running");
        self.setup.kind = kind;
    }

    /// The address on which the server listens.
    pub fn host(&self) -> &str {
        &self.setup.host
    }

    pub fn port(&self) -> u16 {
        self.port.number()
    }

    pub fn bus_port(&self) -> u16 {
        self.port.bus()
    }

    /// The port for TLS. The setup must have one.
    pub fn tls_port(&self) -> u16 {
        self.tls_port.as_ref().unwrap().number()
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host(), self.port())
    }

    /// The path of a file in the directory of the server.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Returns the log, and the standard output and error before the log.
    pub fn log(&self) -> String {
        let read = |name: &str| fs::read(self.path(name)).unwrap_or_default();
        let mut bytes = read("output");
        bytes.extend(read("log"));
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until the log contains a text.
    pub fn wait_for_log(&self, text: &str) {
        self.wait_for_log_count(text, 1);
    }

    /// Waits until the log contains a text this many times.
    pub fn wait_for_log_count(&self, text: &str, count: usize) {
        wait_for(&format!("{text:?} in the log"), SOON, || self.log().matches(text).count() >= count);
    }

    /// The process id. The test fails if no process runs.
    pub fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().id()
    }

    /// Whether the process was started and this value has not ended it.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    /// Sends a signal to the process.
    pub fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Ends the process with SIGKILL. `start` can start it again.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Ends the process with SIGTERM and waits for it.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal("TERM");
        self.wait_for_end()
    }

    /// Waits until the process ends by itself.
    pub fn wait_for_end(&mut self) -> ExitStatus {
        succeed(self.process.take().unwrap().wait_for_end())
    }

    pub fn connect(&self) -> Connection {
        self.try_connect().unwrap_or_else(|| panic!("no connection to {}", self.address()))
    }

    /// Opens a connection, if the server listens.
    pub fn try_connect(&self) -> Option<Connection> {
        let mut connection = Connection::open(self.host(), self.port())?;
        if let Some(password) = &self.setup.password {
            connection.try_call(&["AUTH", password])?;
        }
        Some(connection)
    }

    /// Sends one request on a new connection. Returns the reply as text.
    pub fn call(&self, words: &[&str]) -> String {
        self.connect().text(words)
    }

    /// Returns the output of `shoal cli -h HOST -p PORT …` without the last line end.
    pub fn cli(&self, words: &[&str]) -> String {
        self.printed(&[program(Kind::Shoal).to_str().unwrap(), "cli"], words)
    }

    /// Does the same as [`Self::cli`] with any client.
    pub fn printed(&self, client: &[&str], words: &[&str]) -> String {
        String::from_utf8_lossy(&self.client(client, words).stdout).trim_end_matches('\n').to_string()
    }

    /// Runs a client with `-h HOST -p PORT` and these arguments.
    pub fn client(&self, client: &[&str], words: &[&str]) -> Output {
        let mut command = Command::new("timeout");
        command.arg(CLIENT_TIMEOUT_S).args(client).args(["-h", self.host(), "-p", &self.port().to_string()]);
        if let Some(password) = &self.setup.password {
            command.args(["-a", password]);
        }
        command.args(words).stdin(Stdio::null()).output().unwrap()
    }

    pub fn info(&self, section: &str, name: &str) -> Option<String> {
        let text = self.try_connect()?.try_call(&["INFO", section])?;
        field(&text.as_text()?, name)
    }

    /// Waits until a field of INFO has a value.
    pub fn wait_for_info(&self, section: &str, name: &str, value: &str) {
        wait_for(&format!("{name}:{value} at {}", self.address()), LATER, || {
            self.info(section, name).as_deref() == Some(value)
        });
    }

    /// Waits until this server is a replica that can take over. It has the data, and the primary sends it changes and counts
    /// it in WAIT. Redis does so only after the first acknowledgement, so the primary must have written to its stream.
    pub fn wait_until_it_follows(&self, primary: &Self) {
        self.wait_for_info("replication", "master_link_status", "up");
        let ports = [Some(&self.port), self.tls_port.as_ref()];
        let online: Vec<String> =
            ports.iter().flatten().map(|port| format!(",port={},state=online,", port.number())).collect();
        wait_for(&format!("an acknowledgement of {}", self.address()), LATER, || {
            let info = primary.call(&["INFO", "replication"]);
            info.lines()
                .any(|line| online.iter().any(|text| line.contains(text)) && !line.contains(",offset=0,"))
        });
    }

    fn is_answering(&self) -> bool {
        let reply = self.try_connect().and_then(|mut connection| connection.try_call(&["PING"]));
        reply.is_some_and(|reply| !reply.as_text().is_some_and(|text| text.starts_with("LOADING")))
    }

    fn configuration(&self) -> String {
        let (dir, log) = (self.directory.path().display(), self.path("log"));
        let is_shoal_server = self.setup.kind == Kind::Shoal && !self.setup.is_sentinel;
        let tls_port = self.tls_port.as_ref().map(|port| port.number().to_string()).unwrap_or_default();
        let io_threads = std::env::var(IO_THREADS_VARIABLE).ok().filter(|_| is_shoal_server);
        format!(
            "port {}\nbind {}\ndir {dir}\nlogfile {}\n{}{}",
            self.port(),
            self.host(),
            log.display(),
            io_threads
                .map(|count| format!("io-threads {count}\nio-threads-beyond-cores yes\n"))
                .unwrap_or_default(),
            self.setup
                .configuration
                .replace(TLS_PORT, &tls_port)
                .replace("{bus-port}", &self.bus_port().to_string())
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("=== log of {:?} {}:\n{}", self.kind(), self.address(), end_of(&self.log()));
        }
        self.kill();
    }
}

/// The path of the program of this kind.
pub fn program(kind: Kind) -> PathBuf {
    match kind {
        Kind::Shoal => crate::workspace::own_program("shoal"),
        peer => {
            outside(&format!("{peer:?}"));
            succeed(peer.peer_program())
        }
    }
}
