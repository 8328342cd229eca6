//! `cargo xtask sim --operator`: an operator runs random commands of the cluster manager while nodes die.
//!
//! ```text
//!   shoal up ──► keys ──► kill a node? ──► a random command ──► is its effect there? ──► … ──► shoal down ──► shoal up ──► keys
//! ```
//! The nodes are processes on this machine. A command may fail. But if it reports success, the nodes must show its effect. At the end,
//! the cluster must come back with all keys.

use serde_json::Value as Json;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::process::{Finished, caught};
use shoal_harness::{Outcome, Port};
use shoal_protocol::cluster_nodes::parse_node;
use shoal_protocol::slot::SLOT_COUNT;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The time limit for one command.
const LIMIT: Duration = Duration::from_secs(150);
/// How long the nodes have for telling each other about a change.
const AGREEMENT: Duration = Duration::from_secs(8);
const REPLY: Duration = Duration::from_secs(3);
const COMMANDS_PER_SEED: usize = 4;
/// The default threshold of `rebalance`, with room for rounding.
const IMBALANCE_MAX_PERCENT: u32 = 3;
const KEYS: usize = 50;
const NODES: u16 = 6;

/// Runs these seeds one after the other.
pub fn run(binary: &Path, seeds: std::ops::Range<u64>) -> Outcome<()> {
    let mut failed = Vec::new();
    let (mut done, mut succeeded, mut refused) = (0, 0, 0);
    for seed in seeds {
        let mut operator = Operator::new(binary, seed)?;
        let outcome = operator.work();
        let stopped = operator.shoal("down", &[]);
        succeeded += operator.story.iter().filter(|line| line.contains(" -> success")).count();
        refused += operator.story.iter().filter(|line| line.contains(" -> failure")).count();
        match outcome.and(stopped.map(drop)) {
            Ok(()) => done += 1,
            Err(reason) => {
                println!("seed {seed}: {reason}\n  {}", operator.story.join("\n  "));
                let logs = operator.directory.keep();
                println!("  the files of the nodes: {}", logs.display());
                failed.push(seed);
            }
        }
    }
    println!(
        "{done} seeds passed; {succeeded} commands succeeded with their effect, {refused} reported a failure"
    );
    if failed.is_empty() { Ok(()) } else { Err(format!("failed seeds: {failed:?}")) }
}

/// A node as the others see it.
#[derive(Clone, Debug)]
struct Node {
    id: String,
    port: u16,
    primary: Option<String>,
    is_primary: bool,
    is_failing: bool,
    slots: u32,
}

struct Operator {
    binary: PathBuf,
    directory: tempfile::TempDir,
    ports: Vec<Port>,
    random: fastrand::Rng,
    story: Vec<String>,
}

impl Operator {
    fn new(binary: &Path, seed: u64) -> Outcome<Self> {
        let directory = tempfile::Builder::new().prefix("shoal-operator-").tempdir();
        Ok(Self {
            binary: binary.to_owned(),
            directory: directory.map_err(|error| error.to_string())?,
            ports: Port::reserve_row(NODES)?,
            random: fastrand::Rng::with_seed(seed),
            story: Vec::new(),
        })
    }

    fn first_port(&self) -> u16 {
        self.ports[0].number()
    }

    fn work(&mut self) -> Outcome<()> {
        self.up()?;
        // A killed node must still have its keys.
        for port in self.first_port()..self.first_port() + NODES {
            self.cli(&["-p", &port.to_string(), "config", "set", "appendonly", "yes"])?;
            self.cli(&["-p", &port.to_string(), "config", "rewrite"])?;
        }
        for number in 0..KEYS {
            self.cli(&[
                "-c",
                "-p",
                &self.first_port().to_string(),
                "set",
                &format!("key:{number}"),
                &number.to_string(),
            ])?;
        }
        for _ in 0..COMMANDS_PER_SEED {
            if self.random.u8(..10) < 4 {
                self.kill_one()?;
            }
            self.command()?;
        }
        self.shoal("down", &[])?;
        self.up()?;
        let port = self.first_port().to_string();
        for number in 0..KEYS {
            let answer = self.cli(&["-c", "-p", &port, "get", &format!("key:{number}")])?;
            if answer.output.trim() != number.to_string() {
                return Err(format!("key:{number} is {:?}", answer.output.trim()));
            }
        }
        Ok(())
    }

    fn up(&mut self) -> Outcome<()> {
        let port = self.first_port().to_string();
        let up = self.shoal("up", &["--detach", "--port", &port])?;
        if up.success { Ok(()) } else { Err(format!("shoal up: {}", up.output)) }
    }

    fn shoal(&mut self, verb: &str, words: &[&str]) -> Outcome<Finished> {
        let data = self.directory.path().join("data");
        let mut command = Command::new(&self.binary);
        command.arg(verb).arg("--dir").arg(data).args(words).current_dir(self.directory.path());
        caught(&mut command, LIMIT)
    }

    fn cli(&self, words: &[&str]) -> Outcome<Finished> {
        let mut command = Command::new(&self.binary);
        caught(command.arg("cli").args(words).current_dir(self.directory.path()), LIMIT)
    }

    /// Kills a node, if the others can work without it.
    fn kill_one(&mut self) -> Outcome<()> {
        let status = self.shoal("status", &["--json"])?;
        let status: Json = serde_json::from_str(&status.output).map_err(|error| error.to_string())?;
        if status["state"] != "ok" {
            return Ok(());
        }
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let Some(node) = self.random.choice(&nodes) else { return Ok(()) };
        self.story.push(format!("kill {} ({})", node["address"], node["role"]));
        let process = node["pid"].to_string();
        shoal_harness::process::output(Command::new("kill").args(["-9", &process])).map(drop)
    }

    /// The nodes in the view of a running node. The first one that answers is asked.
    fn view(&self) -> Outcome<(u16, Vec<Node>)> {
        let ports = self.first_port()..self.first_port() + NODES;
        let view = |port| Some((port, nodes(port)?));
        let seen = ports.filter_map(view).max_by_key(|(_, nodes)| nodes.len());
        seen.ok_or_else(|| "no node answers".to_owned())
    }

    /// Runs a random command, and checks its effect.
    fn command(&mut self) -> Outcome<()> {
        let (asked, known) = self.view()?;
        let known: Vec<Node> = known.into_iter().filter(|node| node.port != 0).collect();
        let address = format!("127.0.0.1:{asked}");
        let primaries: Vec<Node> =
            known.iter().filter(|node| node.is_primary && node.slots > 0).cloned().collect();
        let (Some(one), Some(primary)) =
            (self.random.choice(&known).cloned(), self.random.choice(&primaries).cloned())
        else {
            return Ok(());
        };
        let count = self.random.u32(1..500);
        let text = count.to_string();
        let (words, effect): (Vec<&str>, Effect) = match self.random.u8(..8) {
            0 | 1 => (
                vec![
                    "reshard",
                    &address,
                    "--cluster-from",
                    "all",
                    "--cluster-to",
                    &primary.id,
                    "--cluster-slots",
                    &text,
                ],
                Effect::HasSlots(primary.id.clone(), primary.slots + 1),
            ),
            2 => (vec!["rebalance", &address, "--cluster-use-empty-masters"], Effect::IsBalanced),
            3 => (vec!["drain", &address, &primary.id], Effect::HasNoSlots(primary.id.clone())),
            4 => (vec!["del-node", &address, &one.id], Effect::IsForgotten(one.id.clone())),
            5 => (
                vec!["replicate", &address, &one.id, &primary.id],
                Effect::Follows(one.id.clone(), primary.id.clone()),
            ),
            6 => (vec!["fix", &address], Effect::IsClean),
            _ => {
                let outside = (self.first_port()..self.first_port() + NODES)
                    .find(|port| !known.iter().any(|node| node.port == *port));
                let Some(port) = outside else { return Ok(()) };
                return self.add(port, &address);
            }
        };
        self.manage(&words, &effect)
    }

    fn add(&mut self, port: u16, address: &str) -> Outcome<()> {
        let new = format!("127.0.0.1:{port}");
        let Some(id) = nodes(port).and_then(|nodes| nodes.into_iter().find(|node| node.port == port)) else {
            return Ok(());
        };
        self.manage(&["add-node", &new, address], &Effect::IsKnown(id.id))
    }

    fn manage(&mut self, words: &[&str], effect: &Effect) -> Outcome<()> {
        let limits = ["--cluster-yes", "--cluster-reply-timeout", "5000", "--cluster-wait-timeout", "10000"];
        let finished = self.cli(&[&["--cluster"], words, &limits].concat())?;
        let last = finished.output.lines().last().unwrap_or_default();
        self.story.push(format!(
            "{} -> {}: {last}",
            words.join(" "),
            if finished.success { "success" } else { "failure" }
        ));
        if !finished.success {
            return Ok(());
        }
        let is_there = || self.view().is_ok_and(|(asked, known)| self.is_there(effect, asked, &known));
        wait_for(&format!("the effect of {}: {effect:?}", words.join(" ")), AGREEMENT, is_there)
            .map_err(String::from)
    }

    fn is_there(&self, effect: &Effect, asked: u16, known: &[Node]) -> bool {
        let find = |id: &str| known.iter().find(|node| node.id == id);
        match effect {
            Effect::IsBalanced => {
                let counts = known.iter().map(|node| node.slots).filter(|slots| *slots > 0);
                let share = u32::from(SLOT_COUNT) / counts.clone().count().max(1) as u32;
                counts.into_iter().all(|slots| slots.abs_diff(share) * 100 <= share * IMBALANCE_MAX_PERCENT)
            }
            // A failover can give the slots to another node.
            Effect::HasSlots(id, count) => {
                find(id).is_some_and(|node| node.slots >= *count || !node.is_primary)
            }
            Effect::HasNoSlots(id) => find(id).is_none_or(|node| node.slots == 0),
            Effect::IsForgotten(id) => (self.first_port()..self.first_port() + NODES)
                .filter_map(nodes)
                .all(|nodes| nodes.len() == 1 || !nodes.iter().any(|node| node.id == *id)),
            Effect::Follows(id, primary) => {
                find(id).is_some_and(|node| node.primary.as_ref() == Some(primary) || node.is_failing)
            }
            Effect::IsKnown(id) => find(id).is_some(),
            Effect::IsClean => {
                let check = self.cli(&["--cluster", "check", &format!("127.0.0.1:{asked}")]);
                check.is_ok_and(|finished| finished.success)
            }
        }
    }
}

/// What the nodes must show after a command has reported success.
#[derive(Debug)]
enum Effect {
    IsBalanced,
    HasSlots(String, u32),
    HasNoSlots(String),
    IsForgotten(String),
    Follows(String, String),
    IsKnown(String),
    IsClean,
}

/// What a node says about all nodes. `None` if it does not answer.
fn nodes(port: u16) -> Option<Vec<Node>> {
    let mut client = Client::connect(&Address::local(port), Timeouts::all(REPLY)).ok()?;
    let text = client.text(&["CLUSTER", "NODES"]).ok()?;
    text.lines().map(read).collect()
}

fn read(line: &str) -> Option<Node> {
    let node = parse_node(line)?;
    Some(Node {
        port: node.port.try_into().ok()?,
        is_primary: node.has_flag("master"),
        is_failing: node.flags.iter().any(|flag| flag.starts_with("fail")),
        slots: node.slots.len() as u32,
        id: node.id,
        primary: node.primary_id,
    })
}
