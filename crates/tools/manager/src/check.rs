//! Checks whether a cluster is complete and consistent.
//! The findings are values, and text and JSON are made from them.

use crate::client::{Cluster, LinkedNode};
use crate::costs::count_keys;
use crate::error::{Error, ErrorKind, Outcome, fail};
use crate::node::{Node, OpenSlots, describe, ranges, signature};
use crate::operator::{Operator, log, out};
use crate::{layout, links, node_settings};
use serde_json::{Value as Json, json};
use shoal_planner::Layout;
use shoal_planner::findings::{Finding, Problem, findings as judge, unfolded};
use shoal_protocol::slot::SLOT_COUNT;
use std::collections::BTreeSet;

/// The results of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// All nodes agree on the owner of every slot.
    pub consistent: bool,
    /// Nodes with slots that are leaving, and the slots.
    pub migrating: Vec<(String, Vec<u16>)>,
    /// Nodes with slots that are arriving, and the slots.
    pub importing: Vec<(String, Vec<u16>)>,
    /// The slots without an owner.
    pub uncovered: Vec<u16>,
    /// The slots with several owners, and the addresses of these owners. `None` if this was not checked.
    pub multiple_owners: Option<Vec<(u16, Vec<String>)>>,
    /// Replicas that receive nothing from their primary. The cluster serves all slots without them.
    pub replica_faults: Vec<String>,
    /// Users and function libraries that only some nodes have, and those and directives that differ.
    pub gaps: Vec<String>,
    pub layout: Layout,
}

impl Findings {
    /// Whether the check found no problem.
    pub(crate) fn is_clean(&self) -> bool {
        self.consistent
            && self.migrating.is_empty()
            && self.importing.is_empty()
            && self.uncovered.is_empty()
            && self.multiple_owners.as_ref().is_none_or(Vec::is_empty)
    }

    pub(crate) fn open_slots(&self) -> BTreeSet<u16> {
        self.migrating.iter().chain(&self.importing).flat_map(|(_, slots)| slots.iter().copied()).collect()
    }

    /// How many things are wrong, as `redis-cli` counts them.
    pub(crate) fn error_count(&self) -> usize {
        usize::from(!self.consistent)
            + self.migrating.len()
            + self.importing.len()
            + usize::from(!self.uncovered.is_empty())
    }

    pub(crate) fn to_json(&self, nodes: &[Node]) -> Json {
        let open = |slots: &[(String, Vec<u16>)]| {
            slots.iter().map(|(node, slots)| json!({"node": node, "slots": slots})).collect::<Vec<_>>()
        };
        let owners = self.multiple_owners.as_ref().map(|owners| {
            owners.iter().map(|(slot, nodes)| json!({"slot": slot, "nodes": nodes})).collect::<Vec<_>>()
        });
        json!({
            "ok": self.is_clean(),
            "nodes": nodes.iter().map(node_json).collect::<Vec<_>>(),
            "consistent": self.consistent,
            "migrating": open(&self.migrating),
            "importing": open(&self.importing),
            "uncovered_slots": ranges(&self.uncovered),
            "multiple_owners": owners,
            "replica_faults": self.replica_faults,
            "gaps": self.gaps,
        })
    }
}

pub(crate) fn node_json(node: &Node) -> Json {
    json!({
        "id": node.id,
        "host": node.host,
        "port": node.port,
        "role": if node.is_replica() { "replica" } else { "primary" },
        "primary": node.primary_id,
        "flags": node.flags,
        "slots": ranges(&node.slots),
        "slot_count": node.slots.len(),
        "replica_count": node.replica_count,
    })
}

/// Finds the problems of a cluster. `views` has the nodes that each member knows, or `None` if the member did
/// not answer.
pub(crate) fn diagnose(nodes: &[Node], views: &[Option<Vec<Node>>]) -> Findings {
    let open = |slots_of: fn(&Node) -> &OpenSlots| {
        nodes
            .iter()
            .filter(|node| !slots_of(node).is_empty())
            .map(|node| (node.address(), slots_of(node).keys().copied().collect()))
            .collect()
    };
    let covered: BTreeSet<u16> = nodes.iter().flat_map(|node| node.slots.iter().copied()).collect();
    Findings {
        consistent: agree(views),
        migrating: open(|node| &node.migrating),
        importing: open(|node| &node.importing),
        uncovered: (0..SLOT_COUNT).filter(|slot| !covered.contains(slot)).collect(),
        ..Findings::default()
    }
}

/// What keeps replicas from the data of their primaries.
fn replica_faults<'a>(cluster: &mut Cluster, findings: impl Iterator<Item = &'a Finding<'a>>) -> Vec<String> {
    let fault = |finding: &Finding<'_>| {
        let (Problem::Unlinked(replica, link) | Problem::Copying(replica, link)) = finding.problem else {
            return None;
        };
        let member = cluster.members.iter_mut().find(|member| member.node.id == replica.id)?;
        (link.copied_bytes == 0).then(|| links::fault(member))
    };
    findings.filter_map(fault).collect()
}

/// Whether all views give the slots to the same nodes. One view alone agrees with itself.
pub(crate) fn agree(views: &[Option<Vec<Node>>]) -> bool {
    let signatures: Option<Vec<_>> = views.iter().map(|view| view.as_deref().and_then(signature)).collect();
    views.len() <= 1
        || signatures.is_some_and(|signatures| signatures.windows(2).all(|pair| pair[0] == pair[1]))
}

/// The nodes that each member knows. `None` for a member that does not answer.
pub(crate) fn views(members: &mut [LinkedNode]) -> Vec<Option<Vec<Node>>> {
    members
        .iter_mut()
        .map(|member| member.known_nodes().inspect_err(|error| error.report(&member.operator)).ok())
        .collect()
}

/// Checks a cluster and prints the results. Returns the findings.
pub(crate) fn check(cluster: &mut Cluster, search_multiple_owners: bool) -> Outcome<Findings> {
    print_headline(cluster);
    for member in &cluster.members {
        out!(cluster.operator, "{}\n", describe(&member.node, cluster.operator.manner.style));
    }
    check_configuration(cluster, search_multiple_owners)
}

/// Checks a cluster, without output for JSON. Ends the command if there is a problem.
/// `doing` names the command.
pub(crate) fn require_clean(cluster: &mut Cluster, doing: &str) -> Outcome {
    let check = if cluster.operator.manner.is_json { check_quietly } else { check };
    if !check(cluster, false)?.is_clean() {
        fail!("*** Please fix your cluster problems before {doing}");
    }
    Ok(())
}

/// Like [`require_clean`], but always prints the check. The check is the only message about a problem.
pub(crate) fn show_clean(cluster: &mut Cluster) -> Outcome {
    let text = "The cluster has problems. `shoal cli --cluster check` shows them.";
    check(cluster, false)?
        .is_clean()
        .then_some(())
        .ok_or_else(|| Error::new(ErrorKind::Refused, text).at(None))
}

/// Like [`check`], but does not print the list of nodes.
pub(crate) fn check_without_nodes(cluster: &mut Cluster) -> Outcome<Findings> {
    print_headline(cluster);
    check_configuration(cluster, false)
}

/// The first line of a check.
pub(crate) fn print_headline(cluster: &Cluster) {
    if let Some(first) = cluster.members.first() {
        let address = first.node.address();
        log!(cluster.operator, Information, ">>> Performing Cluster Check (using node {address})\n");
    }
}

fn check_configuration(cluster: &mut Cluster, search_multiple_owners: bool) -> Outcome<Findings> {
    let nodes = cluster.nodes();
    let views = views(&mut cluster.members);
    let mut findings = diagnose(&nodes, &views);
    print_agreement(&findings, &cluster.operator);
    print_open_slots(&findings, &cluster.operator);
    print_coverage(&findings, &cluster.operator);
    findings.layout = layout::collect(cluster);
    findings.replica_faults = replica_faults(cluster, judge(&findings.layout).iter());
    findings.gaps = node_settings::gaps(&mut cluster.members);
    for fault in findings.replica_faults.iter().chain(&findings.gaps) {
        log!(cluster.operator, Warning, "[WARNING] {fault}\n");
    }
    if search_multiple_owners {
        log!(cluster.operator, Information, ">>> Check for multiple slot owners...\n");
        findings.multiple_owners = Some(find_multiple_owners(cluster)?);
        print_multiple_owners(&findings, &cluster.operator);
    }
    Ok(findings)
}

/// Checks a cluster without any output.
pub(crate) fn check_quietly(cluster: &mut Cluster, search_multiple_owners: bool) -> Outcome<Findings> {
    let views = views(&mut cluster.members);
    let mut findings = diagnose(&cluster.nodes(), &views);
    findings.layout = layout::collect(cluster);
    findings.replica_faults = replica_faults(cluster, unfolded(&judge(&findings.layout)));
    findings.gaps = node_settings::gaps(&mut cluster.members);
    if search_multiple_owners {
        findings.multiple_owners = Some(find_multiple_owners(cluster)?);
    }
    Ok(findings)
}

/// Prints whether all nodes agree.
pub(crate) fn print_agreement(findings: &Findings, operator: &Operator) {
    if findings.consistent {
        log!(operator, Success, "[OK] All nodes agree about slots configuration.\n");
    } else {
        log!(operator, Error, "[ERR] Nodes don't agree about configuration!\n");
    }
}

pub(crate) fn print_open_slots(findings: &Findings, operator: &Operator) {
    log!(operator, Information, ">>> Check for open slots...\n");
    let list = |slots: &[u16]| slots.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    let mut open = BTreeSet::new();
    for (state, nodes) in [("migrating", &findings.migrating), ("importing", &findings.importing)] {
        for (address, slots) in nodes {
            open.extend(slots.iter().copied());
            log!(operator, Error, "[WARNING] Node {address} has slots in {state} state {}.\n", list(slots));
        }
    }
    if !open.is_empty() {
        let open: Vec<_> = open.into_iter().collect();
        log!(operator, Error, "[WARNING] The following slots are open: {}.\n", list(&open));
    }
}

/// Prints whether every slot has an owner.
pub(crate) fn print_coverage(findings: &Findings, operator: &Operator) {
    log!(operator, Information, ">>> Check slots coverage...\n");
    if findings.uncovered.is_empty() {
        log!(operator, Success, "[OK] All {SLOT_COUNT} slots covered.\n");
    } else {
        log!(operator, Error, "[ERR] Not all {SLOT_COUNT} slots are covered by nodes.\n\n");
    }
}

fn print_multiple_owners(findings: &Findings, operator: &Operator) {
    let owners = findings.multiple_owners.as_deref().unwrap_or_default();
    for (slot, nodes) in owners {
        log!(operator, Error, "[WARNING] Slot {slot} has {} owners:\n", nodes.len());
        nodes.iter().for_each(|node| log!(operator, Error, "    {node}\n"));
    }
    if owners.is_empty() {
        log!(operator, Success, "[OK] No multiple owners found.\n");
    }
}

/// Slots that several primaries own or hold keys of.
pub(crate) fn find_multiple_owners(cluster: &mut Cluster) -> Outcome<Vec<(u16, Vec<String>)>> {
    let mut owners: Vec<Vec<String>> = vec![Vec::new(); usize::from(SLOT_COUNT)];
    for member in cluster.members.iter_mut().filter(|member| !member.node.is_replica()) {
        let address = member.node.address();
        let owned: BTreeSet<u16> = member.node.slots.iter().copied().collect();
        owned.iter().for_each(|slot| owners[usize::from(*slot)].push(address.clone()));
        let others: Vec<u16> = (0..SLOT_COUNT).filter(|slot| !owned.contains(slot)).collect();
        for (slot, _) in others.iter().zip(count_keys(member, &others)?).filter(|(_, keys)| *keys > 0) {
            owners[usize::from(*slot)].push(address.clone());
        }
    }
    let several = (0..SLOT_COUNT).zip(owners).filter(|(_, nodes)| nodes.len() > 1);
    Ok(several.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::parse_nodes;

    fn nodes(first: &str, second: &str) -> Vec<Node> {
        let line = |id: char, port: u16, slots: &str| {
            let id = id.to_string().repeat(40);
            format!("{id} 127.0.0.1:{port}@1{port} master - 0 0 1 connected {slots}\n")
        };
        parse_nodes(&(line('a', 7000, first) + &line('b', 7001, second))).unwrap()
    }

    #[test]
    fn a_whole_cluster_is_clean() {
        let nodes = nodes("0-8000", "8001-16383");
        let findings = diagnose(&nodes, &[Some(nodes.clone()), Some(nodes.clone())]);
        assert!(findings.is_clean(), "{findings:?}");
        assert_eq!(findings.to_json(&nodes)["ok"], true);
        assert_eq!(findings.to_json(&nodes)["nodes"][1]["slots"], json!([[8001, 16383]]));
    }

    #[test]
    fn every_fault_is_found() {
        let whole = nodes("0-8000", "8001-16383");
        let holes = nodes("0-8000", "8001-16380 16382");
        assert_eq!(diagnose(&holes, &[Some(holes.clone())]).uncovered, [16381, 16383]);
        assert!(!diagnose(&whole, &[Some(whole.clone()), Some(holes)]).is_clean());
        assert!(!diagnose(&whole, &[Some(whole.clone()), None]).consistent);
        let open = nodes("0-8000 [5->-b]", "8001-16383 [5-<-a]");
        let findings = diagnose(&open, &[Some(open.clone()), Some(open.clone())]);
        assert_eq!(findings.migrating, [("127.0.0.1:7000".to_owned(), vec![5])]);
        assert_eq!(findings.importing, [("127.0.0.1:7001".to_owned(), vec![5])]);
        assert!(findings.consistent && !findings.is_clean());
    }
}
