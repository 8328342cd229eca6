//! The line of `packaging/compose/cluster.yaml`. Processes take the place of its containers.

use crate::support::{LATER, Server, Setup, wait_for};

const FILE: &str = include_str!("../../../../../packaging/compose/cluster.yaml");
const PASSWORD: &str = "password";

/// Starts a node with the arguments of the file. All names of services lead to `first`, or else to the node itself.
fn start(first: Option<&Server>) -> Server {
    let line = FILE.lines().find_map(|line| line.trim().strip_prefix("command: ")).unwrap();
    let words: Vec<String> = serde_json::from_str(line).unwrap();
    let address = first.map_or_else(|| "127.0.0.1".to_owned(), Server::address);
    let words = words.iter().skip(1).map(|word| match word.as_str() {
        word if word.starts_with("node-1,") => &address,
        word if word.starts_with("${SHOAL_PASSWORD") => PASSWORD,
        word => word,
    });
    // The file has no `masterauth`, because the secret admits replicas.
    let setup = Setup::shoal().password(PASSWORD).conf("masterauth \"\"").arguments(&Vec::from_iter(words));
    setup.environment("SHOAL_CLUSTER_SECRET", "the secret of this test").start()
}

#[test]
fn the_services_of_the_compose_file_form_a_cluster() {
    let first = start(None);
    let services = FILE.matches("<<: *node").count();
    let others: Vec<Server> = (1..services).map(|_| start(Some(&first))).collect();
    wait_for("three replicas with their data", LATER, || {
        let is_linked =
            |node: &&Server| node.info("replication", "master_link_status").is_some_and(|link| link == "up");
        others.iter().chain([&first]).filter(is_linked).count() == 3
    });
    wait_for("the goal", LATER, || first.info("cluster", "cluster_goal_state").unwrap() == "reached");
}
