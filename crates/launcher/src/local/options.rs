//! The options of the launcher's commands.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};

use super::plan::{PRIMARIES_MIN, Plan, Services};
use crate::error::Failure;

const DEFAULT_NODES: u16 = 6;
const DEFAULT_REPLICAS: u16 = 1;
/// A durable shard needs three members to stay writable when one fails.
const DURABLE_REPLICAS: u16 = 2;
const DEFAULT_PORT: u16 = 30001;
pub(super) const DEFAULT_DIRECTORY: &str = "./shoal-data";

#[derive(Debug)]
pub(crate) struct UpOptions {
    pub nodes: Option<u16>,
    replicas: Option<u16>,
    port: Option<u16>,
    /// Whether to start a primary with replicas and Sentinels instead of a cluster.
    sentinel: bool,
    /// Whether new servers get `durability disk`.
    pub durable: bool,
    /// Whether a new cluster uses TLS for all connections.
    pub tls: bool,
    pub directory: PathBuf,
    /// Whether the command ends as soon as the cluster runs.
    pub detach: bool,
    /// Whether the command first deletes the data of an earlier cluster.
    pub fresh: bool,
    /// The program to run as nodes instead of this one.
    pub server_binary: Option<PathBuf>,
    /// Whether nodes are removed without a question.
    pub yes: bool,
    metrics_port: Option<u16>,
    forwarding: bool,
    pub console: ConsoleOptions,
}

#[derive(Debug, Default)]
pub(crate) struct ConsoleOptions {
    pub is_off: bool,
    pub port: Option<u16>,
    pub allows_changes: bool,
}

/// The options of `shoal down` and `shoal status`.
#[derive(Debug)]
pub(crate) struct DirectoryOptions {
    pub directory: PathBuf,
    pub json: bool,
    /// Whether nodes that cannot save must stop too.
    pub force: bool,
}

impl UpOptions {
    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let port = self.port.unwrap_or(DEFAULT_PORT);
        let (nodes, replicas) = self.size();
        let plan = if self.sentinel { Plan::with_sentinels(port) } else { Plan::new(port, nodes, replicas) };
        Plan { is_durable: self.durable, ..plan? }.with_services(self.services(Services::default()))
    }

    /// The `saved` services, changed by the options.
    pub(super) fn services(&self, saved: Services) -> Services {
        Services {
            metrics_port: self.metrics_port.unwrap_or(saved.metrics_port),
            is_forwarding: self.forwarding || saved.is_forwarding,
        }
    }

    /// The number of nodes, and of replicas per primary. With `--durable`, a missing number adapts to the given one.
    fn size(&self) -> (u16, u16) {
        if !self.durable {
            return (self.nodes.unwrap_or(DEFAULT_NODES), self.replicas.unwrap_or(DEFAULT_REPLICAS));
        }
        let possible = self.nodes.map_or(u16::MAX, |nodes| (nodes / PRIMARIES_MIN).saturating_sub(1));
        let replicas = self.replicas.unwrap_or(DURABLE_REPLICAS.min(possible));
        (self.nodes.unwrap_or(replicas.saturating_add(1).saturating_mul(PRIMARIES_MIN)), replicas)
    }

    /// Whether the explicitly given options match `plan`. Only a cluster can change its number of nodes.
    pub(super) fn fits(&self, plan: &Plan) -> bool {
        let same = |wanted: Option<u16>, has: u16| wanted.is_none_or(|wanted| wanted == has);
        (!self.sentinel || !plan.is_cluster())
            && (plan.is_cluster() || same(self.nodes, plan.nodes))
            && same(self.replicas, plan.replicas)
            && same(self.port, plan.port)
    }
}

/// Parses the options of `shoal up`. An error is the exit code, and its message is already printed.
pub(crate) fn up(arguments: Vec<OsString>) -> Result<UpOptions, i32> {
    let matches = parse(up_command(), arguments)?;
    Ok(UpOptions {
        nodes: matches.get_one("nodes").copied(),
        replicas: matches.get_one("replicas").copied(),
        port: matches.get_one("port").copied(),
        sentinel: matches.get_flag("sentinel"),
        durable: matches.get_flag("durable"),
        tls: matches.get_flag("tls"),
        directory: directory_of(&matches),
        detach: matches.get_flag("detach"),
        fresh: matches.get_flag("fresh"),
        server_binary: matches.get_one("server-binary").cloned(),
        yes: matches.get_flag("yes"),
        metrics_port: matches.get_one("metrics-port").copied(),
        forwarding: matches.get_flag("forwarding"),
        console: ConsoleOptions {
            is_off: matches.get_flag("no-console"),
            port: matches.get_one("console-port").copied(),
            allows_changes: matches.get_flag("allow-changes"),
        },
    })
}

fn up_command() -> Command {
    let number = |name: &'static str| Arg::new(name).long(name).value_parser(value_parser!(u16));
    let flag = |name: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue);
    Command::new("shoal up")
        .about("Starts a new cluster on this machine, or the one in the directory, and runs until Ctrl-C")
        .after_help(crate::join::help())
        .arg(number("nodes").value_name("N").help("How many nodes, primaries and replicas together; an existing cluster grows or shrinks [default: 6]"))
        .arg(flag("yes").help("Removes nodes without a question"))
        .arg(number("replicas").value_name("R").help("How many replicas per primary [default: 1]"))
        .arg(
            number("port")
                .value_name("P")
                .help("The port of the first node; the others follow, and each uses its port + 10000 too [default: 30001]"),
        )
        .arg(
            flag("sentinel")
                .conflicts_with_all(["nodes", "replicas"])
                .help("Starts a primary, two replicas and three Sentinels instead of a cluster"),
        )
        .arg(
            flag("durable")
                .conflicts_with("server-binary")
                .help("Loses no confirmed write: sets `durability disk`, by default on 9 nodes with 2 replicas per primary"),
        )
        .arg(flag("tls").help("Encrypts all connections, with certificates that it makes"))
        .arg(flag("forwarding").conflicts_with("sentinel").help("Makes the cluster act as one server for plain clients, on each node's port + 1000"))
        .arg(number("metrics-port").value_name("N").help("The first node's port for Prometheus; the others follow, and 0 turns it off"))
        .arg(flag("no-console").conflicts_with_all(["console-port", "allow-changes"]).help("Does not start the web console"))
        .arg(number("console-port").value_name("N").help("The port of the web console, if it is free [default: 7380]"))
        .arg(flag("allow-changes").help("Lets the web console change the cluster, edit keys and run commands"))
        .arg(directory_option())
        .arg(flag("detach").help("Ends when the cluster runs, and leaves it running"))
        .arg(flag("fresh").help("Erases the cluster in the directory first"))
        .arg(
            Arg::new("server-binary")
                .long("server-binary")
                .value_name("PATH")
                .value_parser(value_parser!(PathBuf))
                .help("Runs this program (a redis-server) as the nodes instead of shoal"),
        )
}

/// Parses the options of `shoal down`.
pub(crate) fn down(arguments: Vec<OsString>) -> Result<DirectoryOptions, i32> {
    let command = Command::new("shoal down")
        .about("Stops the cluster in the directory; its data stays")
        .arg(directory_option())
        .arg(
            Arg::new("force")
                .long("force")
                .action(ArgAction::SetTrue)
                .help("Also stops nodes that cannot save their data"),
        );
    let matches = parse(command, arguments)?;
    Ok(DirectoryOptions { directory: directory_of(&matches), json: false, force: matches.get_flag("force") })
}

/// Parses the options of `shoal status`.
pub(crate) fn status(arguments: Vec<OsString>) -> Result<DirectoryOptions, i32> {
    let command = Command::new("shoal status")
        .about("Shows the cluster in the directory; exits with 1 unless everything is well")
        .after_help("`shoal status ADDRESS` shows any running cluster, with keys, memory, requests and lag.")
        .arg(directory_option())
        .arg(Arg::new("json").long("json").action(ArgAction::SetTrue).help("Answers in JSON"));
    let matches = parse(command, arguments)?;
    Ok(DirectoryOptions { directory: directory_of(&matches), json: matches.get_flag("json"), force: false })
}

fn directory_option() -> Arg {
    Arg::new("dir")
        .long("dir")
        .value_name("D")
        .value_parser(value_parser!(PathBuf))
        .default_value(DEFAULT_DIRECTORY)
        .help("The directory of the cluster's data")
}

fn directory_of(matches: &ArgMatches) -> PathBuf {
    matches.get_one::<PathBuf>("dir").cloned().unwrap_or_else(|| DEFAULT_DIRECTORY.into())
}

fn parse(command: Command, arguments: Vec<OsString>) -> Result<ArgMatches, i32> {
    command.no_binary_name(true).try_get_matches_from(arguments).map_err(|error| {
        let _ = error.print();
        error.exit_code()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn up_with(line: &str) -> Result<UpOptions, i32> {
        up(line.split_whitespace().map(OsString::from).collect())
    }

    #[test]
    fn options_make_a_plan() {
        let options = up_with("").unwrap();
        assert_eq!(options.plan().unwrap(), Plan { port: 30001, nodes: 6, replicas: 1, ..Plan::default() });
        assert!(!options.detach && !options.fresh);
        let options = up_with("--nodes 9 --replicas 2 --port 40001 --dir d --detach --fresh").unwrap();
        assert_eq!(options.plan().unwrap(), Plan { port: 40001, nodes: 9, replicas: 2, ..Plan::default() });
        assert!(options.detach && options.fresh);
        assert_eq!(options.directory, PathBuf::from("d"));
        assert!(options.fits(&Plan { port: 40001, nodes: 9, replicas: 2, ..Plan::default() }));
        assert!(!options.fits(&Plan { port: 40001, nodes: 6, replicas: 1, ..Plan::default() }));
        assert!(up_with("").unwrap().fits(&Plan { port: 40001, nodes: 9, replicas: 2, ..Plan::default() }));
        let options = up_with("--sentinel --port 7").unwrap();
        assert_eq!(options.plan().unwrap(), Plan::with_sentinels(7).unwrap());
        assert!(!options.fits(&Plan { port: 7, nodes: 6, replicas: 1, ..Plan::default() }));
        assert_eq!(up_with("--sentinel --nodes 3").unwrap_err(), 2);
        assert_eq!(up_with("--sentinel --forwarding").unwrap_err(), 2);
        assert_eq!(up_with("--no-console --allow-changes").unwrap_err(), 2);
        assert_eq!(up_with("--nodes x").unwrap_err(), 2);
        assert_eq!(up_with("--help").unwrap_err(), 0);
    }

    #[test]
    fn explicit_sizes_win_over_those_of_durable() {
        for (line, nodes, replicas) in [
            ("", 9, 2),
            ("--sentinel", 3, 2),
            ("--replicas 1", 6, 1),
            ("--replicas 4", 15, 4),
            ("--nodes 3", 3, 0),
            ("--nodes 6", 6, 1),
            ("--nodes 12", 12, 2),
            ("--nodes 8 --replicas 1", 8, 1),
        ] {
            let plan = up_with(&format!("--durable {line}")).unwrap().plan().unwrap();
            assert_eq!((plan.nodes, plan.replicas, plan.is_durable), (nodes, replicas, true), "{line}");
        }
        for line in ["--durable --nodes 2", "--durable --replicas 65535"] {
            assert!(up_with(line).unwrap().plan().is_err(), "{line}");
        }
        assert_eq!(up_with("--durable --server-binary redis-server").unwrap_err(), 2);
    }
}
