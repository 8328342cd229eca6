//! The nodes that have failed or were promoted several times.
//! Each node keeps them, because each can become the coordinator.
//!
//! One loss or one promotion is normal. After each further one, the node rests twice as long before its next
//! promotion.

use crate::NodeId;
use shoal_state_machine::Monotonic;
use std::collections::BTreeMap;

/// The limits of the unit of all times, which is `cluster-replace-after`.
const UNIT_MS: std::ops::RangeInclusive<u64> = 1000..=10_000;
/// The longest rest is 2 to this power units.
const DOUBLINGS_MAX: u32 = 7;
/// A node is forgiven when it has had no setback for this number of units after its rest.
const MEMORY_UNITS: u64 = 60;
/// Further setbacks are not recorded.
const ENTRIES_MAX: usize = 2 * crate::nodes_conf::MAX_NODES;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setback {
    /// The node has returned after a loss.
    Return,
    /// The node was told to take over. If it is told again soon, the first attempt has failed or was undone.
    Promotion,
}

#[derive(Debug, Default)]
pub(super) struct Setbacks {
    /// The number of setbacks, and the time of the last one.
    entries: BTreeMap<(NodeId, Setback), (u32, Monotonic)>,
}

impl Setbacks {
    pub fn record(&mut self, now: Monotonic, node: NodeId, setback: Setback) {
        if self.entries.len() < ENTRIES_MAX {
            let (count, at) = self.entries.entry((node, setback)).or_default();
            *count = count.saturating_add(1);
            *at = now;
        }
    }

    pub fn forgive(&mut self, now: Monotonic, replace_after_ms: u64) {
        let unit_ms = unit_ms(replace_after_ms);
        self.entries
            .retain(|_, (count, at)| now.ms_since(*at) < (rest_units(*count) + MEMORY_UNITS) * unit_ms);
    }

    pub fn is_resting(&self, now: Monotonic, replace_after_ms: u64, node: NodeId) -> bool {
        let mut own = self.entries.range((node, Setback::Return)..=(node, Setback::Promotion));
        own.any(|(_, (count, at))| now.ms_since(*at) < rest_units(*count) * unit_ms(replace_after_ms))
    }
}

fn unit_ms(replace_after_ms: u64) -> u64 {
    replace_after_ms.clamp(*UNIT_MS.start(), *UNIT_MS.end())
}

fn rest_units(count: u32) -> u64 {
    if count < 2 { 0 } else { 1 << (count - 1).min(DOUBLINGS_MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_further_setback_doubles_the_rest_until_the_node_is_forgiven() {
        let mut setbacks = Setbacks::default();
        let mut now = Monotonic(0);
        let node = NodeId::PROBE;
        for (pause_s, rest_s) in [(0, 0), (1, 20), (1, 40), (639, 80), (680, 0)] {
            now = now.plus_ms(pause_s * 1000);
            setbacks.forgive(now, 10_000);
            setbacks.record(now, node, Setback::Return);
            let end =
                (0..100).find(|seconds| !setbacks.is_resting(now.plus_ms(seconds * 1000), 10_000, node));
            assert_eq!(end, Some(rest_s));
        }
    }
}
