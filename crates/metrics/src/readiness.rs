//! Decides whether a server is ready, which means that a rolling restart may stop the next one.
//!
//! ```text
//!                has its data, its role and its shard
//!   catching up ──────────────────────────────────────▶ ready, also while other nodes fail
//!        ▲                                                │
//!        └──────── loads, copies or loses its role ───────┘
//! ```
//! Load balancers use the same answer. They would lose all servers if one failure made the others unready.

/// The memory of earlier probes.
#[derive(Debug, Default)]
pub struct Readiness {
    has_caught_up: bool,
}

/// The lines of INFO.
struct Info<'a>(&'a str);

impl Readiness {
    /// Judges a server by its INFO.
    ///
    /// # Errors
    /// The reason why the server is not ready.
    pub fn judge(&mut self, info: &str) -> Result<(), String> {
        let info = Info(info);
        let reason = own_lack(&info).or_else(|| missing_contact(&info).filter(|_| !self.has_caught_up));
        self.has_caught_up = reason.is_none();
        reason.map_or(Ok(()), Err)
    }
}

impl Info<'_> {
    /// The value of a field, or an empty text.
    fn field(&self, name: &str) -> &str {
        let value = self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.unwrap_or_default().trim_end()
    }
}

/// The data or the role that the server itself lacks.
fn own_lack(info: &Info<'_>) -> Option<String> {
    let durability = info.field("durability_state");
    let is_outsider = durability == "joining" && info.field("durability_is_member") == "0";
    if info.field("loading") == "1" {
        Some("The server loads its data.".to_owned())
    } else if info.field("cluster_goal_placed") == "0" {
        Some(format!("The node has no role yet. {}", info.field("cluster_goal_detail")))
    } else if info.field("master_sync_in_progress") == "1" {
        Some("The replica copies the data of its primary.".to_owned())
    } else if is_outsider || durability == "cannot_save" {
        Some(info.field("durability_reason").to_owned())
    } else {
        None
    }
}

/// The contact with other nodes that the server lacks. Without it, the server may be behind them.
fn missing_contact(info: &Info<'_>) -> Option<String> {
    // `primary_differs` and `not_on_disk` last until a rolling restart has changed `durability` on all nodes.
    let is_out_of_step = matches!(
        info.field("durability_state"),
        "electing" | "joining" | "no_link" | "no_majority" | "stalled"
    );
    if info.field("master_link_status") == "down" {
        Some("The replica has not reached its primary yet.".to_owned())
    } else if info.field("cluster_state") == "fail" {
        Some("The node has not found a working cluster yet.".to_owned())
    } else if is_out_of_step {
        Some(info.field("durability_reason").to_owned())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_OTHERS: [&str; 6] = [
        "master_link_status:down",
        "cluster_state:fail",
        "durability_state:electing",
        "durability_state:no_link\r\ndurability_is_member:1",
        "durability_state:joining\r\ndurability_is_member:1",
        "durability_state:no_majority",
    ];
    const OWN: [&str; 5] = [
        "loading:1",
        "cluster_goal_placed:0",
        "master_sync_in_progress:1",
        "durability_state:joining\r\ndurability_is_member:0",
        "durability_state:cannot_save",
    ];

    #[test]
    fn faults_of_other_nodes_count_only_until_the_server_has_caught_up() {
        for fault in OF_OTHERS {
            let mut readiness = Readiness::default();
            assert!(readiness.judge(fault).is_err(), "{fault}");
            assert_eq!(readiness.judge("loading:0\r\nasync_loading:1\r\n"), Ok(()));
            assert_eq!(readiness.judge(fault), Ok(()), "{fault}");
        }
    }

    #[test]
    fn a_server_that_lacks_data_or_its_role_must_catch_up_again() {
        for lack in OWN {
            let mut readiness = Readiness { has_caught_up: true };
            assert!(readiness.judge(lack).is_err(), "{lack}");
            assert!(readiness.judge(OF_OTHERS[0]).is_err(), "{lack}");
        }
    }

    #[test]
    fn a_rolling_restart_can_turn_durability_on() {
        for state in ["primary_differs", "not_on_disk", "alone"] {
            let info = format!("durability_state:{state}\r\ndurability_is_member:0\r\n");
            assert_eq!(Readiness::default().judge(&info), Ok(()), "{state}");
        }
    }
}
