//! The command `cargo xtask kubernetes`. It runs the image and the Helm chart on real Kubernetes, while clients write.
//!
//! ```text
//!   image ──► tests/kubernetes/machine.sh: one machine of Kubernetes in private namespaces ──► this command again ──► story
//! ```

pub mod chart;
mod story;

use crate::package::{self, architecture};
use architecture::Tool;
use shoal_harness::{Outcome, conda, process, workspace};
use std::path::PathBuf;
use std::process::Command;

const SCRIPT: &str = "tests/kubernetes/machine.sh";
const OF_CONDA: [&str; 4] =
    ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16", "coredns=1.8.4"];
/// Programs with their Debian packages.
const OF_DEBIAN: [(&str, &str); 7] = [
    ("containerd", "containerd"),
    ("runc", "runc"),
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
    ("busybox", "busybox-static"),
    ("nft", "nftables"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
];

#[derive(clap::Args)]
pub struct Options {
    /// The image to test instead of a new one, as `cargo xtask package` makes it
    #[arg(long, value_name = "PATH", conflicts_with = "binary")]
    image: Option<PathBuf>,
    /// The program to put into the image instead of a new build, with the libraries that it needs
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Encrypt all connections
    #[arg(long)]
    tls: bool,
    /// The program helm. Only the process inside the namespaces has it
    #[arg(long, hide = true)]
    inside: Option<PathBuf>,
}

/// Needs the rights of root.
pub fn run(options: Options) -> Outcome<()> {
    if let Some(helm) = options.inside {
        return story::play(helm, options.tls);
    }
    if !process::is_root() {
        return Err("Kubernetes needs the rights of root".to_owned());
    }
    architecture::require(&OF_DEBIAN.map(|(name, package)| Tool(name.to_owned(), package.to_owned())))?;
    let programs = conda::environment("kubernetes", &OF_CONDA)?.join("bin");
    let helm = chart::helm()?;
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let image = match options.image {
        Some(image) => image.canonicalize().map_err(|error| format!("{}: {error}", image.display()))?,
        None => package::runnable_image(options.binary, work.path())?,
    };
    let mut command = Command::new("bash");
    command.arg(SCRIPT).arg(programs).arg(image).current_dir(workspace::root());
    command.arg(std::env::current_exe().map_err(|error| error.to_string())?);
    command.args(["kubernetes", "--inside"]).arg(helm).args(options.tls.then_some("--tls"));
    process::run(&mut command).map_err(|_| "the run has failed".to_owned())
}
