//! The processes of the nodes, and the cluster state that they report.

use crate::Outcome;
use crate::client::{PORT, ask};
use crate::disk::Disk;
use crate::network::{Network, address};
use crate::run::Settings;
use shoal_client::wait_for;
use shoal_harness::{Daemon, field, process, trial};
use shoal_protocol::cluster_nodes::{parse_node, ranges};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The node timeout of the cluster, in milliseconds.
pub const NODE_TIMEOUT_MS: u64 = 2000;
/// The time limit for the recovery of the cluster after a fault.
const HEALING_LIMIT: Duration = Duration::from_secs(60);
/// The time limit for the end of a node after SIGTERM. Before that, it hands over to a replica.
const STOP_LIMIT: Duration = Duration::from_secs(15);
/// The time limit for creating the cluster and for moving slots.
const MANAGER_LIMIT: Duration = Duration::from_secs(90);
/// The pause after a look at a cluster that is not whole. Each look opens many connections.
const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// A value of the directive `durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    Async,
    Replicated,
    Disk,
}

/// The processes of a cluster.
#[derive(Debug)]
pub struct Cluster {
    settings: Settings,
    directory: PathBuf,
    prefix: String,
    nodes: Vec<Option<Daemon>>,
    disks: Vec<Disk>,
}

/// The owner of each slot range, and the primary of each replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The first slot, the last slot, and the index of the owner of each range.
    pub ranges: Vec<(u16, u16, usize)>,
    /// The index of the primary of each replica.
    pub replicas: BTreeMap<usize, usize>,
}

impl View {
    /// The nodes that own slots.
    pub fn primaries(&self) -> Vec<usize> {
        let mut owners: Vec<usize> = self.ranges.iter().map(|&(_, _, owner)| owner).collect();
        owners.sort_unstable();
        owners.dedup();
        owners
    }

    /// Returns the index of the node that owns a slot.
    pub fn owner(&self, slot: u16) -> Option<usize> {
        self.ranges
            .iter()
            .find(|&&(first, last, _)| (first..=last).contains(&slot))
            .map(|&(_, _, owner)| owner)
    }

    /// The slots of this node.
    pub fn slots(&self, node: usize) -> impl Iterator<Item = u16> + '_ {
        let own = self.ranges.iter().filter(move |&&(_, _, owner)| owner == node);
        own.flat_map(|&(first, last, _)| first..=last)
    }

    /// The replicas of this node.
    pub fn replicas_of(&self, node: usize) -> impl Iterator<Item = usize> + '_ {
        self.replicas.iter().filter(move |&(_, &primary)| primary == node).map(|(&replica, _)| replica)
    }

    /// The other node of the shard of this node.
    pub fn partner(&self, node: usize) -> Option<usize> {
        self.replicas.get(&node).copied().or_else(|| self.replicas_of(node).next())
    }

    /// Whether every slot has exactly one owner.
    fn covers_everything_once(&self) -> bool {
        let mut owners = vec![0u8; 16384];
        for &(first, last, _) in &self.ranges {
            (first..=last).for_each(|slot| owners[usize::from(slot)] += 1);
        }
        owners.iter().all(|&count| count == 1)
    }
}

impl Cluster {
    /// Starts the nodes and joins them to a cluster.
    ///
    /// # Errors
    /// Returns a text that describes the failure.
    pub fn start(settings: &Settings, directory: &Path, prefix: &str) -> Outcome<Self> {
        let nodes = settings.nodes;
        let disks = (0..nodes).map(|index| Disk::mount(&node_directory(directory, index).join("data")));
        let mut cluster = Self {
            disks: disks.collect::<Outcome<_>>()?,
            settings: settings.clone(),
            directory: directory.to_owned(),
            prefix: prefix.to_owned(),
            nodes: (0..nodes).map(|_| None).collect(),
        };
        for index in 0..nodes {
            cluster.start_node(index)?;
        }
        for index in 0..nodes {
            wait_for("a node answers", HEALING_LIMIT, || {
                ask(index, &["PING"]).filter(|text| text == "PONG")
            })?;
        }
        let addresses: Vec<String> = (0..nodes).map(|index| format!("{}:{PORT}", address(index))).collect();
        let mut words = vec!["create"];
        words.extend(addresses.iter().map(String::as_str));
        let replicas = settings.replicas.to_string();
        words.extend(["--cluster-replicas", &replicas, "--cluster-yes"]);
        cluster.manage(&words)?;
        cluster.wait_until_whole()?;
        settings.variety.fill(nodes)?;
        Ok(cluster)
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Starts a node that is not running. The node loads the files from its last run.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn start_node(&mut self, index: usize) -> Outcome<()> {
        let address = address(index).to_string();
        let log = node_directory(&self.directory, index).join("log");
        let namespace = Network::existing(&self.prefix, self.nodes.len()).node(index);
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &namespace]).arg(&self.settings.program).arg("server");
        command.args(trial::server_options(PORT));
        command.args(["--bind", &address, "--protected-mode", "no", "--save", ""]);
        command.args(["--cluster-enabled", "yes", "--cluster-node-timeout", &NODE_TIMEOUT_MS.to_string()]);
        command.args(self.persistence_options(index));
        command.args(self.settings.variety.options());
        // Replicas must keep their primary.
        command.args(["--cluster-allow-replica-migration", "no", "--cluster-announce-ip", &address]);
        command.arg("--dir").arg(self.disks[index].directory());
        self.nodes[index] = Some(Daemon::spawn(&mut command, &log)?);
        Ok(())
    }

    fn persistence_options(&self, index: usize) -> Vec<&'static str> {
        // The data that a killed process has written stay in the page cache.
        const FILE: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "everysec"];
        // In a strict run below `disk`, half of the nodes restart without data.
        let mixed = if index.is_multiple_of(2) { &[][..] } else { &FILE };
        match self.settings.durability {
            None => FILE.to_vec(),
            // The default needs no directive, so that older versions can run too.
            Some(Durability::Async) => mixed.to_vec(),
            Some(Durability::Replicated) => [mixed, &["--durability", "replicated"]].concat(),
            Some(Durability::Disk) => vec!["--durability", "disk"],
        }
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index] = None;
    }

    /// Stops a node with SIGTERM.
    ///
    /// # Errors
    /// The node does not end in time, or reports a failure.
    pub fn stop(&mut self, index: usize) -> Outcome<()> {
        self.signal(index, "TERM")?;
        let Some(child) = &mut self.nodes[index] else { return Ok(()) };
        let status = wait_for("a node ends after SIGTERM", STOP_LIMIT, || child.status())?;
        self.nodes[index] = None;
        if status.success() { Ok(()) } else { Err(format!("node {index} ended with {status}")) }
    }

    pub fn disk(&self, index: usize) -> &Disk {
        &self.disks[index]
    }

    /// Copies the files of the nodes, so that they outlive this process.
    ///
    /// # Errors
    /// Returns the error text of `cp`.
    pub fn keep_files(&self) -> Outcome<()> {
        let target = |index| node_directory(&self.directory, index).join("kept");
        self.disks.iter().enumerate().try_for_each(|(index, disk)| disk.copy_to(&target(index)))
    }

    /// Sends a signal to a node: `STOP`, `CONT` or `TERM`.
    ///
    /// # Errors
    /// The signal cannot be sent.
    pub fn signal(&self, index: usize, name: &str) -> Outcome<()> {
        self.nodes[index].as_ref().map_or(Ok(()), |node| process::signal(node.id(), name))
    }

    /// Runs the cluster manager with the arguments `words`. The fixed scenario uses that of Redis.
    ///
    /// # Errors
    /// Returns the output of the manager if it fails or times out.
    pub fn manage(&self, words: &[&str]) -> Outcome<String> {
        let Settings { program, is_experiment, .. } = &self.settings;
        let mut command = Command::new(if *is_experiment { Path::new("redis-cli") } else { program });
        command
            .args((!is_experiment).then_some("cli"))
            .args(trial::client_options())
            .arg("--cluster")
            .args(words);
        let finished = process::caught(&mut command, MANAGER_LIMIT)?;
        match finished.success {
            true => Ok(finished.output),
            false => Err(format!("--cluster {} failed:\n{}", words.join(" "), finished.output)),
        }
    }

    /// Waits until the whole cluster is healthy. All nodes must run, serve all slots and agree about the owners. Each replica
    /// must have a link to its primary. With a durable level, all members must be caught up.
    ///
    /// # Errors
    /// Returns the last problem if the time limit is over.
    pub fn wait_until_whole(&self) -> Outcome<View> {
        let mut last = String::new();
        let whole = wait_for("the cluster is whole", HEALING_LIMIT, || match self.look() {
            Ok(view) => Some(view),
            Err(problem) => {
                last = problem;
                std::thread::sleep(LOOK_PAUSE);
                None
            }
        });
        whole.map_err(|error| format!("{error}: {last}"))
    }

    fn look(&self) -> Outcome<View> {
        let mut common: Option<View> = None;
        for index in 0..self.nodes.len() {
            let info = ask(index, &["CLUSTER", "INFO"]).ok_or(format!("node {index} does not answer"))?;
            if !info.contains("cluster_state:ok") {
                return Err(format!("node {index} says that the cluster is not well"));
            }
            let text = ask(index, &["CLUSTER", "NODES"]).ok_or(format!("node {index} does not answer"))?;
            let view = parse(&text, self.nodes.len()).map_err(|error| format!("node {index}: {error}"))?;
            if !view.covers_everything_once() {
                return Err(format!("node {index} does not know one owner for each slot:\n{text}"));
            }
            if common.as_ref().is_some_and(|common| *common != view) {
                return Err(format!("node {index} has another view:\n{text}\nthan\n{common:?}"));
            }
            common = Some(view);
        }
        let view = common.ok_or("no node answers")?;
        for index in 0..self.nodes.len() {
            let info = ask(index, &["INFO", "persistence"]).unwrap_or_default();
            if !info.contains("aof_last_write_status:ok") {
                return Err(format!("node {index} cannot write its files"));
            }
        }
        for &replica in view.replicas.keys() {
            let info = ask(replica, &["INFO", "replication"]).unwrap_or_default();
            if !info.contains("master_link_status:up") {
                return Err(format!("replica {replica} has no link to its primary"));
            }
        }
        let (primaries, replicas) = (view.primaries(), self.settings.replicas);
        let is_complete = |&primary: &usize| view.replicas_of(primary).count() == replicas;
        if primaries.len() * (replicas + 1) != self.nodes.len() || !primaries.iter().all(is_complete) {
            return Err(format!("not every primary has its replicas: {view:?}"));
        }
        if matches!(self.settings.durability, Some(Durability::Replicated | Durability::Disk)) {
            primaries.into_iter().try_for_each(|primary| check_members(primary, replicas + 1))?;
        }
        Ok(view)
    }
}

/// Checks that a primary keeps the promise of its level, with this number of members caught up.
fn check_members(primary: usize, members: usize) -> Outcome<()> {
    let info = ask(primary, &["INFO", "replication"]).unwrap_or_default();
    let has = |name, value: usize| field(&info, name) == Some(value.to_string());
    match has("durability_holds", 1) && has("durability_members_in_step", members) {
        true => Ok(()),
        false => Err(format!("the shard of primary {primary} is not ready:\n{info}")),
    }
}

/// The directory of a node's log. Its data are on a [`Disk`] below it.
fn node_directory(directory: &Path, index: usize) -> PathBuf {
    directory.join(format!("node{index}"))
}

/// Parses the reply of CLUSTER NODES. A node that is not healthy is an error.
fn parse(text: &str, nodes: usize) -> Outcome<View> {
    let mut view = View::default();
    let mut index_of = BTreeMap::new();
    let mut follows = Vec::new();
    for line in text.lines() {
        let node = parse_node(line).ok_or_else(|| format!("not understood: {line}"))?;
        if node.flags.iter().any(|flag| flag.contains("fail") || flag == "handshake" || flag == "noaddr") {
            return Err(format!("a node is not well: {line}"));
        }
        if node.has_flag("disconnected") {
            return Err(format!("a link is missing: {line}"));
        }
        let index = (0..nodes).find(|&index| address(index).to_string() == node.host);
        let index = index.ok_or_else(|| format!("a stranger: {line}"))?;
        let slots = ranges(&node.slots);
        // The ranges follow eight other words.
        if line.split(' ').count() != 8 + slots.len() {
            return Err(format!("a slot is on its way, or is not understood: {line}"));
        }
        view.ranges.extend(slots.into_iter().map(|(first, last)| (first, last, index)));
        follows.extend(node.primary_id.map(|primary| (index, primary)));
        index_of.insert(node.id, index);
    }
    view.ranges.sort_unstable();
    for (replica, primary) in follows {
        let primary = index_of.get(&primary).ok_or("a replica of a stranger")?;
        view.replicas.insert(replica, *primary);
    }
    Ok(view)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
aa 10.77.0.1:7000@17000 myself,master - 0 0 1 connected 0-8191\n\
bb 10.77.0.2:7000@17000 master - 0 5 2 connected 8192-16383\n\
cc 10.77.0.3:7000@17000 slave aa 0 5 1 connected\n\
dd 10.77.0.4:7000@17000 slave bb 0 5 2 connected\n";

    #[test]
    fn views_are_read() {
        let view = parse(NODES, 4).unwrap();
        assert!(view.covers_everything_once());
        assert_eq!(view.primaries(), [0, 1]);
        assert_eq!(view.replicas, BTreeMap::from([(2, 0), (3, 1)]));
        assert_eq!((view.owner(8191), view.owner(8192)), (Some(0), Some(1)));
        assert_eq!((view.slots(1).min(), view.slots(1).count()), (Some(8192), 8192));
        assert_eq!([0, 1, 2, 3].map(|node| view.partner(node)), [Some(2), Some(3), Some(0), Some(1)]);
        for (from, to) in [
            ("slave bb", "slave,fail? bb"),
            ("10.77.0.4", "10.77.0.9"),
            ("0-8191", "0-8191 [5->-bb]"),
            ("2 connected 8", "2 disconnected 8"),
            ("0-8191", "x"),
        ] {
            assert!(parse(&NODES.replacen(from, to, 1), 4).is_err(), "{to}");
        }
        assert!(!parse(&NODES.replace("0-8191", "0-8190"), 4).unwrap().covers_everything_once());
        assert!(!parse(&NODES.replace("0-8191", "0-8192"), 4).unwrap().covers_everything_once());
    }
}
