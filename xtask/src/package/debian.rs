//! The Debian package.

use super::{Architecture, Contents, Tree, licences};
use shoal_harness::{Outcome, process, workspace};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const SERVICES: [&str; 6] =
    ["shoal-server", "shoal-sentinel", "shoal-proxy", "shoal-cluster", "shoal-backup", "shoal-copy"];
const CONFIGURATIONS: [&str; 6] =
    ["server.conf", "sentinel.conf", "proxy.toml", "cluster.env", "backup.env", "copy.env"];
const SCRIPTS: [&str; 3] = ["postinst", "prerm", "postrm"];
const LIMIT: Duration = Duration::from_secs(60);
/// The text in a unit that the common lines replace.
const COMMON: &str = "@COMMON@";

pub fn make(contents: &Contents, output: &Path) -> Outcome<PathBuf> {
    let work = tempfile::tempdir().map_err(|error| error.to_string())?;
    let tree = Tree(work.path().join("shoal"));
    let source = workspace::root().join("packaging");
    tree.copy(&contents.binary, "usr/bin/shoal", 0o755)?;
    for service in SERVICES {
        tree.write(&format!("lib/systemd/system/{service}.service"), unit(service)?, 0o644)?;
    }
    for file in CONFIGURATIONS {
        tree.copy(&source.join("debian").join(file), &format!("usr/share/shoal/{file}"), 0o644)?;
    }
    tree.add_monitoring("usr/share/shoal")?;
    tree.copy(&source.join("debian/logrotate"), "etc/logrotate.d/shoal", 0o644)?;
    tree.write("DEBIAN/conffiles", "/etc/logrotate.d/shoal\n", 0o644)?;
    licences::write(&tree, "usr/share/doc/shoal", contents.architecture)?;
    // Small systems keep only this file of the directory.
    let mut join = Command::new("cat");
    join.args(["LICENSE-APACHE", "LICENSE-MIT", licences::FILE])
        .current_dir(tree.0.join("usr/share/doc/shoal"));
    tree.write("usr/share/doc/shoal/copyright", process::output(&mut join)?, 0o644)?;
    contents.write_help(&tree, "usr/share/man/man1", "usr/share/shoal/completions")?;
    for (file, place) in [
        ("shoal", "bash-completion/completions/shoal"),
        ("_shoal", "zsh/vendor-completions/_shoal"),
        ("shoal.fish", "fish/vendor_completions.d/shoal.fish"),
    ] {
        tree.copy(
            &tree.0.join("usr/share/shoal/completions").join(file),
            &format!("usr/share/{place}"),
            0o644,
        )?;
    }
    std::fs::remove_dir_all(tree.0.join("usr/share/shoal/completions")).map_err(|error| error.to_string())?;
    process::run(Command::new("sh").args(["-c", "gzip -9n usr/share/man/man1/*"]).current_dir(&tree.0))?;
    for script in SCRIPTS {
        tree.copy(&source.join("debian").join(script), &format!("DEBIAN/{script}"), 0o755)?;
    }
    let architecture = contents.architecture.debian_name();
    let control = format!(
        "Package: shoal\nVersion: {}\nArchitecture: {}\nMaintainer: The developers of Shoal <shoal@localhost>\nSection: database\n\
         Priority: optional\nDepends: passwd{}\nDescription: Redis-compatible, clustered, highly available in-memory store\n One program has \
         the server, Sentinel, the client, the sharding proxy and\n the cluster manager.\n",
        contents.version,
        architecture,
        libraries(contents)?
    );
    tree.write("DEBIAN/control", control, 0o644)?;
    let path = output.join(format!("shoal_{}_{}.deb", contents.version, architecture));
    let mut build = Command::new("dpkg-deb");
    build.args(["--root-owner-group", "--build"]).arg(&tree.0).arg(&path).stdout(std::process::Stdio::null());
    process::run(&mut build)?;
    Ok(path)
}

/// A unit with the lines that all units share.
pub fn unit(service: &str) -> Outcome<String> {
    let read = |path: &str| workspace::text(path)?.ok_or_else(|| format!("{path} is missing"));
    let common = read("packaging/systemd/common")?;
    Ok(read(&format!("packaging/systemd/{service}.service"))?.replace(COMMON, common.trim_end()))
}

/// The packages with the libraries of the program. A static program needs none.
fn libraries(contents: &Contents) -> Outcome<String> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let work = Tree(directory.path().to_path_buf());
    tree_control(&work)?;
    let mut command = Command::new("dpkg-shlibdeps");
    command.env("DEB_HOST_ARCH", contents.architecture.debian_name());
    if contents.architecture.is_native() {
        // A compiler that is not from Debian can bring libraries that the loader prefers.
        command.arg(format!("-l/lib/{}-linux-gnu", contents.architecture.name()));
    } else {
        command.arg(format!("-l{}/lib", contents.architecture.system_root()));
    }
    let finished = process::caught(command.arg("-O").arg(&contents.binary).current_dir(&work.0), LIMIT)?;
    if !finished.success {
        return Err(finished.output);
    }
    // There are also warnings in the output, because the program is not in the tree of a package.
    let packages =
        finished.output.lines().find_map(|line| line.strip_prefix("shlibs:Depends=")).unwrap_or_default();
    let packages = without_cross_names(packages, contents.architecture);
    Ok(if packages.is_empty() { String::new() } else { format!(", {packages}") })
}

/// Replaces the names that libraries have on the building machine with those on the machine that installs the package.
fn without_cross_names(packages: &str, architecture: Architecture) -> String {
    let name = architecture.debian_name();
    packages.replace(&format!("-{name}-cross"), "").replace(&format!(":{name}"), "")
}

/// dpkg-shlibdeps wants the source of a package.
fn tree_control(work: &Tree) -> Outcome<()> {
    work.write("debian/control", "Source: shoal\n\nPackage: shoal\nArchitecture: any\n", 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_for_another_machine_needs_the_libraries_of_that_machine() {
        let found = "libc6:arm64 (>= 2.36), libgcc-s1-arm64-cross (>= 4.2)";
        assert_eq!(without_cross_names(found, Architecture::Aarch64), "libc6 (>= 2.36), libgcc-s1 (>= 4.2)");
    }

    /// systemd removes the directory when its unit stops.
    #[test]
    fn each_unit_has_its_own_directory_for_sockets() {
        let directory = |service| {
            Some(unit(service).ok()?.split_once("\nRuntimeDirectory=")?.1.lines().next()?.to_owned())
        };
        assert_eq!(
            SERVICES.map(|service| directory(service).unwrap()),
            ["shoal", "shoal-sentinel", "shoal-proxy", "shoal-cluster", "shoal-backup", "shoal-copy"]
        );
    }
}
