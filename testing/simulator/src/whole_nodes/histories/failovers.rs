//! The events in which a primary is replaced, and in which a wrong verdict is likely.

use super::last_copies;
use super::source::Source;
use crate::addresses::address;
use crate::circumstances::Circumstance;
use crate::whole_nodes::contents::FILLER;
use crate::whole_nodes::keys::Key;
use crate::whole_nodes::plan::{Fault, Storage, Topology};
use crate::world::PORT;

/// The longest time in which a supervisor restarts a process.
const RESTART_MAX_US: u64 = 20_000;
/// The longest time for which busy replicas delay a failover. It is below the timeouts of the nodes and the Sentinels.
const DELAY_MAX_US: u64 = 900_000;
/// A replica replaces a dead primary within this time.
const FAILOVER_US: u64 = 3_500_000;
/// The time in which the clients write several keys.
const WRITING_US: u64 = 100_000;
/// More than a backup needs to count a fall of the number of keys as a loss.
const EXPIRING_KEYS_MAX: usize = 16;
/// The expiring keys end this long after the failover.
const EXPIRY_MARGIN_US: u64 = 500_000;
const PROLONGED_S: u64 = 3600;

/// A supervisor restarts the killed primary at once, from its files. The tools see it before the failover.
/// Only with `has_writers`, clients write meanwhile. Otherwise the replicas have everything.
pub(super) fn restart_quickly(
    source: &mut Source,
    slot: u16,
    nodes: &[usize],
    has_writers: bool,
) -> Result<(), String> {
    if !has_writers {
        save_moves(source, nodes[0]);
    }
    // The last snapshot of the primary lacks these writes.
    source.begin_writing(slot);
    source.rest_after(WRITING_US)?;
    if has_writers {
        source.begin_writing(slot);
    } else {
        source.settle()?;
    }
    let now_us = source.cluster.network.now_us();
    let delay_us = source.rng().below(DELAY_MAX_US);
    let down_us = source.rng().below(RESTART_MAX_US);
    source.cluster.schedule_fault(now_us, Fault::Pause, nodes[1..].to_vec(), delay_us);
    source.cluster.schedule_fault(now_us, Fault::Kill, nodes[..1].to_vec(), down_us);
    source.cluster.journal.count("quick restarts", 1);
    source.rest_after(if has_writers { delay_us } else { WRITING_US })
}

/// A script promotes a replica that has been cut off, and points the other servers at it with REPLICAOF.
pub(super) fn follow_stale_primary(source: &mut Source, slot: u16, nodes: &[usize]) -> Result<(), String> {
    let stale = nodes[1];
    let now_us = source.cluster.network.now_us();
    source.cluster.schedule_fault(now_us, Fault::Separate, vec![nodes[0], stale], DELAY_MAX_US);
    source.begin_writing(slot);
    source.rest_after(WRITING_US)?;
    let mut followers = Vec::from_iter(nodes.iter().copied().filter(|node| *node != stale));
    if followers.len() > 1 && source.rng().chance(1, 2) {
        let now_us = source.cluster.network.now_us();
        source.cluster.schedule_fault(now_us, Fault::LoseKeys, vec![followers.remove(0)], FAILOVER_US);
    }
    let Source { cluster, operator, .. } = source;
    _ = operator.order(cluster, stale, "REPLICAOF NO ONE");
    for node in followers {
        _ = operator.order(cluster, node, &format!("REPLICAOF {} {PORT}", address(stale)));
    }
    cluster.journal.count("stale primaries", 1);
    source.rest_after(DELAY_MAX_US)
}

/// The primary of a durable shard loses power with writes that it has not confirmed. It returns after its successor
/// was restarted, so it has missed two changes of the replication ID.
pub(super) fn miss_two_ids(source: &mut Source, slot: u16, nodes: &[usize]) -> Result<(), String> {
    let now_us = source.cluster.network.now_us();
    source.cluster.schedule_fault(now_us, Fault::Separate, nodes.to_vec(), FAILOVER_US);
    source.cluster.schedule_fault(now_us + WRITING_US, Fault::PowerCut, vec![nodes[0]], 2 * FAILOVER_US);
    source.begin_writing(slot);
    source.rest_after(FAILOVER_US)?;
    if let Some(successor) = source.primary_of(slot) {
        let now_us = source.cluster.network.now_us();
        source.cluster.schedule_fault(now_us, Fault::Terminate, vec![successor], WRITING_US);
        source.cluster.journal.count("twice missed IDs", 1);
    }
    source.rest_after(FAILOVER_US)
}

/// Keys expire while their primary is down. Clients have prolonged some of them at its successor.
pub(super) fn expire_across_failover(source: &mut Source, slot: u16, nodes: &[usize]) -> Result<(), String> {
    let tag = Key::all(source.cluster.settings.shards).iter().find(|key| key.slot == slot).map(|key| key.tag);
    let count = 1 + source.rng().index(EXPIRING_KEYS_MAX);
    let names = Vec::from_iter((0..count).map(|index| format!("{{{}}}expiring{index}", tag.unwrap_or(0))));
    let life_us = FAILOVER_US + EXPIRY_MARGIN_US;
    let lines = Vec::from_iter(names.iter().map(|name| format!("SET {name} {FILLER} PX {}", life_us / 1000)));
    source.cluster.journal.record_event(Circumstance::Expiry);
    save_moves(source, nodes[0]);
    source.operator.database = 0;
    _ = source.operator.order(&mut source.cluster, nodes[0], &lines.join("\n"));
    source.rest_after(WRITING_US)?;
    let fault = if source.rng().chance(1, 2) { Fault::Terminate } else { Fault::Kill };
    source.cluster.schedule_fault(source.cluster.network.now_us(), fault, vec![nodes[0]], life_us);
    source.cluster.run_for(FAILOVER_US)?;
    if let Some(successor) = source.primary_of(slot) {
        for name in &names[..source.rng().index(count + 1)] {
            _ = source.operator.order(
                &mut source.cluster,
                successor,
                &format!("EXPIRE {name} {PROLONGED_S}"),
            );
        }
        source.cluster.journal.count("expired keys", count as u64);
    }
    source.rest_after(EXPIRY_MARGIN_US)
}

/// A primary that has been cut off deletes the only key of a slot, saves its data, and crashes. If its successor
/// serves that key, a node must list the loss.
pub(super) fn lose_deletion(source: &mut Source, shard: usize, nodes: &[usize]) -> Result<(), String> {
    let key = Key::solitary(source.cluster.settings.shards, shard);
    let primary = nodes[0];
    source.operator.database = 0;
    if source.operator.order(&mut source.cluster, primary, &format!("SET {key} {FILLER}")).is_err() {
        return Ok(());
    }
    source.rest_after(WRITING_US)?;
    let Source { cluster, operator, .. } = source;
    cluster.schedule_fault(cluster.network.now_us(), Fault::Separate, nodes.to_vec(), FAILOVER_US);
    cluster.run_for(RESTART_MAX_US)?;
    let is_saved = operator.order(cluster, primary, &format!("DEL {key}\nSAVE")).is_ok();
    // A node without keys has nothing to set aside.
    let has_last_copy = is_saved && cluster.key_count(primary).is_some_and(|keys| keys > 0);
    cluster.schedule_fault(cluster.network.now_us() + WRITING_US, Fault::Kill, vec![primary], FAILOVER_US);
    source.rest_after(FAILOVER_US)?;
    if !has_last_copy || source.settle().is_err() {
        return Ok(());
    }
    source.rest_after(WRITING_US)?;
    let Some(owner) = source.primary_of(key.slot) else { return Ok(()) };
    let reply = source.operator.ask(&mut source.cluster, owner, &format!("EXISTS {key}"));
    if !reply.is_ok_and(|reply| reply.as_integer() == Some(1)) {
        return Ok(());
    }
    source.cluster.journal.count("lost deletions", 1);
    if last_copies::listed(source)?.iter().any(|(_, loss)| loss.slots.contains(key.slot)) {
        Ok(())
    } else {
        Err(format!("the deletion of {key} is lost, but no node lists that"))
    }
}

/// A snapshot from before the move of a slot has its keys, but no proof that the receiving node has got them.
/// A primary that loads it therefore sets these keys aside.
fn save_moves(source: &mut Source, primary: usize) {
    let Source { cluster, operator, .. } = source;
    if cluster.settings.topology == Topology::Cluster && cluster.settings.storage == Storage::Snapshots {
        _ = operator.order_until_done(cluster, primary, "SAVE");
    }
}
