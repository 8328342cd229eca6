//! The command `--cluster drain`. It moves all slots of a primary to the other primaries.
//! With `--cluster-delete`, the node then leaves the cluster.

use crate::client::Cluster;
use crate::context::{Context, Entry};
use crate::error::{Outcome, fail};
use crate::moving::KeyMoves;
use crate::names::ADVICE;
use crate::node::ranges;
use crate::operator::{log, out};
use crate::{atomic_moves, check, membership};
use serde_json::json;
use shoal_planner::plans::slots::{Transfer, advise_whole_move, level};

#[derive(Clone, Debug)]
pub struct Drain {
    pub entry: Entry,
    pub node: String,
    /// Whether the node then leaves the cluster.
    pub delete: bool,
    pub simulate: bool,
    pub keys: KeyMoves,
}

/// Loads, checks, plans, asks and carries the plan out.
pub fn run(command: &Drain, context: &Context) -> Outcome<i32> {
    let mut cluster = Cluster::load(&command.entry, context)?;
    let is_json = context.operator.manner.is_json;
    check::require_clean(&mut cluster, "draining a node")?;
    let (source, transfers) = transfers(&cluster, &command.node)?;
    let slots = cluster.members[source].node.slots.clone();
    if command.simulate || !is_json {
        show(&mut cluster, &transfers, source, command)?;
    }
    if command.simulate {
        return Ok(0);
    }
    if is_json && !context.operator.manner.says_yes {
        fail!("--json asks no questions: say --cluster-yes, too.");
    }
    if !slots.is_empty() && !context.operator.confirm("Do you want to move these slots?") {
        return Ok(1);
    }
    atomic_moves::move_all(&mut cluster, &transfers, command.keys.plain(!is_json), context).map_err(
        |mut error| {
            error.text = advise_whole_move(&error.text);
            error
        },
    )?;
    let is_deleted = command.delete && delete(&cluster, source, &transfers, context)? == 0;
    if is_json {
        context.operator.answer(
            json!({"ok": true, "simulated": false, "transfers": described(&cluster, &transfers), "deleted": is_deleted}),
        );
    } else {
        let address = cluster.address(source);
        log!(context.operator, Success, "[OK] Node {address} has no slots any more.\n");
    }
    Ok(i32::from(command.delete && !is_deleted))
}

/// Takes a drained node out of the cluster. Returns the exit code.
pub(crate) fn delete(
    cluster: &Cluster,
    source: usize,
    transfers: &[Transfer],
    context: &Context,
) -> Outcome<i32> {
    // After the loss of its last slot, the node and its replicas may follow another primary.
    // So the cluster is loaded again.
    let id = &cluster.node(source).id;
    let asked = cluster.entry(transfers.first().map_or(other_than(source), |transfer| transfer.target));
    let mut cluster = Cluster::load(&asked, context)?;
    let removed = cluster.members.iter().position(|member| member.node.id == *id);
    removed
        .map_or(Ok(0), |removed| membership::remove(&mut cluster, removed, context.operator.manner.is_json))
}

/// Finds the primary with this address or id, and plans the transfer of its slots to the other primaries.
pub(crate) fn transfers(cluster: &Cluster, id: &str) -> Outcome<(usize, Vec<Transfer>)> {
    let found = cluster.find_member(id)?;
    let Some(source) = found.filter(|&index| !cluster.members[index].node.is_replica()) else {
        fail!("*** The specified node ({id}) is not known or not a master. {ADVICE}");
    };
    let others = cluster.other_primaries(source).into_iter();
    let others: Vec<_> = others.map(|index| (index, cluster.node(index).slots.len())).collect();
    if others.is_empty() {
        fail!("*** No other master can take the slots of this one.");
    }
    Ok((source, level(source, &cluster.members[source].node.slots, &others)))
}

/// The steps, with the keys that they move.
fn show(cluster: &mut Cluster, transfers: &[Transfer], source: usize, command: &Drain) -> Outcome {
    let mut keys = Vec::new();
    for transfer in transfers {
        keys.push(
            crate::costs::count_keys(&mut cluster.members[source], &transfer.slots)?.iter().sum::<u64>(),
        );
    }
    if cluster.operator.manner.is_json {
        let mut shown = described(cluster, transfers);
        for (step, keys) in shown.iter_mut().zip(&keys) {
            step["keys"] = json!(keys);
        }
        cluster
            .operator
            .answer(json!({"ok": true, "simulated": true, "transfers": shown, "delete": command.delete}));
        return Ok(());
    }
    let from = cluster.address(source);
    log!(cluster.operator, Information, ">>> Draining node {from}\n");
    for (transfer, keys) in transfers.iter().zip(&keys) {
        let to = cluster.address(transfer.target);
        out!(
            cluster.operator,
            "Moving {} slots with {keys} keys from {from} to {to}\n",
            transfer.slots.len()
        );
    }
    Ok(())
}

/// A member that is not this one.
fn other_than(index: usize) -> usize {
    usize::from(index == 0)
}

fn described(cluster: &Cluster, transfers: &[Transfer]) -> Vec<serde_json::Value> {
    let id = |index: usize| cluster.members[index].node.id.clone();
    let step = |transfer: &Transfer| {
        json!({
            "from": id(transfer.source),
            "to": id(transfer.target),
            "slots": ranges(&transfer.slots),
            "slot_count": transfer.slots.len(),
        })
    };
    transfers.iter().map(step).collect()
}
