//! A server process to measure, with its CPU time and its memory.

use super::loader::connect;
use shoal_client::{Address, ClientError};
use shoal_harness::process::{caught, succeeds};
use shoal_harness::{Certificates, Daemon, Kind, LATER, Outcome, Port, SOON};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Shoal and its newest peers.
pub const KINDS: [Kind; 3] = [Kind::Shoal, Kind::Valkey, Kind::Redis8];
/// How long a server may take to load its data.
const LOADING_LIMIT: Duration = Duration::from_secs(300);
/// The pause between two looks at the threads of a busy server.
const REST_INTERVAL: Duration = Duration::from_micros(100);
/// The index of `utime` among the fields of `/proc/PID/stat` that follow the name.
const OWN_TICKS: usize = 11;

/// Directives with their values.
pub type Settings<'a> = &'a [(&'a str, &'a str)];

/// The core on which a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Core {
    Load,
    Server,
    Any,
}

impl Core {
    /// A command that runs a program on this core, if the machine has several.
    pub fn command(self, program: impl AsRef<OsStr>) -> Command {
        let Some(list) = self.list() else { return Command::new(program) };
        let mut command = Command::new("taskset");
        command.args(["-c", &list]).arg(program);
        command
    }

    /// Moves this process to the core. The programs that it starts inherit the core.
    pub fn enter(self) {
        let own = std::process::id().to_string();
        if !self.list().is_some_and(|list| succeeds("taskset", &["-a", "-p", "-c", &list, &own])) {
            eprintln!("cannot pin the load to a core with taskset, so figures will vary");
        }
    }

    /// The argument for `taskset`, if the machine has several cores.
    fn list(self) -> Option<String> {
        let count = core_count();
        (count > 1).then(|| match self {
            Self::Load => "0".to_owned(),
            Self::Server => "1".to_owned(),
            Self::Any => format!("0-{}", count - 1),
        })
    }
}

/// The number of cores of the machine, also while this process is pinned to one.
pub fn core_count() -> usize {
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    text.lines().filter(|line| line.starts_with("processor")).count()
}

/// A port for TLS, with new certificates.
pub struct TlsPort {
    pub port: Port,
    /// The port, and the files of the authority, the certificate and the key.
    values: [String; 4],
    pub certificates: Certificates,
}

impl TlsPort {
    pub fn new() -> Outcome<Self> {
        let (port, certificates) = (Port::reserve()?, Certificates::new("test"));
        let [ca, certificate, key] = certificates.paths();
        let values = [port.number().to_string(), ca, certificate, key];
        Ok(Self { port, values, certificates })
    }

    pub fn server_options(&self) -> [&str; 8] {
        let [port, ca, certificate, key] = &self.values;
        ["--tls-port", port, "--tls-ca-cert-file", ca, "--tls-cert-file", certificate, "--tls-key-file", key]
    }

    pub fn client_options(&self) -> [&str; 9] {
        let [port, ca, certificate, key] = &self.values;
        ["--tls", "-p", port, "--cacert", ca, "--cert", certificate, "--key", key]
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
    process: Daemon,
    /// The program that runs.
    pub kind: Kind,
    pub port: u16,
    command: Command,
    directory: TempDir,
    _reserved: Port,
}

impl Server {
    /// Starts one, alone on its core if there are two.
    pub fn start(kind: Kind, binary: &str) -> Outcome<Self> {
        Self::start_on(kind, binary, Core::Server)
    }

    pub fn start_on(kind: Kind, binary: &str, core: Core) -> Outcome<Self> {
        Self::start_with(kind, binary, core, &[])
    }

    /// Starts one server of each of [`KINDS`].
    pub fn start_newest(binary: &str, core: Core, arguments: &[&str]) -> Outcome<[Self; 3]> {
        let [shoal, valkey, redis] = KINDS.map(|kind| Self::start_with(kind, binary, core, arguments));
        Ok([shoal?, valkey?, redis?])
    }

    /// Starts a server and applies the settings. Returns `None` if it refuses one.
    pub fn start_set(kind: Kind, binary: &str, core: Core, settings: Settings<'_>) -> Outcome<Option<Self>> {
        let server = Self::start_on(kind, binary, core)?;
        let mut client = connect(server.port)?;
        for (name, value) in settings {
            match client.run(&["CONFIG", "SET", name, value]) {
                Err(ClientError::Refused(text)) => {
                    eprintln!("  {kind:?} refuses {name} {value}: {text}");
                    return Ok(None);
                }
                reply => reply?,
            };
        }
        Ok(Some(server))
    }

    /// Calls [`Self::start_set`] for each of [`KINDS`].
    pub fn start_newest_set(binary: &str, core: Core, settings: Settings<'_>) -> Outcome<[Option<Self>; 3]> {
        let [shoal, valkey, redis] = KINDS.map(|kind| Self::start_set(kind, binary, core, settings));
        Ok([shoal?, valkey?, redis?])
    }

    pub fn start_with(kind: Kind, binary: &str, core: Core, arguments: &[&str]) -> Outcome<Self> {
        let reserved = Port::reserve()?;
        let port = reserved.number();
        let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
        let mut command =
            core.command(if kind == Kind::Shoal { binary.into() } else { kind.peer_program()? });
        command.args((kind == Kind::Shoal).then_some("server"));
        command.args([
            "--port",
            &port.to_string(),
            "--bind",
            "127.0.0.1",
            "--save",
            "",
            "--appendonly",
            "no",
        ]);
        command.args(["--repl-diskless-sync-delay", "0", "--dir"]).arg(directory.path()).args(arguments);
        let process = spawn(&mut command, &directory, port)?;
        Ok(Self { process, kind, port, command, directory, _reserved: reserved })
    }

    /// Kills the server and starts it again in the same directory. Returns the time from its start until it
    /// has loaded its snapshot.
    pub fn restart(&mut self) -> Outcome<Duration> {
        self.process.kill();
        let began = std::time::Instant::now();
        self.process = spawn(&mut self.command, &self.directory, self.port)?;
        Ok(began.elapsed())
    }

    /// Adds the name of the server to an error.
    pub fn named<T>(&self, outcome: Outcome<T>) -> Outcome<T> {
        outcome.map_err(|error| format!("{:?}: {error}", self.kind))
    }

    /// A number in INFO.
    pub fn info(&self, field: &str) -> Outcome<f64> {
        let text = connect(self.port)?.info(field)?;
        self.named(text.parse().map_err(|_| format!("INFO has no number {field}")))
    }

    pub fn process_id(&self) -> u32 {
        self.process.id()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The size of one of its files, in bytes.
    pub fn file_bytes(&self, name: &str) -> f64 {
        std::fs::metadata(self.file(name)).map_or(f64::NAN, |metadata| metadata.len() as f64)
    }

    /// CPU time of all its threads so far.
    pub fn cpu(&self) -> Duration {
        cpu_of(self.process.id())
    }

    /// Like [`Self::cpu`], but with the threads that have ended, and only in steps of 10 ms.
    pub fn cpu_with_ended_threads(&self) -> Duration {
        ticks_of(self.process.id(), OWN_TICKS)
    }

    /// Waits until no thread runs, and returns [`Self::cpu`]. The kernel's figure for a running thread is up
    /// to a tick old.
    pub fn cpu_at_rest(&self) -> Outcome<Duration> {
        let began = Instant::now();
        // The name of a thread can contain anything. The state follows it.
        let is_running = |stat: String| stat.rsplit(") ").next().is_some_and(|rest| rest.starts_with('R'));
        while of_threads(self.process.id(), "stat").flatten().any(is_running) {
            if began.elapsed() > LATER {
                return Err("the server stays busy without requests".to_owned());
            }
            std::thread::sleep(REST_INTERVAL);
        }
        Ok(self.cpu())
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

    /// Resident memory of the server and its child processes in bytes. Shared pages count once.
    pub fn resident_bytes_with_children(&self) -> Outcome<u64> {
        let lists: Vec<String> = of_threads(self.process.id(), "children").flatten().collect();
        if lists.is_empty() {
            return Err("the kernel does not list the children of the server".to_owned());
        }
        let private_bytes = |child: &str| {
            // A child can end at any time.
            let text = std::fs::read_to_string(format!("/proc/{child}/smaps_rollup")).unwrap_or_default();
            bytes_in(&text, "Private_Dirty:") + bytes_in(&text, "Private_Clean:")
        };
        let children: u64 = lists.iter().flat_map(|list| list.split_whitespace()).map(private_bytes).sum();
        Ok(self.resident_bytes() + children)
    }

    /// The highest value of its resident memory so far, in bytes.
    pub fn peak_bytes(&self) -> u64 {
        peak_bytes(self.process.id())
    }
}

/// The highest resident memory of a process so far, in bytes.
pub fn peak_bytes(process: u32) -> u64 {
    memory_of(process, "VmHWM:")
}

/// The resident memory of a process in bytes.
pub fn resident_bytes(process: u32) -> u64 {
    memory_of(process, "VmRSS:")
}

fn memory_of(process: u32, field: &str) -> u64 {
    bytes_in(&std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default(), field)
}

/// Reads a figure in kB from a file of the kernel.
fn bytes_in(text: &str, field: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(field));
    let kilobytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kilobytes.unwrap_or(0) * 1024
}

/// Starts a server or a proxy, and waits until it answers at this port.
pub fn spawn(command: &mut Command, directory: &TempDir, port: u16) -> Outcome<Daemon> {
    let mut process = Daemon::spawn(command, &directory.path().join("log"))?;
    process.wait_until_it_answers(&Address::local(port), LOADING_LIMIT)?;
    Ok(process)
}

/// The CPU time of all threads of a process so far. The scheduler counts it in nanoseconds.
pub fn cpu_of(process: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let numbers = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
    numbers.map(|thread| cpu_of_thread(process, thread)).sum()
}

/// The CPU time of the children that this process has waited for, in steps of 10 ms.
pub fn cpu_of_ended_children() -> Duration {
    ticks_of(std::process::id(), OWN_TICKS + 2)
}

/// Adds the times in user mode and in the kernel that begin at this field after the name of a process.
fn ticks_of(process: u32, field: usize) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ').skip(field).take(2);
    Duration::from_millis(10 * fields.filter_map(|ticks| ticks.parse::<u64>().ok()).sum::<u64>())
}

/// Reads a file of each thread of a process.
fn of_threads(process: u32, file: &str) -> impl Iterator<Item = std::io::Result<String>> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    threads.map(move |thread| std::fs::read_to_string(thread.path().join(file)))
}

fn cpu_of_thread(process: u32, thread: u32) -> Duration {
    let text = std::fs::read_to_string(format!("/proc/{process}/task/{thread}/schedstat"));
    let text = text.unwrap_or_default();
    Duration::from_nanos(text.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0))
}

/// The name and the version of a peer, such as `Valkey 9.1.0`.
pub fn peer_name(kind: Kind) -> Outcome<String> {
    let name = if kind == Kind::Valkey { "Valkey" } else { "Redis" };
    Ok(format!("{name} {}", version(kind.peer_program()?, " v=")?))
}

/// The word after `prefix` in the answer of a program to `--version`.
pub fn version(program: impl AsRef<OsStr>, prefix: &str) -> Outcome<String> {
    let text = caught(Command::new(program).arg("--version"), SOON)?.output;
    let version = text.split_once(prefix).and_then(|(_, rest)| rest.split_whitespace().next());
    version.map(str::to_owned).ok_or_else(|| format!("a peer does not name its version: {text}"))
}
