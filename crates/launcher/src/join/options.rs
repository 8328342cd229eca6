//! The options of `shoal up --join`, and the directives that follow from them.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use shoal_protocol::quoting::quote;
use shoal_protocol::secret_text::{SecretText, warning_about};

use super::common::Common;
use crate::error::Failure;

pub(super) const SECRET_VARIABLE: &str = "SHOAL_CLUSTER_SECRET";
const PASSWORD_VARIABLE: &str = "SHOAL_PASSWORD";
/// Marks the process that `--detach` has started.
pub(super) const DETACHED_VARIABLE: &str = "SHOAL_UP_DETACHED";
const SECRET_MIN_BYTES: usize = 16;
/// The limit of `cluster-name`.
const NAME_MAX_BYTES: usize = 64;
/// More nodes would reach the forwarding ports, which begin 1000 above the first port.
pub(super) const NODES_MAX: i64 = 1000;
/// The bus port is 10000 above the port for clients.
const PORT_MAX: u16 = u16::MAX - 10_000;
/// The options for TLS, each with its directive. They are given together.
const TLS_FILES: [(&str, &str); 3] =
    [("cert", "tls-cert-file"), ("key", "tls-key-file"), ("cacert", "tls-ca-cert-file")];
/// The file of `--config` can change these directives.
const TLS_DEFAULTS: &str = "tls-auth-clients optional\ntls-auto-reload-interval 60\n";

#[derive(Debug)]
pub(crate) struct JoinOptions {
    /// The command line, for the process in the background.
    pub(super) arguments: Vec<OsString>,
    names: Vec<String>,
    shards: u16,
    replicas: u16,
    nodes: u16,
    pub(super) port: u16,
    address: Option<IpAddr>,
    zone: Option<String>,
    cluster_name: Option<String>,
    fork: bool,
    secret_file: Option<PathBuf>,
    /// The path is absolute, because the supervisor reads it again in the data directory.
    pub(super) password_file: Option<PathBuf>,
    /// The files for TLS, each with its directive. Empty without TLS.
    tls_files: Vec<(&'static str, PathBuf)>,
    durable: bool,
    forwarding: bool,
    metrics_port: Option<u16>,
    maxmemory: Option<String>,
    config: Option<PathBuf>,
    pub(super) directory: PathBuf,
    pub(super) detach: bool,
}

/// Whether the arguments of `shoal up` have `--join`.
pub(crate) fn is_requested(arguments: &[OsString]) -> bool {
    arguments.iter().any(|word| word == "--join" || word.as_encoded_bytes().starts_with(b"--join="))
}

/// The text that ends the help of `shoal up`.
pub(crate) fn help() -> String {
    command().render_help().to_string()
}

/// Parses the options. An error is the exit code, and its message is already printed.
pub(crate) fn parse(arguments: Vec<OsString>) -> Result<JoinOptions, i32> {
    let matches = command().no_binary_name(true).try_get_matches_from(&arguments).map_err(|error| {
        let _ = error.print();
        error.exit_code()
    })?;
    let shards = value(&matches, "shards").unwrap_or_default();
    let tls_files =
        TLS_FILES.iter().filter_map(|(name, directive)| Some((*directive, value(&matches, name)?)));
    Ok(JoinOptions {
        arguments,
        names: matches.get_many("join").into_iter().flatten().cloned().collect(),
        shards,
        replicas: value(&matches, "replicas").unwrap_or_default(),
        nodes: value(&matches, "nodes").unwrap_or(shards),
        port: value(&matches, "port").unwrap_or_default(),
        address: value(&matches, "address"),
        zone: value(&matches, "zone"),
        cluster_name: value(&matches, "name"),
        fork: matches.get_flag("fork"),
        secret_file: value(&matches, "secret-file"),
        password_file: value(&matches, "password-file")
            .map(|path: PathBuf| std::path::absolute(&path).unwrap_or(path)),
        tls_files: tls_files.collect(),
        durable: matches.get_flag("durable"),
        forwarding: matches.get_flag("forwarding"),
        metrics_port: value(&matches, "metrics-port").filter(|port| *port != 0),
        maxmemory: value(&matches, "maxmemory"),
        config: value(&matches, "config"),
        directory: value(&matches, "dir").unwrap_or_default(),
        detach: matches.get_flag("detach") && std::env::var_os(DETACHED_VARIABLE).is_none(),
    })
}

fn value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Option<T> {
    matches.get_one(name).cloned()
}

fn command() -> Command {
    let option = |name: &'static str, value: &'static str| Arg::new(name).long(name).value_name(value);
    let count = |name| option(name, "N").value_parser(value_parser!(u16).range(1..=NODES_MAX));
    let number = |name, value| option(name, value).value_parser(value_parser!(u16));
    let path = |name, value| option(name, value).value_parser(value_parser!(PathBuf));
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    let names = option("join", "NAME[:PORT],…").value_parser(clap::builder::NonEmptyStringValueParser::new());
    let port = option("port", "P").value_parser(value_parser!(u16).range(1..));
    Command::new("shoal up")
        .about(
            "With --join: runs the nodes of this machine in a cluster of several machines, and restarts them",
        )
        .arg(names.required(true).value_delimiter(',').help("The machines; a name can have many addresses"))
        .arg(count("shards").default_value("3").help("How many shards the cluster has"))
        .arg(number("replicas", "R").default_value("2").help("How many replicas each shard has"))
        .arg(count("nodes").help("How many nodes this machine runs [default: one for each shard]"))
        .arg(
            port.default_value("7000")
                .help("The port of the first node; each node uses its port + 10000 too"),
        )
        .arg(
            option("address", "IP")
                .value_parser(value_parser!(IpAddr))
                .help("The only address that the nodes use [default: all]"),
        )
        .arg(option("zone", "NAME").help("The availability zone of this machine"))
        .arg(option("name", "NAME").value_parser(check_name).help("The name of the cluster"))
        .arg(
            flag("fork")
                .requires("name")
                .help("Turns a copied directory into a part of a new cluster with that name"),
        )
        .arg(path("secret-file", "FILE").help("The secret of all nodes [default: $SHOAL_CLUSTER_SECRET]"))
        .arg(path("password-file", "FILE").help("The password for clients [default: $SHOAL_PASSWORD]"))
        .arg(path("cert", "FILE").requires("key").help("Encrypts all connections, with this certificate"))
        .arg(path("key", "FILE").requires("cacert").help("The private key of that certificate"))
        .arg(
            path("cacert", "FILE").requires("cert").help("The authority of the certificates of all machines"),
        )
        .arg(flag("durable").help("Loses no confirmed write: sets `durability disk`"))
        .arg(flag("forwarding").help("Serves all keys to plain clients, on each node's port + 1000"))
        .arg(number("metrics-port", "N").help("The first node's port for Prometheus and probes"))
        .arg(
            option("maxmemory", "SIZE")
                .help("The bytes of each node, or the percentage of all nodes together"),
        )
        .arg(path("config", "FILE").help("Further directives for all nodes"))
        .arg(path("dir", "D").default_value("./shoal-data").help("The directory of the nodes' data"))
        .arg(flag("detach").help("Ends when the nodes answer, and continues in the background"))
}

impl JoinOptions {
    /// The ports of the nodes that the options ask for.
    pub(super) fn ports(&self) -> RangeInclusive<u16> {
        self.port..=self.port.saturating_add(self.nodes - 1)
    }

    /// The arguments that give the node on this port all its ports.
    pub(super) fn port_arguments(&self, port: u16) -> Vec<String> {
        let metrics_port = self.metrics_port(port).unwrap_or(0);
        let client_port = if self.tls_files.is_empty() { "--port" } else { "--port 0 --tls-port" };
        format!("{client_port} {port} --metrics-port {metrics_port}").split(' ').map(str::to_owned).collect()
    }

    /// The port for the metrics of the node on this port.
    fn metrics_port(&self, port: u16) -> Option<u16> {
        self.metrics_port?.checked_add(port.checked_sub(self.port)?)
    }

    /// The directives of all nodes. Reads the files that the options name.
    pub(super) fn directives(&self) -> Result<Vec<u8>, Failure> {
        self.check_ports()?;
        let SecretText { secret, undecoded } = confidential(self.secret_file.as_deref(), SECRET_VARIABLE)?;
        if secret.len() < SECRET_MIN_BYTES {
            return Err(format!(
                "the nodes need a secret of at least {SECRET_MIN_BYTES} characters, equal on all machines. Put \
                 it into {SECRET_VARIABLE}, or name its file with --secret-file. `openssl rand -hex 16` makes one."
            ));
        }
        let mut lines = self.cluster_lines();
        let _ = writeln!(lines, "cluster-secret {}", quote(&secret));
        let password = confidential(self.password_file.as_deref(), PASSWORD_VARIABLE)?.secret;
        if !password.is_empty() {
            let _ = writeln!(lines, "requirepass {}", quote(&password));
        }
        lines += &self.tls_lines()?;
        let mut defaults = if self.tls_files.is_empty() { "" } else { TLS_DEFAULTS }.to_owned();
        // Earlier releases take the bytes of the file as the secret, and must stay in the cluster during an upgrade.
        defaults.extend(undecoded.map(|bytes| format!("cluster-secret-previous {}\n", quote(&bytes))));
        let further = self.config.as_deref().map(read).transpose()?.unwrap_or_default();
        let further = SecretText::read(&further).secret;
        self.check_directory(&Common::parse(&further))?;
        Ok([defaults.as_bytes(), &further, b"\n", lines.as_bytes()].concat())
    }

    fn tls_lines(&self) -> Result<String, Failure> {
        let mut lines = String::new();
        for (directive, file) in &self.tls_files {
            read(file)?;
            // Each node has its own working directory. Links are not resolved, because a renewal may change their targets.
            let path = std::path::absolute(file).map_err(|error| format!("{}: {error}", file.display()))?;
            let _ = writeln!(lines, "{directive} {}", quote(path.as_os_str().as_encoded_bytes()));
        }
        lines.extend((!self.tls_files.is_empty()).then_some("tls-cluster yes\ntls-replication yes\n"));
        Ok(lines)
    }

    /// Refuses a `dir` in the file of `--config` that leads all nodes into one directory.
    fn check_directory(&self, further: &Common) -> Result<(), Failure> {
        match further.value("dir") {
            Some(path) if self.nodes > 1 && (path.starts_with(b"/") || path.starts_with(b"..")) => Err(
                "the file of --config sets dir, but each node needs its own directory. Remove that line, and choose \
                 the place of the data with --dir."
                    .to_owned(),
            ),
            _ => Ok(()),
        }
    }

    fn check_ports(&self) -> Result<(), Failure> {
        let last = *self.ports().end();
        if last > PORT_MAX {
            return Err(format!("the ports of the nodes must not pass {PORT_MAX}. Choose a lower --port."));
        }
        let Some(first_metrics) = self.metrics_port else { return Ok(()) };
        match self.metrics_port(last) {
            Some(last_metrics) if last_metrics < self.port || first_metrics > last => Ok(()),
            _ => {
                Err("the ports from --metrics-port on overlap those of the nodes, or pass 65535.".to_owned())
            }
        }
    }

    fn cluster_lines(&self) -> String {
        let text = |text: &str| quote(text.as_bytes());
        let names: Vec<String> = self.names.iter().map(|name| with_port(name, self.port)).collect();
        let mut lines = format!(
            "cluster-join {}\ncluster-shards {}\ncluster-replicas {}\n",
            text(&names.join(",")),
            self.shards,
            self.replicas
        );
        lines.extend(self.address.map(|ip| format!("bind {ip}\nbind-source-addr {ip}\n")));
        lines.extend(self.zone.as_deref().map(|zone| format!("availability-zone {}\n", text(zone))));
        lines.extend(self.cluster_name.as_deref().map(|name| format!("cluster-name {name}\n")));
        lines.extend(self.fork.then_some("cluster-fork yes\n"));
        lines.extend(self.maxmemory.as_deref().map(|size| format!("maxmemory {}\n", text(size))));
        // The arguments of each node override this line. A later start finds a change through it.
        lines.extend(self.metrics_port.map(|port| format!("metrics-port {port}\n")));
        lines.extend(self.durable.then_some("durability disk\n"));
        let forwarding = "cluster-forwarding yes\ncluster-shared-settings yes\ncluster-databases 16\n";
        lines.extend(self.forwarding.then_some(forwarding));
        lines
    }

    /// The lines that a user should read when the nodes on these ports start.
    pub(super) fn remarks(&self, ports: &[u16]) -> String {
        let mut text = String::new();
        for port in ports.iter().filter(|port| !self.ports().contains(port)) {
            let _ = writeln!(
                text,
                "The node on port {port} runs too, because it may have data. To remove it, make it a spare, stop \
                 the nodes, and delete {}/{port}.",
                self.directory.display()
            );
        }
        for (file, variable) in
            [(&self.secret_file, SECRET_VARIABLE), (&self.password_file, PASSWORD_VARIABLE)]
        {
            let warning = warning_about(variable, &value_of(variable)).filter(|_| file.is_none());
            text.extend(warning.map(|warning| warning + "\n"));
        }
        let has_variable = !value_of(PASSWORD_VARIABLE).is_empty();
        if self.password_file.is_none() && !has_variable && self.config.is_none() {
            text += "Without a password, only clients of this machine can connect. Set one with --password-file.\n";
        }
        text
    }
}

fn check_name(name: &str) -> Result<String, String> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if is_plain && (1..=NAME_MAX_BYTES).contains(&name.len()) {
        return Ok(name.to_owned());
    }
    Err(format!("use 1 to {NAME_MAX_BYTES} letters, digits, `-`, `_` and `.`"))
}

/// Adds the first port to a name without one. Otherwise each node would meet only the nodes with its own port.
fn with_port(name: &str, port: u16) -> String {
    if name.parse::<Ipv6Addr>().is_ok() {
        format!("[{name}]:{port}")
    } else if name.ends_with(']') || !name.contains(':') {
        format!("{name}:{port}")
    } else {
        name.to_owned()
    }
}

/// The text of a file in any usual encoding, or else of a variable of the environment. Empty without both.
fn confidential(file: Option<&Path>, variable: &str) -> Result<SecretText, Failure> {
    let Some(file) = file else {
        return Ok(SecretText { secret: value_of(variable), undecoded: None });
    };
    let bytes = read(file)?;
    let SecretText { secret, .. } = SecretText::read(&bytes);
    if secret.is_empty() {
        return Err(format!("{} is empty.", file.display()));
    }
    Ok(SecretText { undecoded: Some(bytes.trim_ascii().to_vec()).filter(|bytes| *bytes != secret), secret })
}

fn value_of(variable: &str) -> Vec<u8> {
    std::env::var_os(variable).unwrap_or_default().into_encoded_bytes()
}

fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<JoinOptions, i32> {
        parse(line.split(' ').map(OsString::from).collect())
    }

    #[test]
    fn all_nodes_meet_the_first_node_of_each_machine() {
        let options = parsed("--join a,b:1,::1,[::2],[::3]:3 --shards 4 --durable").unwrap();
        let expected = "cluster-join \"a:7000,b:1,[::1]:7000,[::2]:7000,[::3]:3\"\ncluster-shards 4\n\
                        cluster-replicas 2\ndurability disk\n";
        assert_eq!(options.cluster_lines(), expected);
        assert_eq!(options.ports(), 7000..=7003);
    }

    /// The directives for these options. `FILE` in them is a file with these bytes.
    fn directives(options: &str, bytes: &[u8]) -> Result<Common, Failure> {
        let scratch = tempfile::tempdir().unwrap();
        let [secret, file] = ["secret", "file"].map(|name| scratch.path().join(name).display().to_string());
        std::fs::write(&secret, "a secret of the test").and_then(|()| std::fs::write(&file, bytes)).unwrap();
        let usual = if options.contains("--secret-file") {
            String::new()
        } else {
            format!(" --secret-file {secret}")
        };
        let line = format!("--join a {}{usual}", options.replace("FILE", &file));
        parsed(&line).unwrap().directives().map(|text| Common::parse(&text))
    }

    #[test]
    fn files_from_windows_are_read() {
        let forms = |text: &str| {
            let marked = format!("\u{feff}{text}\r\n");
            [marked.encode_utf16().flat_map(u16::to_le_bytes).collect(), marked.into_bytes()]
        };
        for bytes in forms("0123456789abcdef") {
            let found = directives("--secret-file FILE --password-file FILE", &bytes).unwrap();
            for name in ["cluster-secret", "requirepass"] {
                assert_eq!(found.value(name).unwrap(), b"0123456789abcdef", "{name}");
            }
            assert_eq!(found.value("cluster-secret-previous").unwrap(), bytes.trim_ascii());
        }
        for bytes in forms("hz 7") {
            let found = directives("--config FILE", &bytes).unwrap();
            assert_eq!(
                (found.value("hz").unwrap(), found.value("cluster-secret-previous")),
                (b"7".into(), None)
            );
        }
    }

    #[test]
    fn the_nodes_cannot_share_a_directory() {
        for (text, is_refused) in
            [("DIR /var/lib/redis", true), ("dir \"../a\"", true), ("dir ./\n# dir /a", false)]
        {
            let outcome = directives("--config FILE", text.as_bytes());
            assert_eq!(outcome.is_err_and(|reason| reason.contains("sets dir")), is_refused, "{text}");
        }
    }

    #[test]
    fn a_fork_needs_a_valid_name() {
        let lines =
            |options: &str| parsed(&format!("--join a {options}")).map(|options| options.cluster_lines());
        assert!(lines("--name Stage-1_a.b").unwrap().ends_with("replicas 2\ncluster-name Stage-1_a.b\n"));
        assert!(lines("--name b --fork").unwrap().ends_with("cluster-name b\ncluster-fork yes\n"));
        for options in
            ["--fork", "--name=", "--name a\nb", "--name \u{e4}", &format!("--name {}", "a".repeat(65))]
        {
            assert_eq!(lines(options), Err(2), "{options}");
        }
    }

    #[test]
    fn impossible_options_are_refused() {
        for line in ["--join a,,b", "--join a --nodes 0", "--join a --shards 0", "--join a --address a"] {
            assert_eq!(parsed(line).unwrap_err(), 2, "{line}");
        }
        for line in ["--cert a", "--key a", "--cacert a", "--cert a --key b", "--key a --cacert b"] {
            assert_eq!(parsed(&format!("--join a {line}")).unwrap_err(), 2, "{line}");
        }
        for (line, is_possible) in [
            ("--port 55533", true),
            ("--port 55534", false),
            ("--metrics-port 6997", true),
            ("--metrics-port 6998", false),
            ("--metrics-port 7002", false),
            ("--metrics-port 7003", true),
            ("--metrics-port 65534", false),
        ] {
            let checked = parsed(&format!("--join a {line}")).unwrap().check_ports();
            assert_eq!(checked.is_ok(), is_possible, "{line}");
        }
    }
}
