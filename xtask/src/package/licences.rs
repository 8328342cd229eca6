//! The licences of all that the program contains: crates, the C libraries in them, and the libraries of the compiler.

use super::{Architecture, Library, Tree};
use serde_json::Value;
use shoal_harness::{Outcome, process, workspace};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const FILE: &str = "THIRD-PARTY-LICENSES.txt";
/// The beginnings of the names of files with licences.
const NAMES: [&str; 6] = ["license", "licence", "copying", "copyright", "notice", "unlicense"];
/// Lua has its licence only at the end of a header.
const LUA: (&str, &str, &str) = ("lua-src", "lua-5.1.5/lua.h", "* Copyright (C)");
/// The licence of the C library in the static program. It comes with `musl-tools`.
pub const MUSL: &str = "/usr/share/doc/musl/copyright";

/// Writes all licences into a directory of a package.
pub fn write(tree: &Tree, directory: &str, architecture: Architecture) -> Outcome<()> {
    for file in ["LICENSE-APACHE", "LICENSE-MIT"] {
        tree.copy(&workspace::root().join(file), &format!("{directory}/{file}"), 0o644)?;
    }
    let standard = compiler_documents()?.join("COPYRIGHT-library.html");
    tree.copy(&standard, &format!("{directory}/RUST-LIBRARY-LICENSES.html"), 0o644)?;
    tree.write(&format!("{directory}/{FILE}"), third_party(architecture)?, 0o644)
}

fn compiler_documents() -> Outcome<PathBuf> {
    let root = process::output(Command::new("rustc").args(["--print", "sysroot"]))?;
    Ok(Path::new(root.trim()).join("share/doc/rust"))
}

/// Each text once, below the names of its users.
fn third_party(architecture: Architecture) -> Outcome<String> {
    let mut cargo = workspace::cargo();
    cargo.args([
        "metadata",
        "--format-version",
        "1",
        "--filter-platform",
        &architecture.target(Library::Gnu),
    ]);
    let metadata: Value =
        serde_json::from_str(&process::output(&mut cargo)?).map_err(|error| error.to_string())?;
    let used = dependencies(&metadata);
    let mut users = BTreeMap::<String, Vec<String>>::new();
    for package in list(&metadata["packages"]) {
        if used.contains(text(&package["id"])) && !package["source"].is_null() {
            for (file, licence) in texts_of(package)? {
                let [name, version, terms] = ["name", "version", "license"].map(|key| text(&package[key]));
                users.entry(licence).or_default().push(format!("{name} {version} ({terms}): {file}"));
            }
        }
    }
    if let Ok(licence) = read(Path::new(MUSL)) {
        users.insert(licence, vec!["musl, in the static program".to_owned()]);
    }
    let mut all = "Shoal contains or is built with this software of others.\n".to_owned();
    for (users, licence) in users.iter().map(|(licence, users)| (users, licence)).collect::<BTreeSet<_>>() {
        let _ = write!(all, "\n{}\n{}\n\n{}\n", "=".repeat(80), users.join("\n"), licence.trim_end());
    }
    Ok(all)
}

/// The ids of the packages that the program needs. Those for the build count too, because they can bring C sources.
fn dependencies(metadata: &Value) -> BTreeSet<&str> {
    let program = list(&metadata["packages"]).filter(|package| package["name"] == "shoal");
    let mut open: Vec<&str> = program.map(|package| text(&package["id"])).collect();
    let mut found = BTreeSet::new();
    while let Some(id) = open.pop() {
        if found.insert(id) {
            let edges = list(&metadata["resolve"]["nodes"])
                .filter(|node| node["id"] == id)
                .flat_map(|node| list(&node["deps"]));
            let needed = edges.filter(|edge| list(&edge["dep_kinds"]).any(|kind| kind["kind"] != "dev"));
            open.extend(needed.map(|edge| text(&edge["pkg"])));
        }
    }
    found
}

/// The licences of a crate, each with its origin.
fn texts_of(package: &Value) -> Outcome<Vec<(String, String)>> {
    let root = Path::new(text(&package["manifest_path"])).with_file_name("");
    let mut texts = Vec::new();
    for file in
        process::output(Command::new("find").arg(&root).args(["-type", "f", "-printf", "%P\n"]))?.lines()
    {
        if file.to_lowercase().split('/').any(|part| NAMES.iter().any(|name| part.starts_with(name))) {
            texts.push((file.to_owned(), read(&root.join(file))?));
        }
    }
    if texts.is_empty() {
        // The crate only names its licences.
        let standard = compiler_documents()?.join("licenses");
        let authors: Vec<&str> = list(&package["authors"]).map(text).collect();
        let origin = format!("the standard text; by {} {}", authors.join(", "), text(&package["repository"]));
        let terms = text(&package["license"]).split([' ', '/', '(', ')']);
        texts
            .extend(terms.filter_map(|term| {
                Some((origin.clone(), read(&standard.join(format!("{term}.txt"))).ok()?))
            }));
    }
    if package["name"] == LUA.0 {
        let header = read(&root.join(LUA.1))?;
        let licence = header.rfind(LUA.2).and_then(|at| header[at..].split("\n**").next());
        texts.push((LUA.1.to_owned(), licence.ok_or("lua.h has no licence")?.to_owned()));
    }
    texts.sort();
    if texts.is_empty() {
        Err(format!("the crate {} has no text of a licence", package["name"]))
    } else {
        Ok(texts)
    }
}

fn read(path: &Path) -> Outcome<String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #[test]
    fn crates_and_their_c_libraries_are_listed() {
        let all = super::third_party(super::Architecture::NATIVE).unwrap();
        for wanted in ["\nmio ", "jemalloc/COPYING", "Lua.org, PUC-Rio", "\nrustls "] {
            assert!(all.contains(wanted), "{wanted}");
        }
        assert!(!all.contains("\nloom "), "only tests use it");
    }
}
