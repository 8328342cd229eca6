//! The options of all commands. Most have the name of an option of `shoal cli --cluster`.

use crate::control::Control;
use shoal_planner::plans::step::ArrivalRules;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ManagerStyle {
    /// The style of `redis-cli --cluster`.
    #[default]
    Cli,
    /// The style of `redis-trib.rb`.
    Trib,
}

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub user: Option<Vec<u8>>,
    pub password: Option<Vec<u8>>,
    /// Whether a program reads the result. Commands then say less, and ask nothing.
    pub is_json: bool,
    pub verbose: bool,
    pub style: ManagerStyle,
    pub replicas: Option<i64>,
    /// For `goal`, the change. Its number of replicas is in `replicas`.
    pub goal: GoalChange,
    /// For `goal`, whether the command waits until the goal is reached.
    pub wait: bool,
    /// Answer every question with yes.
    pub yes: bool,
    pub only_primaries: bool,
    pub only_replicas: bool,
    pub search_multiple_owners: bool,
    /// Repair slots although primaries are out of reach.
    pub fix_with_unreachable_primaries: bool,
    /// For `reshard`, the ids of the source nodes, or `all`. For `import`, the address of the source server.
    pub from: Option<String>,
    pub from_user: Option<Vec<u8>>,
    pub from_password: Option<Vec<u8>>,
    pub from_ask_password: bool,
    /// For `reshard`, the id of the target node.
    pub to: Option<String>,
    pub slots: i64,
    /// For `rebalance`, the weights as `node=weight`.
    pub weights: Vec<String>,
    /// For `rebalance`, the accepted difference from the share of a node, in percent.
    pub threshold: f32,
    pub use_empty_primaries: bool,
    /// For `rebalance`, whether crowded primaries stay where they are.
    pub no_failover: bool,
    pub simulate: bool,
    /// Milliseconds for one MIGRATE.
    pub timeout_ms: i64,
    /// Milliseconds for a connection to a node.
    pub connect_timeout_ms: i64,
    /// Milliseconds for a node's answer to a command.
    pub reply_timeout_ms: i64,
    /// The time limit in milliseconds for nodes to join, to learn about each other and to agree.
    pub wait_timeout_ms: i64,
    /// For `fix`, the rule that chooses the owner of a slot with an ambiguous owner.
    pub fix_owner: Option<String>,
    /// Keys per MIGRATE.
    pub pipeline: i64,
    /// For `drain`, whether the node leaves the cluster.
    pub delete: bool,
    /// For `create`, `add-node`, `del-node` and `restore`, whether existing results are accepted instead of
    /// being an error.
    pub if_needed: bool,
    /// For `rebalance`, the cost that is balanced. One of `slots`, `keys`, `bytes` and `load`.
    pub by: Option<String>,
    /// The directory in which keys are saved before they are replaced.
    pub save_directory: Option<std::path::PathBuf>,
    /// Whether existing keys are replaced.
    pub replace: bool,
    /// For `import`, whether the keys also stay at the source.
    pub copy: bool,
    /// For `add-node`, whether the node becomes a replica.
    pub as_replica: bool,
    /// For `add-node`, the id of the new replica's primary.
    pub primary_id: Option<String>,
    /// The progress and the cancellation of the command.
    pub control: Control,
}

impl Options {
    pub(crate) fn arrival_rules(&self) -> ArrivalRules {
        ArrivalRules { replace: self.replace, if_needed: self.if_needed, copy: self.copy }
    }

    /// The AUTH command, if there is a password.
    pub(crate) fn login(&self) -> Option<Vec<&[u8]>> {
        Some(
            [b"AUTH".as_slice()]
                .into_iter()
                .chain(self.user.as_deref())
                .chain([self.password.as_deref()?])
                .collect(),
        )
    }

    /// The defaults of the command line.
    pub fn new() -> Self {
        Self {
            threshold: 2.0,
            timeout_ms: 60_000,
            connect_timeout_ms: 5_000,
            reply_timeout_ms: 30_000,
            wait_timeout_ms: 120_000,
            pipeline: 10,
            ..Self::default()
        }
    }
}

/// A change of the goal. `None` keeps a part as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GoalChange {
    pub shards: Option<i64>,
    pub replicas: Option<i64>,
    pub is_paused: Option<bool>,
    pub leaving: Option<Leaving>,
}

/// The nodes that must become spares. A name is an ID, an address, a host or an announced host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leaving {
    Only(Vec<String>),
    /// All other nodes leave. Names that no node has yet are ignored.
    AllBut(Vec<String>),
}
