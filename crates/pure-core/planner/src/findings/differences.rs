//! Compares the clocks and the options of the nodes.

use super::{Finding, Level, Problem};
use crate::facts::Facts;
use crate::layout::{Layout, Node};
use crate::plans::step::shown_bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Clocks that differ by more get a warning, because keys expire by the clock of their primary.
const CLOCK_GAP_MAX_MS: i64 = 2000;
/// Limits of memory count as equal up to this difference. A percentage gives each machine its own number.
const MEMORY_GAP_MAX_PERCENT: u64 = 10;

/// Returns the value of a directive at a node.
type Reader = fn(&Facts) -> String;

/// The directives that INFO shows, except `durability`, which has its own findings.
const OPTIONS: [(&str, Reader); 6] = [
    ("maxmemory", |facts| match facts.memory_max_bytes {
        0 => "no limit".to_owned(),
        bytes => shown_bytes(bytes),
    }),
    ("maxmemory-policy", |facts| facts.memory_policy.clone()),
    ("value-compression", |facts| yes_or_no(facts.compresses)),
    ("disk-tier-size", |facts| {
        facts.tier.as_ref().map_or("0".to_owned(), |tier| shown_bytes(tier.size_bytes))
    }),
    ("appendonly", |facts| yes_or_no(facts.has_append_only_file)),
    ("cluster-forwarding", |facts| yes_or_no(facts.has_forwarding)),
];

/// One finding for each machine whose clock differs from the median clock.
pub(super) fn clocks<'a>(layout: &'a Layout) -> Vec<Finding<'a>> {
    let mut leads: Vec<_> =
        layout.nodes.iter().filter_map(|node| Some((node.facts()?.clock_lead_ms?, node))).collect();
    leads.sort_by_key(|(lead_ms, _)| *lead_ms);
    let Some(&((usual_min, usual_max), usual)) = leads.get(leads.len().saturating_sub(1) / 2) else {
        return Vec::new();
    };
    let mut named = BTreeSet::new();
    let finding = |((min, max), node): ((i64, i64), &'a Node)| {
        // A slow reply widens the bounds, so it cannot look like a wrong clock.
        let lead_ms = min.saturating_sub(usual_max).max(0) + max.saturating_sub(usual_min).min(0);
        (lead_ms.saturating_abs() > CLOCK_GAP_MAX_MS && named.insert(&node.location.machine))
            .then(|| Problem::OtherClock { node, usual, lead_ms }.at(Level::Warning))
    };
    leads.into_iter().filter_map(finding).collect()
}

/// One note for each directive that differs. A warning would stop the rolling restart that changes it.
pub(super) fn options(layout: &Layout) -> Vec<Finding<'_>> {
    let known = || {
        let answers = layout.nodes.iter().filter_map(|node| Some((node, node.facts()?)));
        answers.filter(|(_, facts)| !facts.memory_policy.is_empty())
    };
    let limits = || known().map(|(_, facts)| facts.memory_max_bytes);
    let smallest = limits().min().unwrap_or(0);
    let largest = limits().max().unwrap_or(0);
    let are_limits_close = largest - smallest <= largest / 100 * MEMORY_GAP_MAX_PERCENT;
    let finding = |(name, read): (&'static str, Reader)| {
        let mut values: BTreeMap<String, Vec<&Node>> = BTreeMap::new();
        known().for_each(|(node, facts)| values.entry(read(facts)).or_default().push(node));
        let is_equal = values.len() < 2 || name == "maxmemory" && are_limits_close;
        (!is_equal).then(|| Problem::OtherOption(name, values).at(Level::Note))
    };
    OPTIONS.into_iter().filter_map(finding).collect()
}

fn yes_or_no(is_on: bool) -> String {
    if is_on { "yes" } else { "no" }.to_owned()
}
