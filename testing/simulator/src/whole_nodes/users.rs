//! Changes of shared users during faults. After each episode, all nodes must have the same users, and no deleted password.

use super::cluster::Cluster;
use super::operator::{Layout, Operator};
use super::plan::{Episode, Fault, Step};
use shoal_node::testing::show;

/// Each configuration file has this number of users with a password. Each episode can delete one.
const CONFIGURED_USERS: usize = 8;
const RULES: [&str; 5] = ["on", "off", "+get ~a*", "-@all resetkeys", "+set &news"];

/// The lines of a configuration file.
pub(super) fn configuration() -> String {
    (0..CONFIGURED_USERS).map(|number| format!("user old{number} on >secret ~* +@all\n")).collect()
}

#[derive(Default)]
pub(super) struct Users {
    episode: usize,
    /// The users whose deletion a node has confirmed.
    deleted: Vec<String>,
}

impl Users {
    /// Sends a random change to a random node. It may fail.
    pub fn change(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
        episode: &Episode,
    ) {
        let (rng, nodes) = (&mut cluster.network.rng, layout.shards.concat());
        let (node, is_old) = (nodes[rng.index(nodes.len())], rng.chance(2, 3));
        let name = if is_old { format!("old{}", self.episode % CONFIGURED_USERS) } else { "new".to_owned() };
        let is_deletion = rng.chance(1, 3);
        let line = match is_deletion {
            true => format!("ACL DELUSER {name}"),
            false => format!("ACL SETUSER {name} {}", RULES[rng.index(RULES.len())]),
        };
        let is_confirmed = operator.order(cluster, node, &line).is_ok();
        cluster.journal.count("changes of users", is_confirmed.into());
        // The only node that knows a deletion can be lost with its files.
        let loses_files = |(_, step): &(u64, Step)| {
            matches!(step, Step::Leave(_) | Step::Fault { fault: Fault::LoseDisk | Fault::OldDirectory, .. })
        };
        if is_confirmed && is_deletion && !episode.steps.iter().any(loses_files) {
            self.deleted.push(name);
        }
    }

    /// Ends an episode when the cluster has settled.
    pub fn check(
        &mut self,
        operator: &mut Operator,
        cluster: &mut Cluster,
        layout: &Layout,
    ) -> Result<(), String> {
        self.episode += 1;
        let list = operator.insist(cluster, |operator, cluster| {
            let nodes = layout.shards.concat();
            let list = operator.ask(cluster, nodes[0], "ACL LIST")?;
            for &node in &nodes[1..] {
                let other = operator.ask(cluster, node, "ACL LIST")?;
                if other != list {
                    return Err(format!(
                        "n{node} has the users {}, but n{} has {}",
                        show(&other),
                        nodes[0],
                        show(&list)
                    ));
                }
            }
            Ok(list)
        })?;
        // A later change can create a user of the same name, but never with a password.
        let has_returned = |line: &String| {
            line.contains('#') && self.deleted.iter().any(|name| line.starts_with(&format!("\"user {name} ")))
        };
        let returned = list.as_elements().unwrap_or_default().iter().map(show).find(has_returned);
        returned.map_or(Ok(()), |line| Err(format!("a deleted user has returned: {line}")))
    }
}
