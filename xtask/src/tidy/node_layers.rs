//! The modules of the crate `node` form layers: each uses only those below it. Tests may use all of them.

use super::{File, Finding};

const SOURCES: &str = "crates/pure-server/node/src/";

/// The layers, from the lowest to the highest. ARCHITECTURE.md shows them.
const LAYERS: [&str; 22] = [
    "host",
    "clients",
    "dataset",
    "key_observers",
    "snapshots",
    "hot_keys",
    "base",
    "persistence",
    "replication",
    "cluster",
    "shutdown",
    "cron",
    "requests",
    "long_reads",
    "prefetch",
    "scripts",
    "node",
    "context",
    "commands",
    "dispatch",
    "command_sources",
    "turn",
];

/// The layers that may add methods to `Node`.
const WITH_METHODS_OF_NODE: [&str; 4] = ["node", "dispatch", "command_sources", "turn"];

/// Finds uses of higher layers, and methods of `Node` in other places.
pub fn check(files: &[File]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files {
        let Some(path) = file.path.strip_prefix(SOURCES).and_then(|path| path.strip_suffix(".rs")) else {
            continue;
        };
        if path == "lib" || path.split('/').any(|name| name.ends_with("tests") || name == "testing") {
            continue;
        }
        let product = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        for (index, line) in product.lines().enumerate() {
            if let Some(text) = problem(path, line.split("//").next().unwrap_or_default()) {
                findings.push(Finding::new(format!("{}:{}", file.path, index + 1), text));
            }
        }
    }
    findings
}

fn problem(path: &str, code: &str) -> Option<String> {
    let own = path.split('/').next().unwrap_or_default();
    let Some(height) = LAYERS.iter().position(|layer| *layer == own) else {
        return code.starts_with("use ").then(|| format!("give `{own}` a place in {}", file!()));
    };
    let mut words = code.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let is_of_node = code.starts_with("impl") && code.ends_with("Node {") && words.any(|word| word == "Node");
    if is_of_node && !WITH_METHODS_OF_NODE.contains(&own) {
        return Some(
            "a method of `Node` does not belong here: give it to the part that owns the state".to_owned(),
        );
    }
    let depth = path.trim_end_matches("/mod").split('/').count();
    if code.contains(&"super::".repeat(depth)) {
        return Some("name another layer with `crate::`".to_owned());
    }
    let is_allowed = |rest: &str| {
        let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next();
        name.is_some_and(|name| LAYERS[..=height].contains(&name))
    };
    let used = code.split("crate::").skip(1).find(|rest| !is_allowed(rest))?;
    Some(format!("`crate::{used}` names no layer below `{own}`: pass a value down, or add an `Event`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lower_layers_can_be_used() {
        for (path, code, is_allowed) in [
            ("replication/mod", "use crate::base::Below;", true),
            ("replication/waits", "use super::primary;", true),
            ("base/pause", "use crate::replication::Replication;", false),
            ("base/pause", "let node: &crate::Node = node;", false),
            ("base/pause", "use crate::{host, turn};", false),
            ("base/mod", "use super::turn;", false),
            ("base/pause", "use super::super::turn;", false),
            ("unknown", "use std::fmt;", false),
            ("dispatch/run", "impl Node {", true),
            ("commands/info", "impl Node {", false),
            ("commands/info", "impl Service for Node {", false),
            ("cluster/view", "impl ViewNode {", true),
        ] {
            assert_eq!(problem(path, code).is_none(), is_allowed, "{path}: {code}");
        }
    }
}
