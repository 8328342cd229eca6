//! Installs the tools that the tests need. These include parts of the Rust toolchain, and Debian's Redis for comparisons.
//!
//! Existing tools are not installed again. A `policy-rc.d` prevents the start of installed servers, and is removed after the
//! installation.

use crate::process::{is_root, run, succeeds};
use crate::{Outcome, conda, languages};
use std::path::Path;
use std::process::Command;

/// A program or library, how to see that it is there, and the Debian package it comes with.
struct Tool {
    probe: &'static [&'static str],
    package: &'static str,
}

const TOOLS: &[Tool] = &[
    Tool { probe: &["cc", "--version"], package: "gcc" },
    Tool { probe: &["make", "--version"], package: "make" },
    Tool { probe: &["git", "--version"], package: "git" },
    Tool { probe: &["redis-server", "--version"], package: "redis-server" },
    Tool { probe: &["redis-cli", "--version"], package: "redis-tools" },
    Tool { probe: &["redis-benchmark", "--version"], package: "redis-tools" },
    Tool { probe: &["/usr/bin/python3", "-c", "import redis.cluster"], package: "python3-redis" },
    Tool { probe: &["chromium", "--version"], package: "chromium" },
    Tool { probe: &["chromedriver", "--version"], package: "chromium-driver" },
    Tool { probe: &["test", "-d", "/usr/share/ca-certificates/mozilla"], package: "ca-certificates" },
    Tool { probe: &["test", "-e", "/usr/share/zoneinfo/Etc/UTC"], package: "tzdata" },
    Tool { probe: &["envsubst", "--version"], package: "gettext-base" },
    Tool { probe: &["ip", "-V"], package: "iproute2" },
    Tool { probe: &["netstat", "--version"], package: "net-tools" },
    Tool { probe: &["nutcracker", "--version"], package: "nutcracker" },
    Tool { probe: &["pgrep", "--version"], package: "procps" },
    Tool { probe: &["sh", "-c", "echo exit | tclsh"], package: "tcl" },
    Tool { probe: &["sh", "-c", "echo 'exit [catch {package require tls}]' | tclsh"], package: "tcl-tls" },
    Tool { probe: &["openssl", "version"], package: "openssl" },
    Tool { probe: &["script", "--version"], package: "bsdutils" },
    Tool { probe: &["unshare", "--version"], package: "util-linux" },
    Tool { probe: &["fincore", "--version"], package: "util-linux-extra" },
    Tool { probe: &["systemd-analyze", "--version"], package: "systemd" },
    Tool { probe: &["dpkg-source", "--version"], package: "dpkg-dev" },
    Tool { probe: &["promtool", "--version"], package: "prometheus" },
];

/// The parts of the toolchain. Each has the name of its cargo command and of its rustup component.
const COMPONENTS: &[(&str, &str)] = &[("fmt", "rustfmt"), ("clippy", "clippy")];

/// The script that decides whether an installation may start services.
const POLICY: &str = "/usr/sbin/policy-rc.d";

/// Installs the missing tools if `may_install` allows it. Returns their names as text.
///
/// # Errors
/// Names the missing tools if they may or can not be installed. This happens before anything is installed.
pub fn install(may_install: bool) -> Outcome<String> {
    let all: Vec<&str> = TOOLS.iter().map(|tool| tool.package).collect();
    let components: Vec<&str> = COMPONENTS
        .iter()
        .filter(|(verb, _)| !succeeds("cargo", &[verb, "--version"]))
        .map(|(_, component)| *component)
        .collect();
    let packages = missing(&all);
    let obstacles = obstacles(&packages);
    if !obstacles.is_empty() {
        return Err(format!(
            "this machine lacks what the tests cannot install:\n  {}",
            obstacles.join("\n  ")
        ));
    }
    if packages.is_empty() && components.is_empty() {
        return Ok("everything is there".to_owned());
    }
    if !may_install {
        return Err(refusal(&packages, &components));
    }
    for component in &components {
        run(Command::new("rustup").args(["component", "add", component])).map_err(|error| {
            format!("{component} is missing and rustup cannot add it; install it by hand ({error})")
        })?;
    }
    if !packages.is_empty() {
        println!("Installing Debian packages: {}", packages.join(" "));
        install_packages(&packages)?;
        if let Some(tool) = TOOLS.iter().find(|tool| packages.contains(&tool.package) && !is_there(tool)) {
            return Err(format!("{} is installed, but `{}` fails", tool.package, tool.probe.join(" ")));
        }
    }
    Ok(format!("installed {}", [packages, components].concat().join(", ")))
}

/// Checks that the tools of some packages exist.
///
/// # Errors
/// Names the missing packages.
pub fn require(wanted: &[&str]) -> Outcome<()> {
    let packages = missing(wanted);
    if packages.is_empty() { Ok(()) } else { Err(refusal(&packages, &[])) }
}

/// Names everything that only the user can supply, if these Debian packages are missing.
fn obstacles(packages: &[&str]) -> Vec<String> {
    let mut obstacles = Vec::from_iter(languages::missing().iter().map(|name| format!("{name} or newer")));
    if !conda::is_available() {
        obstacles.push(conda::MISSING.to_owned());
    }
    let list = packages.join(" ");
    if !packages.is_empty() && !succeeds("apt-get", &["--version"]) {
        obstacles.push(format!("apt-get, or the programs of these Debian packages: {list}"));
    } else if !packages.is_empty() && !is_root() && !succeeds("sudo", &["--version"]) {
        obstacles.push(format!("the rights of root or sudo, for `apt-get install {list}`"));
    }
    let has_other_redis = match packages.contains(&"redis-server") {
        true => succeeds(
            "sh",
            &["-c", "apt-cache policy redis-server | grep 'Candidate: [0-9]' | grep -v ':7[.]0[.]'"],
        ),
        false => !succeeds("sh", &["-c", "redis-server --version | grep 'v=7[.]0[.]'"]),
    };
    if has_other_redis {
        obstacles.push("Redis 7.0 as `redis-server`, as in Debian 12".to_owned());
    }
    obstacles
}

/// Explains what is missing and how to install it.
fn refusal(packages: &[&str], components: &[&str]) -> String {
    let mut text = String::from("some tools are missing.\n");
    if !packages.is_empty() {
        text.push_str(&format!("  Debian packages: {}\n", packages.join(" ")));
    }
    if !components.is_empty() {
        text.push_str(&format!("  parts of the Rust toolchain: {}\n", components.join(" ")));
    }
    text.push_str(
        "`cargo xtask test --install --only tools` installs them. No installed service is started.",
    );
    text
}

/// The packages of `wanted` whose tools do not exist.
fn missing(wanted: &[&str]) -> Vec<&'static str> {
    let tools = TOOLS.iter().filter(|tool| wanted.contains(&tool.package) && !is_there(tool));
    let mut packages: Vec<&str> = tools.map(|tool| tool.package).collect();
    packages.dedup();
    packages
}

fn is_there(tool: &Tool) -> bool {
    tool.probe.split_first().is_some_and(|(program, arguments)| succeeds(program, arguments))
}

fn install_packages(packages: &[&str]) -> Outcome<()> {
    let list = packages.join(" ");
    let by_hand =
        |error| format!("{error}\ninstall by hand: sudo apt-get install --no-install-recommends {list}");
    let forbids_start = !Path::new(POLICY).exists() && forbid_start().is_ok();
    // The package lists may be recent enough. So they are fetched only after a failure.
    let installed = install_now(packages).or_else(|_| {
        run(&mut as_root("apt-get", &["update"]))?;
        install_now(packages)
    });
    if forbids_start {
        run(&mut as_root("rm", &["-f", POLICY]))?;
    }
    installed.map_err(by_hand)?;
    for service in ["redis-server", "prometheus"] {
        if packages.contains(&service) && Path::new("/run/systemd/system").exists() {
            // The package is only for the tests, so its server must not start with the machine.
            run(&mut as_root("systemctl", &["disable", service]))?;
        }
    }
    Ok(())
}

fn install_now(packages: &[&str]) -> Outcome<()> {
    let mut words = vec!["install", "-y", "--no-install-recommends"];
    words.extend(packages);
    run(as_root("apt-get", &words).env("DEBIAN_FRONTEND", "noninteractive"))
}

/// Prevents the installation from starting services. Exit code 101 means that the action is forbidden.
fn forbid_start() -> Outcome<()> {
    let script = format!("printf '#!/bin/sh\\nexit 101\\n' > {POLICY} && chmod 755 {POLICY}");
    run(&mut as_root("sh", &["-c", &script]))
}

/// Creates a command that runs as root. Uses sudo if the current user is not root.
fn as_root(program: &str, arguments: &[&str]) -> Command {
    let is_root = is_root();
    let mut command = Command::new(if is_root { program } else { "sudo" });
    if !is_root {
        command.arg(program);
    }
    command.args(arguments);
    command
}
