//! Changes for other programs. A program asks for the plan of a change, shows it, and has exactly this plan
//! carried out.

use crate::access::Access;
use crate::client::{self, Cluster, Member};
use crate::control::Control;
use crate::costs::{Measure, measure_at};
use crate::error::{Error, Step, fail};
use crate::goal;
use crate::node::Node;
use crate::options::{GoalChange, Options};
use crate::{atomic_moves, check, drain, failover, membership, plan};
use serde_json::Value as Json;
use shoal_client::Timeouts;
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step::{Action, PlannedStep};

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
        let words: &[&str] = match self {
            Self::Rebalance { by } => {
                options.by = Some(by.clone());
                options.use_empty_primaries = true;
                &[entry]
            }
            Self::Drain { node, delete } => {
                options.delete = *delete;
                &[entry, node]
            }
            Self::Add { address, primary } => {
                options.as_replica = primary.is_some();
                options.primary_id.clone_from(primary);
                &[address, entry]
            }
            Self::Remove { node } => &[entry, node],
            &Self::Goal { shards, replicas, is_paused } => {
                options.replicas = replicas;
                options.goal = GoalChange { shards, replicas, is_paused, leaving: None };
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
    pub fn plan(&self, entry: &str, change: Change) -> Step<Plan> {
        let mut options = self.options.clone();
        let arguments = change.command(entry, &mut options);
        let planned = || match &change {
            Change::GroupFailover { name } => {
                Ok((Layout::new(), vec![failover::plan_group(self, entry, name)?]))
            }
            Change::Goal { .. } => Ok((Layout::new(), goal::plan(entry, &options.goal, &options)?)),
            Change::Failover { replica } => {
                let cluster = client::load(&arguments, &options)?;
                Ok((layout(&cluster), vec![failover::plan(&cluster, member(&cluster, replica)?)?]))
            }
            _ => plan::make(change.kind(), &arguments, &options)
                .map(|(cluster, steps)| (layout(&cluster), steps)),
        };
        let (layout, steps) = planned().map_err(|error| self.censor(error))?;
        Ok(Plan { entry: entry.to_owned(), change, steps, layout })
    }

    /// Carries out a plan. Refuses it if nodes, roles or slots have changed since it was made.
    pub fn carry_out(&self, plan: &Plan, control: &Control) -> Step {
        let mut options = self.options.clone();
        options.control = control.clone();
        let arguments = plan.change.command(&plan.entry, &mut options);
        match self.run(plan, &arguments, &options).map_err(|error| self.censor(error))? {
            0 => Ok(()),
            code => fail!("The manager has ended with the exit code {code}."),
        }
    }

    /// Measures sorted slots at their owner. `by` is `keys`, `bytes` or `load`, as for `--cluster-by`.
    pub fn measure_slots(&self, owner: &Node, by: &str, timeouts: Timeouts) -> Step<Vec<u64>> {
        let Some(measure) = Measure::parse(by) else { fail!("Slots are measured by keys, bytes or load.") };
        let mut options = self.options.clone();
        let limit_ms =
            |limit: Option<std::time::Duration>| limit.map_or(i64::MAX, |limit| limit.as_millis() as i64);
        options.connect_timeout_ms = limit_ms(timeouts.connect);
        options.reply_timeout_ms = limit_ms(timeouts.reply);
        let member = Member::connect(owner.clone(), &options);
        member
            .and_then(|mut member| measure_at(&mut member, &owner.slots, measure))
            .map_err(|error| self.censor(error))
    }

    /// Returns the exit code.
    fn run(&self, plan: &Plan, arguments: &[Vec<u8>], options: &Options) -> Step<i32> {
        let unchanged = || {
            let cluster = client::load(&[plan.entry.clone().into()], options)?;
            if layout(&cluster) != plan.layout {
                fail!("The cluster has changed since this plan was made. Nothing was done. Make a new plan.");
            }
            if options.control.is_cancelled() {
                fail!(Cancelled: "Nothing was done.");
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
            Change::Goal { .. } => goal::run(arguments, options),
            Change::Add { .. } => unchanged().and_then(|_| membership::add_node(arguments, options)),
            Change::Remove { .. } => unchanged().and_then(|_| membership::del_node(arguments, options)),
            Change::Rebalance { .. } | Change::Drain { .. } => {
                let mut cluster = unchanged()?;
                check::require_clean(&mut cluster, "moving slots", options)?;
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

    /// A server without AUTH repeats the password in its error.
    fn censor(&self, mut error: Error) -> Error {
        error.text = self.without_password(&error.text);
        error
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
