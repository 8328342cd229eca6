//! The programs that the nodes run. Mixed versions are not a fault, because each rolling upgrade has them.

use crate::facts::Facts;
use crate::layout::Layout;
use std::collections::BTreeMap;

/// The number of nodes that a line names.
const NAMED_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// The name and the version of the program, such as `Valkey 9.1.0`.
    pub software: String,
    pub commit: Option<String>,
}

/// The addresses of the nodes of each version. Nodes without an answer are left out.
#[derive(Clone, Debug, Default)]
pub struct Versions(pub BTreeMap<Version, Vec<String>>);

impl Versions {
    pub fn of(layout: &Layout) -> Self {
        let mut versions = Self::default();
        for node in layout.nodes.iter().chain(&layout.sentinels) {
            if let Some(facts) = node.facts() {
                versions.add(&node.address, facts);
            }
        }
        versions
    }

    pub fn add(&mut self, address: &str, facts: &Facts) {
        if !facts.software.is_empty() {
            let version = Version { software: facts.software.clone(), commit: facts.commit.clone() };
            self.0.entry(version).or_default().push(address.to_owned());
        }
    }

    /// A headline and one line per version, without control characters. Empty unless the versions are mixed.
    pub fn lines(&self) -> Vec<String> {
        if self.0.len() < 2 {
            return Vec::new();
        }
        let lines = self.0.iter().map(|(version, addresses)| line(version, addresses));
        std::iter::once("The nodes run different versions:".to_owned()).chain(lines).collect()
    }
}

fn line(version: &Version, addresses: &[String]) -> String {
    let commit = version.commit.as_ref().map(|commit| format!(" (commit {commit})")).unwrap_or_default();
    let (named, others) = addresses.split_at(addresses.len().min(NAMED_MAX));
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    format!("  {}{commit} at {}{more}", version.software, named.join(", ")).replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Node, Observation};

    const NEW: &str = "redis_version:8.8.0\r\nshoal_version:0.2.0\r\nshoal_commit:1a2b3c4d\r\n";

    /// An empty text is a node without an answer.
    fn lines(infos: &[&str]) -> Vec<String> {
        let node = |(index, info): (usize, &&str)| {
            let answer =
                if info.is_empty() { Err(crate::Silence::timeout(2)) } else { Ok(Facts::read(info, "")) };
            Node::observe("", &format!("h:{index}"), Observation::of(answer))
        };
        let nodes = infos.iter().enumerate().map(node).collect();
        Versions::of(&Layout { nodes, ..Layout::default() }).lines()
    }

    #[test]
    fn one_version_needs_no_line() {
        assert!(lines(&[NEW, "", "role:master\r\n", NEW]).is_empty());
    }

    #[test]
    fn older_nodes_and_other_programs_are_named() {
        let old = "redis_version:7.2.4\r\nshoal_version:0.1.0\r\n";
        let valkey = "redis_version:7.2.4\r\nvalkey_version:9.1.0\r\n";
        let expected = [
            "The nodes run different versions:",
            "  Redis 7.0?[2J at h:2",
            "  Shoal 0.1.0 at h:0",
            "  Shoal 0.2.0 (commit 1a2b3c4d) at h:3, h:4, h:5 and 1 more",
            "  Valkey 9.1.0 at h:1",
        ];
        assert_eq!(lines(&[old, valkey, "redis_version:7.0\x1b[2J\r\n", NEW, NEW, NEW, NEW]), expected);
    }

    #[test]
    fn commits_of_one_version_differ() {
        let shown = lines(&[NEW, &NEW.replace("1a2b3c4d", "unknown")]);
        assert_eq!(shown[1..], ["  Shoal 0.2.0 at h:1", "  Shoal 0.2.0 (commit 1a2b3c4d) at h:0"]);
    }
}
