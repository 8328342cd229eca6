//! A server process to measure, with its CPU time and its memory.

use super::loader::connect;
use shoal_client::wait_for;
use shoal_harness::Outcome;
use shoal_harness::process::output;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// How long a server may take to start.
const START_LIMIT: Duration = Duration::from_secs(20);
/// How long a server may take to load its data.
const LOADING_LIMIT: Duration = Duration::from_secs(300);

/// The core on which a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Core {
    Load,
    Server,
    Any,
}

impl Core {
    /// A command that runs a program on this core, if the machine has several.
    pub fn command(self, program: &str) -> Command {
        let cores = std::fs::read_to_string("/sys/devices/system/cpu/online");
        if !cores.is_ok_and(|text| text.trim() != "0") {
            return Command::new(program);
        }
        let cores = match self {
            Self::Load => "0",
            Self::Server => "1",
            Self::Any => "0,1",
        };
        let mut command = Command::new("taskset");
        command.args(["-c", cores, program]);
        command
    }
}

/// The program of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Shoal,
    /// The installed one.
    Redis,
    Valkey9,
    Redis8,
}

/// Shoal and its newest peers.
pub const KINDS: [Kind; 3] = [Kind::Shoal, Kind::Valkey9, Kind::Redis8];

impl Kind {
    /// The servers whose best figure counts.
    pub const PEERS: [Self; 3] = [Self::Redis, Self::Valkey9, Self::Redis8];

    fn program(self, binary: &str) -> Outcome<String> {
        let peer = |kind: shoal_harness::Kind| Ok(kind.peer_program()?.to_string_lossy().into_owned());
        match self {
            Self::Shoal => Ok(binary.to_owned()),
            Self::Redis => Ok("redis-server".to_owned()),
            Self::Valkey9 => peer(shoal_harness::Kind::Valkey),
            Self::Redis8 => peer(shoal_harness::Kind::Redis8),
        }
    }
}

/// A free port for TLS, with new certificates.
pub struct TlsPort {
    pub port: u16,
    /// The port, and the files of the authority, the certificate and the key.
    values: [String; 4],
    _directory: TempDir,
}

impl TlsPort {
    pub fn new() -> Outcome<Self> {
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let files =
            shoal_tls::make_certificates(directory.path(), "test", &[]).map_err(|error| error.to_string())?;
        let [authority, certificate, key] =
            [files.authority, files.certificate, files.key].map(|path| path.to_string_lossy().into_owned());
        let (port, _) = free_ports()?;
        Ok(Self { port, values: [port.to_string(), authority, certificate, key], _directory: directory })
    }

    pub fn server_options(&self) -> [&str; 8] {
        let [port, authority, certificate, key] = &self.values;
        [
            "--tls-port",
            port,
            "--tls-ca-cert-file",
            authority,
            "--tls-cert-file",
            certificate,
            "--tls-key-file",
            key,
        ]
    }

    pub fn client_options(&self) -> [&str; 9] {
        let [port, authority, certificate, key] = &self.values;
        ["--tls", "-p", port, "--cacert", authority, "--cert", certificate, "--key", key]
    }
}

/// CPU time so far.
#[derive(Clone, Copy, Debug)]
pub struct Cpu {
    pub main: Duration,
    pub all: Duration,
}

/// A running server without persistence.
pub struct Server {
    process: Child,
    /// The program that runs.
    pub kind: Kind,
    core: Core,
    pub port: u16,
    directory: TempDir,
    arguments: Vec<String>,
}

impl Server {
    /// Starts one, alone on its core if there are two.
    pub fn start(kind: Kind, binary: &str) -> Outcome<Self> {
        Self::start_on(kind, binary, Core::Server)
    }

    pub fn start_on(kind: Kind, binary: &str, core: Core) -> Outcome<Self> {
        Self::start_with(kind, binary, core, &[])
    }

    pub fn start_with(kind: Kind, binary: &str, core: Core, arguments: &[&str]) -> Outcome<Self> {
        let (port, bus_port) = free_ports()?;
        let mut arguments: Vec<String> = arguments.iter().map(|&word| word.to_owned()).collect();
        arguments.extend(["--cluster-port".to_owned(), bus_port.to_string()]);
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let process = spawn(kind, binary, core, port, directory.path(), &arguments)?;
        let server = Self { process, kind, core, port, directory, arguments };
        server.wait_until_it_listens()?;
        Ok(server)
    }

    /// Kills the server and starts it again in the same directory. Returns after it has loaded its snapshot.
    pub fn restart(&mut self, binary: &str) -> Outcome<()> {
        let _ = self.process.kill();
        let _ = self.process.wait();
        self.process =
            spawn(self.kind, binary, self.core, self.port, self.directory.path(), &self.arguments)?;
        self.wait_until_it_listens()?;
        let mut client = connect(self.port)?;
        let what = format!("{:?} loads its data", self.kind);
        Ok(wait_for(&what, LOADING_LIMIT, || client.run(&["PING"]).is_ok())?)
    }

    fn wait_until_it_listens(&self) -> Outcome<()> {
        let what = format!("{:?} starts", self.kind);
        Ok(wait_for(&what, START_LIMIT, || connect(self.port).is_ok())?)
    }

    /// The size of one of its files, in bytes.
    pub fn file_bytes(&self, name: &str) -> f64 {
        std::fs::metadata(self.directory.path().join(name)).map_or(f64::NAN, |metadata| metadata.len() as f64)
    }

    /// CPU time of all its threads so far.
    pub fn cpu(&self) -> Duration {
        cpu_of(self.process.id())
    }

    /// CPU time of its main thread and of all its threads so far.
    pub fn cpu_by_thread(&self) -> Cpu {
        let process = self.process.id();
        Cpu { main: cpu_of_thread(process, process), all: cpu_of(process) }
    }

    /// Resident memory in bytes.
    pub fn resident_bytes(&self) -> u64 {
        resident_bytes(self.process.id())
    }

    /// The highest value of its resident memory so far, in bytes.
    pub fn peak_bytes(&self) -> u64 {
        self.memory_bytes("VmHWM:")
    }

    fn memory_bytes(&self, field: &str) -> u64 {
        memory_of(self.process.id(), field)
    }
}

/// The resident memory of a process in bytes.
pub fn resident_bytes(process: u32) -> u64 {
    memory_of(process, "VmRSS:")
}

fn memory_of(process: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub fn free_ports() -> Outcome<(u16, u16)> {
    let bind = || TcpListener::bind("127.0.0.1:0").map_err(|error| error.to_string());
    let (first, second) = (bind()?, bind()?);
    let port = |listener: &TcpListener| listener.local_addr().map_err(|error| error.to_string());
    Ok((port(&first)?.port(), port(&second)?.port()))
}

fn spawn(
    kind: Kind,
    binary: &str,
    core: Core,
    port: u16,
    directory: &Path,
    arguments: &[String],
) -> Outcome<Child> {
    let mut command = core.command(&kind.program(binary)?);
    if kind == Kind::Shoal {
        command.arg("server");
    }
    command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]);
    command.args(["--repl-diskless-sync-delay", "0", "--dir"]).arg(directory);
    command.args(arguments);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().map_err(|error| format!("{kind:?}: {error}"))
}

/// The CPU time of all threads of a process so far. The scheduler counts it in nanoseconds.
pub fn cpu_of(process: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let numbers = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
    numbers.map(|thread| cpu_of_thread(process, thread)).sum()
}

fn cpu_of_thread(process: u32, thread: u32) -> Duration {
    let text = std::fs::read_to_string(format!("/proc/{process}/task/{thread}/schedstat"));
    let text = text.unwrap_or_default();
    Duration::from_nanos(text.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0))
}

/// The versions of both, for the report.
pub fn versions(binary: &str) -> String {
    let first_line = |program: &str, arguments: &[&str]| {
        let text = output(Command::new(program).args(arguments)).unwrap_or_default();
        text.lines().next().unwrap_or_default().to_owned()
    };
    format!("{}; {}", first_line(binary, &["server", "-v"]), first_line("redis-server", &["--version"]))
}
