//! `shoal status ADDRESS`.

use super::program::{column, node};
use crate::support::{Certificates, Cluster, Kind, LATER, SHOAL, Server, Setup, wait_for};
use serde_json::Value as Json;
use std::process::Command;

/// Returns the exit code, and both outputs with single spaces.
fn status(words: &[&str]) -> (i32, String) {
    let output = Command::new(SHOAL).arg("status").args(words).arg("--no-auth-warning").output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (
        output.status.code().unwrap(),
        text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" "),
    )
}

#[test]
fn the_size_of_the_cold_values_has_a_column() {
    let lines = "disk-tier-dir .\ndisk-tier-size 64mb\ndisk-tier-eager yes\nsave \"\"";
    let server = Server::shoal(lines);
    assert_eq!(server.call(&["SET", "a", &"x".repeat(300 << 10)]), "OK");
    let is_cold = || server.info("memory", "disk_tier_values").is_some_and(|count| count == "1");
    wait_for("the value is cold", LATER, is_cold);
    let (_, text) = status(&[&server.address()]);
    assert!(text.starts_with("ADDRESS ROLE STATE KEYS MEMORY DISK-TIER REQUESTS/S LAG\n"), "{text}");
    assert!(text.contains(" 300.0 KiB "), "{text}");
}

#[test]
fn a_cluster_is_shown_with_its_figures() {
    let mut cluster = Cluster::of_six("");
    let (primary, replica) = (cluster.nodes[2].address(), cluster.nodes[5].address());
    assert_eq!(cluster.nodes[2].call(&["SET", "a", "1"]), "OK");
    let (_, text) =
        wait_for("all is well", LATER, || Some(status(&[&replica])).filter(|(code, _)| *code == 0));
    assert!(text.starts_with("ADDRESS ROLE STATE SLOTS KEYS MEMORY REQUESTS/S LAG ID\n"), "{text}");
    assert!(
        text.contains(&format!("{primary} primary up 5461 1 ")) && text.ends_with("All is well.\n"),
        "{text}"
    );
    cluster.nodes[3].kill();
    let (code, text) = status(&["--json", &primary]);
    let json: Json = serde_json::from_str(&text).unwrap();
    assert_eq!(
        (code, json["state"].as_str(), json["totals"]["keys"].as_u64()),
        (1, Some("warning"), Some(1)),
        "{text}"
    );
    assert_eq!(column(&json["nodes"], "role"), ["primary", "replica"].repeat(3));
    assert!(
        ["keys", "memory_bytes", "requests_per_s", "lag_bytes"]
            .iter()
            .all(|name| node(&json, &replica)[name].is_number())
    );
    assert_eq!(node(&json, &cluster.nodes[3].address())["problem"], "Connection refused");
}

#[test]
fn all_is_not_well_during_a_pause_of_writes() {
    let server = Setup::shoal().start();
    assert_eq!(server.call(&["CLIENT", "PAUSE", "600000", "WRITE"]), "OK");
    let (code, text) = status(&[&server.address()]);
    assert!(code == 1 && text.contains("because of CLIENT PAUSE"), "{text}");
    assert_eq!(server.call(&["CLIENT", "UNPAUSE"]), "OK");
    assert_eq!(status(&[&server.address()]).0, 0);
}

#[test]
fn a_replica_that_may_not_take_over_gives_its_reason() {
    let mut cluster = Cluster::of_six("cluster-replica-no-failover yes");
    let address = cluster.nodes[0].address();
    wait_for("all is well", LATER, || status(&[&address]).0 == 0);
    cluster.nodes[2].kill();
    let reason =
        format!("{} cannot be elected: 'cluster-replica-no-failover' is set", cluster.nodes[5].address());
    wait_for("the reason", LATER, || status(&[&address]).1.contains(&reason));
}

cases!(a_server_with_a_password_is_shown {
    shoal(Kind::Shoal, "Shoal "),
    #[ignore = "needs Redis"]
    redis(Kind::Redis8, "Redis 8."),
    #[ignore = "needs Valkey"]
    valkey(Kind::Valkey, "Valkey 9."),
});

fn a_server_with_a_password_is_shown(kind: Kind, software: &str) {
    let server = Setup::new(kind).password("secret").start();
    server.call(&["ACL", "SETUSER", "reader", "on", ">other", "+info"]);
    let address = server.address();
    for (options, code, part) in [
        (&[][..], 1, "Give the password with -a"),
        (&["-a", "wrong"], 1, "Check the user and the password"),
        (&["-a", "secret"], 0, "primary up 0 "),
        (&["--user", "reader", "--pass", "other", "--json"], 0, software),
    ] {
        let (found, text) = status(&[options, &[&address]].concat());
        assert!(found == code && text.contains(part), "{options:?}: {text}");
    }
}

#[test]
fn a_server_is_reached_by_tls() {
    let certificates = Certificates::new("console");
    let server = Setup::shoal().tls(&certificates).start();
    let (address, options) = (format!("127.0.0.1:{}", server.tls_port()), certificates.options());
    let words: Vec<&str> = options.iter().map(String::as_str).chain([address.as_str()]).collect();
    assert_eq!(status(&words).0, 0);
    assert!(status(&[&address]).1.contains("--tls"));
}

#[test]
#[ignore = "needs Valkey"]
fn mixed_versions_are_named() {
    let primary = Setup::shoal().start();
    let replica = Setup::new(Kind::Valkey).conf(&format!("replicaof 127.0.0.1 {}", primary.port())).start();
    let expected = format!(" Valkey 9.1.0 at {}\n", replica.address());
    wait_for("the version of the replica", LATER, || status(&[&primary.address()]).1.contains(&expected));
    let json: Json = serde_json::from_str(&status(&["--json", &primary.address()]).1).unwrap();
    assert_eq!(
        column(&json["versions"], "software"),
        [concat!("Shoal ", env!("CARGO_PKG_VERSION")), "Valkey 9.1.0"]
    );
}
