//! Applications in Python, JavaScript and Go on one server. Each uses the client library that is most popular in its
//! language.

use std::path::Path;

use crate::support::clients::{go_program, node_program, python_packages, source};
use crate::support::driver::{run, text};
use crate::support::{Kind, Setup};

/// The parts of every application that need no scripts.
const PARTS: [&str; 4] = ["queue", "scan", "publish", "transaction"];
const PARTS_WITH_SCRIPTS: [&str; 2] = ["script", "lock"];

#[test]
#[ignore = "needs client libraries"]
fn python_application() {
    let directory = source("interop/applications/python");
    let packages = python_packages("redis-py", &directory.join("requirements.txt"));
    let path = format!("PYTHONPATH={}", packages.display());
    let program = directory.join("application.py");
    succeeds(&["env", &path, "PYTHONDONTWRITEBYTECODE=1", "python3", program.to_str().unwrap()]);
}

#[test]
#[ignore = "needs client libraries"]
fn python_caches_values_with_default_settings() {
    let directory = source("interop/applications/python");
    let packages = python_packages("redis-py", &directory.join("requirements.txt"));
    let path = format!("PYTHONPATH={}", packages.display());
    let server = Setup::shoal().start();
    let (program, port) = (directory.join("cache.py"), server.port().to_string());
    let words = ["env", &path, "PYTHONDONTWRITEBYTECODE=1", "python3", program.to_str().unwrap(), &port];
    let output = run(Path::new("."), &words, "");
    assert_eq!(text(&output), "reads on the server: 1\ninvalidated\n");
}

#[test]
#[ignore = "needs client libraries"]
fn javascript_application() {
    let program = node_program("interop/applications/node", "application.js");
    succeeds(&["node", program.to_str().unwrap()]);
}

#[test]
#[ignore = "needs client libraries"]
fn go_application() {
    let program = go_program("interop/applications/go");
    succeeds(&[program.to_str().unwrap()]);
}

/// Runs all parts of an application on Redis, which checks the application itself, and then on Shoal.
fn succeeds(program: &[&str]) {
    for kind in [Kind::Redis, Kind::Shoal] {
        let server = Setup::new(kind).start();
        let mut parts = PARTS.to_vec();
        // These parts need a Shoal version with EVAL.
        if !server.call(&["EVAL", "return 1", "0"]).starts_with("ERR unknown command") {
            parts.extend(PARTS_WITH_SCRIPTS);
        }
        let port = server.port().to_string();
        let output = run(Path::new("."), &[program, &[&port], &parts].concat(), "");
        assert_eq!(text(&output), parts.join("\n") + "\n", "{kind:?}");
        assert!(output.status.success());
    }
}
