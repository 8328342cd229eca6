//! The manager as a library. A program asks for the plan of a change, shows it, and has exactly this plan carried out.

use super::client::{Cluster, Member};
use super::control::Control;
use super::costs::{Measure, measure_at};
use super::goal::{self, GoalChange};
use super::node::Node;
use super::{atomic_moves, check, drain, failover, membership, plan, report};
use crate::access::Access;
use crate::console;
use crate::exit::{Exit, Step, fail};
use crate::options::Options;
use serde_json::Value as Json;
use shoal_client::Timeouts;
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step::{Action, PlannedStep};

/// The number of lines of the manager's output that an error keeps. The reason is at the end.
const ERROR_LINES_MAX: usize = 4;

/// A change of a cluster or of a Sentinel group. A node is named by its id or its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// `by` is a value of `--cluster-by`. Primaries without slots get their share too.
    Rebalance { by: String },
    /// Moves all slots of a primary to the others.
    Drain { node: String, delete: bool },
    /// Adds an empty node, as the replica of `primary` or as a primary.
    Add { address: String, primary: Option<String> },
    /// Removes a node without slots.
    Remove { node: String },
    /// Lets a replica of a cluster replace its primary.
    Failover { replica: String },
    /// Lets the Sentinels replace the primary of the group with this name.
    GroupFailover { name: String },
    /// Changes the goal of a cluster whose nodes have `cluster-join`. `None` keeps a part as it is.
    Goal { shards: Option<i64>, replicas: Option<i64>, is_paused: Option<bool> },
}

/// The steps of a change, and the state for which they were planned.
#[derive(Debug)]
pub struct Plan {
    /// The address of the node that was asked.
    entry: String,
    change: Change,
    steps: Vec<PlannedStep>,
    layout: Layout,
}

/// The id, the address, the primary and the slots of each node, and whether it can be reached. Sorted.
type Layout = Vec<(String, String, Option<String>, Vec<u16>, bool)>;

impl Change {
    /// The name of the manager's command.
    fn kind(&self) -> &'static str {
        match self {
            Self::Rebalance { .. } => "rebalance",
            Self::Drain { .. } => "drain",
            Self::Add { .. } => "add-node",
            Self::Remove { .. } => "del-node",
            Self::Failover { .. } | Self::GroupFailover { .. } => "failover",
            Self::Goal { .. } => "goal",
        }
    }

    /// Sets the options of the manager's command, and returns its arguments.
    fn command(&self, entry: &str, options: &mut Options) -> Vec<Vec<u8>> {
        let cluster = &mut options.cluster;
        let words: &[&str] = match self {
            Self::Rebalance { by } => {
                (cluster.by, cluster.use_empty_primaries) = (Some(by.clone()), true);
                &[entry]
            }
            Self::Drain { node, delete } => {
                cluster.delete = *delete;
                &[entry, node]
            }
            Self::Add { address, primary } => {
                (cluster.as_replica, cluster.primary_id) = (primary.is_some(), primary.clone());
                &[address, entry]
            }
            Self::Remove { node } => &[entry, node],
            &Self::Goal { shards, replicas, is_paused } => {
                cluster.goal = GoalChange { shards, replicas, is_paused, leaving: None };
                &[entry]
            }
            Self::Failover { .. } | Self::GroupFailover { .. } => &[entry],
        };
        words.iter().map(|word| Vec::from(*word)).collect()
    }
}

impl Plan {
    /// The object of `--cluster plan --json`.
    pub fn to_json(&self) -> Json {
        plan::to_json(self.change.kind(), &self.steps)
    }

    /// The number of slots that move. [`Control::done`] counts up to it.
    pub fn slot_count(&self) -> usize {
        self.steps.iter().map(|step| step.slots.len()).sum()
    }

    /// The planned moves, for a cluster with the layout of the plan.
    fn transfers(&self, cluster: &Cluster) -> Step<Vec<Transfer>> {
        let find = |id: &Option<String>| member(cluster, id.as_deref().unwrap_or_default());
        let transfer = |step: &PlannedStep| {
            Ok(Transfer { source: find(&step.from)?, target: find(&step.to)?, slots: step.slots.clone() })
        };
        self.steps.iter().filter(|step| step.action == Action::MoveSlots).map(transfer).collect()
    }
}

impl Access {
    /// Plans a change, and changes nothing. `entry` is `host:port` of a node, or of a Sentinel of the group.
    ///
    /// # Errors
    /// The manager's message.
    pub fn plan(&self, entry: &str, change: Change) -> Result<Plan, String> {
        let mut options = self.options.clone();
        let arguments = change.command(entry, &mut options);
        let (layout, steps) = self.quietly(|| match &change {
            Change::GroupFailover { name } => {
                Ok((Layout::new(), vec![failover::plan_group(self, entry, name)?]))
            }
            Change::Goal { .. } => Ok((Layout::new(), goal::plan(entry, &options.cluster.goal, &options)?)),
            Change::Failover { replica } => {
                let cluster = super::load(&arguments, &options)?;
                Ok((layout(&cluster), vec![failover::plan(&cluster, member(&cluster, replica)?)?]))
            }
            _ => plan::make(change.kind(), &arguments, &options)
                .map(|(cluster, steps)| (layout(&cluster), steps)),
        })?;
        Ok(Plan { entry: entry.to_owned(), change, steps, layout })
    }

    /// Carries out a plan. Refuses it if nodes, roles or slots have changed since it was made.
    ///
    /// # Errors
    /// The manager's message, also after a cancellation.
    pub fn carry_out(&self, plan: &Plan, control: &Control) -> Result<(), String> {
        let mut options = self.options.clone();
        options.cluster.control = control.clone();
        let arguments = plan.change.command(&plan.entry, &mut options);
        self.quietly(|| match self.run(plan, &arguments, &options)? {
            0 => Ok(()),
            code => Err(Exit(code)),
        })
    }

    /// Measures sorted slots at their owner. `by` is `keys`, `bytes` or `load`, as for `--cluster-by`.
    ///
    /// # Errors
    /// The manager's message.
    pub fn measure_slots(&self, owner: &Node, by: &str, timeouts: Timeouts) -> Result<Vec<u64>, String> {
        let measure = Measure::parse(by).ok_or("Slots are measured by keys, bytes or load.")?;
        let mut options = self.options.clone();
        let limit_ms =
            |limit: Option<std::time::Duration>| limit.map_or(i64::MAX, |limit| limit.as_millis() as i64);
        options.cluster.connect_timeout_ms = limit_ms(timeouts.connect);
        options.cluster.reply_timeout_ms = limit_ms(timeouts.reply);
        self.quietly(|| measure_at(&mut Member::connect(owner.clone(), &options)?, &owner.slots, measure))
    }

    /// Returns the exit code.
    fn run(&self, plan: &Plan, arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
        let unchanged = || {
            let cluster = super::load(&[plan.entry.clone().into()], options)?;
            if layout(&cluster) != plan.layout {
                fail!("The cluster has changed since this plan was made. Nothing was done. Make a new plan.");
            }
            if options.cluster.control.is_cancelled() {
                fail!("Nothing was done.");
            }
            Ok(cluster)
        };
        match &plan.change {
            Change::GroupFailover { name } => {
                failover::run_group(self, &plan.entry, name, &plan.steps, options)
            }
            Change::Failover { replica } => {
                let mut cluster = unchanged()?;
                let replica = member(&cluster, replica)?;
                failover::run(&mut cluster, replica, options)
            }
            // The nodes change the layout themselves, and a pause must work meanwhile.
            Change::Goal { .. } => goal::run(&plan.entry, &options.cluster.goal, options),
            Change::Add { .. } => unchanged().and_then(|_| membership::add_node(arguments, options)),
            Change::Remove { .. } => unchanged().and_then(|_| membership::del_node(arguments, options)),
            Change::Rebalance { .. } | Change::Drain { .. } => {
                let mut cluster = unchanged()?;
                check::require_clean(&mut cluster, "moving slots", options)?;
                // The output of a clean check would hide the reason of a later failure.
                console::end_capture();
                console::capture();
                let transfers = plan.transfers(&cluster)?;
                atomic_moves::move_all(&mut cluster, &transfers, false, options)?;
                for step in plan.steps.iter().filter(|step| step.action == Action::Failover) {
                    let replica = member(&cluster, step.to.as_deref().unwrap_or_default())?;
                    failover::run(&mut cluster, replica, options)?;
                }
                let Change::Drain { node, delete: true } = &plan.change else { return Ok(0) };
                drain::delete(&cluster, member(&cluster, node)?, &transfers, options)
            }
        }
    }

    /// Runs code of the manager without output. The end of its output becomes the error.
    fn quietly<T>(&self, body: impl FnOnce() -> Step<T>) -> Result<T, String> {
        console::capture();
        let outcome = body();
        let messages = report::messages(&console::end_capture());
        let last = messages.iter().skip(messages.len().saturating_sub(ERROR_LINES_MAX));
        let plain = |line: &String| {
            self.without_password(line.trim_start_matches("[ERR]").trim_start_matches([' ', '*']))
        };
        outcome.map_err(|_| last.map(plain).collect::<Vec<_>>().join("\n"))
    }
}

fn member(cluster: &Cluster, name: &str) -> Step<usize> {
    let Some(index) = cluster.find_member(name)? else { fail!("The cluster has no node {name}.") };
    Ok(index)
}

fn layout(cluster: &Cluster) -> Layout {
    let reached = cluster.members.iter().map(|member| (&member.node, true));
    let nodes = reached.chain(cluster.unreachable.iter().map(|node| (node, false)));
    let entry = |(node, is_reached): (&Node, bool)| {
        (node.id.clone(), node.address(), node.primary_id.clone(), node.slots.clone(), is_reached)
    };
    let mut layout: Layout = nodes.map(entry).collect();
    layout.sort_unstable();
    layout
}
