//! The command `cargo xtask compose`. It runs the files of `packaging/compose` with the image in Podman.

use crate::package::{self, architecture};
use architecture::Tool;
use shoal_harness::{Outcome, process, workspace};
use std::path::PathBuf;
use std::process::Command;

const ENGINE: &str = "tests/compose/engine.sh";
const STORIES: &str = "tests/compose/stories.sh";
/// Programs with their Debian packages.
const OF_DEBIAN: [(&str, &str); 7] = [
    ("podman", "podman"),
    ("podman-compose", "podman-compose"),
    ("crun", "crun"),
    ("/usr/lib/podman/netavark", "netavark"),
    ("/usr/lib/podman/aardvark-dns", "aardvark-dns"),
    ("/usr/sbin/iptables", "iptables"),
    ("ip", "iproute2"),
];

#[derive(clap::Args)]
pub struct Options {
    /// The files to run [default: all]
    #[arg(value_name = "FILE", value_parser = ["server", "sentinel", "cluster"])]
    files: Vec<String>,
    /// The image to test instead of a new one, as `cargo xtask package` makes it
    #[arg(long, value_name = "PATH", conflicts_with = "binary")]
    image: Option<PathBuf>,
    /// The program to put into the image instead of a new build, with the libraries that it needs
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
}

/// Needs the rights of root.
pub fn run(options: Options) -> Outcome<()> {
    if !process::is_root() {
        return Err("Podman's networks need the rights of root".to_owned());
    }
    architecture::require(&OF_DEBIAN.map(|(name, package)| Tool(name.to_owned(), package.to_owned())))?;
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let image = match options.image {
        Some(image) => image.canonicalize().map_err(|error| format!("{}: {error}", image.display()))?,
        None => package::runnable_image(options.binary, work.path())?,
    };
    let mut command = Command::new("bash");
    command.arg(ENGINE).arg(image).args(["bash", STORIES]).args(options.files).current_dir(workspace::root());
    process::run(&mut command).map_err(|_| "the run has failed".to_owned())
}
