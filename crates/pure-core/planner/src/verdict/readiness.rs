//! Decides whether a server is ready, which means that a rolling restart may stop the next one.
//!
//! ```text
//!                has its data, its role and its shard
//!   catching up ──────────────────────────────────────▶ ready, also while other nodes fail
//!        ▲                                                │
//!        └── loads, copies, loses its role or its disk ───┘
//! ```
//! Load balancers use the same answer. They would lose all servers if one failure made the others unready. So
//! only the findings about the server itself count, and not those that all servers get together, such as a
//! reached `maxmemory`.

use super::Remark;
use crate::facts::Facts;
use crate::findings::{Finding, Level, Problem, of_node_alone};
use crate::layout::{Layout, Node, Observation};
use crate::node_fault::NodeFault;
use shoal_protocol::info::info_field;

/// The name of the server in its own remarks.
const OWN_NAME: &str = "this server";

/// The memory of earlier probes.
#[derive(Debug, Default)]
pub struct Readiness {
    has_caught_up: bool,
}

impl Readiness {
    /// Judges a server by the lines of its INFO and CLUSTER INFO.
    /// Returns the remarks about a server that is ready.
    ///
    /// # Errors
    /// The reason why the server is not ready.
    pub fn judge(&mut self, info: &str) -> Result<Vec<Remark>, String> {
        let facts = Facts::read(info, info);
        let node = Node::observe("", OWN_NAME, Observation::of(Ok(facts.clone())));
        let words = |finding: Finding<'_>| Remark::of(&Layout::default(), &finding);
        let fault = of_node_alone(&node).find(|finding| ends_readiness(&facts, finding)).and_then(words);
        let reason = (fault.map(|remark| remark.to_string().trim_end().to_owned()))
            .or_else(|| own_lack(&facts, info))
            .or_else(|| if self.has_caught_up { None } else { missing_contact(&facts) });
        self.has_caught_up = reason.is_none();
        reason.map_or_else(|| Ok(of_node_alone(&node).filter_map(words).collect()), Err)
    }
}

fn ends_readiness(facts: &Facts, finding: &Finding<'_>) -> bool {
    match finding.problem {
        Problem::Fault(_, NodeFault::Disk { stops_writes, .. }) => {
            stops_writes || facts.durability.as_ref().is_some_and(|report| report.state == "cannot_save")
        }
        // The original of a copied node also reports the copy, but continues to serve.
        Problem::Identity(..) => finding.level == Level::Critical,
        _ => false,
    }
}

/// The data or the role that the server itself lacks.
fn own_lack(facts: &Facts, info: &str) -> Option<String> {
    if facts.is_loading {
        Some("The server loads its data.".to_owned())
    } else if facts.awaits_role {
        Some(format!("The node has no role yet. {}", facts.goal.as_ref().map_or("", |goal| &goal.detail)))
    } else if facts.link.as_ref().is_some_and(|link| link.is_copying) {
        Some("The replica copies the data of its primary.".to_owned())
    } else if info_field(info, "durability_is_member") == Some("0") {
        reason_in(facts, &["joining"])
    } else {
        None
    }
}

/// The contact with other nodes that the server lacks. Without it, the server may be behind them.
fn missing_contact(facts: &Facts) -> Option<String> {
    if facts.link.as_ref().is_some_and(|link| !link.is_up) {
        Some("The replica has not reached its primary yet.".to_owned())
    } else if facts.says_cluster_is_down() {
        Some("The node has not found a working cluster yet.".to_owned())
    } else {
        // `primary_differs` and `not_on_disk` last until a rolling restart has changed `durability` on all
        // nodes.
        reason_in(facts, &["electing", "joining", "no_link", "no_majority", "stalled"])
    }
}

/// The server's own explanation, if its durability has one of these states.
fn reason_in(facts: &Facts, states: &[&str]) -> Option<String> {
    let report = facts.durability.as_ref().filter(|report| states.contains(&report.state.as_str()))?;
    Some(report.reason.clone().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_OTHERS: [&str; 6] = [
        "role:slave\r\nmaster_link_status:down",
        "cluster_state:fail",
        "durability:disk\r\ndurability_state:electing",
        "durability:disk\r\ndurability_state:no_link\r\ndurability_is_member:1",
        "durability:disk\r\ndurability_state:joining\r\ndurability_is_member:1",
        "durability:disk\r\ndurability_state:no_majority",
    ];
    const OWN: [&str; 7] = [
        "loading:1",
        "cluster_goal_placed:0",
        "role:slave\r\nmaster_sync_in_progress:1",
        "durability:disk\r\ndurability_state:joining\r\ndurability_is_member:0",
        "durability:disk\r\ndurability_state:cannot_save",
        "aof_last_write_status:err\r\nwrite_refusals:MISCONF",
        "cluster_identity_fault:This disk is a copy.\r\ncluster_state:fail",
    ];

    #[test]
    fn faults_of_other_nodes_count_only_until_the_server_has_caught_up() {
        for fault in OF_OTHERS {
            let mut readiness = Readiness::default();
            assert!(readiness.judge(fault).is_err(), "{fault}");
            assert_eq!(readiness.judge("loading:0\r\nasync_loading:1\r\n"), Ok(Vec::new()));
            assert_eq!(readiness.judge(fault), Ok(Vec::new()), "{fault}");
        }
    }

    #[test]
    fn a_server_that_lacks_data_its_role_or_its_disk_must_catch_up_again() {
        for lack in OWN {
            let mut readiness = Readiness { has_caught_up: true };
            assert!(readiness.judge(lack).is_err(), "{lack}");
            assert!(readiness.judge(OF_OTHERS[0]).is_err(), "{lack}");
        }
    }

    #[test]
    fn a_server_that_still_serves_is_ready_and_names_its_fault() {
        for (info, wanted) in [
            ("write_refusals:OOM", "all of maxmemory"),
            ("write_refusals:NOREPLICAS", "min-replicas-to-write"),
            ("rdb_last_bgsave_status:err\r\nwrite_refusals:none", "cannot save a snapshot"),
            ("disk_free_bytes:0", "is full"),
            ("cluster_identity_fault:h:1 is a copy.\r\ncluster_state:ok", "is a copy"),
            ("cluster_unfit:Its disk is slow.", "is slow"),
        ] {
            assert!(Readiness::default().judge(info).unwrap()[0].text.contains(wanted), "{info}");
        }
    }

    #[test]
    fn a_rolling_restart_can_turn_durability_on() {
        for state in ["primary_differs", "not_on_disk", "alone"] {
            let info = format!("durability:disk\r\ndurability_state:{state}\r\ndurability_is_member:0\r\n");
            assert_eq!(Readiness::default().judge(&info), Ok(Vec::new()), "{state}");
        }
    }
}
