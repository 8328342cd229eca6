//! The files and the processes of the nodes of this machine. The working directory is their data directory.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Signal};
use serde_json::{Value, json};
use shoal_client::{Address, Client, ClientError, Timeouts, wait_for};
use shoal_planner::facts::Facts;
use shoal_planner::layout::is_login_error;
use shoal_protocol::cluster_nodes::Node;
use shoal_system::disk::{SystemDisk, replace, replace_private};

use super::share::{self, Held};
use super::{others, settings};
use crate::connection::password;
use crate::directives::{COMMON_FILE, Directives};
use crate::directory::Lock;
use crate::error::Failure;
use crate::options::{NODES_MAX, UpOptions};

const MARK_FILE: &str = "shoal.join";
const MARK_VERSION: u64 = 1;
pub(super) const SUPERVISOR_FILE: &str = "shoal.pid";
/// The process ID of a node, and the names of the directives that have changed since its start.
const OUTDATED_FILE: &str = "shoal.outdated";
/// The state file of a cluster on one machine.
const LOCAL_CLUSTER_FILE: &str = "shoal.json";
/// The user of the password in `REDISCLI_AUTH`.
const USER_VARIABLE: &str = "SHOAL_USER";
/// A full server sends this error instead of any reply.
pub(super) const TOO_MANY_CLIENTS: &str = "max number of clients";
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of log lines that explain the end of a node.
const LOG_TAIL_LINES: usize = 4;
const LOG_TAIL_MAX_BYTES: u64 = 4096;

/// The data directory, which this process has entered.
#[derive(Debug)]
pub(super) struct Machine {
    /// The path as the user wrote it.
    pub shown: PathBuf,
}

/// Whether `shoal up --join` has used this directory.
pub(crate) fn is_marked(directory: &Path) -> bool {
    directory.join(MARK_FILE).exists()
}

/// Sends a signal. An error means that the process has just ended.
pub(super) fn signal(process: i32, signal: Signal) {
    let _ = Pid::from_raw(process).map(|process| rustix::process::kill_process(process, signal));
}

impl Machine {
    pub(super) fn open(directory: &Path) -> Result<Self, Failure> {
        std::env::set_current_dir(directory)
            .map_err(|error| format!("cannot enter {}: {error}", directory.display()))?;
        // Another user could neither see the nodes nor stop them.
        if File::open(COMMON_FILE).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied) {
            return Err(format!(
                "the nodes in {} belong to another user. Run the command as that user.",
                directory.display()
            ));
        }
        Ok(Self { shown: directory.to_owned() })
    }

    /// Enters a new directory, or one whose nodes begin at this port.
    pub(super) fn create(directory: &Path, port: u16) -> Result<Self, Failure> {
        let shown = directory.display();
        fs::create_dir_all(directory)
            .map_err(|error| format!("cannot make {shown}: {error}. Choose another directory with --dir."))?;
        let machine = Self::open(directory)?;
        if !is_marked(Path::new(".")) {
            if Path::new(LOCAL_CLUSTER_FILE).exists() || !machine.ports().is_empty() {
                return Err(format!("{shown} holds other nodes. Choose another directory with --dir."));
            }
            return Ok(machine);
        }
        match saved_port() {
            Some(saved) if saved == u64::from(port) => Ok(machine),
            Some(saved) => Err(format!("the nodes in {shown} begin at port {saved}. Use --port {saved}.")),
            None => Err(format!("{shown}/{MARK_FILE} cannot be read (another version?).")),
        }
    }

    /// Makes this process the only supervisor, until the result is dropped.
    pub(super) fn lock(&self) -> Result<Lock, Failure> {
        let failed = |error| self.cannot_write(SUPERVISOR_FILE, &error);
        let mut file = File::options().create(true).append(true).open(SUPERVISOR_FILE).map_err(failed)?;
        // `shoal status` takes the lock for a moment.
        let is_free = || !matches!(file.try_lock(), Err(TryLockError::WouldBlock));
        if wait_for("the lock", LOCK_TIMEOUT, is_free).is_err() {
            return Err(format!(
                "the nodes in {shown} are running already. `shoal status --dir {shown}` shows them.",
                shown = self.shown.display()
            ));
        }
        file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id())).map_err(failed)?;
        Ok(Lock(file))
    }

    /// Writes the files that the nodes need. Returns the ports of all nodes.
    pub(super) fn prepare(&self, options: &UpOptions, directives: &[u8]) -> Result<Vec<u16>, Failure> {
        let mark = json!({"version": MARK_VERSION, "port": settings::first_port(options)});
        replace(&SystemDisk, &Path::new(".").join(MARK_FILE), format!("{mark}\n").as_bytes())
            .map_err(|error| self.cannot_write(MARK_FILE, &error))?;
        for port in settings::ports(options) {
            if let Some(original) = original_of(port) {
                return Err(format!(
                    "{}/{port} is a copy of the node on port {original}. Move it away; a new node starts empty.",
                    self.shown.display()
                ));
            }
            let name = port.to_string();
            fs::create_dir_all(&name).map_err(|error| self.cannot_write(&name, &error))?;
        }
        let ports = self.ports();
        let saved = Directives::read();
        let mut changed = saved.differences(&Directives::parse(directives));
        changed.remove(share::DIRECTIVE);
        ports.iter().try_for_each(|port| self.mark_outdated(*port, &changed))?;
        let shares = Held::of(&saved, ports.len()).map_or(ports.len(), |held| held.shares);
        self.save_common(
            &[b"# `shoal up` replaces this file.\n", directives].concat(),
            share::DIRECTIVE,
            &shares.to_string(),
        )?;
        Ok(ports)
    }

    /// Records that a node, if it still runs under an earlier supervisor, lacks the new values of these directives.
    fn mark_outdated(&self, port: u16, changed: &BTreeSet<String>) -> Result<(), Failure> {
        let Some(process) = self.process(port).filter(|_| !changed.is_empty()) else { return Ok(()) };
        let names = Vec::from_iter(changed | &self.outdated(port)).join(" ");
        let file = format!("{port}/{OUTDATED_FILE}");
        fs::write(&file, format!("{process} {names}\n")).map_err(|error| self.cannot_write(&file, &error))
    }

    /// The directives that have changed since a running node has started.
    pub(super) fn outdated(&self, port: u16) -> BTreeSet<String> {
        let text = fs::read_to_string(format!("{port}/{OUTDATED_FILE}")).unwrap_or_default();
        let mut words = text.split_whitespace();
        let process = words.next().and_then(|word| word.parse().ok());
        let is_current = process.is_some() && process == self.process(port);
        words.filter(|_| is_current).map(str::to_owned).collect()
    }

    /// Changes a directive for later starts of nodes.
    pub(super) fn save_directive(&self, name: &str, value: &str) -> Result<(), Failure> {
        let text = fs::read(COMMON_FILE).map_err(|error| self.cannot_write(COMMON_FILE, &error))?;
        let is_kept = |line: &&[u8]| Directives::parse(line).value(name).is_none();
        self.save_common(
            &Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n').filter(is_kept)).concat(),
            name,
            value,
        )
    }

    fn save_common(&self, directives: &[u8], name: &str, value: &str) -> Result<(), Failure> {
        let text = [directives, format!("{name} {value}\n").as_bytes()].concat();
        replace_private(&SystemDisk, &Path::new(".").join(COMMON_FILE), &text)
            .map_err(|error| self.cannot_write(COMMON_FILE, &error))
    }

    /// Gives a node its directory and its own configuration, also after they were deleted. Returns its arguments, except the ports.
    pub(super) fn prepare_node(&self, port: u16) -> io::Result<Vec<String>> {
        fs::create_dir_all(port.to_string())?;
        let _ = fs::remove_file(format!("{port}/{OUTDATED_FILE}"));
        let own = PathBuf::from(format!("{port}/redis.conf"));
        if !own.exists() {
            let text = "# The directives of this node alone. The options of `shoal up` win over them.\n";
            replace_private(&SystemDisk, &own, text.as_bytes())?;
        }
        forget_original(&own)?;
        let line = format!(
            "server redis.conf --include ../{COMMON_FILE} --daemonize no --pidfile redis.pid --logfile log \
             --unixsocket socket --unixsocketperm 600"
        );
        Ok(line.split(' ').map(str::to_owned).collect())
    }

    /// The ports of all nodes that have a directory. An operator may keep copies beside them.
    pub(super) fn ports(&self) -> Vec<u16> {
        let entries = fs::read_dir(".").into_iter().flatten().flatten().filter(|entry| entry.path().is_dir());
        let mut ports: Vec<u16> =
            entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        let first = saved_port().and_then(|port| u16::try_from(port).ok());
        let is_near = |port: &u16| {
            first.is_none_or(|first| port.checked_sub(first).is_some_and(|index| index < NODES_MAX))
        };
        ports.retain(|port| is_near(port) && original_of(*port).is_none());
        ports.sort_unstable();
        ports
    }

    /// The process of `shoal up`, if it runs.
    pub(super) fn supervisor(&self) -> Option<i32> {
        let is_locked =
            matches!(File::open(SUPERVISOR_FILE).ok()?.try_lock_shared(), Err(TryLockError::WouldBlock));
        let process = fs::read_to_string(SUPERVISOR_FILE).ok()?.trim().parse().ok().filter(|_| is_locked)?;
        // A copy with hard links shares the lock of its original.
        let works_in = shoal_system::working_directory(process);
        works_in.is_none_or(|path| fs::canonicalize(".").is_ok_and(|own| own == path)).then_some(process)
    }

    /// The process of a node, if it runs. The system may have given the saved id to a process in another directory.
    pub(super) fn process(&self, port: u16) -> Option<i32> {
        let process = fs::read_to_string(format!("{port}/redis.pid")).ok()?.trim().parse().ok()?;
        let own = fs::canonicalize(port.to_string()).ok()?;
        let works_in = shoal_system::working_directory(process)?;
        // Linux adds this word to the path of a deleted directory.
        (works_in == own || works_in == own.with_file_name(format!("{port} (deleted)"))).then_some(process)
    }

    /// Writes the process ID of a running node again, if it was deleted. Other commands find the node only by it.
    pub(super) fn renew_process(&self, port: u16, process: u32) -> io::Result<()> {
        let file = PathBuf::from(format!("{port}/redis.pid"));
        if file.exists() {
            return Ok(());
        }
        fs::create_dir_all(port.to_string())?;
        fs::write(file, format!("{process}\n"))
    }

    /// Connects to a running node. The socket in a copied directory could lead to the original.
    pub(super) fn connect(&self, port: u16) -> Result<Client, String> {
        self.process(port).ok_or("is not running")?;
        let common = Directives::read();
        let socket = PathBuf::from(format!("{port}/socket"));
        // A node that is starting has its configuration, and no socket yet.
        let address = if socket.exists() || socket.with_file_name("redis.conf").exists() {
            Address::Unix(socket)
        } else {
            others::use_certificates(&common)?;
            let bound = common.value("bind-source-addr").and_then(|ip| String::from_utf8(ip).ok());
            Address::Tcp { host: bound.unwrap_or_else(|| "127.0.0.1".to_owned()), port: port.into() }
        };
        let mut client =
            Client::connect(&address, Timeouts::all(NODE_TIMEOUT)).map_err(|_| "does not answer")?;
        log_in(&mut client, &common).map_err(|error| format!("does not answer ({error})"))?;
        Ok(client)
    }

    /// An error is a reply too.
    pub(super) fn replies(&self, port: u16) -> bool {
        self.connect(port).is_ok_and(|mut client| client.call(&["PING"]).is_ok())
    }

    /// The facts of a node and the nodes that it knows, or the reason why they are missing.
    pub(super) fn examine(&self, port: u16) -> Result<(Facts, Vec<Node>), String> {
        let mut client = self.connect(port)?;
        shoal_manager::examine(|words| client.text(words))
            .map_err(|error| match is_login_error(&error.to_string()) {
                true => format!("refuses the login ({error}). Set REDISCLI_AUTH, and {USER_VARIABLE} for another user than default"),
                false => format!("does not answer ({error})"),
            })
    }

    /// The end of the log of a node, with its path.
    pub(super) fn log_end(&self, port: u16) -> String {
        let mut log = Vec::new();
        let _ = File::open(format!("{port}/log")).and_then(|mut file| {
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_MAX_BYTES)))?;
            file.read_to_end(&mut log)
        });
        let log = String::from_utf8_lossy(&log);
        let mut lines: Vec<&str> = log.lines().rev().take(LOG_TAIL_LINES).collect();
        lines.reverse();
        format!("The end of {}/{port}/log:\n  {}", self.shown.display(), lines.join("\n  "))
    }

    fn cannot_write(&self, name: &str, error: &io::Error) -> Failure {
        format!("cannot write {}/{name}: {error}", self.shown.display())
    }
}

/// The first port, as the mark of the directory has it.
fn saved_port() -> Option<u64> {
    let mark: Value = serde_json::from_slice(&fs::read(MARK_FILE).ok()?).ok()?;
    mark["port"].as_u64().filter(|_| mark["version"] == MARK_VERSION)
}

/// The port of the node whose directory was copied to that of this port.
fn original_of(port: u16) -> Option<u16> {
    let saved = |port: u16| crate::local::identity::read(Path::new(&port.to_string()))?.myself().cloned();
    let own = saved(port)?;
    let original = own.bus_port.checked_sub(10_000).filter(|original| *original != port)?;
    (saved(original)?.id == own.id).then_some(original)
}

/// Removes the `dir` that CONFIG REWRITE has saved before the directory was copied. The node would use the files of the original.
fn forget_original(config: &Path) -> io::Result<()> {
    let (text, own) = (fs::read(config)?, fs::canonicalize(config.with_file_name(""))?);
    let is_original = |line: &[u8]| {
        let Some(path) = Directives::parse(line).value("dir") else { return false };
        let path = Path::new(OsStr::from_bytes(&path));
        path.file_name() == own.file_name() && !fs::canonicalize(path).is_ok_and(|path| path == own)
    };
    let kept = Vec::from_iter(text.split_inclusive(|byte| *byte == b'\n').filter(|line| !is_original(line)))
        .concat();
    // Without its identity here, the node really keeps its files in the other directory.
    if kept == text || !own.join("nodes.conf").exists() {
        return Ok(());
    }
    replace_private(&SystemDisk, config, &kept)
}

/// Tries the password of `REDISCLI_AUTH`, and the one with which the nodes have started. A refusal shows in later replies.
pub(super) fn log_in(client: &mut Client, common: &Directives) -> Result<(), ClientError> {
    let user = std::env::var_os(USER_VARIABLE).map(OsString::into_encoded_bytes);
    let logins = [(user, password()), (None, common.value("requirepass"))];
    for (user, password) in logins.into_iter().filter_map(|(user, password)| Some((user, password?))) {
        match client
            .run(&Vec::from_iter([Some(b"AUTH".to_vec()), user, Some(password)].into_iter().flatten()))
        {
            Err(ClientError::Refused(text)) if !text.contains(TOO_MANY_CLIENTS) => {}
            outcome => return outcome.map(drop),
        }
    }
    Ok(())
}
