//! Checks the cluster after healing. All nodes must have the same view, all slots must be covered, and no node may be
//! suspected. Every executor must follow its view.

use crate::node_model::NodeModel;
use shoal_cluster::view::{ClusterView, ViewRole};
use shoal_cluster::{NodeFlags, NodeId};

/// Returns an error that names the first missing condition.
pub(crate) fn check_healed<'a>(
    models: impl Iterator<Item = Option<&'a NodeModel>> + Clone,
) -> Result<(), String> {
    check_views(models.clone().map(|model| model?.view.as_deref()))?;
    for (index, model) in models.flatten().enumerate() {
        let Some(view) = &model.view else { continue };
        let primary = primary_of(index, view)?;
        if model.following != primary {
            return Err(format!("n{index}'s executor follows {:?} instead of {primary:?}", model.following));
        }
    }
    Ok(())
}

/// Checks the views alone. A node that is down has none.
pub(crate) fn check_views<'a>(views: impl Iterator<Item = Option<&'a ClusterView>>) -> Result<(), String> {
    let mut first: Option<Vec<(u16, u16, NodeId)>> = None;
    let mut count = 0;
    let mut known = None;
    for (index, view) in views.enumerate() {
        count += 1;
        let Some(view) = view else { return Err(format!("n{index} is down")) };
        let owners = owners(view);
        check_view(index, view, &owners)?;
        match &first {
            None => first = Some(owners),
            Some(first) if *first != owners => {
                return Err(format!("n{index} sees other owners: {owners:?} instead of {first:?}"));
            }
            Some(_) => {}
        }
        if *known.get_or_insert(view.nodes.len()) != view.nodes.len() {
            return Err(format!("n{index} knows {} nodes", view.nodes.len()));
        }
    }
    if known != Some(count) { Err(format!("{known:?} nodes are known of {count}")) } else { Ok(()) }
}

fn owners(view: &ClusterView) -> Vec<(u16, u16, NodeId)> {
    view.owners.runs().filter_map(|(first, last, owner)| Some((first, last, view.node(owner)?.id))).collect()
}

/// Returns the primary of a replica.
fn primary_of(index: usize, view: &ClusterView) -> Result<Option<NodeId>, String> {
    let ViewRole::Replica(primary) = view.role else { return Ok(None) };
    match primary.and_then(|key| view.node(key)) {
        None => Err(format!("n{index} is a replica without a primary")),
        Some(primary) if primary.flags.has(NodeFlags::PRIMARY) => Ok(Some(primary.id)),
        Some(_) => Err(format!("n{index} is a replica of a replica")),
    }
}

fn check_view(index: usize, view: &ClusterView, owners: &[(u16, u16, NodeId)]) -> Result<(), String> {
    if !view.is_ok {
        return Err(format!("n{index} takes the cluster to be down"));
    }
    let covered: usize = owners.iter().map(|&(first, last, _)| usize::from(last - first) + 1).sum();
    if covered != 16384 {
        return Err(format!("n{index} sees {covered} slots covered"));
    }
    let bad = NodeFlags::FAILED | NodeFlags::SUSPECTED | NodeFlags::HANDSHAKE | NodeFlags::NO_ADDRESS;
    if let Some(node) = view.nodes.iter().find(|node| node.flags.has(bad)) {
        return Err(format!("n{index} sees {:?} as {}", node.id, node.flags.text()));
    }
    primary_of(index, view)?;
    let mut epochs: Vec<u64> = view
        .nodes
        .iter()
        .filter(|node| node.flags.has(NodeFlags::PRIMARY))
        .map(|node| node.config_epoch)
        .collect();
    epochs.sort_unstable();
    if epochs.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(format!("n{index} sees primaries with one config epoch: {epochs:?}"));
    }
    Ok(())
}
