//! Applies the [rule for verdicts](crate::verdicts) to a cluster, or to a group with Sentinels.

use super::cluster::Cluster;
use super::keys::Key;
use super::plan::Topology;
use super::watcher::GROUP;
use crate::addresses::address;
use crate::verdicts::{BAD, Samples};
use crate::world::PORT;
use shoal_planner::facts::Form;
use shoal_planner::{Layout, replies};
use shoal_sentinel::Address;

/// Fails if `shoal status` would say that all is well, although a write is refused or a replica has no link.
///
/// The check takes no virtual time and no random number, so it can run at any moment, also during faults.
pub(super) fn check(cluster: &mut Cluster) -> Result<(), String> {
    let mut keys = Key::all(cluster.settings.shards);
    keys.dedup_by_key(|key| key.slot);
    let keys = Vec::from_iter(keys.iter().map(Key::to_string));
    let nodes = Vec::from_iter(cluster.nodes());
    let sample = |node: usize| (format!("{}:{PORT}", address(node)), cluster.sample(node, &keys));
    let samples = Samples(nodes.into_iter().map(sample).collect());
    let name = match layout(cluster, &samples) {
        Some(layout) => samples.check(&layout, &keys)?,
        None => BAD,
    };
    cluster.journal.count(name, 1);
    Ok(())
}

/// The layout in the view of the best informed node or Sentinel. `None` if none of them answers.
fn layout(cluster: &Cluster, samples: &Samples) -> Option<Layout> {
    let ask = &mut |address: &str| samples.ask(address);
    if cluster.settings.topology == Topology::Cluster {
        return replies::cluster(&Vec::from_iter(samples.0.keys().cloned()), ask);
    }
    let sentinels = cluster.settings.sentinels().filter_map(|node| cluster.sentinel(node));
    let group =
        sentinels.max_by_key(|sentinel| sentinel.config_epoch(GROUP))?.state().groups.remove(GROUP)?;
    let text = |Address { host, port }: &Address| format!("{host}:{port}");
    let replicas = Vec::from_iter(group.replicas.iter().map(text));
    Some(replies::group(Form::Sentinel, &text(&group.master), &replicas, ask))
}
