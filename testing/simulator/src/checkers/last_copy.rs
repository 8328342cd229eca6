//! Checks that the last copy of a shard's data is never replaced by an empty or a foreign one. Slots must not move in such a run.

use crate::keys::Keys;
use crate::scenario::share_of_slots;
use crate::world::World;
use shoal_cluster::{ClusterView, NodeFlags};

/// Checks a replica that is about to replace its keys by `new`.
pub(crate) fn check_copy(world: &World, replica: usize, new: &Keys) -> Result<(), String> {
    let Some(shard) = world.keys_of(replica).and_then(|keys| shard_of(world, keys)) else { return Ok(()) };
    let holds = |keys: &Keys| shard_of(world, keys) == Some(shard);
    let mut others =
        (0..world.node_count()).filter(|&node| node != replica).filter_map(|node| world.keys_of(node));
    if holds(new) || others.any(holds) {
        return Ok(());
    }
    Err(format!(
        "last copy: n{replica} replaces the only keys of shard {shard} by those of {:?}",
        shard_of(world, new)
    ))
}

/// Checks a primary that is about to confirm a write. Its keys must be those of its shard. If it has none, no replica within
/// its reach may have them, because that replica would soon copy the one new write.
pub(crate) fn check_write(world: &World, primary: usize, view: &ClusterView) -> Result<(), String> {
    let is_own =
        |node| world.keys_of(node).and_then(|keys| keys.iter().next()).map(|(slot, _)| view.owns(slot));
    let replicas = view.nodes.iter().filter(|node| node.primary == Some(view.myself));
    let reachable = replicas.filter(|node| !node.flags.has(NodeFlags::FAILED | NodeFlags::SUSPECTED));
    let holder =
        reachable.filter_map(|node| world.ids.get(&node.id)).find(|&&node| is_own(node) == Some(true));
    match (is_own(primary), holder) {
        (Some(false), _) => Err(format!("last copy: n{primary} serves with the keys of another shard")),
        (None, Some(holder)) => {
            Err(format!("last copy: n{primary} serves without the keys that n{holder} has"))
        }
        _ => Ok(()),
    }
}

fn shard_of(world: &World, keys: &Keys) -> Option<usize> {
    let (slot, _) = keys.iter().next()?;
    let primaries = world.scenario.primaries;
    (0..primaries).find(|&shard| share_of_slots(primaries, shard).contains(&slot))
}
