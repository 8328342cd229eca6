//! Nodes that found and heal their cluster themselves.

use super::{Cluster, LATER, Server, Setup, directory, wait_for};
use std::fs;
use tempfile::TempDir;

pub const SECRET: &str = "a-secret-of-20-bytes";
pub const KEYS: usize = 200;

/// Nodes that all include one file with `cluster-join`.
pub struct Fleet {
    pub cluster: Cluster,
    setup: Setup,
    _common: TempDir,
}

impl Fleet {
    /// Prepares nodes in three zones. `cluster-join` names the first two.
    pub fn prepare(count: usize, lines: &str) -> Self {
        let common = directory().unwrap();
        let path = common.path().join("join.conf");
        let setup = Setup::shoal()
            .conf(&format!(
                "cluster-replace-after 1\ncluster-forget-after 2\n{lines}\ninclude {}",
                path.display()
            ))
            .environment("SHOAL_CLUSTER_SECRET", SECRET);
        let mut fleet = Self { cluster: Cluster { nodes: Vec::new() }, setup, _common: common };
        (0..count).for_each(|_| fleet.prepare_node());
        let addresses: Vec<String> = fleet.cluster.nodes.iter().take(2).map(Server::address).collect();
        fs::write(path, format!("cluster-join {}\n", addresses.join(","))).unwrap();
        fleet
    }

    /// Starts the nodes, and writes keys when they have reached their goal.
    pub fn start(count: usize, lines: &str) -> Self {
        let mut fleet = Self::prepare(count, lines);
        fleet.cluster.nodes.iter_mut().for_each(Server::start);
        fleet.wait_for_goal();
        fleet.write_keys();
        fleet
    }

    pub fn prepare_node(&mut self) {
        let zone = format!("availability-zone zone-{}", self.cluster.nodes.len() % 3);
        self.cluster.nodes.push(self.setup.clone().conf(&zone).prepare());
    }

    pub fn add_node(&mut self) {
        self.prepare_node();
        self.cluster.nodes.last_mut().unwrap().start();
    }

    pub fn call(&self, index: usize, line: &str) -> String {
        self.cluster.nodes[index].call(&line.split(' ').collect::<Vec<_>>())
    }

    pub fn wait_for_detail(&self, index: usize, text: &str) {
        let detail = || self.cluster.nodes[index].info("cluster", "cluster_goal_detail").unwrap_or_default();
        wait_for(text, LATER, || detail().contains(text));
    }

    /// Waits until all running nodes are at the goal, and know only each other.
    pub fn wait_for_goal(&self) {
        let cluster = &self.cluster;
        wait_for("the goal", LATER, || {
            cluster.running().all(|index| {
                let table = cluster.table(index);
                cluster.nodes[index].info("cluster", "cluster_goal_state").as_deref() == Some("reached")
                    && cluster.cluster_info(index, "cluster_state").as_deref() == Some("ok")
                    && table.len() == cluster.running().count()
                    && !table.iter().any(|line| line.has("noaddr"))
            })
        });
    }

    /// The numbers of primaries with slots, and of replicas.
    pub fn roles(&self) -> (usize, usize) {
        let table = self.cluster.table(self.cluster.running().next().unwrap());
        let owners = table.iter().filter(|line| !line.slots.is_empty()).count();
        (owners, table.iter().filter(|line| line.has("slave")).count())
    }

    pub fn write_keys(&self) {
        let request = |number: usize| vec!["SET".to_owned(), format!("key:{number}"), number.to_string()];
        self.cluster.write(&(0..KEYS).map(request).collect::<Vec<_>>());
    }

    pub fn assert_keys(&self) {
        let found = self.cluster.contents(&["GET"]);
        assert_eq!(found.len(), KEYS);
        assert!(found.iter().all(|(key, (value, _))| *key == format!("key:{value}")), "{found:?}");
    }
}
