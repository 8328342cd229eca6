//! `create-cluster`, a replacement for the script in the source tree of Redis, with the same settings,
//! commands and file names.
//!
//! `shoal install-links` writes a short script with this name. The script contains the settings that users
//! edit. It reads `config.sh` from the working directory and passes the settings to this program in
//! environment variables. Unlike the original, this program waits until the nodes answer or have ended. Its
//! exit code is 0 only on success.
//!
//! As with the original, the nodes share the working directory and are known only by their ports. So they
//! have no supervisor.

use shoal_client::{Client, ClientError, Waiting};
use shoal_cluster::config::BUS_PORT_OFFSET;
use std::env::VarError;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::connection::connect;
use crate::error::{Error, Outcome, error, fail};
use crate::ports;
use crate::process::Program;
use crate::progress::tell;
use crate::progress::{POLL_INTERVAL, say};

/// The timeout for nodes to answer after the start, and to end after a stop.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between updates of `watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of lines of CLUSTER NODES that `watch` shows.
const WATCH_LINES: usize = 30;
/// The files of a node, except its log.
const DATA_FILES: [&str; 7] = [
    "appendonlydir-PORT",
    "dump-PORT.rdb",
    "nodes-PORT.conf",
    "nodes-PORT.conf-journal",
    "nodes-PORT.conf.members",
    "nodes-PORT.conf.members.offset",
    "discarded-writes.resp",
];

/// The script, with a placeholder for the path of the binary's directory.
const SCRIPT: &str = r#"#!/bin/bash
# Starts a Redis Cluster on this machine, one process per port from PORT+1 on, with its files in the working directory.

# Settings
BIN_PATH="@BIN_PATH@"
CLUSTER_HOST=127.0.0.1
PORT=30000
TIMEOUT=2000
NODES=6
REPLICAS=1
PROTECTED_MODE=yes
ADDITIONAL_OPTIONS=""
# Another server than that of BIN_PATH, as /usr/bin/redis-server
SERVER=""

# A file config.sh in the working directory may change all of them.
if [ -f config.sh ]
then
    source "./config.sh"
fi

export CLUSTER_HOST PORT TIMEOUT NODES REPLICAS PROTECTED_MODE ADDITIONAL_OPTIONS SERVER
exec "$BIN_PATH/shoal" create-cluster "$@"
"#;

const USAGE: &str = "\
Usage: create-cluster VERB

  start        start the nodes, and wait until they answer
  create [-f]  make a cluster of them; -f asks no question
  stop         stop them, and wait until they have ended
  watch        show CLUSTER NODES of the first node every second
  tail ID      follow the log of a node: 1 is the first
  tailall      follow the logs of all nodes
  call CMD     send a command to every node
  clean        delete data, logs and configuration of stopped nodes
  clean-logs   delete the logs only

The settings are at the top of the script; a file config.sh in the working directory may change them.
";

pub fn script(directory: &Path) -> String {
    SCRIPT.replace("@BIN_PATH@", &directory.display().to_string())
}

/// Runs `shoal cli` with these arguments, and returns its exit code.
type Cli = fn(Vec<OsString>) -> i32;

/// Runs `create-cluster VERB…` and returns the exit code.
pub fn create_cluster_main(arguments: Vec<OsString>, cli: Cli) -> i32 {
    let words: Vec<String> = arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let settings = Settings::read(&|name| std::env::var(name));
    crate::run("create-cluster", Ok((settings, words, cli)), |(settings, words, cli)| {
        carry_out(settings.as_ref().map_err(Error::clone)?, words, *cli)
    })
}

/// The settings at the beginning of the script.
#[derive(Debug, PartialEq, Eq)]
struct Settings {
    cluster_host: String,
    /// The port before the port of the first node.
    port: u16,
    timeout_ms: u64,
    nodes: u16,
    replicas: u16,
    protected_mode: String,
    additional_options: Vec<String>,
    /// The program to run as a node instead of this one. Empty for this program.
    server: String,
}

impl Settings {
    fn read(variable: &dyn Fn(&str) -> Result<String, VarError>) -> Outcome<Self> {
        let text = |name: &str, default: &str| variable(name).unwrap_or_else(|_| default.to_owned());
        let number = |name: &str, default: &str, most: u64| {
            let text = text(name, default);
            let number = text.trim().parse::<u64>().ok().filter(|number| *number <= most);
            number.ok_or_else(|| {
                error!("the setting {name} is '{text}': it has to be a number of at most {most}.")
            })
        };
        let options = text("ADDITIONAL_OPTIONS", "");
        let settings = Self {
            cluster_host: text("CLUSTER_HOST", "127.0.0.1"),
            port: number("PORT", "30000", u64::from(u16::MAX))? as u16,
            timeout_ms: number("TIMEOUT", "2000", i64::MAX as u64)?,
            nodes: number("NODES", "6", 1000)? as u16,
            replicas: number("REPLICAS", "1", 1000)? as u16,
            protected_mode: text("PROTECTED_MODE", "yes"),
            additional_options: options.split_whitespace().map(str::to_owned).collect(),
            server: text("SERVER", "").trim().to_owned(),
        };
        match settings.port.checked_add(settings.nodes) {
            Some(_) => Ok(settings),
            None => fail!("PORT and NODES are too large together: the last port is 65535."),
        }
    }

    fn ports(&self) -> std::ops::RangeInclusive<u16> {
        self.port + 1..=self.port + self.nodes
    }

    /// Returns the password from the additional options of the nodes.
    fn password(&self) -> Option<&str> {
        let at = self.additional_options.iter().position(|word| word == "--requirepass")?;
        self.additional_options.get(at + 1).map(String::as_str)
    }

    fn connect(&self, port: u16) -> Result<Client, ClientError> {
        let mut client = connect(port)?;
        if let Some(password) = self.password() {
            client.run(&["AUTH", password])?;
        }
        Ok(client)
    }

    fn text(&self, port: u16, words: &[&str]) -> Result<String, ClientError> {
        self.connect(port)?.text(words)
    }

    /// Returns the options with which the client logs in.
    fn login(&self) -> Vec<OsString> {
        let password = self.password().map(|password| vec!["--no-auth-warning", "-a", password]);
        password.unwrap_or_default().into_iter().map(Into::into).collect()
    }
}

fn carry_out(settings: &Settings, words: &[String], cli: Cli) -> Outcome<i32> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["start"] => start(settings),
        ["create"] => create(settings, false, cli),
        ["create", "-f"] => create(settings, true, cli),
        ["stop"] => stop(settings),
        ["watch"] => watch(settings),
        ["tail", id] => tail(settings, id),
        ["tailall"] => Err(follow(settings.ports())),
        ["call", ref command @ ..] if !command.is_empty() => Ok(call(settings, command, cli)),
        ["clean"] => clean(settings, true),
        ["clean-logs"] => clean(settings, false),
        _ => {
            say(USAGE);
            Ok(i32::from(!matches!(words[..], ["help" | "--help" | "-h"])) * 2)
        }
    }
}

fn start(settings: &Settings) -> Outcome<i32> {
    let program = Program::find(Some(&settings.server).filter(|path| !path.is_empty()).map(Path::new))?;
    for port in settings.ports() {
        say(&format!("Starting {port}\n"));
        if connect(port).is_ok() {
            fail!(
                "something listens on port {port} already. `create-cluster stop` ends nodes that were started before."
            );
        }
        let mut command = program.server();
        command.args(["--port", &port.to_string(), "--protected-mode", &settings.protected_mode]);
        command.args(["--cluster-enabled", "yes", "--cluster-config-file", &format!("nodes-{port}.conf")]);
        command.args(["--cluster-node-timeout", &settings.timeout_ms.to_string(), "--appendonly", "yes"]);
        command.args(["--appendfilename", &format!("appendonly-{port}.aof")]);
        command.args(["--appenddirname", &format!("appendonlydir-{port}")]);
        command.args(["--dbfilename", &format!("dump-{port}.rdb"), "--logfile", &format!("{port}.log")]);
        if let Some(spare) = ports::instead_of(port.saturating_add(BUS_PORT_OFFSET)) {
            say(&format!("A connection occupies its bus port, so it gets {spare} this time\n"));
            command.args(["--cluster-port", &spare.to_string()]);
        }
        command.args(["--daemonize", "yes"]).args(&settings.additional_options);
        let status = command
            .status()
            .map_err(|error| error!("{} cannot be started: {error}", program.path.display()))?;
        if !status.success() {
            fail!("node {port} did not start: look at {port}.log.");
        }
    }
    wait(settings, "do not answer: look at their logs", |port| settings.text(port, &["PING"]).is_ok())
}

/// Waits until `holds` is true for every port.
fn wait(settings: &Settings, complaint: &str, holds: impl Fn(u16) -> bool) -> Outcome<i32> {
    let waiting = Waiting::begin();
    let mut rest: Vec<u16> = settings.ports().collect();
    loop {
        rest.retain(|&port| !holds(port));
        if rest.is_empty() {
            return Ok(0);
        }
        let ports = Vec::from_iter(rest.iter().map(u16::to_string)).join(", ");
        if waiting.elapsed() > READY_TIMEOUT {
            fail!("nodes {ports} {complaint}.");
        }
        tell(&waiting, || format!("the nodes {ports}. They {complaint}."));
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn create(settings: &Settings, is_forced: bool, cli: Cli) -> Outcome<i32> {
    let mut words = settings.login();
    words.extend(["--cluster".into(), "create".into()]);
    words.extend(settings.ports().map(|port| OsString::from(format!("{}:{port}", settings.cluster_host))));
    words.extend(["--cluster-replicas".into(), settings.replicas.to_string().into()]);
    if is_forced {
        words.push("--cluster-yes".into());
    }
    let code = cli(words);
    let is_alone =
        |port| settings.text(port, &["CLUSTER", "INFO"]).is_ok_and(|text| text.contains("known_nodes:1\r"));
    if code != 0 || settings.ports().all(is_alone) {
        // The command failed, or the user answered no. There is nothing to wait for.
        return Ok(code);
    }
    let serves =
        |port| settings.text(port, &["CLUSTER", "INFO"]).is_ok_and(|text| text.contains("cluster_state:ok"));
    wait(settings, "are not ready: `create-cluster call cluster info` shows more", serves)
}

fn stop(settings: &Settings) -> Outcome<i32> {
    for port in settings.ports() {
        say(&format!("Stopping {port}\n"));
        // A node that does not answer has already ended. A node that stops closes the connection.
        let stopped = settings.connect(port).and_then(|mut client| client.run(&["SHUTDOWN", "NOSAVE"]));
        if let Err(ClientError::Refused(error)) = stopped {
            fail!("node {port} does not stop: {error}");
        }
    }
    wait(settings, "have not ended", |port| connect(port).is_err())
}

fn watch(settings: &Settings) -> Outcome<i32> {
    let first = settings.port + 1;
    loop {
        let nodes = settings.text(first, &["CLUSTER", "NODES"]);
        let nodes = nodes.map_err(|error| error!("node {first}: {error}"))?;
        let lines: Vec<&str> = nodes.lines().take(WATCH_LINES).collect();
        say(&format!("\x1b[H\x1b[2J{}\n", lines.join("\n")));
        std::thread::sleep(WATCH_INTERVAL);
    }
}

fn tail(settings: &Settings, id: &str) -> Outcome<i32> {
    match id.parse::<u16>().ok().filter(|id| (1..=settings.nodes).contains(id)) {
        Some(id) => Err(follow(settings.port + id..=settings.port + id)),
        None => fail!("node {id} does not exist. The nodes have the numbers 1 to {}.", settings.nodes),
    }
}

/// Replaces this process with `tail -f`. Returns only if that fails.
fn follow(ports: std::ops::RangeInclusive<u16>) -> Error {
    let error = Command::new("tail").arg("-f").args(ports.map(|port| format!("{port}.log"))).exec();
    error!("tail: {error}")
}

/// Sends a command to all nodes and returns the highest exit code.
fn call(settings: &Settings, command: &[&str], cli: Cli) -> i32 {
    let call_one = |port: u16| {
        let mut words = settings.login();
        // With `-e`, an error reply changes the exit code.
        words.extend(["-e".into(), "-p".into(), port.to_string().into()]);
        words.extend(command.iter().map(OsString::from));
        cli(words)
    };
    settings.ports().map(call_one).max().unwrap_or(0)
}

/// Deletes the logs. With `takes_data`, also deletes the data and the cluster configuration.
fn clean(settings: &Settings, takes_data: bool) -> Outcome<i32> {
    for port in settings.ports() {
        if takes_data && connect(port).is_ok() {
            fail!("node {port} is running: `create-cluster stop` first. Nothing was deleted of it.");
        }
        let data: &[&str] = if takes_data { &DATA_FILES } else { &[] };
        for name in std::iter::once(&"PORT.log").chain(data) {
            let name = name.replace("PORT", &port.to_string());
            let path = Path::new(&name);
            let removed =
                if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
            if let Err(error) = removed
                && error.kind() != std::io::ErrorKind::NotFound
            {
                fail!("cannot delete {name}: {error}");
            }
        }
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Outcome<Settings> {
        Settings::read(&|name| {
            let found = pairs.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned()).ok_or(VarError::NotPresent)
        })
    }

    #[test]
    fn settings_come_from_the_script() {
        let plain = settings(&[]).unwrap();
        assert_eq!(plain.ports(), 30001..=30006);
        assert_eq!((plain.timeout_ms, plain.replicas, plain.password()), (2000, 1, None));
        let edited = settings(&[
            ("PORT", "7000"),
            ("NODES", "3"),
            ("REPLICAS", "0"),
            ("ADDITIONAL_OPTIONS", " --requirepass secret  --masterauth secret "),
        ]);
        let edited = edited.unwrap();
        assert_eq!((edited.ports(), edited.password()), (7001..=7003, Some("secret")));
        assert_eq!(edited.additional_options.len(), 4);
        for (name, value) in [("PORT", "x"), ("NODES", "-1"), ("TIMEOUT", ""), ("PORT", "65534")] {
            assert!(settings(&[(name, value)]).is_err(), "{name}={value}");
        }
    }

    #[test]
    fn the_script_has_the_settings_that_people_edit() {
        let script = script(Path::new("/opt/shoal"));
        for line in
            ["BIN_PATH=\"/opt/shoal\"", "CLUSTER_HOST=127.0.0.1", "PORT=30000", "TIMEOUT=2000", "NODES=6"]
        {
            assert!(script.lines().any(|other| other == line), "{line}");
        }
        assert!(script.starts_with("#!/bin/bash\n") && !script.contains('@'.to_string().repeat(2).as_str()));
    }
}
