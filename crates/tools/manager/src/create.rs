//! The command `--cluster create`. It connects to the nodes, makes a plan, asks for confirmation, executes
//! the plan and checks the cluster.

use crate::client::{Cluster, LinkedNode};
use crate::context::{Context, Entry};
use crate::error::{Outcome, abort, fail};
use crate::joining::{meet_words, wait_for_join, wait_for_roles};
use crate::node::{Node, format_slots, parse_address};
use crate::operator::{ManagerStyle, Operator, log, out};
use crate::{check, layout, links, serving};
use serde_json::json;
use shoal_planner::Location;
use shoal_planner::plans::create::{Affinity, CreatePlan, PRIMARIES_MIN, PlannedPrimary, plan_create};
use shoal_planner::plans::step::{Action, Cost, PlannedStep, Risk};

#[derive(Clone, Debug)]
pub struct Create {
    /// Each as `host:port`.
    pub addresses: Vec<String>,
    /// The number of replicas of each primary.
    pub replicas: usize,
    /// Whether the results of an earlier run are accepted.
    pub if_needed: bool,
}

/// The state of the nodes before the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// All nodes are empty and know no other node.
    Fresh,
    /// An earlier run was interrupted. Some nodes know each other or have slots, but none has keys.
    Begun,
    /// The nodes already are one complete cluster without other members.
    Whole,
}

/// Creates a cluster of the nodes at these addresses.
pub fn run(command: &Create, context: &Context) -> Outcome<i32> {
    if context.operator.manner.style == ManagerStyle::Trib {
        log!(context.operator, Information, ">>> Creating cluster\n");
    }
    let (mut members, standing) = gather(&command.addresses, command.if_needed, context)?;
    context.operator.record("nodes", json!(members.iter().map(|member| &member.node.id).collect::<Vec<_>>()));
    let plan = plan(&mut members, standing, command.replicas)?;
    if standing == Standing::Whole {
        log!(context.operator, Success, "[OK] These nodes are a cluster already.\n");
        return Ok(0);
    }
    if standing == Standing::Begun {
        log!(
            context.operator,
            Warning,
            "*** These nodes have begun to become a cluster: going on where that stopped.\n"
        );
    }
    print_plan(&members, &plan, &context.operator);
    if !context.operator.confirm("Can I set the above configuration?") {
        // If a person answers no, the exit code is 0.
        // With JSON output, a missing `--cluster-yes` is an error.
        return Ok(i32::from(context.operator.manner.is_json));
    }
    let followers = form(&mut members, &plan, context)?;
    let is_replica = |index: usize| followers.iter().any(|(replica, _)| *replica == index);
    let replicas = members.iter_mut().enumerate().filter(|(index, _)| is_replica(*index));
    let are_linked = links::wait(replicas.map(|(_, member)| member), context);
    serving::wait(members.iter_mut(), context)?;
    wait_for_roles(&mut members, followers.len(), context)?;
    let Some(first) = members.first() else { return Ok(0) };
    let entry = Entry { host: first.node.host.clone(), port: first.node.port };
    drop(members);
    check::check(&mut Cluster::load(&entry, context)?, false)?;
    Ok(i32::from(!are_linked))
}

/// Makes a cluster of these nodes with the caller's plan. A second call continues after an error.
pub fn carry_out(addresses: &[String], plan: &CreatePlan, context: &Context) -> Outcome {
    let (mut members, _) = gather(addresses, true, context)?;
    form(&mut members, plan, context).map(drop)
}

/// Assigns the slots, joins the nodes, and attaches the replicas. Returns each new replica with its primary.
fn form(members: &mut [LinkedNode], plan: &CreatePlan, context: &Context) -> Outcome<Vec<(usize, usize)>> {
    assign_slots(members, plan)?;
    log!(context.operator, Information, ">>> Nodes configuration updated\n");
    log!(context.operator, Information, ">>> Assign a different config epoch to each node\n");
    for (index, member) in members.iter_mut().enumerate() {
        // A node that already has an epoch refuses the command.
        // The nodes then resolve equal epochs among themselves.
        let _ = member.call(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()]);
    }
    log!(context.operator, Information, ">>> Sending CLUSTER MEET messages to join the cluster\n");
    meet(members)?;
    wait_for_join(members, context)?;
    let followers = followers(members, plan);
    for &(replica, primary) in &followers {
        let primary_id = members[primary].node.id.clone();
        members[replica].call_or_complain(&["CLUSTER", "REPLICATE", &primary_id])?;
    }
    Ok(followers)
}

/// The steps that would create a cluster of these nodes.
pub(crate) fn planned(command: &Create, context: &Context) -> Outcome<Vec<PlannedStep>> {
    let (mut members, standing) = gather(&command.addresses, command.if_needed, context)?;
    let plan = plan(&mut members, standing, command.replicas)?;
    if standing == Standing::Whole {
        return Ok(Vec::new());
    }
    let mut steps = Vec::new();
    for primary in &plan.primaries {
        let node = &members[primary.node].node;
        let slots = missing_slots(node, primary);
        let first = primary.first_slot;
        let last = primary.last_slot;
        let text = format!("give slots {first} to {last} to {}", node.address());
        let why = "they have no owner and no keys";
        let cost = Cost { slots: slots.len(), ..Cost::default() };
        steps.push(PlannedStep::new(Action::AssignSlots, text, Risk::Low, why).to(node).with(slots, cost));
    }
    steps.retain(|step| !step.slots.is_empty());
    for member in members.iter().skip(1) {
        let text = format!("introduce {} to {}", member.node.address(), members[0].node.address());
        steps.push(PlannedStep::new(Action::Meet, text, Risk::Low, "it is empty").to(&member.node));
    }
    for (replica, primary) in followers(&members, &plan) {
        let replica = &members[replica].node;
        let primary = &members[primary].node;
        let text = format!("let {} follow {}", replica.address(), primary.address());
        let (risk, why) = if replica.host == primary.host {
            (Risk::Medium, "both are on one host, and are lost with it")
        } else {
            (Risk::Low, "there is nothing to copy")
        };
        steps.push(PlannedStep::new(Action::Replicate, text, risk, why).from(primary).to(replica));
    }
    Ok(steps)
}

/// Assigns slots to primaries and replicas to primaries. Existing assignments stay.
fn plan(members: &mut [LinkedNode], standing: Standing, replicas: usize) -> Outcome<CreatePlan> {
    // The announced hosts change when the nodes meet, but a second run must make the same plan.
    let location =
        |member: &mut LinkedNode| Location::new(&layout::observe(member).location.zone, &member.node.host);
    let locations: Vec<Location> = members.iter_mut().map(location).collect();
    let mut plan = plan_create(&locations, replicas, &mut fastrand::Rng::new())
        .or_else(|needed| abort!("{}", too_few_nodes(locations.len(), replicas, needed)))?;
    let nodes: Vec<&Node> = members.iter().map(|member| &member.node).collect();
    match standing {
        Standing::Fresh => {}
        Standing::Begun => keep_what_is_done(&mut plan, &nodes)?,
        Standing::Whole => {
            let primaries = nodes.iter().filter(|node| !node.slots.is_empty()).count();
            if primaries != plan.primaries.len() {
                fail!(
                    "[ERR] These nodes are a cluster already, of {primaries} masters; {} were asked for. `reshard`, `drain` and \
                     CLUSTER REPLICATE change it; FLUSHALL and CLUSTER RESET at each node undo it.",
                    plan.primaries.len()
                );
            }
        }
    }
    Ok(plan)
}

/// Adapts a plan to the results of an earlier run.
/// That run had the same plan, except for the placement of replicas.
fn keep_what_is_done(plan: &mut CreatePlan, nodes: &[&Node]) -> Outcome {
    let refused = |node: &Node, what: &str| {
        abort!(
            "[ERR] Node {} {what}, which does not fit the rest of what was asked for. CLUSTER RESET at each node undoes what \
             was begun.",
            node.address()
        )
    };
    for (index, node) in nodes.iter().enumerate() {
        let planned = plan.primaries.iter().find(|primary| primary.node == index);
        let is_in_range =
            |slot: &u16| planned.is_some_and(|own| (own.first_slot..=own.last_slot).contains(slot));
        if !node.slots.iter().all(is_in_range) {
            return refused(node, "has other slots than it would get");
        }
        if let Some(id) = &node.primary_id {
            let primary = nodes.iter().position(|other| other.id == *id);
            let is_planned = |primary: &usize| plan.primaries.iter().any(|own| own.node == *primary);
            match primary.filter(is_planned) {
                Some(primary) if planned.is_none() => plan.primary_of[index] = Some(primary),
                _ => return refused(node, "is a replica already"),
            }
        }
    }
    Ok(())
}

/// The planned slots that a node does not own yet.
fn missing_slots(node: &Node, planned: &PlannedPrimary) -> Vec<u16> {
    let has = |slot: &u16| node.slots.binary_search(slot).is_ok();
    (planned.first_slot..=planned.last_slot).filter(|slot| !has(slot)).collect()
}

/// The planned replicas that do not follow a primary yet, each with its planned primary.
fn followers(members: &[LinkedNode], plan: &CreatePlan) -> Vec<(usize, usize)> {
    let pairs = plan.primary_of.iter().enumerate();
    let pairs = pairs.filter_map(|(replica, primary)| Some((replica, (*primary)?)));
    pairs.filter(|(replica, _)| members[*replica].node.primary_id.is_none()).collect()
}

fn too_few_nodes(nodes: usize, replicas: usize, needed: usize) -> String {
    format!(
        "*** ERROR: Invalid configuration for cluster creation.\n\
         *** Redis Cluster requires at least {PRIMARIES_MIN} master nodes.\n\
         *** This is not possible with {nodes} nodes and {replicas} replicas per node.\n\
         *** At least {needed} nodes are required."
    )
}

/// Connects to all nodes and checks that they can form a new cluster.
/// `--cluster-if-needed` also allows nodes from an earlier run.
fn gather(addresses: &[String], if_needed: bool, context: &Context) -> Outcome<(Vec<LinkedNode>, Standing)> {
    let mut members: Vec<LinkedNode> = Vec::with_capacity(addresses.len());
    let mut known = Vec::new();
    let mut taken = None;
    for text in addresses {
        let Some((host, port, _)) = parse_address(text) else {
            fail!("Invalid address format: {text}. Say host:port.");
        };
        let mut member = LinkedNode::connect(Node::at(&host, port), context)?;
        member.require_cluster_mode()?;
        known.extend(member.load()?);
        if let Some(twin) = members.iter().find(|other| other.node.id == member.node.id) {
            fail!("{text} and {} are the same node. Name each node once.", twin.node.address());
        }
        if if_needed {
            taken = taken.or((!member.is_empty()?).then_some(members.len()));
        } else {
            member
                .require_empty("With --cluster-if-needed, create continues where it stopped, and accepts a complete cluster.")?;
        }
        members.push(member);
    }
    let Some(taken) = taken else { return Ok((members, Standing::Fresh)) };
    let standing = standing(&mut members, &known)?;
    if standing.is_none() {
        // The node has keys, or belongs to another cluster.
        members[taken]
            .require_empty("Other nodes than these belong to its cluster, or it has keys and no cluster.")?;
    }
    Ok((members, standing.unwrap_or(Standing::Fresh)))
}

/// The state of nodes that are not all empty. `None` if they cannot become the requested cluster.
fn standing(members: &mut [LinkedNode], known: &[Node]) -> Outcome<Option<Standing>> {
    let nodes: Vec<Node> = members.iter().map(|member| member.node.clone()).collect();
    // A node has a provisional id during the handshake, so its address is compared too.
    let is_given = |node: &Node| {
        nodes.iter().any(|given| given.id == node.id || (given.host == node.host && given.port == node.port))
    };
    if !known.iter().all(is_given) {
        return Ok(None);
    }
    let views = check::views(members);
    let knows_all = |view: &Option<Vec<Node>>| view.as_ref().is_some_and(|view| view.len() == nodes.len());
    if views.iter().all(knows_all) && check::diagnose(&nodes, &views).is_clean() {
        return Ok(Some(Standing::Whole));
    }
    for member in members.iter_mut() {
        if member.has_keys()? {
            return Ok(None);
        }
    }
    Ok(Some(Standing::Begun))
}

fn print_plan(members: &[LinkedNode], plan: &CreatePlan, operator: &Operator) {
    let style = operator.manner.style;
    log!(operator, Information, ">>> Performing hash slots allocation on {} nodes...\n", members.len());
    if style == ManagerStyle::Trib {
        out!(operator, "Using {} masters:\n", plan.primaries.len());
    }
    for (index, primary) in plan.primaries.iter().enumerate() {
        match style {
            ManagerStyle::Cli => {
                out!(operator, "Master[{index}] -> Slots {} - {}\n", primary.first_slot, primary.last_slot);
            }
            ManagerStyle::Trib => out!(operator, "{}\n", members[primary.node].node.address()),
        }
    }
    for (index, (replica, primary)) in plan.assigned.iter().enumerate() {
        if index == plan.regular_count {
            out!(operator, "Adding extra replicas...\n");
        }
        out!(
            operator,
            "Adding replica {} to {}\n",
            members[*replica].node.address(),
            members[*primary].node.address()
        );
    }
    if plan.affinity != Affinity::Unchanged {
        log!(operator, Information, ">>> Trying to optimize slaves allocation for anti-affinity\n");
    }
    match plan.affinity {
        Affinity::Unchanged => {}
        Affinity::Perfect => log!(operator, Success, "[OK] Perfect anti-affinity obtained!\n"),
        Affinity::WithPrimary => {
            log!(operator, Warning, "[WARNING] Some slaves are in the same host as their master\n");
        }
        Affinity::InOneZone => {
            log!(operator, Warning, "[WARNING] Some nodes of the same shard are in the same zone\n");
        }
        Affinity::WithSibling => {
            log!(operator, Warning, "[WARNING] Some slaves of the same master are in the same host\n");
        }
    }
    for (index, member) in members.iter().enumerate() {
        let id = &member.node.id;
        let address = member.node.address();
        if let Some(primary) = plan.primary_of[index] {
            out!(operator, "S: {id} {address}\n   replicates {}\n", members[primary].node.id);
        } else if let Some(primary) = plan.primaries.iter().find(|primary| primary.node == index) {
            let slots: Vec<_> = (primary.first_slot..=primary.last_slot).collect();
            let ranges = format_slots(&slots, style);
            out!(operator, "M: {id} {address}\n   slots:{ranges} ({} slots) master\n", slots.len());
        }
    }
}

fn assign_slots(members: &mut [LinkedNode], plan: &CreatePlan) -> Outcome {
    for primary in &plan.primaries {
        let member = &mut members[primary.node];
        let slots = missing_slots(&member.node, primary);
        if slots.is_empty() {
            continue;
        }
        let mut words = vec!["CLUSTER".to_owned(), "ADDSLOTS".to_owned()];
        words.extend(slots.iter().map(u16::to_string));
        member.call_or_complain(&words)?;
    }
    Ok(())
}

/// Introduces every node to the first one.
fn meet(members: &mut [LinkedNode]) -> Outcome {
    let Some((first, others)) = members.split_first_mut() else { return Ok(()) };
    let words = meet_words(&first.node)?;
    for member in others {
        crate::secret::invite(first, member)?;
        member.call_or_complain(&words)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::parse_nodes;

    fn nodes(slots: [&str; 3], follows: char) -> Vec<Node> {
        let line = |id: char, flags: &str, primary: &str, slots: &str| {
            format!("{} h:1@2 {flags} {primary} 0 0 1 connected {slots}\n", id.to_string().repeat(40))
        };
        let lines: String =
            "abc".chars().zip(slots).map(|(id, slots)| line(id, "master", "-", slots)).collect();
        parse_nodes(&(lines + &line('d', "slave", &follows.to_string().repeat(40), ""))).unwrap()
    }

    #[test]
    fn results_of_an_earlier_run_are_kept() {
        let hosts = vec![Location::new("", "h"); 4];
        let plan = plan_create(&hosts, 0, &mut fastrand::Rng::with_seed(1)).unwrap();
        assert_eq!(plan.primaries.len(), 4, "without replicas every node is a primary");
        let three = |nodes: &[Node]| {
            // Three primaries, and one left over for the first of them.
            let mut plan = plan_create(&hosts[..3], 0, &mut fastrand::Rng::with_seed(1)).unwrap();
            plan.primary_of.push(Some(0));
            let outcome = keep_what_is_done(&mut plan, &nodes.iter().collect::<Vec<_>>());
            (plan, outcome)
        };
        let (plan, outcome) = three(&nodes(["0-5460", "5461-6000", ""], 'b'));
        assert_eq!((outcome, plan.primary_of[3]), (Ok(()), Some(1)), "it follows whom it follows");
        let own = nodes(["0-5460", "5461-6000", ""], 'b');
        let missing: Vec<usize> =
            plan.primaries.iter().map(|primary| missing_slots(&own[primary.node], primary).len()).collect();
        assert_eq!(missing, [0, 10_922 - 6000, 5461]);
        for wrong in [nodes(["0-5461", "", ""], 'a'), nodes(["", "", ""], 'e')] {
            assert!(three(&wrong).1.unwrap_err().to_string().contains("CLUSTER RESET"));
        }
    }
}
