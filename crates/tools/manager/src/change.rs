//! Changes for other programs. A program asks for the plan of a change, shows it, and has exactly this plan
//! carried out.

use crate::access::Access;
use crate::client::{Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::control::Control;
use crate::costs::{Measure, measure_at};
use crate::drain::{self, Drain};
use crate::error::{Error, Outcome, fail};
use crate::goal::{self, Goal, GoalChange};
use crate::membership::{self, AddNode, DelNode};
use crate::moving::KeyMoves;
use crate::node::Node;
use crate::plan::{self, Subject};
use crate::rebalance::Rebalance;
use crate::{atomic_moves, check, failover};
use serde_json::Value as Json;
use shoal_client::Timeouts;
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step::{Action, PlannedStep};
use std::time::Duration;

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
pub struct Plan {
    /// The node that was asked.
    entry: Entry,
    command: Command,
    steps: Vec<PlannedStep>,
    layout: Layout,
}

/// The id, the address, the primary and the slots of each node, and whether it can be reached. Sorted.
type Layout = Vec<(String, String, Option<String>, Vec<u16>, bool)>;

/// The command that carries a change out.
enum Command {
    Slots(Box<Subject>),
    Add(AddNode),
    Remove(DelNode),
    Failover { replica: String },
    GroupFailover { name: String },
    Goal(Goal),
}

impl Command {
    fn of(change: Change, entry: Entry) -> Self {
        let slots = |subject| Self::Slots(Box::new(subject));
        match change {
            Change::Rebalance { by } => slots(Subject::Rebalance(Rebalance {
                by,
                use_empty_primaries: true,
                ..Rebalance::new(entry)
            })),
            Change::Drain { node, delete } => slots(Subject::Drain(Drain {
                entry,
                node,
                delete,
                simulate: false,
                keys: KeyMoves::default(),
            })),
            Change::Add { address, primary } => Self::Add(AddNode {
                entry,
                address,
                as_replica: primary.is_some(),
                primary_id: primary,
                if_needed: false,
            }),
            Change::Remove { node } => Self::Remove(DelNode { entry, node, if_needed: false }),
            Change::Failover { replica } => Self::Failover { replica },
            Change::GroupFailover { name } => Self::GroupFailover { name },
            Change::Goal { shards, replicas, is_paused } => {
                let change = GoalChange { shards, replicas, is_paused, leaving: None };
                Self::Goal(Goal { entry, change, waits: false })
            }
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Slots(subject) => subject.head().0,
            Self::Add(_) => "add-node",
            Self::Remove(_) => "del-node",
            Self::Failover { .. } | Self::GroupFailover { .. } => "failover",
            Self::Goal(_) => "goal",
        }
    }
}

impl Plan {
    /// The object of `--cluster plan --json`.
    pub fn to_json(&self) -> Json {
        plan::to_json(self.command.name(), &self.steps)
    }

    /// The number of slots that move. [`Control::done`] counts up to it.
    pub fn slot_count(&self) -> usize {
        self.steps.iter().map(|step| step.slots.len()).sum()
    }

    /// Returns the exit code.
    fn run(&self, context: &Context) -> Outcome<i32> {
        let unchanged = || {
            let cluster = Cluster::load(&self.entry, context)?;
            if layout(&cluster) != self.layout {
                fail!("The cluster has changed since this plan was made. Nothing was done. Make a new plan.");
            }
            if context.control.is_cancelled() {
                fail!(Cancelled: "Nothing was done.");
            }
            Ok(cluster)
        };
        match &self.command {
            Command::GroupFailover { name } => failover::run_group(&self.entry, name, &self.steps, context),
            Command::Failover { replica } => {
                let mut cluster = unchanged()?;
                let replica = member(&cluster, replica)?;
                failover::run(&mut cluster, replica, context)
            }
            // The nodes change the layout themselves, and a pause must work meanwhile.
            Command::Goal(command) => goal::run(command, context),
            Command::Add(command) => unchanged().and_then(|_| membership::add_node(command, context)),
            Command::Remove(command) => unchanged().and_then(|_| membership::del_node(command, context)),
            Command::Slots(subject) => {
                let mut cluster = unchanged()?;
                check::require_clean(&mut cluster, "moving slots")?;
                let transfers = self.transfers(&cluster)?;
                atomic_moves::move_all(&mut cluster, &transfers, KeyMoves::default().plain(false), context)?;
                for step in self.steps.iter().filter(|step| step.action == Action::Failover) {
                    let replica = member(&cluster, step.to.as_deref().unwrap_or_default())?;
                    failover::run(&mut cluster, replica, context)?;
                }
                let Subject::Drain(Drain { node, delete: true, .. }) = &**subject else { return Ok(0) };
                drain::delete(&cluster, member(&cluster, node)?, &transfers, context)
            }
        }
    }

    /// The planned moves, for a cluster with the layout of the plan.
    fn transfers(&self, cluster: &Cluster) -> Outcome<Vec<Transfer>> {
        let find = |id: &Option<String>| member(cluster, id.as_deref().unwrap_or_default());
        let transfer = |step: &PlannedStep| {
            Ok(Transfer { source: find(&step.from)?, target: find(&step.to)?, slots: step.slots.clone() })
        };
        self.steps.iter().filter(|step| step.action == Action::MoveSlots).map(transfer).collect()
    }
}

impl Access {
    /// Plans a change, and changes nothing. `entry` is `host:port` of a node, or of a Sentinel of the group.
    pub fn plan(&self, entry: &str, change: Change) -> Outcome<Plan> {
        let entry = Entry::parse(entry)?;
        let context = &self.context();
        let command = Command::of(change, entry.clone());
        let of = |subject: &Subject| {
            plan::make(subject, context).map(|(cluster, steps)| (layout(&cluster), steps))
        };
        let planned = || match &command {
            Command::Slots(subject) => of(subject),
            Command::Add(command) => of(&Subject::AddNode(command.clone())),
            Command::Remove(command) => of(&Subject::DelNode(command.clone())),
            Command::Failover { replica } => {
                let cluster = Cluster::load(&entry, context)?;
                Ok((layout(&cluster), vec![failover::plan(&cluster, member(&cluster, replica)?)?]))
            }
            Command::GroupFailover { name } => {
                Ok((Layout::new(), vec![failover::plan_group(self, &entry, name)?]))
            }
            Command::Goal(command) => Ok((Layout::new(), goal::plan(command, context)?)),
        };
        let (layout, steps) = planned().map_err(|error| self.censor(error))?;
        Ok(Plan { entry, command, steps, layout })
    }

    /// Carries out a plan. Refuses it if nodes, roles or slots have changed since it was made.
    pub fn carry_out(&self, plan: &Plan, control: &Control) -> Outcome {
        let context = Context { control: control.clone(), ..self.context() };
        match plan.run(&context).map_err(|error| self.censor(error))? {
            0 => Ok(()),
            code => fail!("The manager has ended with the exit code {code}."),
        }
    }

    /// Measures sorted slots at their owner. `by` is `keys`, `bytes` or `load`, as for `--cluster-by`.
    pub fn measure_slots(&self, owner: &Node, by: &str, timeouts: Timeouts) -> Outcome<Vec<u64>> {
        let Some(measure) = Measure::parse(by) else { fail!("Slots are measured by keys, bytes or load.") };
        let mut context = self.context();
        context.access.limits.connect = timeouts.connect.unwrap_or(Duration::MAX);
        context.access.limits.reply = timeouts.reply.unwrap_or(Duration::MAX);
        let member = LinkedNode::connect(owner.clone(), &context);
        member
            .and_then(|mut member| measure_at(&mut member, &owner.slots, measure))
            .map_err(|error| self.censor(error))
    }

    fn context(&self) -> Context {
        Context { access: self.clone(), ..Context::default() }
    }

    /// A server without AUTH repeats the password in its error.
    fn censor(&self, mut error: Error) -> Error {
        error.text = self.without_password(&error.text);
        error
    }
}

fn member(cluster: &Cluster, name: &str) -> Outcome<usize> {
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
