//! The command `--cluster rebalance`. It gives every primary its share of the slots, and spreads crowded
//! primaries.

use crate::client::{Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::costs::{self, Measure};
use crate::error::{Outcome, abort, fail};
use crate::moving::KeyMoves;
use crate::names::unknown_name;
use crate::operator::{ManagerStyle, log, out};
use crate::{atomic_moves, check, failover, layout};
use serde_json::json;
use shoal_planner::plans::costs::{CostShare, balance_costs};
use shoal_planner::plans::failovers::spreading;
use shoal_planner::plans::slots::{Balance, Share, Transfer, balance};

#[derive(Clone, Debug)]
pub struct Rebalance {
    pub entry: Entry,
    /// Each as `node=weight`.
    pub weights: Vec<String>,
    /// The accepted difference from the share of a node, in percent.
    pub threshold: f32,
    pub use_empty_primaries: bool,
    /// The cost that is balanced: `slots`, `keys`, `bytes` or `load`.
    pub by: String,
    /// Whether crowded primaries stay where they are.
    pub no_failover: bool,
    pub simulate: bool,
    pub keys: KeyMoves,
}

impl Rebalance {
    /// Gives equal numbers of slots to the primaries that have some.
    pub fn new(entry: Entry) -> Self {
        Self {
            entry,
            weights: Vec::new(),
            threshold: 2.0,
            use_empty_primaries: false,
            by: "slots".to_owned(),
            no_failover: false,
            simulate: false,
            keys: KeyMoves::default(),
        }
    }
}

/// Loads, checks, plans and carries the plan out.
pub fn run(command: &Rebalance, context: &Context) -> Outcome<i32> {
    let mut cluster = Cluster::load(&command.entry, context)?;
    let is_json = context.operator.manner.is_json;
    let shares = shares(&cluster, command)?;
    let findings = if is_json {
        check::check_quietly(&mut cluster, false)?
    } else {
        check::check_without_nodes(&mut cluster)?
    };
    if !findings.is_clean() {
        abort!("*** Please fix your cluster problems before rebalancing");
    }
    let weights: Vec<f32> = shares.iter().map(|share| share.weight).collect();
    let plan = planned(&mut cluster, shares, command)?;
    let failovers = failovers(&mut cluster, plan.as_ref().map_or(&[], |plan| &plan.transfers), command);
    if is_json {
        return carry_out_quietly(&mut cluster, plan, &failovers, command, context);
    }
    move_slots(&mut cluster, plan, &weights, command, context)?;
    if !failovers.is_empty() {
        log!(context.operator, Information, ">>> Spreading the masters over machines and zones\n");
    }
    for replica in failovers {
        let (primary, _) = failover::primary_of(&cluster, replica)?;
        out!(context.operator, "Failing over from {} to {}\n", primary.address(), cluster.address(replica));
        if !command.simulate {
            failover::run(&mut cluster, replica, context)?;
        }
    }
    Ok(0)
}

fn move_slots(
    cluster: &mut Cluster,
    plan: Option<Balance>,
    weights: &[f32],
    command: &Rebalance,
    context: &Context,
) -> Outcome<i32> {
    let Some(plan) = plan else {
        let threshold = command.threshold;
        let threshold = shown(threshold, threshold.fract() == 0.0, context);
        log!(
            context.operator,
            Warning,
            "*** No rebalancing needed! All nodes are within the {threshold}% threshold.\n"
        );
        name_empty_primaries(cluster, command);
        return Ok(0);
    };
    let total_weight = shown(weights.iter().sum(), command.weights.is_empty(), context);
    log!(
        context.operator,
        Information,
        ">>> Rebalancing across {} nodes. Total weight = {total_weight}\n",
        weights.len()
    );
    name_empty_primaries(cluster, command);
    if context.operator.manner.is_verbose {
        for (node, balance) in &plan.balances {
            out!(context.operator, "{} balance is {balance} slots\n", cluster.address(*node));
        }
    }
    let show = |cluster: &Cluster, transfer: &Transfer| {
        let from = cluster.address(transfer.source);
        let to = cluster.address(transfer.target);
        let count = transfer.slots.len();
        out!(context.operator, "Moving {count} slots from {from} to {to}\n{}\n", "#".repeat(count));
    };
    if command.simulate {
        plan.transfers.iter().for_each(|transfer| show(cluster, transfer));
        return Ok(0);
    }
    let moving = command.keys.plain(false);
    atomic_moves::carry_out(cluster, &plan.transfers, moving, context, &mut |cluster, transfer, _| {
        show(cluster, transfer);
    })?;
    Ok(0)
}

pub(crate) fn transfers(cluster: &mut Cluster, command: &Rebalance) -> Outcome<Vec<Transfer>> {
    let shares = shares(cluster, command)?;
    name_empty_primaries(cluster, command);
    Ok(planned(cluster, shares, command)?.map_or_else(Vec::new, |plan| plan.transfers))
}

/// The replicas that take over after the transfers. A cluster that works towards a goal spreads its primaries
/// itself.
pub(crate) fn failovers(cluster: &mut Cluster, transfers: &[Transfer], command: &Rebalance) -> Vec<usize> {
    if command.no_failover || cluster.operator.manner.style == ManagerStyle::Trib {
        return Vec::new();
    }
    let layout = layout::collect(cluster);
    if layout.goal().is_some_and(|goal| goal.state != "paused") {
        return Vec::new();
    }
    spreading(&layout, transfers)
}

/// Prints a hint for each primary that takes no part, because it has no slots.
fn name_empty_primaries(cluster: &Cluster, command: &Rebalance) {
    if command.use_empty_primaries || cluster.operator.manner.is_json {
        return;
    }
    for LinkedNode { node, .. } in &cluster.members {
        if !node.is_replica() && node.slots.is_empty() {
            cluster.operator.hint(&format!(
                "Node {} has no slots. --cluster-use-empty-masters gives it a share.",
                node.address()
            ));
        }
    }
}

/// The primaries that take part.
fn shares(cluster: &Cluster, command: &Rebalance) -> Outcome<Vec<Share>> {
    let weights = weights(cluster, &command.weights)?;
    let share = |node| Share { node, slots: cluster.node(node).slots.clone(), weight: weights[node] };
    let takes_part = |share: &Share| command.use_empty_primaries || !share.slots.is_empty();
    let shares: Vec<Share> = cluster.primaries().into_iter().map(share).filter(takes_part).collect();
    if !shares.is_empty() && shares.iter().all(|share| share.weight == 0.0) {
        fail!("*** At least one master needs a weight above 0.");
    }
    Ok(shares)
}

/// Plans by the number of slots, or by the cost that `--cluster-by` names.
/// Returns `None` if all nodes have their shares.
fn planned(cluster: &mut Cluster, shares: Vec<Share>, command: &Rebalance) -> Outcome<Option<Balance>> {
    let by = command.by.as_str();
    if by == "slots" {
        return Ok(balance(shares, command.threshold));
    }
    let Some(measure) = Measure::parse(by) else {
        fail!("[ERR] --cluster-by knows slots, keys, bytes and load, not '{by}'.");
    };
    let mut cost_shares = Vec::new();
    for Share { node, slots, weight } in shares {
        let costs = costs::measure(cluster, node, &slots, measure)?;
        let slots = slots.into_iter().zip(costs).collect();
        cost_shares.push(CostShare { node, slots, weight: f64::from(weight) });
    }
    let transfers = balance_costs(&cost_shares, f64::from(command.threshold));
    Ok((!transfers.is_empty()).then(|| Balance { balances: Vec::new(), transfers }))
}

/// Formats a number for output. `redis-trib.rb` prints whole numbers without decimal places.
fn shown(number: f32, is_whole: bool, context: &Context) -> String {
    match context.operator.manner.style {
        ManagerStyle::Cli => format!("{number:.2}"),
        ManagerStyle::Trib if is_whole => format!("{number:.0}"),
        ManagerStyle::Trib => format!("{number:?}"),
    }
}

/// The weight of every node. The default is 1. The options name a node by its address, or by any beginning of
/// its id.
fn weights(cluster: &Cluster, given: &[String]) -> Outcome<Vec<f32>> {
    let mut weights = vec![None; cluster.members.len()];
    for word in given {
        let Some((name, weight)) = word.split_once('=') else {
            abort!("*** invalid input {word}");
        };
        let name = if name.contains(':') { cluster.id_of(name)? } else { name.to_ascii_lowercase() };
        let is_named = |id: &str| id.to_ascii_lowercase().starts_with(&name);
        // A weight for a replica is accepted and has no effect. So scripts do not need to know the roles.
        let found = cluster.members.iter().position(|member| is_named(&member.node.id));
        let Some(index) = found else {
            return Err(unknown_name(format!("*** No such master node {name}")));
        };
        if cluster.members.iter().filter(|member| is_named(&member.node.id)).count() > 1 {
            fail!("*** The ids of several nodes begin with '{name}'. --cluster-weight needs more of the id.");
        }
        let Some(weight) =
            weight.trim().parse().ok().filter(|weight: &f32| weight.is_finite() && *weight >= 0.0)
        else {
            fail!("*** The weight in {word} must be a number of at least 0.");
        };
        if weights[index].replace(weight).is_some_and(|earlier| earlier != weight) {
            fail!("*** Node {name} has more than one weight in --cluster-weight.");
        }
    }
    Ok(weights.into_iter().map(|weight| weight.unwrap_or(1.0)).collect())
}

fn carry_out_quietly(
    cluster: &mut Cluster,
    plan: Option<Balance>,
    failovers: &[usize],
    command: &Rebalance,
    context: &Context,
) -> Outcome<i32> {
    let transfers = plan.map_or_else(Vec::new, |plan| plan.transfers);
    let pair =
        |replica: &usize| json!({"from": cluster.node(*replica).primary_id, "to": cluster.node(*replica).id});
    let pairs: Vec<_> = failovers.iter().map(pair).collect();
    if !command.simulate {
        atomic_moves::move_all(cluster, &transfers, command.keys.plain(false), context)?;
        failovers.iter().try_for_each(|replica| failover::run(cluster, *replica, context).map(drop))?;
    }
    let id = |index: usize| &cluster.node(index).id;
    let describe = |one: &Transfer| json!({"from": id(one.source), "to": id(one.target), "slots": one.slots});
    let shown: Vec<_> = transfers.iter().map(describe).collect();
    context
        .operator
        .answer(json!({"ok": true, "simulated": command.simulate, "transfers": shown, "failovers": pairs}));
    Ok(0)
}
