//! Checks which crates use which. Pure crates may use only pure crates and a few small libraries, see ARCHITECTURE.md.

use super::Finding;
use serde_json::Value;
use shoal_harness::workspace;
use std::collections::{BTreeMap, BTreeSet};

/// A crate of this project. It may use the crates in `may_use`, and all that these may use.
struct Layer {
    name: &'static str,
    is_pure: bool,
    may_use: &'static [&'static str],
}

const fn pure(name: &'static str, may_use: &'static [&'static str]) -> Layer {
    Layer { name, is_pure: true, may_use }
}

const fn shell(name: &'static str, may_use: &'static [&'static str]) -> Layer {
    Layer { name, is_pure: false, may_use }
}

/// The crates for tools that run the server as a process. They link none of its own crates.
const TOOLS: &[&str] = &["harness", "bank"];

/// All crates of this project. A new crate needs a line here.
const LAYERS: &[Layer] = &[
    pure("state-machine", &[]),
    pure("protocol", &[]),
    pure("acl", &["protocol"]),
    pure("config", &["acl"]),
    pure("formats", &["protocol"]),
    pure("compression", &[]),
    pure("store", &["state-machine", "formats", "compression"]),
    pure("hnsw", &["store"]),
    pure("json", &["store"]),
    pure("sketches", &["store"]),
    pure("timeseries", &["store"]),
    pure("vectors", &["hnsw"]),
    pure("index", &["json", "hnsw"]),
    pure("query", &["index"]),
    pure("search", &["query"]),
    pure("commands", &["search", "sketches", "timeseries", "vectors"]),
    pure("server-core", &["state-machine", "config"]),
    pure("script", &["protocol"]),
    pure("replication", &["state-machine", "formats"]),
    pure("copy-control", &["replication"]),
    pure("planner", &["protocol"]),
    pure("routing", &["protocol"]),
    pure("spanning", &["state-machine", "formats"]),
    pure("stream", &["replication", "spanning"]),
    pure("cluster", &["replication", "planner"]),
    pure("sentinel", &["server-core", "replication"]),
    pure("upstream", &["server-core"]),
    pure("proxy", &["upstream"]),
    pure("script-store", &["script", "server-core"]),
    pure("coordinator", &["commands", "script-store", "cluster", "upstream", "spanning"]),
    pure("change-log", &["store", "cluster", "config"]),
    pure("loss", &["store", "replication"]),
    pure("node", &["coordinator", "change-log", "loss"]),
    shell("tls", &[]),
    shell("system", &[]),
    shell("client", &["routing", "tls"]),
    shell("event-loop", &["server-core", "tls", "system"]),
    shell("process", &["event-loop"]),
    shell("transport", &["process", "node"]),
    shell("metrics", &["process", "planner"]),
    shell("check", &["event-loop", "commands"]),
    shell("sentinel-shell", &["sentinel", "metrics", "client"]),
    shell("proxy-shell", &["proxy", "metrics"]),
    shell("manager", &["planner", "client", "replication"]),
    shell("source", &["manager", "spanning"]),
    shell("backup", &["source", "stream", "commands", "config", "loss"]),
    shell("copy", &["backup", "proxy", "copy-control"]),
    shell("terminal", &["manager"]),
    shell("cli", &["backup", "terminal"]),
    shell("console", &["terminal"]),
    // Of `cluster`, it uses only the reader of nodes.conf.
    shell("launcher", &["terminal", "cluster", "config", "system"]),
    shell(
        "shoal",
        &["transport", "check", "sentinel-shell", "proxy-shell", "cli", "console", "launcher", "copy"],
    ),
    shell("harness", &["state-machine", "client"]),
    shell("exercise", &["protocol"]),
    shell("linearizability", &[]),
    shell("bank", &["state-machine", "protocol", "linearizability"]),
    shell("model", &["cluster", "spanning"]),
    shell("simulator", &["node", "sentinel", "proxy", "bank", "exercise", "backup", "copy-control"]),
    shell("fuzz", &["simulator", "backup", "copy"]),
    shell("bench", TOOLS),
    shell("chaos", TOOLS),
    shell("conformance", TOOLS),
    shell("diff", TOOLS),
    // It runs the server on a simulated disk.
    shell("crash", &["shoal", "harness"]),
];

/// The libraries that pure crates may link. They do not use clocks, sockets, files or threads. Lua is an exception, but
/// `shoal-script` opens only those of its libraries that do not use them.
const PURE_LIBRARIES: &[&str] = &[
    "arrayvec",
    "chacha20poly1305",
    "chrono",
    "corosensei",
    "crc-fast",
    "fastrand",
    "hashbrown",
    "itoa",
    "lz4_flex",
    "md-5",
    "memchr",
    "mlua-sys",
    "num-bigint",
    "saphyr-parser",
    "sha1",
    "regex-automata",
    "roaring",
    "rpds",
    "rphonetic",
    "ryu",
    "sha1_smol",
    "sha2",
    "siphasher",
    "snowball_stemmers_rs",
    "toml",
    "triomphe",
    "unicode-normalization",
    "xxhash-rust",
    "zstd",
];

/// The folders in `crates`, the lowest first. A crate uses none from a higher folder.
const FOLDERS: [&str; 6] = ["pure-core", "pure-data", "pure-server", "pure-tools", "shells", "tools"];

/// The list of banned functions that all pure crates share.
const PURE_CLIPPY: &str = "crates/pure-clippy.toml";

/// Finds forbidden dependencies, both direct and indirect. Also finds pure crates without the list of banned functions.
pub fn check(metadata: &Value) -> Vec<Finding> {
    let mut findings = Vec::new();
    let graph = Graph::new(metadata);
    for name in graph.ours() {
        let place = format!("Cargo.toml of {name}");
        let Some(layer) = LAYERS.iter().find(|layer| layer.name == name) else {
            findings.push(Finding::new(place, "not in the list of layers of xtask/src/tidy/edges.rs"));
            continue;
        };
        for used in graph.reachable(name) {
            if !may_use(layer, &used) {
                findings.push(Finding::new(&place, format!("{name} may not use {used}")));
            } else if folder_of(name).is_some_and(|folder| Some(folder) < folder_of(&used)) {
                findings.push(Finding::new(&place, format!("{name} uses {used} of a higher folder")));
            }
        }
        if layer.is_pure {
            for library in graph.libraries(name).filter(|library| !PURE_LIBRARIES.contains(library)) {
                findings.push(Finding::new(&place, format!("{name} is pure and may not link {library}")));
            }
        }
        findings.extend(check_folder(layer));
    }
    findings
}

fn may_use(layer: &Layer, used: &str) -> bool {
    let mut lower = LAYERS.iter().filter(|lower| layer.may_use.contains(&lower.name));
    lower.any(|lower| lower.name == used || may_use(lower, used))
}

/// The position in [`FOLDERS`] of the folder that has this crate. `None` for `shoal` and the crates of tests.
fn folder_of(name: &str) -> Option<usize> {
    FOLDERS.iter().position(|folder| workspace::root().join("crates").join(folder).join(name).is_dir())
}

/// The folder must show whether a crate is pure, and give a pure one the list of banned functions.
fn check_folder(layer: &Layer) -> Option<Finding> {
    let folder = folder_of(layer.name).map(|index| FOLDERS[index]).unwrap_or_default();
    if folder.starts_with("pure-") != layer.is_pure {
        let text = "exactly the pure crates belong into the folders crates/pure-*";
        return Some(Finding::new(format!("Cargo.toml of {}", layer.name), text));
    }
    let path = format!("crates/{folder}/clippy.toml");
    let read = |path: &str| std::fs::read_to_string(workspace::root().join(path)).ok();
    let is_linked = read(&path).is_some() && read(&path) == read(PURE_CLIPPY);
    (layer.is_pure && !is_linked).then(|| Finding::new(path, format!("must be a link to {PURE_CLIPPY}")))
}

/// The dependencies of the project's crates, without those of tests and build scripts.
struct Graph {
    links: BTreeMap<String, BTreeSet<String>>,
}

impl Graph {
    fn new(metadata: &Value) -> Self {
        let mut links = BTreeMap::new();
        for package in metadata.get("packages").and_then(Value::as_array).into_iter().flatten() {
            let Some(name) = package.get("name").and_then(Value::as_str).and_then(our_name) else { continue };
            let dependencies = package.get("dependencies").and_then(Value::as_array).into_iter().flatten();
            let linked = dependencies.filter(|dependency| dependency.get("kind").is_none_or(Value::is_null));
            let names = linked.filter_map(|dependency| dependency.get("name").and_then(Value::as_str));
            links.insert(name.to_owned(), names.map(str::to_owned).collect());
        }
        Self { links }
    }

    fn ours(&self) -> impl Iterator<Item = &str> {
        self.links.keys().map(String::as_str)
    }

    fn libraries<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.links.get(name).into_iter().flatten().map(String::as_str).filter(|name| our_name(name).is_none())
    }

    /// The crates of this project that a crate links, directly or indirectly.
    fn reachable(&self, name: &str) -> BTreeSet<String> {
        let mut reached = BTreeSet::new();
        let mut waiting = vec![name.to_owned()];
        while let Some(name) = waiting.pop() {
            let ours = self.links.get(&name).into_iter().flatten().filter_map(|name| our_name(name));
            for used in ours.map(str::to_owned) {
                if reached.insert(used.clone()) {
                    waiting.push(used);
                }
            }
        }
        reached
    }
}

/// The name of a crate of this project without the prefix `shoal-`. The program `shoal` has no prefix.
fn our_name(package: &str) -> Option<&str> {
    if package == "shoal" { Some(package) } else { package.strip_prefix("shoal-") }
}

#[cfg(test)]
mod tests {
    use super::check;
    use serde_json::json;

    fn package(name: &str, dependencies: &[(&str, Option<&str>)]) -> serde_json::Value {
        let dependencies: Vec<_> =
            dependencies.iter().map(|(name, kind)| json!({"name": name, "kind": kind})).collect();
        json!({"name": name, "dependencies": dependencies})
    }

    #[test]
    fn forbidden_edges_are_found_also_through_others() {
        let manager = package("shoal-manager", &[("shoal-formats", None), ("shoal-store", Some("dev"))]);
        let formats =
            package("shoal-formats", &[("shoal-store", None), ("mio", None), ("proptest", Some("dev"))]);
        let metadata = json!({"packages": [manager, formats, package("mio", &[])]});
        let texts: Vec<String> = check(&metadata).into_iter().map(|finding| finding.text).collect();
        let expected = [
            "formats may not use store",
            "formats is pure and may not link mio",
            "manager may not use store",
        ];
        assert_eq!(texts, expected);
    }

    #[test]
    fn a_new_crate_needs_a_layer() {
        let metadata = json!({"packages": [package("shoal-novelty", &[])]});
        assert_eq!(check(&metadata).len(), 1);
    }
}
