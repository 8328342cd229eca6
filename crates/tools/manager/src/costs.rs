//! The cost of slots, measured as keys, bytes or load.
//!
//! Keys are counted with CLUSTER COUNTKEYSINSLOT. Bytes and load come from CLUSTER SLOT-STATS.
//! For a node without these statistics, the bytes are estimated from the size of its dataset.

use crate::client::{Cluster, LinkedNode};
use crate::error::{Outcome, fail};
use crate::node::ranges;
use crate::{databases, value_types};
use shoal_planner::plans::slots::Transfer;
use shoal_planner::plans::step::shown_bytes;
use shoal_protocol::info::info_number;

/// The kind of cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    Keys,
    Bytes,
    /// The CPU time in microseconds since the node began to measure it.
    Load,
}

impl Measure {
    /// Parses the value of `--cluster-by`. Returns `None` for `slots`, which has no cost of this kind.
    pub(crate) fn parse(word: &str) -> Option<Self> {
        match word {
            "keys" => Some(Self::Keys),
            "bytes" => Some(Self::Bytes),
            "load" => Some(Self::Load),
            _ => None,
        }
    }

    fn field(self) -> &'static str {
        match self {
            Self::Keys => "key-count",
            Self::Bytes => "memory-bytes",
            Self::Load => "cpu-usec",
        }
    }
}

/// Measures the cost of each of these slots. The member must own them, and they must be sorted.
///
/// # Errors
/// The node does not answer, or does not measure the load.
pub(crate) fn measure(
    cluster: &mut Cluster,
    at: usize,
    slots: &[u16],
    measure: Measure,
) -> Outcome<Vec<u64>> {
    measure_at(&mut cluster.members[at], slots, measure)
}

/// Does the same as [`measure`] for a node alone.
pub(crate) fn measure_at(member: &mut LinkedNode, slots: &[u16], measure: Measure) -> Outcome<Vec<u64>> {
    if measure == Measure::Keys {
        return count_keys(member, slots);
    }
    if let Some(costs) = from_statistics(member, slots, measure) {
        return Ok(costs);
    }
    if measure == Measure::Load {
        let address = member.node.address();
        fail!(
            "[ERR] Node {address} does not count the load of its slots: CONFIG SET cluster-slot-stats-enabled yes."
        );
    }
    let keys = count_keys(member, slots)?;
    let info = member.text(&["INFO", "memory"])?;
    let bytes = u64::try_from(info_number(&info, "used_memory_dataset")).unwrap_or(0);
    let per_key = bytes / member.size()?.max(1).unsigned_abs();
    Ok(keys.into_iter().map(|keys| keys * per_key).collect())
}

/// Ends the command if the slots seem too large for a Shoal target. MIGRATE would evict its keys, or stop in
/// the middle of a slot. A server that refuses INFO is not checked.
pub(crate) fn require_room(cluster: &mut Cluster, transfer: &Transfer) -> Outcome {
    let reply = cluster.members[transfer.target].call(&["INFO", "memory"]).ok();
    let info = reply.as_ref().and_then(|reply| reply.as_text()).unwrap_or_default();
    let Some(free_bytes) = room_bytes(&info) else { return Ok(()) };
    if !value_types::has_shoal(cluster, transfer.target) {
        return Ok(());
    }
    let mut slots = transfer.slots.clone();
    slots.sort_unstable();
    let needed_bytes: u64 = measure(cluster, transfer.source, &slots, Measure::Bytes)?.iter().sum();
    if needed_bytes > free_bytes {
        fail!(
            "[ERR] The slots need about {}, but node {} has only {} below its maxmemory. Raise it, or move fewer slots.",
            shown_bytes(needed_bytes),
            cluster.address(transfer.target),
            shown_bytes(free_bytes)
        );
    }
    Ok(())
}

/// The room of a server below its `maxmemory` and in its disk tier, from INFO memory.
/// `None` without a limit, and with compression. Such a server can still make room, and refuses the first key
/// that does not fit.
fn room_bytes(info: &str) -> Option<u64> {
    let bytes = |name| u64::try_from(info_number(info, name)).unwrap_or(0);
    let has_limit = bytes("maxmemory") > 0 && bytes("compression_enabled") != 1;
    let limit_bytes = bytes("maxmemory") + bytes("mem_not_counted_for_evict");
    has_limit.then(|| limit_bytes.saturating_sub(bytes("used_memory")) + bytes("disk_tier_free_bytes"))
}

/// The number of keys that a member holds of each slot, in all databases.
pub(crate) fn count_keys(member: &mut LinkedNode, slots: &[u16]) -> Outcome<Vec<u64>> {
    let mut counts = vec![0; slots.len()];
    let used = databases::used(member)?;
    databases::in_each(member, &used, |member| {
        counts
            .iter_mut()
            .zip(databases::count_selected(member, slots)?)
            .for_each(|(sum, count)| *sum += count);
        Ok(())
    })?;
    Ok(counts)
}

/// Reads one figure of CLUSTER SLOT-STATS for each slot. Returns `None` if the node does not have it.
fn from_statistics(member: &mut LinkedNode, slots: &[u16], measure: Measure) -> Option<Vec<u64>> {
    let mut costs = Vec::with_capacity(slots.len());
    for (first, last) in ranges(slots) {
        let words = ["CLUSTER", "SLOT-STATS", "SLOTSRANGE", &first.to_string(), &last.to_string()];
        let reply = member.call(&words).ok()?;
        for slot in reply.as_elements()? {
            let [_, figures] = slot.as_elements()? else { return None };
            costs.push(u64::try_from(figures.field(measure.field())?.as_integer()?).ok()?);
        }
    }
    (costs.len() == slots.len()).then_some(costs)
}

#[cfg(test)]
mod tests {
    use super::room_bytes;

    #[test]
    fn the_room_of_a_target_includes_its_disk_tier() {
        for (fields, expected) in [
            ("maxmemory:0 used_memory:70", None),
            ("maxmemory:100 used_memory:70 compression_enabled:1", None),
            ("maxmemory:100 used_memory:70 mem_not_counted_for_evict:5", Some(35)),
            ("maxmemory:100 used_memory:101 disk_tier_free_bytes:900", Some(900)),
        ] {
            assert_eq!(room_bytes(&(fields.replace(' ', "\r\n") + "\r\n")), expected, "{fields}");
        }
    }
}
