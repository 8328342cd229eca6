//! Programs of conda-forge that Debian lacks. They are installed into the build directory, which needs no rights of root.

use crate::process::{caught, succeeds};
use crate::{Outcome, workspace};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The time limit for one installation.
const LIMIT: Duration = Duration::from_secs(600);
/// The message for a machine without the installer.
pub const MISSING: &str =
    "micromamba, which installs the programs of conda-forge; see https://mamba.readthedocs.io";

/// One version of a package.
#[derive(Clone, Copy, Debug)]
pub struct Package {
    pub name: &'static str,
    pub version: &'static str,
}

impl Package {
    /// Returns the path of the program that has the name of the package. Installs the package if it is missing.
    ///
    /// # Errors
    /// micromamba is missing, or cannot install the package.
    pub fn program(self) -> Outcome<PathBuf> {
        let Self { name, version } = self;
        let directory = environment(&format!("{name}-{version}"), &[&format!("{name}={version}")])?;
        Ok(directory.join("bin").join(name))
    }
}

/// Whether this machine has the installer.
pub fn is_available() -> bool {
    succeeds("micromamba", &["--version"])
}

/// Returns a directory with these packages, such as `redis-server=8.8.0`. Installs them if the directory is missing or incomplete.
///
/// # Errors
/// micromamba is missing, or cannot install the packages.
pub fn environment(name: &str, packages: &[&str]) -> Outcome<PathBuf> {
    let root = workspace::target_directory()?.join("conda");
    let failed = |error: std::io::Error| format!("{}: {error}", root.display());
    let directory = root.join(name);
    let (stamp, wanted) = (directory.join("installed-from"), packages.join(" "));
    let is_complete = || fs::read_to_string(&stamp).is_ok_and(|text| text == wanted);
    if is_complete() {
        return Ok(directory);
    }
    fs::create_dir_all(&root).map_err(failed)?;
    let lock = File::create(root.join("lock")).map_err(failed)?;
    lock.lock().map_err(failed)?;
    if !is_complete() {
        let _ = fs::remove_dir_all(&directory);
        install(packages, &directory)?;
        fs::write(&stamp, &wanted).map_err(failed)?;
    }
    Ok(directory)
}

fn install(packages: &[&str], directory: &Path) -> Outcome<()> {
    if !is_available() {
        return Err(format!("{} needs {MISSING}", packages.join(" ")));
    }
    let mut micromamba = Command::new("micromamba");
    micromamba.args([
        "create",
        "--yes",
        "--quiet",
        "--override-channels",
        "--channel",
        "conda-forge",
        "--prefix",
    ]);
    let finished = caught(micromamba.arg(directory).args(packages), LIMIT)?;
    if finished.success {
        Ok(())
    } else {
        Err(format!("cannot install {}: {}", packages.join(" "), finished.output))
    }
}
