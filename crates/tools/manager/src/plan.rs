//! The command `--cluster plan KIND …`. It shows the steps of another command with their costs and risks, and
//! changes nothing.

use crate::client::{Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::costs::{Measure, measure};
use crate::create::{self, Create};
use crate::drain::{self, Drain};
use crate::error::{Outcome, fail};
use crate::fix_ambiguous::read_states;
use crate::import::{self, Import};
use crate::membership::{self, AddNode, DelNode, JoinProgress, Replicate};
use crate::names::ADVICE;
use crate::node::{Node, parse_address, ranges};
use crate::operator::{Operator, log, out};
use crate::rebalance::{self, Rebalance};
use crate::reshard::{self, Reshard};
use crate::restore::{self, Restore};
use crate::{check, failover, stranded_keys};
use serde_json::{Value as Json, json};
use shoal_planner::plans::repair::{Party, SlotState, repairs};
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step::{Action, Cost, LARGE_BYTES, PlannedStep, Risk, shown_bytes};
use std::fmt::Write;

/// A command that can be planned for an existing cluster.
#[derive(Clone)]
pub enum Subject {
    Reshard(Reshard),
    Rebalance(Rebalance),
    Drain(Drain),
    AddNode(AddNode),
    DelNode(DelNode),
    Replicate(Replicate),
    Restore(Restore),
    Import(Import),
    Fix(Entry),
}

impl Subject {
    /// The name of the command, and its entry.
    pub(crate) fn head(&self) -> (&'static str, &Entry) {
        match self {
            Self::Reshard(command) => ("reshard", &command.entry),
            Self::Rebalance(command) => ("rebalance", &command.entry),
            Self::Drain(command) => ("drain", &command.entry),
            Self::AddNode(command) => ("add-node", &command.entry),
            Self::DelNode(command) => ("del-node", &command.entry),
            Self::Replicate(command) => ("replicate", &command.entry),
            Self::Restore(command) => ("restore", &command.entry),
            Self::Import(command) => ("import", &command.entry),
            Self::Fix(entry) => ("fix", entry),
        }
    }
}

/// Shows the plan of a command.
pub fn run(subject: &Subject, context: &Context) -> Outcome<i32> {
    show(subject.head().0, &make(subject, context)?.1, &context.operator);
    Ok(0)
}

/// Shows the plan for a new cluster.
pub fn of_create(command: &Create, context: &Context) -> Outcome<i32> {
    show("create", &create::planned(command, context)?, &context.operator);
    Ok(0)
}

/// Plans a command. Also returns the cluster that the plan is for.
pub(crate) fn make(subject: &Subject, context: &Context) -> Outcome<(Cluster, Vec<PlannedStep>)> {
    let mut cluster = Cluster::load(subject.head().1, context)?;
    let findings = check::check_quietly(&mut cluster, false)?;
    if !matches!(subject, Subject::Fix(_) | Subject::DelNode(_) | Subject::Replicate(_))
        && !findings.is_clean()
    {
        fail!("*** Please fix your cluster problems first: `plan fix` shows what there is to do.");
    }
    let steps = match subject {
        Subject::Reshard(command) => {
            let transfers = reshard::transfers(&cluster, command)?;
            moves(&mut cluster, &transfers)?
        }
        Subject::Rebalance(command) => {
            let transfers = rebalance::transfers(&mut cluster, command)?;
            let mut steps = moves(&mut cluster, &transfers)?;
            for replica in rebalance::failovers(&mut cluster, &transfers, command) {
                steps.push(failover::plan(&cluster, replica)?);
            }
            steps
        }
        Subject::Drain(command) => {
            let (source, transfers) = drain::transfers(&cluster, &command.node)?;
            let mut steps = moves(&mut cluster, &transfers)?;
            if command.delete {
                steps.extend(removal(&cluster, &cluster.members[source].node));
            }
            steps
        }
        Subject::AddNode(command) => addition(&mut cluster, command, context)?,
        Subject::DelNode(command) => {
            let id = cluster.id_of(&command.node)?;
            let mut nodes = cluster.members.iter().map(|member| &member.node).chain(&cluster.unreachable);
            match nodes.find(|node| node.id == id) {
                Some(removed) if !removed.slots.is_empty() => {
                    fail!("[ERR] The node has slots: plan drain shows how they would go.");
                }
                Some(removed) => removal(&cluster, removed),
                None if command.if_needed => Vec::new(),
                None => fail!("[ERR] No such node ID {id}. {ADVICE}"),
            }
        }
        Subject::Replicate(command) => {
            let (replica, primary) = membership::pair(&cluster, &command.replica, &command.primary)?;
            replication(&mut cluster, replica, primary)?
        }
        Subject::Restore(command) => restore::planned(&mut cluster, command, context)?,
        Subject::Import(command) => import::planned(&mut cluster, command, context)?,
        Subject::Fix(_) => {
            stranded_keys::require_none(&mut cluster, &findings.uncovered)?;
            let open = Vec::from_iter(findings.open_slots());
            let mut closed = findings.uncovered;
            closed.retain(|slot| open.binary_search(slot).is_err());
            let lacks_primaries = cluster.unreachable_primaries > 0;
            repairs(read_states(&mut cluster, &open)?, read_states(&mut cluster, &closed)?, lacks_primaries)
        }
    };
    Ok((cluster, steps))
}

/// The cost and the highest risk of all steps.
fn totals(steps: &[PlannedStep]) -> (Cost, Risk) {
    let mut cost = Cost::default();
    steps.iter().for_each(|step| cost.add(step.cost));
    (cost, steps.iter().map(|step| step.risk).max().unwrap_or(Risk::Low))
}

pub(crate) fn to_json(kind: &str, steps: &[PlannedStep]) -> Json {
    let (cost, risk) = totals(steps);
    let steps: Vec<Json> = steps.iter().map(step_json).collect();
    json!({"command": "plan", "ok": true, "plan": kind, "steps": steps, "cost": cost_json(cost), "risk": risk.name()})
}

fn step_json(step: &PlannedStep) -> Json {
    json!({
        "action": step.action.name(),
        "text": step.text,
        "from": step.from,
        "to": step.to,
        "slots": ranges(&step.slots),
        "cost": cost_json(step.cost),
        "present": step.present,
        "risk": step.risk.name(),
        "why": step.why,
        "evidence": step.evidence.as_ref().map(evidence_json),
    })
}

fn cost_json(Cost { slots, keys, bytes }: Cost) -> Json {
    json!({"slots": slots, "keys": keys, "bytes": bytes})
}

fn evidence_json(state: &SlotState) -> Json {
    let party = |party: &Party| {
        json!({
            "node": party.id, "address": party.address, "owner": party.is_owner, "epoch": party.epoch,
            "keys": party.keys, "migrating_to": party.migrating_to, "importing_from": party.importing_from,
        })
    };
    json!({"slot": state.slot, "nodes": state.parties.iter().map(party).collect::<Json>()})
}

fn show(kind: &str, steps: &[PlannedStep], operator: &Operator) {
    if operator.manner.is_json {
        operator.answer(to_json(kind, steps));
        return;
    }
    let (cost, risk) = totals(steps);
    log!(operator, Information, ">>> Plan of {kind}: {} steps. Nothing is changed.\n", steps.len());
    for (index, step) in steps.iter().enumerate() {
        let mut line = format!("{:>3}. {}", index + 1, step.text);
        if step.cost.slots > 0 || step.cost.keys > 0 {
            let Cost { slots, keys, bytes } = step.cost;
            let _ = write!(line, ": {slots} slots, {keys} keys, about {}", shown_bytes(bytes));
        }
        if let Some(present) = step.present.filter(|present| *present > 0) {
            let _ = write!(line, "; {present} of the keys are there already");
        }
        out!(operator, "{line}\n     risk: {} ({})\n", step.risk.name(), step.why);
    }
    let bytes = shown_bytes(cost.bytes);
    out!(
        operator,
        "In all: {} slots, {} keys, about {bytes}; risk: {}.\n",
        cost.slots,
        cost.keys,
        risk.name()
    );
}

fn moves(cluster: &mut Cluster, transfers: &[Transfer]) -> Outcome<Vec<PlannedStep>> {
    let mut steps = Vec::new();
    for transfer in transfers {
        let mut slots = transfer.slots.clone();
        slots.sort_unstable();
        let cost = Cost { slots: slots.len(), ..data_of(cluster, transfer.source, &slots)? };
        let from = &cluster.members[transfer.source].node;
        let to = &cluster.members[transfer.target].node;
        let (risk, why) = if cost.bytes > LARGE_BYTES {
            (Risk::Medium, "many keys move: it takes long, and the receiving node needs the memory")
        } else {
            (Risk::Low, "clients are redirected while slots move; it can be stopped between slots")
        };
        let text = format!("move slots from {} to {}", from.address(), to.address());
        steps.push(PlannedStep::new(Action::MoveSlots, text, risk, why).from(from).to(to).with(slots, cost));
    }
    Ok(steps)
}

/// The keys and bytes that a member holds of these slots.
fn data_of(cluster: &mut Cluster, at: usize, slots: &[u16]) -> Outcome<Cost> {
    let mut total = |kind| measure(cluster, at, slots, kind).map(|costs| costs.iter().sum());
    Ok(Cost { slots: 0, keys: total(Measure::Keys)?, bytes: total(Measure::Bytes)? })
}

/// The steps that remove a node without slots.
fn removal(cluster: &Cluster, node: &Node) -> Vec<PlannedStep> {
    let mut steps = Vec::new();
    let followers = cluster.members.iter().filter(|member| member.node.primary_id.as_ref() == Some(&node.id));
    for follower in followers {
        let text = format!("let {} follow the primary with the fewest replicas", follower.node.address());
        let why = "it copies the data of that primary again";
        steps.push(PlannedStep::new(Action::Replicate, text, Risk::Medium, why).from(&follower.node));
    }
    let why = if node.is_replica() {
        (Risk::Medium, "its primary has a replica less")
    } else {
        (Risk::Low, "it has no slots")
    };
    let rest =
        if cluster.find_unreachable(&node.id).is_some() { "which cannot be reached" } else { "and reset it" };
    let text = format!("let all nodes forget {}, {rest}", node.address());
    steps.push(PlannedStep::new(Action::Forget, text, why.0, why.1).from(node));
    steps
}

/// The steps that add a new node.
fn addition(cluster: &mut Cluster, command: &AddNode, context: &Context) -> Outcome<Vec<PlannedStep>> {
    let new = &command.address;
    let Some((host, port, _)) = parse_address(new) else { fail!("Invalid address format: {new}") };
    let mut member = LinkedNode::connect(Node::at(&host, port), context)?;
    member.require_cluster_mode()?;
    let known = member.load()?;
    let primary = if command.as_replica { Some(membership::primary_for(cluster, command)?) } else { None };
    let progress = membership::progress_of(cluster, &mut member, &known, primary, command)?;
    let mut steps = Vec::new();
    if matches!(progress, JoinProgress::Outside) {
        let text = format!("introduce {new} to the cluster");
        steps.push(
            PlannedStep::new(Action::Meet, text, Risk::Low, "it is empty and has no slots").to(&member.node),
        );
    }
    if let Some(primary) = primary
        && progress != JoinProgress::Done
    {
        steps.push(following(cluster, &member.node, primary)?);
    }
    Ok(steps)
}

/// The steps that make a member the replica of another one.
fn replication(cluster: &mut Cluster, replica: usize, primary: usize) -> Outcome<Vec<PlannedStep>> {
    let node = cluster.members[replica].node.clone();
    if node.primary_id.as_ref() == Some(&cluster.members[primary].node.id) {
        return Ok(Vec::new());
    }
    Ok(vec![following(cluster, &node, primary)?])
}

fn following(cluster: &mut Cluster, replica: &Node, primary: usize) -> Outcome<PlannedStep> {
    let node = cluster.members[primary].node.clone();
    let cost = data_of(cluster, primary, &node.slots)?;
    let (risk, why) = if replica.is_replica() {
        (Risk::Medium, "its primary has a replica less, and the new one sends a snapshot of its data")
    } else {
        (Risk::Low, "the primary sends a snapshot of its data")
    };
    let text = format!("let {} follow {}", replica.address(), node.address());
    Ok(PlannedStep { cost, ..PlannedStep::new(Action::Replicate, text, risk, why).from(&node).to(replica) })
}
