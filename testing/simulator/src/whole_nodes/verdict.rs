//! Applies the [rule for verdicts](crate::verdicts) to a cluster, to a group with Sentinels, or to single
//! servers.

use super::cluster::Cluster;
use super::keys::Key;
use super::plan::Topology;
use super::watcher::GROUP;
use crate::addresses::address;
use crate::verdicts::{BAD, Samples};
use crate::world::PORT;
use shoal_planner::facts::Form;
use shoal_planner::{Layout, replies};
use shoal_sentinel::{Address, Sentinel};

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
    let layouts = layouts(cluster, &samples);
    cluster.journal.count(BAD, layouts.is_empty().into());
    for layout in layouts {
        cluster.journal.count(samples.check(&layout, &keys)?, 1);
    }
    Ok(())
}

/// The layout in the view of the best informed node of a cluster, of each Sentinel, or else of each primary.
fn layouts(cluster: &Cluster, samples: &Samples) -> Vec<Layout> {
    let ask = &mut |address: &str| samples.ask(address);
    if cluster.settings.topology == Topology::Cluster {
        return Vec::from_iter(replies::cluster(&Vec::from_iter(samples.0.keys().cloned()), ask));
    }
    if cluster.settings.sentinels().is_empty() {
        let primaries = cluster.nodes().filter(|&node| cluster.is_primary(node));
        let layout = |node| replies::group(Form::Server, &format!("{}:{PORT}", address(node)), &[], ask);
        return primaries.map(layout).collect();
    }
    let text = |Address { host, port }: &Address| format!("{host}:{port}");
    let addresses = |sentinel: &Sentinel| {
        let group = sentinel.state().groups.remove(GROUP)?;
        Some((text(&group.master), Vec::from_iter(group.replicas.iter().map(text))))
    };
    let sentinels = cluster.settings.sentinels().filter_map(|node| cluster.sentinel(node));
    let mut groups = Vec::from_iter(sentinels.filter_map(addresses));
    groups.dedup();
    groups.iter().map(|(primary, replicas)| replies::group(Form::Sentinel, primary, replicas, ask)).collect()
}
