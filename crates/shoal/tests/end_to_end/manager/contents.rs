//! Users, functions, transactions and types of values, where the tools go from one node to another.

use crate::support::driver::Driver;
use crate::support::{Cluster, Kind, SHOAL};
use std::process::Command;

const KEY_OF_SLOT_0: &str = "06S";

fn pair(first: Kind) -> Cluster {
    let cluster = Cluster::start(vec![Cluster::setup(first), Cluster::setup(Kind::Shoal)]);
    cluster.join(2);
    cluster
}

/// Runs a command of the manager at the first node. Returns both outputs, and whether it has succeeded.
fn manage(cluster: &Cluster, command: &str, words: &[&str]) -> (String, bool) {
    let start = ["60", SHOAL, "cli", "--cluster", command, &cluster.nodes[0].address()];
    let output = Command::new("timeout").args(start).args(words).arg("--cluster-yes").output().unwrap();
    (String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(), output.status.success())
}

#[test]
#[ignore = "needs Redis"]
fn missing_users_are_named_and_functions_move_with_slots() {
    let cluster = pair(Kind::Redis);
    let code = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    assert_eq!(cluster.nodes[0].call(&["FUNCTION", "LOAD", code]), "shop");
    assert_eq!(cluster.nodes[0].call(&["ACL", "SETUSER", "anna"]), "OK");
    let (text, is_ok) = manage(&cluster, "check", &[]);
    assert!(is_ok && text.contains("have: anna.") && text.contains("have: shop."), "{text}");
    let words = ["--cluster-from", "all", "--cluster-to", &cluster.id(1), "--cluster-slots", "1"];
    assert!(manage(&cluster, "reshard", &words).1);
    assert_eq!(cluster.nodes[1].call(&["FCALL", "one", "0"]), "1");
}

#[test]
#[ignore = "needs Redis"]
fn vector_sets_move_from_redis() {
    let cluster = pair(Kind::Redis8);
    let (source, target) = (&cluster.nodes[0], &cluster.nodes[1]);
    assert_eq!(source.call(&["VADD", KEY_OF_SLOT_0, "VALUES", "1", "1", "x"]), "1");
    let words = ["--cluster-from", "all", "--cluster-to", &cluster.id(1), "--cluster-slots", "1"];
    let (text, is_ok) = manage(&cluster, "reshard", &words);
    assert!(is_ok, "{text}");
    assert_eq!(target.call(&["VSIM", KEY_OF_SLOT_0, "ELE", "x"]), "x");
}

#[test]
#[ignore = "needs Redis"]
fn slots_do_not_leave_an_index_for_redis() {
    let cluster = pair(Kind::Redis8);
    let shoal = &cluster.nodes[1];
    // FT.CREATE would need search on all primaries.
    assert!(shoal.call(&["FT._SHARD", "CHANGE", "FT.CREATE", "i", "SCHEMA", "t", "TAG"]).starts_with("OK"));
    let (text, is_ok) = manage(&cluster, "drain", &[&shoal.address()]);
    assert!(!is_ok && text.contains("Drop the indexes first"), "{text}");
}

/// The key `b` belongs to the first node, and `a` to the second.
#[test]
fn a_redirection_does_not_split_a_transaction() {
    let cluster = pair(Kind::Shoal);
    for (input, code, value) in [
        ("multi;set a 1;exec", 0, "1"),
        ("multi;set a 2;discard", 0, "1"),
        ("multi;set b 3;set a 3;exec", 1, "1"),
        ("watch b;multi;set a 4;exec", 1, "1"),
        ("multi;nonsense;set a 5;exec", 1, "1"),
        ("watch a;multi;set a 6;exec", 0, "6"),
    ] {
        let (text, ended) =
            Driver::OURS.run(&["-c", "-p", &cluster.nodes[0].port().to_string()], &input.replace(';', "\n"));
        assert_eq!((ended, &*cluster.nodes[1].call(&["GET", "a"])), (code, value), "{input}: {text}");
    }
}
