//! The deletion of the keys that match a search.

use super::browser::{Browser, ENTER};
use super::data::pages;
use super::program::Console;
use crate::support::connection::words;
use crate::support::{Cluster, Kind, Server};
use serde_json::{Value as Json, json};

for_each_kind!(only_matching_keys_are_deleted,);

/// Returns the numbers of deleted and of refused keys.
fn purge(console: &Console, pattern: &str, kind: &str) -> [u64; 2] {
    let steps = pages(console, "purge", json!({"pattern": pattern, "type": kind, "confirmed": true}));
    ["deleted", "refused"].map(|name| steps.iter().map(|step: &Json| step[name].as_u64().unwrap()).sum())
}

fn only_matching_keys_are_deleted(kind: Kind) {
    let cluster = Cluster::start(vec![Cluster::setup(kind); 2]);
    cluster.join(2);
    let cached = (0..2000).map(|number| words(&["SET", &format!("cache:{number}"), "a"]));
    let others = [words(&["SADD", "cache:set", "a"]), words(&["SET", "user:1", "a"])];
    cluster.write(&cached.chain(others).collect::<Vec<_>>());
    let console = Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 2);
    assert_eq!(purge(&console, "cache:*", "string"), [2000, 0]);
    for key in ["cache:set", "user:1"] {
        assert_eq!(cluster.nodes[cluster.owner(key)].call(&["EXISTS", key]), "1");
    }
    assert_eq!(purge(&console, "*", ""), [2, 0]);
}

#[test]
fn a_deletion_needs_the_option_the_permissions_and_a_confirmation() {
    let server = Server::shoal("user reader on >secret ~* +@all -@write");
    server.call(&["SET", "a", "b"]);
    let all = json!({"pattern": "*", "confirmed": true});
    Console::ready(&server.address(), &[], 1).assert_refuses("purge", &all, 403, "--allow-changes");
    let console =
        Console::ready(&server.address(), &["--allow-changes", "--user", "reader", "-a", "secret"], 1);
    console.assert_refuses("purge", &json!({"pattern": "*"}), 428, "cannot be undone");
    console.assert_refuses("purge", &json!({"pattern": "", "confirmed": true}), 422, "The pattern is empty");
    assert_eq!((purge(&console, "*", ""), server.call(&["DBSIZE"])), ([0, 1], "1".into()));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_deletes_after_the_pattern_is_typed_again() {
    let server = Server::shoal("");
    server.call(&["MSET", "a-1", "x", "a-2", "x", "b", "x"]);
    let (console, browser) = (Console::ready(&server.address(), &["--allow-changes"], 1), Browser::start());
    browser.open(&console.url);
    browser.press("Keys");
    browser.type_into("//input[@type='search']", &format!("a-[0-9]*{ENTER}"));
    browser.press("Delete matches");
    browser.type_into("//dialog//input", &format!("a-{ENTER}"));
    browser.wait_for("dialog form:invalid", &["cannot be undone"]);
    assert_eq!(server.call(&["DBSIZE"]), "3");
    browser.type_into("//dialog//input", &format!("[0-9]*{ENTER}"));
    browser.wait_for(".notice", &["Done. Deleted 2 keys"]);
    browser.wait_for(".browser", &["No key matches."]);
    assert_eq!(server.call(&["KEYS", "*"]), "b");
    assert_eq!(browser.errors(), json!([]));
}
