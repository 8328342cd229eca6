//! The part of `--cluster check` that says whether the promise of `durability` holds in each shard.
//!
//! These findings are separate from those of `check`, which stop other commands. A shard without a majority needs `add-node`
//! and `del-node` for its repair.

use super::client::{Cluster, Member};
use super::log::log;
use super::node::Node;
use crate::Durability;
use crate::console::out;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};

/// A node that has answered INFO, with its report. The report is `None` for the level `async`.
type Answer = (Node, Option<Durability>);

/// The findings about a cluster in which at least one node is durable.
#[derive(Debug)]
pub(super) struct Promise {
    /// The primaries with slots.
    shards: Vec<Answer>,
    warnings: Vec<String>,
}

impl Promise {
    /// Asks all nodes. Returns `None` if no node is durable.
    pub(super) fn collect(cluster: &mut Cluster) -> Option<Self> {
        let ask = |member: &mut Member| {
            let info = member.call(&["INFO", "replication"]).ok()?;
            Some((member.node.clone(), Durability::read(&info.as_text()?)))
        };
        let answers: Vec<Answer> = cluster.members.iter_mut().filter_map(ask).collect();
        let mut silent = cluster.nodes();
        silent.retain(|node| answers.iter().all(|(other, _)| other.id != node.id));
        silent.extend(cluster.unreachable.iter().cloned());
        Self::diagnose(&answers, &silent)
    }

    /// Whether a primary with slots refuses data commands.
    pub(super) fn has_error(&self) -> bool {
        self.reports().any(Durability::refuses_commands)
    }

    pub(super) fn print(&self) {
        log!(Information, ">>> Check durability...\n");
        for (primary, report) in &self.shards {
            let shard = format!("Master {}", primary.address());
            match report {
                None => log!(Warning, "[WARNING] {shard}: durability async can lose confirmed writes.\n"),
                Some(report) if report.refuses_commands() => {
                    log!(Error, "[ERR] {shard}: {}\n", report.verdict());
                }
                Some(report) if report.holds && report.lagging.is_empty() => {
                    log!(Success, "[OK] {shard}: {}\n", report.verdict());
                }
                Some(report) => log!(Warning, "[WARNING] {shard}: {}\n", report.verdict()),
            }
        }
        self.warnings.iter().for_each(|warning| log!(Warning, "[WARNING] {warning}\n"));
        self.explanations().iter().for_each(|text| out!("{text}\n"));
    }

    pub(super) fn to_json(&self) -> Json {
        let shard = |(primary, report): &Answer| {
            let report = report.as_ref();
            json!({
                "primary": primary.id,
                "address": primary.address(),
                "level": level(report),
                "holds": report.is_some_and(|report| report.holds),
                "state": report.map(|report| &report.state),
                "reason": report.and_then(|report| report.reason.as_ref()),
                "members": report.map(|report| report.members),
                "members_in_step": report.map(|report| report.members_in_step),
            })
        };
        json!({
            "ok": !self.has_error(),
            "shards": self.shards.iter().map(shard).collect::<Vec<_>>(),
            "warnings": self.warnings,
            "explanations": self.explanations(),
        })
    }

    /// `silent` has the nodes without an answer.
    fn diagnose(answers: &[Answer], silent: &[Node]) -> Option<Self> {
        answers.iter().find(|(_, report)| report.is_some())?;
        let has_slots = |node: &Node| !node.is_replica() && !node.slots.is_empty();
        let mut shards: Vec<Answer> = answers.iter().filter(|(node, _)| has_slots(node)).cloned().collect();
        shards.sort_by_key(|(node, _)| node.slots.first().copied());
        let mut warnings: Vec<String> = mixed_levels(answers).into_iter().collect();
        for node in silent.iter().filter(|node| has_slots(node)) {
            let address = node.address();
            warnings.push(format!("Master {address} does not answer, so its durability is unknown."));
        }
        for (primary, report) in &shards {
            if let Some(report) = report {
                warnings.extend(shard_warnings(primary, report, answers, silent));
            }
        }
        Some(Self { shards, warnings })
    }

    fn reports(&self) -> impl Iterator<Item = &Durability> {
        self.shards.iter().filter_map(|(_, report)| report.as_ref())
    }

    /// One sentence for each size of a shard. A cluster with smaller shards also gets the sentence for three members.
    fn explanations(&self) -> Vec<String> {
        let mut sizes: BTreeSet<usize> = self.reports().map(|report| report.members.max(1)).collect();
        if sizes.first().is_some_and(|smallest| *smallest < 3) {
            sizes.insert(3);
        }
        sizes.into_iter().map(Durability::explain_size).collect()
    }
}

fn level(report: Option<&Durability>) -> &str {
    report.map_or("async", |report| &report.level)
}

/// Names the nodes of each level, if there are several levels.
fn mixed_levels(answers: &[Answer]) -> Option<String> {
    let mut levels: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, report) in answers {
        levels.entry(level(report.as_ref())).or_default().push(node.address());
    }
    let lists: Vec<String> =
        levels.iter().map(|(level, nodes)| format!("{level} at {}", nodes.join(", "))).collect();
    (lists.len() > 1).then(|| {
        format!("The nodes differ in durability: {}. Set the same level on all nodes.", lists.join("; "))
    })
}

/// Describes the replicas and members of a durable primary that weaken its shard.
fn shard_warnings(primary: &Node, report: &Durability, answers: &[Answer], silent: &[Node]) -> Vec<String> {
    let master = primary.address();
    let mut warnings = Vec::new();
    let mut named = Vec::new();
    for (replica, own) in answers.iter().filter(|(node, _)| node.primary_id.as_ref() == Some(&primary.id)) {
        let (address, own) = (replica.address(), own.as_ref());
        if let Some(cause) = Durability::why_not_counted(own) {
            warnings.push(format!("Replica {address} of {master} does not count, because {cause}."));
            named.push(&replica.id);
        } else if level(own) != report.level {
            let (own, wanted) = (level(own), &report.level);
            warnings.push(format!(
                "Replica {address} has durability {own}, but its master {master} has {wanted}."
            ));
        }
    }
    for (name, state) in report.lagging.iter().filter(|(name, _)| !named.contains(&name)) {
        let mut nodes = answers.iter().map(|(node, _)| node).chain(silent);
        let known = nodes.find(|node| node.id == *name && node.port != 0);
        let member = known.map_or_else(|| name.clone(), Node::address);
        warnings.push(format!("Member {member} of the shard of {master} is {state}."));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::node::parse_nodes;
    use crate::console;

    /// A node with the id `nPORT`. The ports 1 and 2 are primaries with slots, 3 has no slots, and the others follow 1.
    fn node(port: u16) -> Node {
        let role = match port {
            1 | 2 => format!("master - 0 0 1 connected {port}"),
            3 => "master - 0 0 1 connected".to_owned(),
            _ => "slave n1 0 0 1 connected".to_owned(),
        };
        parse_nodes(&format!("n{port} h:{port}@1 {role}\n")).unwrap().remove(0)
    }

    fn answer(port: u16, level: &str, state: &str, more: &str) -> Answer {
        let holds = u8::from(state == "ok");
        let info = format!("durability:{level}\ndurability_holds:{holds}\ndurability_state:{state}\n{more}");
        (node(port), Durability::read(&info))
    }

    fn printed(promise: &Promise) -> String {
        console::capture();
        promise.print();
        console::end_capture()
    }

    #[test]
    fn a_cluster_without_durable_nodes_has_no_findings() {
        assert!(Promise::diagnose(&[answer(1, "async", "", ""), (node(2), None)], &[node(4)]).is_none());
    }

    #[test]
    fn a_sound_shard_has_no_warnings() {
        let counts = "durability_members:3\ndurability_members_in_step:3\n";
        let answers = [1, 4, 5].map(|port| answer(port, "disk", "ok", counts));
        let promise = Promise::diagnose(&answers, &[]).unwrap();
        let text = printed(&promise);
        assert!(text.contains("[OK] Master h:1: durability disk holds, with 3 of 3 members in step.\n"));
        assert!(text.ends_with("stays writable when 1 fails.\n") && !text.contains("WARNING"), "{text}");
        assert_eq!(promise.to_json()["shards"][0]["members_in_step"], 3);
    }

    #[test]
    fn only_a_refusing_primary_with_slots_is_an_error() {
        let has_error =
            |port, state| Promise::diagnose(&[answer(port, "disk", state, "")], &[]).unwrap().has_error();
        for state in ["no_majority", "electing", "cannot_save"] {
            assert!(has_error(1, state) && !has_error(3, state) && !has_error(4, state), "{state}");
        }
        assert!(!["ok", "alone", "not_on_disk"].into_iter().any(|state| has_error(1, state)));
    }

    #[test]
    fn every_weakness_is_named_once() {
        let members = "durability_members:2\ndurability_member0:name=n5,state=behind\n\
                       durability_member1:name=n7,state=absent\n";
        let answers = [
            answer(1, "replicated", "ok", members),
            answer(4, "async", "", ""),
            answer(5, "replicated", "no_link", "durability_reason:Look at the log.\n"),
            answer(6, "disk", "ok", ""),
        ];
        let promise = Promise::diagnose(&answers, &[node(2), node(7)]).unwrap();
        let expected = [
            "The nodes differ in durability: async at h:4; disk at h:6; replicated at h:1, h:5. \
             Set the same level on all nodes.",
            "Master h:2 does not answer, so its durability is unknown.",
            "Replica h:4 of h:1 does not count, because it has durability async, or does not run Shoal.",
            "Replica h:5 of h:1 does not count, because its state is no_link. Look at the log.",
            "Replica h:6 has durability disk, but its master h:1 has replicated.",
            "Member h:7 of the shard of h:1 is absent.",
        ];
        assert_eq!(promise.warnings, expected);
        assert_eq!(promise.explanations(), [2, 3].map(Durability::explain_size));
        assert!(!promise.has_error());
    }
}
