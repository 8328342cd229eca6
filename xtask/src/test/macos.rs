//! Compiles the code for macOS on a machine with Linux.

use super::steps::output_of;
use shoal_harness::{Outcome, workspace};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const TARGET: &str = "aarch64-apple-darwin";

/// Checks all Rust code with its tests, and compiles AWS-LC and Lua. Links only the crate with the calls of macOS, because the
/// program also needs frameworks that only Apple's SDK has.
pub fn compile() -> Outcome<String> {
    output_of(Command::new("rustup").args(["target", "add", TARGET]))?;
    let tools = workspace::root().join("xtask/macos");
    let directory = workspace::target_directory()?.join("macos");
    let zig = install_zig(&tools.join("requirements.txt"), &directory.join("python"))?;
    // jemalloc needs a header that Zig lacks. An empty file takes the place of its library.
    let jemalloc = directory.join("libjemalloc.dylib");
    fs::write(&jemalloc, "").map_err(|error| format!("{}: {error}", jemalloc.display()))?;
    for words in [
        "check --workspace --all-targets --features shoal/long-tests",
        "test --no-run --package shoal-system",
    ] {
        let mut cargo = workspace::cargo();
        cargo.args(words.split(' ')).args(["--quiet", "--target", TARGET, "--target-dir"]).arg(&directory);
        cargo.env("CARGO_INCREMENTAL", "0");
        cargo.env("ZIG", &zig).env("ZIG_GLOBAL_CACHE_DIR", directory.join("zig"));
        cargo.env("JEMALLOC_OVERRIDE", &jemalloc);
        cargo.env("CC_aarch64_apple_darwin", tools.join("cc"));
        // Nothing runs, so optimisation would only take time.
        cargo.env("CFLAGS_aarch64_apple_darwin", "-O0 -g0");
        cargo.env("CARGO_TARGET_AARCH64_APPLE_DARWIN_LINKER", tools.join("cc"));
        output_of(&mut cargo)?;
    }
    Ok(String::new())
}

/// Returns the path of the program. Installs it unless the directory has a copy of these requirements.
fn install_zig(requirements: &Path, directory: &Path) -> Outcome<PathBuf> {
    let stamp = directory.join("installed-from");
    if fs::read(&stamp).ok() != fs::read(requirements).ok() {
        let _ = fs::remove_dir_all(directory);
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--require-hashes", "--no-deps", "--no-compile", "--no-cache-dir"]);
        output_of(pip.arg("--target").arg(directory).arg("--requirement").arg(requirements))?;
        fs::copy(requirements, &stamp).map_err(|error| format!("{}: {error}", stamp.display()))?;
    }
    Ok(directory.join("ziglang/zig"))
}
