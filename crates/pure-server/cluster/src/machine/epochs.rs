//! Changes of the config epoch of this node.

use super::state::State;
use crate::interface::LogLevel;
use crate::messages::Header;
use crate::view::NodeKey;

/// The lead of a shard that an operator has forced. Its lost members may still be a majority, and can return
/// behind a partition. This is enough for thousands of their elections and ratifications.
const FORCED_LEAD: u64 = 1_000_000;

/// Gives this node the greatest config epoch, without a vote, for example after the import of a slot or for
/// TAKEOVER. If two nodes do this at the same time, [`resolve_collision`] gives them different epochs.
/// Returns whether the epoch has changed.
pub(super) fn bump_config_epoch(state: &mut State) -> bool {
    let greatest = state.nodes().greatest_config_epoch().max(state.current_epoch());
    let mine = state.me().config_epoch;
    if mine != 0 && mine == greatest {
        return false;
    }
    set_config_epoch(state, state.current_epoch().max(mine).saturating_add(1));
    true
}

/// Raises the current epoch by [`FORCED_LEAD`]. A primary takes it at once, and a replica with its promotion.
pub(super) fn outrank_lost_members(state: &mut State) {
    let epoch = state.current_epoch().max(state.me().config_epoch).saturating_add(FORCED_LEAD);
    state.raise_epoch(epoch);
    if state.me().is_primary() {
        set_config_epoch(state, epoch);
    }
}

/// Resolves a collision of two primaries with the same config epoch. The one with the smaller name takes a
/// new epoch, so that finally all epochs differ. A node waits with this until its grants have ended. After a
/// restart it would forget a grant, and its greater epoch would win against the new owner.
///
/// Between Shoal nodes, a primary without slots always gives way to an owner. The owner may return from a
/// long absence, and with a new epoch it would take its slots back from its successor.
pub(super) fn resolve_collision(state: &mut State, sender: NodeKey, header: &Header) {
    let Some(node) = state.node(sender) else { return };
    let me = state.me();
    let is_mixed = header.shoal_version > 0
        && state.config().announces_shoal
        && me.has_slots() == header.slots.is_empty();
    let gives_way = if is_mixed { !me.has_slots() } else { me.id < node.id };
    if header.config_epoch != me.config_epoch
        || node.config_epoch != me.config_epoch
        || !node.is_primary()
        || !me.is_primary()
        || !gives_way
        || state.slots().has_grants()
    {
        return;
    }
    let id = node.id;
    let epoch = state.next_epoch();
    state.me_mut().config_epoch = epoch;
    let text = format!("WARNING: configEpoch collision with node {id}. configEpoch set to {epoch}");
    state.log(LogLevel::Verbose, text);
}

pub(super) fn set_config_epoch(state: &mut State, epoch: u64) {
    assert!(epoch >= state.me().config_epoch, "the config epoch falls to {epoch}");
    state.raise_epoch(epoch);
    state.me_mut().config_epoch = epoch;
    state.log(LogLevel::Warning, format!("New configEpoch set to {epoch}"));
}
