//! The options `--cluster-…` as they were typed, and the commands of the manager that they describe.

use crate::text::{leading_integer, lossy};
use shoal_manager::backup::Backup;
use shoal_manager::call::Call;
use shoal_manager::create::Create;
use shoal_manager::drain::Drain;
use shoal_manager::fix::Fix;
use shoal_manager::goal::{Goal, GoalChange};
use shoal_manager::import::Import;
use shoal_manager::inspect::Check;
use shoal_manager::membership::{AddNode, DelNode, Replicate};
use shoal_manager::operator::ManagerStyle;
use shoal_manager::plan::Subject;
use shoal_manager::rebalance::Rebalance;
use shoal_manager::reshard::Reshard;
use shoal_manager::restore::Restore;
use shoal_manager::{ArrivalRules, Entry, KeyMoves, Login, Outcome, TimeLimits};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

/// Each field has the name of its option. `redis-cli` accepts all options with each command.
#[derive(Clone, Default)]
pub(crate) struct Flags {
    pub style: ManagerStyle,
    pub limits: TimeLimits,
    pub keys: KeyMoves,
    pub goal: GoalChange,
    pub from_login: Login,
    pub wait: bool,
    pub yes: bool,
    pub only_primaries: bool,
    pub only_replicas: bool,
    pub search_multiple_owners: bool,
    pub fix_with_unreachable_primaries: bool,
    pub fix_owner: Option<String>,
    pub from: Option<String>,
    pub from_ask_password: bool,
    pub to: Option<String>,
    pub slots: i64,
    pub weights: Vec<String>,
    pub threshold: Option<f32>,
    pub by: Option<String>,
    pub use_empty_primaries: bool,
    pub no_failover: bool,
    pub simulate: bool,
    pub delete: bool,
    pub if_needed: bool,
    pub copy: bool,
    pub as_replica: bool,
    pub primary_id: Option<String>,
}

/// The options, and the words after the name of a command.
#[derive(Clone, Copy)]
pub(super) struct CommandLine<'a> {
    pub name: &'a str,
    pub arguments: &'a [Vec<u8>],
    pub flags: &'a Flags,
}

impl CommandLine<'_> {
    /// The node in the first word, or in the first two.
    pub fn any_node(self) -> Outcome<Entry> {
        match self.arguments {
            [host, port, ..] => Entry::new(&lossy(host), leading_integer(port)),
            _ => self.entry(),
        }
    }

    /// The node in the first word.
    pub fn entry(self) -> Outcome<Entry> {
        Entry::parse(&self.text(0)?)
    }

    pub fn word(&self, index: usize) -> Outcome<&[u8]> {
        let missing = || format!("[ERR] Wrong number of arguments for plan {}", self.name).into();
        self.arguments.get(index).map(Vec::as_slice).ok_or_else(missing)
    }

    pub fn create(self) -> Create {
        Create {
            addresses: self.arguments.iter().map(|word| lossy(word).into_owned()).collect(),
            replicas: usize::try_from(self.flags.goal.replicas.unwrap_or(0)).unwrap_or(0),
            if_needed: self.flags.if_needed,
        }
    }

    pub fn check(self) -> Outcome<Check> {
        Ok(Check { entry: self.any_node()?, searches_multiple_owners: self.flags.search_multiple_owners })
    }

    pub fn fix(self) -> Outcome<Fix> {
        Ok(Fix {
            entry: self.any_node()?,
            searches_multiple_owners: self.flags.search_multiple_owners,
            gives_up_unreachable: self.flags.fix_with_unreachable_primaries,
            owner: self.flags.fix_owner.clone(),
            keys: self.flags.keys.clone(),
        })
    }

    pub fn reshard(self) -> Outcome<Reshard> {
        let Flags { from, to, slots, keys, .. } = self.flags.clone();
        Ok(Reshard { entry: self.any_node()?, from, to, slots, keys })
    }

    pub fn rebalance(self) -> Outcome<Rebalance> {
        let Flags { weights, threshold, use_empty_primaries, by, no_failover, simulate, keys, .. } =
            self.flags.clone();
        let usual = Rebalance::new(self.any_node()?);
        Ok(Rebalance {
            entry: usual.entry,
            weights,
            threshold: threshold.unwrap_or(usual.threshold),
            use_empty_primaries,
            by: by.unwrap_or(usual.by),
            no_failover,
            simulate,
            keys,
        })
    }

    pub fn add_node(self) -> Outcome<AddNode> {
        let Flags { as_replica, primary_id, if_needed, .. } = self.flags.clone();
        Ok(AddNode {
            entry: Entry::parse(&self.text(1)?)?,
            address: self.text(0)?,
            as_replica,
            primary_id,
            if_needed,
        })
    }

    pub fn del_node(self) -> Outcome<DelNode> {
        Ok(DelNode { entry: self.entry()?, node: self.text(1)?, if_needed: self.flags.if_needed })
    }

    pub fn replicate(self) -> Outcome<Replicate> {
        Ok(Replicate { entry: self.entry()?, replica: self.text(1)?, primary: self.text(2)? })
    }

    pub fn drain(self) -> Outcome<Drain> {
        let Flags { delete, simulate, keys, .. } = self.flags.clone();
        Ok(Drain { entry: self.entry()?, node: self.text(1)?, delete, simulate, keys })
    }

    pub fn goal(self) -> Outcome<Goal> {
        Ok(Goal { entry: self.entry()?, change: self.flags.goal.clone(), waits: self.flags.wait })
    }

    pub fn call(self) -> Outcome<Call> {
        let Flags { only_primaries, only_replicas, .. } = *self.flags;
        Ok(Call { entry: self.entry()?, words: self.arguments[1..].to_vec(), only_primaries, only_replicas })
    }

    pub fn import(self) -> Outcome<Import> {
        let Flags { from, from_login: login, from_ask_password: asks_for_password, .. } = self.flags.clone();
        Ok(Import { entry: self.entry()?, from, login, asks_for_password, rules: self.arrival_rules() })
    }

    pub fn backup(self) -> Outcome<Backup> {
        Ok(Backup { entry: self.entry()?, directory: self.path(1)? })
    }

    pub fn restore(self) -> Outcome<Restore> {
        Ok(Restore { entry: self.entry()?, directory: self.path(1)?, rules: self.arrival_rules() })
    }

    /// This command as the subject of a plan.
    pub fn subject(self) -> Outcome<Subject> {
        Ok(match self.name {
            "reshard" => Subject::Reshard(self.reshard()?),
            "rebalance" => Subject::Rebalance(self.rebalance()?),
            "drain" => Subject::Drain(self.drain()?),
            "add-node" => Subject::AddNode(self.add_node()?),
            "del-node" => Subject::DelNode(self.del_node()?),
            "replicate" => Subject::Replicate(self.replicate()?),
            "restore" => Subject::Restore(self.restore()?),
            "import" => Subject::Import(self.import()?),
            "fix" => Subject::Fix(self.any_node()?),
            name => return Err(format!("[ERR] Unknown plan '{name}'.").into()),
        })
    }

    fn text(self, index: usize) -> Outcome<String> {
        Ok(lossy(self.word(index)?).into_owned())
    }

    fn path(self, index: usize) -> Outcome<PathBuf> {
        Ok(OsStr::from_bytes(self.word(index)?).into())
    }

    fn arrival_rules(self) -> ArrivalRules {
        ArrivalRules {
            replace: self.flags.keys.replaces,
            if_needed: self.flags.if_needed,
            copy: self.flags.copy,
        }
    }
}
