//! Three loopback addresses that play the machines of `docs/production.md`.

use crate::Outcome;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::{Daemon, process};
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub(crate) const LIMIT: Duration = Duration::from_secs(180);
const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
/// The machines of a fourth shard. Each has one node.
const FURTHER_HOSTS: [&str; 3] = ["127.0.0.4", "127.0.0.5", "127.0.0.6"];
const PORTS: [u16; 3] = [7000, 7001, 7002];
const FORWARDING_PORTS: [u16; 3] = [8000, 8001, 8002];
const OPTIONS: &str = "--shards 3 --replicas 2 --durable --forwarding --maxmemory 75% --metrics-port 9121";
/// Six nodes without `durability`, like those of a local cluster.
const ASYNC_OPTIONS: &str = "--shards 3 --replicas 1 --nodes 2 --forwarding";
pub(crate) const PASSWORD: &str = "password";
/// Longer than a forwarding node holds a request.
const REPLY_LIMIT: Duration = Duration::from_secs(60);
const STATUS_INTERVAL: Duration = Duration::from_millis(300);

pub(crate) struct Site {
    program: PathBuf,
    directory: PathBuf,
    /// The directory and the `shoal up` of each machine.
    machines: Vec<(PathBuf, Daemon)>,
}

/// The address of a node for cluster clients.
#[derive(Clone)]
pub(crate) struct Node {
    pub host: String,
    pub port: u16,
}

/// A range of slots with its primary.
struct Share {
    slots: RangeInclusive<i64>,
    primary: Node,
}

impl Site {
    pub fn start(program: &Path, directory: &Path) -> Outcome<Self> {
        Self::start_with(program, directory, OPTIONS)
    }

    /// Starts a smaller cluster, whose failovers can lose writes. It lacks a third of [`nodes`].
    pub fn start_async(program: &Path, directory: &Path) -> Outcome<Self> {
        Self::start_with(program, directory, ASYNC_OPTIONS)
    }

    /// Gives each node this memory, and a disk tier.
    pub fn start_with_disk_tier(program: &Path, directory: &Path, memory_bytes: u64) -> Outcome<Self> {
        Self::start_with(program, directory, &format!("--shards 3 {}", tier_options(memory_bytes)))
    }

    /// Starts three more machines with a disk tier, and lets the cluster begin to fill a fourth shard.
    pub fn add_shard(&mut self, memory_bytes: u64) -> Outcome<()> {
        self.start_machines(FURTHER_HOSTS, &format!("--shards 4 --nodes 1 {}", tier_options(memory_bytes)))?;
        self.run_tool(&["cli", "--cluster", "goal", &nodes()[0].to_string(), "--cluster-shards", "4"])?;
        Ok(wait_for("the fourth shard has slots", LIMIT, || {
            let is_further = |share: &Share| FURTHER_HOSTS.contains(&share.primary.host.as_str());
            shares().is_ok_and(|shares| shares.iter().any(is_further))
        })?)
    }

    /// Runs a command of `shoal` with the password.
    pub fn run_tool(&self, words: &[&str]) -> Outcome<()> {
        let mut command = Command::new(&self.program);
        command.args(words).current_dir(&self.directory).env("REDISCLI_AUTH", PASSWORD);
        let finished = process::caught(&mut command, LIMIT)?;
        if finished.success {
            Ok(())
        } else {
            Err(format!("shoal {} fails:\n{}", words.join(" "), finished.output))
        }
    }

    fn start_with(program: &Path, directory: &Path, options: &str) -> Outcome<Self> {
        process::run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        // Each machine has its own working directory.
        let program =
            std::path::absolute(program).map_err(|error| format!("{}: {error}", program.display()))?;
        let mut site = Self { program, directory: directory.to_owned(), machines: Vec::new() };
        site.start_machines(HOSTS, options)?;
        site.wait_until_well()?;
        Ok(site)
    }

    fn start_machines(&mut self, hosts: [&str; 3], options: &str) -> Outcome<()> {
        for host in hosts {
            let directory = self.directory.join(host);
            std::fs::create_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
            let mut command = Command::new(&self.program);
            command.args(["up", "--join", &HOSTS.join(","), "--address", host]).args(options.split(' '));
            command.env("SHOAL_CLUSTER_SECRET", "the secret of this test").env("SHOAL_PASSWORD", PASSWORD);
            let supervisor = Daemon::spawn(command.current_dir(&directory), &directory.join("output"))?;
            self.machines.push((directory, supervisor));
        }
        Ok(())
    }

    /// Waits until `shoal status` is content on all machines.
    pub fn wait_until_well(&self) -> Outcome<()> {
        for (directory, supervisor) in &self.machines {
            let mut status = String::new();
            let outcome = wait_for("all is well", LIMIT, || {
                std::thread::sleep(STATUS_INTERVAL);
                let output = Command::new(&self.program).arg("status").current_dir(directory).output();
                status = output
                    .map(|output| String::from_utf8_lossy(&output.stdout).into_owned())
                    .unwrap_or_default();
                status.contains("All is well")
            });
            outcome.map_err(|error| format!("{error}:\n{status}\n{}", supervisor.log_end()))?;
        }
        Ok(())
    }

    /// This number of hash tags for each range of slots.
    pub fn tags_of_shards(&self, count: usize) -> Outcome<Vec<Vec<u32>>> {
        let tags_in = |share: &Share| {
            let is_inside = |tag: &u32| share.slots.contains(&key_slot(tag.to_string().as_bytes()).into());
            (0..u32::MAX).filter(is_inside).take(count).collect()
        };
        Ok(shares()?.iter().map(tags_in).collect())
    }
}

impl Node {
    pub fn connect(&self) -> Option<Client> {
        connect(&self.host, self.port)
    }

    pub fn process_id(&self) -> Outcome<u32> {
        let id = self.connect().and_then(|mut client| client.info("process_id").ok()?.parse().ok());
        id.ok_or_else(|| format!("{self} does not answer"))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}

pub(crate) fn nodes() -> Vec<Node> {
    let of_host = |host: &str| PORTS.map(|port| Node { host: host.to_owned(), port });
    HOSTS.into_iter().flat_map(of_host).collect()
}

pub(crate) fn any_primary(rng: &mut Rng) -> Outcome<Node> {
    Ok(rng.choose(&shares()?).ok_or("the cluster has no primary")?.primary.clone())
}

/// Kills nodes, and waits until `shoal up` has started them again.
pub(crate) fn kill(nodes: &[Node]) -> Outcome<()> {
    let processes = nodes.iter().map(Node::process_id).collect::<Outcome<Vec<_>>>()?;
    processes.iter().try_for_each(|id| process::signal(*id, "KILL"))?;
    nodes.iter().zip(processes).try_for_each(|(node, killed)| await_restart(node, killed))
}

/// Like [`kill`], for a node that may not answer.
pub(crate) fn kill_process(node: &Node, id: u32) -> Outcome<()> {
    process::signal(id, "KILL")?;
    await_restart(node, id)
}

fn await_restart(node: &Node, killed: u32) -> Outcome<()> {
    Ok(wait_for("the node runs again", LIMIT, || node.process_id().is_ok_and(|id| id != killed))?)
}

/// Waits until each primary feeds a replica. Unlike `shoal status`, this accepts a loss of writes.
pub(crate) fn wait_for_replicas() -> Outcome<()> {
    let has_replica = |share: &Share| {
        let line = share.primary.connect().and_then(|mut client| client.info("slave0").ok());
        line.is_some_and(|line| line.contains("state=online"))
    };
    Ok(wait_for("each primary has a replica", LIMIT, || {
        std::thread::sleep(STATUS_INTERVAL);
        shares().is_ok_and(|shares| shares.iter().all(has_replica))
    })?)
}

/// The host and the port of one forwarding port.
pub(crate) fn first_entrance() -> String {
    format!("{}:{}", HOSTS[0], FORWARDING_PORTS[0])
}

/// Connects to any forwarding port.
pub(crate) fn enter(rng: &mut Rng) -> Option<Client> {
    let mut client = connect(rng.choose(&HOSTS)?, *rng.choose(&FORWARDING_PORTS)?)?;
    // Only the errors tell whether a failed request has run, which lets the checks demand more.
    if rng.chance(1, 2) {
        client.run(&["CLIENT", "CAPA", "errors"]).ok()?;
    }
    Some(client)
}

fn tier_options(memory_bytes: u64) -> String {
    format!(
        "--replicas 2 --durable --forwarding --maxmemory {memory_bytes} --disk-tier {}",
        16 * memory_bytes
    )
}

fn connect(host: &str, port: u16) -> Option<Client> {
    let address = Address::Tcp { host: host.to_owned(), port: port.into() };
    let mut client = Client::connect(&address, Timeouts::all(REPLY_LIMIT)).ok()?;
    client.run(&["AUTH", PASSWORD]).ok()?;
    Some(client)
}

fn shares() -> Outcome<Vec<Share>> {
    let share = |row: &Value| {
        let [first, last, primary, ..] = row.as_elements()? else { return None };
        let [host, port, ..] = primary.as_elements()? else { return None };
        Some(Share {
            slots: first.as_integer()?..=last.as_integer()?,
            primary: Node { host: host.as_text()?.into_owned(), port: port.as_integer()?.try_into().ok()? },
        })
    };
    let reply = connect(HOSTS[0], PORTS[0]).and_then(|mut client| client.run(&["CLUSTER", "SLOTS"]).ok());
    let shares = reply.and_then(|reply| reply.as_elements()?.iter().map(share).collect());
    shares.ok_or_else(|| format!("{}:{} does not name the primaries", HOSTS[0], PORTS[0]))
}
