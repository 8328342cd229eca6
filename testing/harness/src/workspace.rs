//! Finds the project's files and crates.

use crate::{Outcome, process};
use serde_json::Value;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The profile of simulations and long tests.
pub const LONG_PROFILE: &str = "long";

/// The root of the source tree.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).unwrap_or(here).to_path_buf()
}

/// `cargo` as it was called, in the root.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    command
}

/// Builds the program `shoal`, as the README does or as the long tests use it, and gives its path.
pub fn program(is_optimised: bool) -> Outcome<PathBuf> {
    program_of(if is_optimised { "release" } else { LONG_PROFILE })
}

/// Builds the program `shoal` with a profile of `Cargo.toml`, and gives its path.
pub fn program_of(profile: &str) -> Outcome<PathBuf> {
    match profile {
        LONG_PROFILE => build("shoal", &long_build()?),
        _ => build("shoal", &["--profile", profile]),
    }
}

/// Starts the running command of `xtask` again from a release build. Returns `Ok` only in such a build.
///
/// A measurement includes the time of its own client, which is slow in the profile `dev`.
pub fn restart_optimised() -> Outcome<()> {
    if !cfg!(debug_assertions) {
        return Ok(());
    }
    let path = build("xtask", &["--release", "--package", "xtask"])?;
    // A release build can have debug assertions too, and must not restart for ever.
    if path.canonicalize().ok() == std::env::current_exe().ok() {
        return Ok(());
    }
    let error = Command::new(&path).args(std::env::args_os().skip(1)).exec();
    Err(format!("{}: {error}", path.display()))
}

/// Builds a program with these options of cargo, and gives its path.
fn build(name: &str, options: &[impl AsRef<OsStr>]) -> Outcome<PathBuf> {
    let mut cargo = cargo();
    cargo.args(["build", "--bin", name, "--message-format", "json-render-diagnostics"]).args(options);
    let text = process::output(&mut cargo)?;
    let messages = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut paths = messages.filter_map(|message| message.get("executable")?.as_str().map(PathBuf::from));
    let path = paths.find(|path| path.ends_with(name));
    path.ok_or_else(|| "cargo did not say where the program is".to_owned())
}

/// The arguments of cargo for the long tests. They select the program, and all packages that are not shipped.
pub fn long_build() -> Outcome<Vec<String>> {
    let tools = std::fs::read_dir(root().join("testing")).map_err(|error| format!("testing: {error}"))?;
    let tools = tools.flatten().map(|entry| format!("shoal-{}", entry.file_name().display()));
    let packages = tools.chain(["shoal", "shoal-fuzz", "xtask"].map(String::from));
    let options = [format!("--profile={LONG_PROFILE}"), "--features=shoal/long-tests".to_owned()];
    Ok(packages.map(|name| format!("--package={name}")).chain(options).collect())
}

/// The program that the user has named, or a new build. Its path holds in every directory.
pub fn program_or(named: Option<PathBuf>) -> Outcome<PathBuf> {
    match named {
        Some(path) => std::fs::canonicalize(&path).map_err(|error| format!("{}: {error}", path.display())),
        None => program(false),
    }
}

/// The directory for the output of cargo and for downloads.
pub fn target_directory() -> Outcome<PathBuf> {
    static FOUND: OnceLock<Outcome<PathBuf>> = OnceLock::new();
    let find = || {
        let text = process::output(cargo().args(["metadata", "--format-version", "1", "--no-deps"]))?;
        let value: Value = serde_json::from_str(&text).map_err(|error| format!("cargo metadata: {error}"))?;
        let path = value.get("target_directory").and_then(Value::as_str).map(PathBuf::from);
        path.ok_or_else(|| "cargo does not name its target directory".to_owned())
    };
    FOUND.get_or_init(find).clone()
}

/// The output of `cargo metadata` with all dependencies.
pub fn metadata() -> Outcome<Value> {
    let text = process::output(cargo().args(["metadata", "--format-version", "1"]))?;
    serde_json::from_str(&text).map_err(|error| format!("cargo metadata: {error}"))
}

/// Every file of the project that is, or would be, under version control, relative to the root and sorted.
pub fn files() -> Outcome<Vec<String>> {
    let mut git = Command::new("git");
    git.current_dir(root()).args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]);
    let text = process::output(&mut git)?;
    let root = root();
    let mut files: Vec<String> = text
        .split('\0')
        .filter(|path| !path.is_empty() && root.join(path).is_file())
        .map(str::to_owned)
        .collect();
    files.sort();
    files.dedup();
    Ok(files)
}

/// Reads a file of the project. Returns `None` if the file is not text.
pub fn text(path: &str) -> Outcome<Option<String>> {
    let bytes = std::fs::read(root().join(path)).map_err(|error| format!("{path}: {error}"))?;
    Ok(String::from_utf8(bytes).ok())
}

/// The path of a program in the package of the running test. Cargo puts it into the directory of the
/// profile, and the tests somewhere below that.
pub fn own_program(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap_or_default();
    let mut candidates = test.ancestors().skip(1).map(|directory| directory.join(name));
    candidates.find(|path| path.is_file()).unwrap_or_else(|| test.with_file_name(name))
}
