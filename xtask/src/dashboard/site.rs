//! The processes that the dashboard shows: a cluster, its backup, and a copy from one server into it.

use super::LIMIT;
use shoal_client::{Address, Client, Timeouts, wait_for};
use shoal_harness::{Daemon, Outcome, Port};
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The names of the jobs.
pub const CLUSTER: &str = "cluster";
pub const SOURCE: &str = "source";
pub const SHARDS: usize = 3;
pub const REPLICAS: usize = 2;
/// One node is a spare. It reports the role of a primary, and no working durability.
pub const NODES: usize = SHARDS * (REPLICAS + 1) + 1;
pub const KEYS: usize = 100;

pub struct Site {
    /// The source, the nodes, an empty server, the backup and the copy, in this order.
    daemons: Vec<Daemon>,
    source: Ports,
    nodes: Vec<Ports>,
    /// Prometheus does not watch this server.
    empty: Ports,
    backup: Port,
    binary: PathBuf,
    directory: TempDir,
}

struct Ports {
    clients: Port,
    metrics: Port,
}

impl Site {
    /// Starts the servers.
    pub fn start(binary: PathBuf) -> Outcome<Self> {
        let mut site = Self {
            daemons: Vec::new(),
            source: Ports::reserve()?,
            nodes: (0..NODES).map(|_| Ports::reserve()).collect::<Outcome<_>>()?,
            empty: Ports::reserve()?,
            backup: Port::reserve()?,
            binary,
            directory: shoal_harness::directory()?,
        };
        site.spawn(&site.source.server())?;
        let cluster = format!(
            "--cluster-join {} --cluster-shards {SHARDS} --cluster-replicas {REPLICAS} --durability disk \
             --cluster-secret the-secret-of-this-test --cluster-node-timeout 10000 --maxmemory 100mb",
            address(&site.nodes[0].clients)
        );
        for index in 0..NODES {
            site.spawn(&format!("{} {cluster}", site.nodes[index].server()))?;
        }
        Ok(site)
    }

    /// Waits for the cluster. Then writes the keys, and starts the backup and the copy.
    pub fn fill(&mut self) -> Outcome<()> {
        self.daemons[0].wait_until_it_answers(&Address::local(self.source.clients.number()), LIMIT)?;
        for (node, daemon) in self.nodes.iter().zip(&mut self.daemons[1..]) {
            daemon
                .wait_until("the goal is reached", LIMIT, || node.reports("cluster_goal_state", "reached"))?;
        }
        self.set_data_aside()?;
        self.source.write_keys()?;
        let node = address(&self.nodes[0].clients);
        self.spawn(&format!("backup {node} target --follow --metrics-port {}", self.backup.number()))?;
        self.spawn(&format!("copy {} {node} --follow", address(&self.source.clients)))
    }

    /// The jobs for Prometheus, with their targets.
    pub fn targets(&self) -> [(&str, Vec<String>); 2] {
        let cluster = [self.instances(), vec![address(&self.backup)]].concat();
        [(CLUSTER, cluster), (SOURCE, vec![address(&self.source.metrics)])]
    }

    /// The sorted names of the nodes in Prometheus.
    pub fn instances(&self) -> Vec<String> {
        let mut names = Vec::from_iter(self.nodes.iter().map(|node| address(&node.metrics)));
        names.sort();
        names
    }

    /// Causes three hits and one miss in one shard, and redirections on the other nodes.
    ///
    /// # Errors
    /// A process has ended, or does not answer.
    pub fn send_requests(&mut self) -> Outcome<()> {
        if let Some(ended) = self.daemons.iter_mut().find_map(|daemon| daemon.status().map(|_| daemon)) {
            return Err(format!("a process has ended:\n{}", ended.log_end()));
        }
        // Without keys, the first requests would all miss.
        for node in self.nodes.iter().filter(|node| node.reports("copy_is_complete", "1")) {
            node.connect()?
                .call(&["MGET", "0", "0", "0", "{0}missing"])
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Kills a primary that has replicas.
    pub fn kill_primary(&mut self) -> Outcome<()> {
        let has_replicas = |node: &Ports| node.reports("connected_slaves", &REPLICAS.to_string());
        let index = wait_for("a primary", LIMIT, || self.nodes.iter().position(has_replicas))?;
        self.daemons[1 + index].kill();
        Ok(())
    }

    /// Lets the source replicate an empty server for a moment, so that it saves its keys as a precaution.
    /// Only a server with such a file has the metric.
    fn set_data_aside(&mut self) -> Outcome<()> {
        self.spawn(&format!("{} --repl-diskless-sync-delay 0", self.empty.server()))?;
        self.source.write_keys()?;
        let mut source = self.source.connect()?;
        let port = self.empty.clients.number().to_string();
        source.run(&["REPLICAOF", "127.0.0.1", port.as_str()]).map_err(|error| error.to_string())?;
        wait_for("the empty data", LIMIT, || self.source.reports("master_link_status", "up").then_some(()))?;
        source.run(&["REPLICAOF", "NO", "ONE"]).map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Runs `shoal` with these words in a new directory.
    fn spawn(&mut self, words: &str) -> Outcome<()> {
        let directory = self.directory.path().join(self.daemons.len().to_string());
        std::fs::create_dir(&directory).map_err(|error| error.to_string())?;
        let mut command = Command::new(&self.binary);
        command.args(words.split(' ')).current_dir(&directory);
        self.daemons.push(Daemon::spawn(&mut command, &directory.join("log"))?);
        Ok(())
    }
}

impl Ports {
    fn reserve() -> Outcome<Self> {
        Ok(Self { clients: Port::reserve()?, metrics: Port::reserve()? })
    }

    fn server(&self) -> String {
        format!(
            "server --bind 127.0.0.1 --port {} --metrics-port {}",
            self.clients.number(),
            self.metrics.number()
        )
    }

    fn connect(&self) -> Outcome<Client> {
        Client::connect(&Address::local(self.clients.number()), Timeouts::all(LIMIT))
            .map_err(|error| error.to_string())
    }

    fn write_keys(&self) -> Outcome<()> {
        let mut client = self.connect()?;
        for key in 0..KEYS {
            client.run(&["SET", &key.to_string(), "value"]).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Whether this field of INFO has this value.
    fn reports(&self, field: &str, value: &str) -> bool {
        self.connect().is_ok_and(|mut client| client.info(field).is_ok_and(|found| found == value))
    }
}

fn address(port: &Port) -> String {
    format!("127.0.0.1:{}", port.number())
}
