//! The `shoal-chaos` program. It creates the network and then runs itself again inside.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command-line tool prints its results")]

use shoal_chaos::cluster::Durability;
use shoal_chaos::network::Network;
use shoal_chaos::run::{Settings, run};
use shoal_chaos::strict::porcupine;
use shoal_chaos::variety::Variety;
use shoal_chaos::{disk_tier, libraries, queues, tools};
use shoal_state_machine::Rng;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;

const USAGE: &str = "Usage: shoal-chaos --program PATH [--seed S] [--seconds N] [--nodes N] [--clients N] [--proxy] [--tls] [--keep]
                   [--durability async|replicated|disk] [--spanning] [--experiment [--replicas 1|2]]
       shoal-chaos --program PATH --queues|--tools|--libraries|--disk-tier [--kills N] [--seed S] [--keep]

Runs a cluster of PATH, each node in a network namespace, under faults and load, and compares in the end. Takes root's
rights for the namespaces. With --proxy, the clients use a proxy that knows the cluster. --keep leaves the nodes' files and logs, and says where.

The seed chooses the settings of the nodes, and without --nodes and --proxy also their durability.
With --durability, each shard has three members and no failover may lose a write. Porcupine also checks the history, which
needs Go. --experiment only cuts a primary off with its client, and counts the lost writes. It needs redis-cli.
--spanning adds transactions across shards to a run with durability, and checks that they are strictly serializable.
--queues starts the cluster of docs/production.md instead, and kills a primary N times, by default 50. Workers with BLPOP, BLMOVE
and XREADGROUP must lose no job without an error. It needs user namespaces, but not root.
--tools starts the same cluster with a following backup and a standby, and kills or freezes nodes N times, by default 30. No server
may set data aside or list a loss, no tool may end, and both must have all confirmed writes.
--libraries lets Celery, BullMQ and other libraries work on that cluster, and kills or freezes a primary N times, by default 20. Each
library must survive if it survives the same faults of one Redis. With --durability async, the cluster has only six nodes
and is not durable. It needs Python, Node.js and micromamba.
--disk-tier fills that cluster with five times its memory, kills a node N times, by default 20, adds a shard and restores a backup.
No confirmed write may be lost.";

const DEFAULT_KILLS: u64 = 50;
const DEFAULT_FAULTS_WITH_TOOLS: u64 = 30;
const DEFAULT_FAULTS_WITH_LIBRARIES: u64 = 20;
const DEFAULT_KILLS_WITH_DISK_TIER: u64 = 20;
/// The options of `unshare` for a run on the production set-up. The end of its first process ends all others.
const NAMESPACES: [&str; 7] =
    ["--user", "--map-root-user", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"];

struct Arguments {
    settings: Settings,
    /// `None` unless the run uses the production set-up.
    workload: Option<Workload>,
    kills: Option<u64>,
    /// The prefix of the namespaces, and the directory. Set only in the inner process.
    inside: Option<(String, PathBuf)>,
}

#[derive(Clone, Copy)]
enum Workload {
    Queues,
    Tools,
    Libraries,
    DiskTier,
}

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if words.iter().any(|word| word == "--help") {
        println!("{USAGE}");
        return ExitCode::SUCCESS;
    }
    let result = parse(&words).and_then(|arguments| {
        let Some((prefix, directory)) = &arguments.inside else { return outside(&words, &arguments) };
        let settings = &arguments.settings;
        let say = |line: &str| println!("{line}");
        match arguments.workload {
            Some(Workload::Queues) => {
                let kills = arguments.kills.unwrap_or(DEFAULT_KILLS);
                queues::run(&settings.program, directory, settings.seed, kills, say)
            }
            Some(Workload::Tools) => {
                let faults = arguments.kills.unwrap_or(DEFAULT_FAULTS_WITH_TOOLS);
                tools::run(&settings.program, directory, settings.seed, faults, say)
            }
            Some(Workload::Libraries) => {
                let faults = arguments.kills.unwrap_or(DEFAULT_FAULTS_WITH_LIBRARIES);
                libraries::run(settings, directory, faults, say)
            }
            Some(Workload::DiskTier) => {
                let kills = arguments.kills.unwrap_or(DEFAULT_KILLS_WITH_DISK_TIER);
                disk_tier::run(&settings.program, directory, settings.seed, kills, say)
            }
            None => run(settings, prefix, directory, say),
        }
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("shoal-chaos: {problem}");
            ExitCode::FAILURE
        }
    }
}

fn parse(words: &[String]) -> Result<Arguments, String> {
    let mut arguments = Arguments {
        settings: Settings {
            program: PathBuf::new(),
            seed: 1,
            duration: Duration::from_secs(60),
            nodes: 0,
            replicas: 0,
            durability: None,
            is_experiment: false,
            has_banks: false,
            variety: Variety::default(),
            clients: 0,
            has_proxy: false,
            uses_tls: false,
            keep: false,
        },
        workload: None,
        kills: None,
        inside: None,
    };
    let (mut nodes, mut replicas, mut clients) = (None, None, None);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a value"));
        let settings = &mut arguments.settings;
        match word.as_str() {
            "--program" => settings.program = value()?.into(),
            "--seed" => settings.seed = number(value()?)?,
            "--seconds" => settings.duration = Duration::from_secs(number(value()?)?),
            "--nodes" => nodes = Some(number(value()?)? as usize),
            "--replicas" => replicas = Some(number(value()?)? as usize),
            "--durability" => settings.durability = Some(durability(value()?)?),
            "--experiment" => settings.is_experiment = true,
            "--spanning" => settings.has_banks = true,
            "--clients" => clients = Some(number(value()?)? as usize),
            "--proxy" => settings.has_proxy = true,
            "--tls" => settings.uses_tls = true,
            "--queues" => arguments.workload = Some(Workload::Queues),
            "--tools" => arguments.workload = Some(Workload::Tools),
            "--libraries" => arguments.workload = Some(Workload::Libraries),
            "--disk-tier" => arguments.workload = Some(Workload::DiskTier),
            "--kills" => arguments.kills = Some(number(value()?)?),
            "--keep" => settings.keep = true,
            "--inside" => arguments.inside = Some((value()?.clone(), value()?.into())),
            _ => return Err(format!("unknown word: {word}\n{USAGE}")),
        }
    }
    let settings = &mut arguments.settings;
    if replicas.is_some_and(|replicas| !settings.is_experiment || !(1..=2).contains(&replicas)) {
        return Err("--replicas is 1 or 2, and needs --experiment".to_owned());
    }
    if settings.is_experiment {
        settings.durability.get_or_insert(Durability::Async);
    } else {
        let rng = &mut Rng::new(settings.seed).fork();
        settings.variety = Variety::draw(rng);
        if settings.has_banks {
            settings.variety.has_forwarding = true;
            settings.durability.get_or_insert([Durability::Replicated, Durability::Disk][rng.index(2)]);
        }
        if settings.durability.is_none() && nodes.is_none() && !settings.has_proxy {
            settings.durability = [None, Some(Durability::Replicated), Some(Durability::Disk)][rng.index(3)];
        }
    }
    let is_strict = settings.durability.is_some();
    settings.replicas = replicas.unwrap_or(if is_strict { 2 } else { 1 });
    settings.nodes = nodes.unwrap_or(3 * (settings.replicas + 1));
    settings.clients = clients.unwrap_or(if is_strict { 6 } else { 4 });
    check(settings)?;
    Ok(arguments)
}

fn check(settings: &Settings) -> Result<(), String> {
    if settings.program.as_os_str().is_empty() {
        return Err(format!("--program is missing\n{USAGE}"));
    }
    let members = settings.replicas + 1;
    if !(3 * members..=64).contains(&settings.nodes) || !settings.nodes.is_multiple_of(members) {
        return Err(format!("--nodes is a multiple of {members} from {} to 64", 3 * members));
    }
    if settings.has_proxy && settings.durability.is_some() {
        return Err("--proxy does not work with --durability or --experiment".to_owned());
    }
    if settings.has_banks && settings.is_experiment {
        return Err("--spanning does not work with --experiment".to_owned());
    }
    if !(1..=32).contains(&settings.clients) {
        return Err("--clients is a number from 1 to 32".to_owned());
    }
    Ok(())
}

fn durability(word: &str) -> Result<Durability, String> {
    match word {
        "async" => Ok(Durability::Async),
        "replicated" => Ok(Durability::Replicated),
        "disk" => Ok(Durability::Disk),
        _ => Err(format!("--durability is async, replicated or disk, not {word}")),
    }
}

fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("not a number: {word}"))
}

/// Creates the namespaces and a directory. Then runs this program again in the namespace of the hub.
fn outside(words: &[String], arguments: &Arguments) -> Result<(), String> {
    let prefix = format!("shoal-chaos-{}", std::process::id());
    let directory =
        tempfile::Builder::new().prefix("shoal-chaos-").tempdir().map_err(|error| error.to_string())?;
    let settings = &arguments.settings;
    let is_production = arguments.workload.is_some();
    if arguments.kills.is_some() && !is_production {
        return Err("--kills needs --queues, --tools, --libraries or --disk-tier".to_owned());
    }
    if matches!(arguments.workload, Some(Workload::Libraries)) {
        libraries::install()?;
    }
    if settings.durability.is_some() && !settings.is_experiment && !is_production {
        porcupine::build(directory.path())?;
    }
    let network = (!is_production).then(|| Network::create(&prefix, settings.nodes)).transpose()?;
    let itself = std::env::current_exe().map_err(|error| error.to_string())?;
    let mut command = Command::new(if is_production { "unshare" } else { "ip" });
    match &network {
        Some(network) => command.args(["netns", "exec", &network.hub()]),
        None => command.args(NAMESPACES),
    };
    command.arg(itself).args(words);
    let status = command.arg("--inside").arg(&prefix).arg(directory.path()).status();
    if arguments.settings.keep {
        println!("the nodes' files: {}", directory.keep().display());
    }
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!("seed {} fails", arguments.settings.seed)),
        Err(error) => Err(format!("{}: {error}", command.get_program().display())),
    }
}
