//! Plans the repairs of `--cluster fix` for each slot, with the known facts about the slot.

use super::step::{Cost, PlannedStep, Risk};
use crate::cluster::client::Cluster;
use crate::cluster::client::Member;
use crate::cluster::costs::{Measure, measure};
use crate::exit::Step;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fmt::Write;

/// The known facts about a slot. `evidence` has the ownership, epoch and keys for every primary that is involved.
#[derive(Default)]
pub(in crate::cluster) struct SlotState {
    pub owners: Vec<usize>,
    pub holders: Vec<(usize, u64)>,
    pub migrating: Vec<usize>,
    pub importing: Vec<usize>,
    pub evidence: Json,
}

/// The repairs that `fix` would do. Open slots have one step each. Uncovered slots go to a node that has keys of them.
pub(in crate::cluster) fn repairs(cluster: &mut Cluster, uncovered: &[u16]) -> Step<Vec<PlannedStep>> {
    let open_of = |member: &Member| {
        member.node.migrating.keys().chain(member.node.importing.keys()).copied().collect::<Vec<_>>()
    };
    let open = Vec::from_iter(cluster.members.iter().flat_map(open_of).collect::<BTreeSet<u16>>());
    let mut steps = Vec::new();
    let states = look_at(cluster, &open)?;
    for (slot, state) in open.iter().zip(states) {
        steps.push(repair_of_open_slot(cluster, *slot, state));
    }
    let closed: Vec<u16> =
        uncovered.iter().copied().filter(|slot| open.binary_search(slot).is_err()).collect();
    let mut empty = Vec::new();
    for (slot, state) in closed.iter().zip(look_at(cluster, &closed)?) {
        if state.holders.is_empty() {
            empty.push(*slot);
        } else {
            steps.push(repair_of_uncovered_slot(cluster, *slot, state));
        }
    }
    if !empty.is_empty() {
        let text = format!("give {} slots without an owner and without keys to any primary", empty.len());
        let cost = Cost { slots: empty.len(), ..Cost::default() };
        let why = "no reachable node has keys of them; nodes that cannot be reached may";
        let risk = if cluster.unreachable_primaries > 0 { Risk::High } else { Risk::Low };
        steps.push(PlannedStep { slots: empty, cost, ..PlannedStep::new("cover", text, risk, why) });
    }
    Ok(steps)
}

/// Asks all primaries about slots.
pub(in crate::cluster) fn look_at(cluster: &mut Cluster, slots: &[u16]) -> Step<Vec<SlotState>> {
    let primaries = cluster.primaries();
    let mut keys: BTreeMap<usize, Vec<u64>> = BTreeMap::new();
    for &index in &primaries {
        keys.insert(index, measure(cluster, index, slots, Measure::Keys)?);
    }
    let state = |(place, &slot): (usize, &u16)| {
        let node = |index: usize| &cluster.members[index].node;
        let count = |index: usize| keys.get(&index).and_then(|keys| keys.get(place)).copied().unwrap_or(0);
        let with = |wanted: &dyn Fn(usize) -> bool| -> Vec<usize> {
            primaries.iter().copied().filter(|&index| wanted(index)).collect()
        };
        let owners = with(&|index| node(index).slots.binary_search(&slot).is_ok());
        let migrating = with(&|index| node(index).migrating.contains_key(&slot));
        let importing = with(&|index| node(index).importing.contains_key(&slot));
        let involved = with(&|index| {
            count(index) > 0 || [&owners, &migrating, &importing].iter().any(|list| list.contains(&index))
        });
        let nodes: Vec<Json> = involved
            .iter()
            .map(|&index| {
                json!({
                    "node": node(index).id, "address": node(index).address(), "owner": owners.contains(&index),
                    "epoch": node(index).epoch, "keys": count(index),
                    "migrating_to": node(index).migrating.get(&slot), "importing_from": node(index).importing.get(&slot),
                })
            })
            .collect();
        let holders =
            primaries.iter().map(|&index| (index, count(index))).filter(|(_, keys)| *keys > 0).collect();
        SlotState { owners, holders, migrating, importing, evidence: json!({"slot": slot, "nodes": nodes}) }
    };
    Ok(slots.iter().enumerate().map(state).collect())
}

/// Describes the evidence as text, with the owner of the slot, the epochs and the keys.
pub(in crate::cluster) fn in_words(evidence: &Json) -> String {
    let nodes = evidence["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let words = nodes.iter().map(|node| {
        let mut text = format!("{} ", node["address"].as_str().unwrap_or_default());
        text += if node["owner"] == true { "owns it" } else { "does not own it" };
        let _ = write!(text, ", epoch {}, {} keys", node["epoch"], node["keys"]);
        text
    });
    words.collect::<Vec<_>>().join("; ")
}

fn repair_of_open_slot(cluster: &Cluster, slot: u16, state: SlotState) -> PlannedStep {
    let address = |index: usize| cluster.address(index);
    let claims =
        state.owners.len() + state.holders.iter().filter(|(node, _)| !state.owners.contains(node)).count();
    let known = in_words(&state.evidence);
    let step = match (&state.owners[..], &state.migrating[..], &state.importing[..]) {
        (&[_], &[source], &[target]) => {
            let text = format!(
                "finish moving slot {slot} from {} to {} ({known})",
                address(source),
                address(target)
            );
            let step =
                PlannedStep::new("finish-move", text, Risk::Low, "both nodes say that it is moving there");
            step.from(cluster.node(source)).to(cluster.node(target))
        }
        (&[owner], ..) if claims == 1 => {
            let text = format!("close slot {slot}, which stays at {} ({known})", address(owner));
            let why = "it has one owner, and no other node has keys of it";
            PlannedStep::new("close", text, Risk::Low, why).to(cluster.node(owner))
        }
        (&[owner], ..) => {
            let text = format!("move the keys of slot {slot} home to {} ({known})", address(owner));
            let why =
                "keys that are on both sides are compared; they are replaced only if told, and saved before";
            PlannedStep::new("move-keys", text, Risk::Medium, why).to(cluster.node(owner))
        }
        _ => {
            let text = format!("give slot {slot} to the node with the most keys of it ({known})");
            PlannedStep::new("choose-owner", text, Risk::High, "it has no single owner: this is a guess")
        }
    };
    for_slot(step, slot, state)
}

/// Adds the slot, its keys and the known facts to a step.
fn for_slot(step: PlannedStep, slot: u16, state: SlotState) -> PlannedStep {
    let cost = Cost { slots: 1, keys: state.holders.iter().map(|(_, keys)| keys).sum(), bytes: 0 };
    PlannedStep { evidence: state.evidence, ..step.with(vec![slot], cost) }
}

fn repair_of_uncovered_slot(cluster: &Cluster, slot: u16, state: SlotState) -> PlannedStep {
    let known = in_words(&state.evidence);
    let most = state.holders.iter().max_by_key(|(_, keys)| *keys).map(|(node, _)| *node);
    let (to, target) = most.map_or_else(Default::default, |node| {
        (Some(cluster.members[node].node.id.clone()), cluster.address(node))
    });
    let step = if state.holders.len() == 1 {
        let text = format!("give slot {slot} to {target} ({known})");
        PlannedStep::new("cover", text, Risk::Medium, "it has no owner, and only this node has keys of it")
    } else {
        let text = format!("give slot {slot} to {target} and move the others' keys there ({known})");
        let why = "several nodes have keys of it: which are newer is a guess";
        PlannedStep::new("gather-keys", text, Risk::High, why)
    };
    for_slot(PlannedStep { to, ..step }, slot, state)
}
