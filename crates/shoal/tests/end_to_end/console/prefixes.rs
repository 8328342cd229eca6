//! The levels of the tree of keys, and the memory by prefix.

use super::browser::{Browser, ENTER};
use super::data::pages;
use super::program::{Console, column, id};
use crate::support::connection::words;
use crate::support::{Cluster, Kind, Server};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

for_each_kind!(levels_add_up_over_all_shards,);

/// Starts two primaries with 300 users, 20 orders that expire, and a key without a prefix.
fn shop(kind: Kind) -> Cluster {
    let cluster = Cluster::start(vec![Cluster::setup(kind); 2]);
    cluster.join(2);
    let users = (0..300).map(|number| words(&["HSET", &format!("shop:user:{number}"), "name", "a"]));
    let order = |number| words(&["SET", &format!("shop:order:{number}"), &"x".repeat(5000), "EX", "9000"]);
    let requests = users.chain((0..20).map(order)).chain([words(&["SET", "version", "7"])]);
    cluster.write(&requests.collect::<Vec<_>>());
    cluster
}

/// Adds up one figure of each folder over all steps.
fn sums(steps: &[Json], figure: &str) -> Json {
    let mut sums = BTreeMap::new();
    for folder in steps.iter().flat_map(|step| step["folders"].as_array().unwrap()) {
        *sums.entry(folder["name"].as_str().unwrap()).or_insert(0) += folder[figure].as_u64().unwrap();
    }
    json!(sums)
}

fn total(steps: &[Json], pointer: &str) -> u64 {
    steps.iter().filter_map(|step| step.pointer(pointer)?.as_u64()).sum()
}

fn levels_add_up_over_all_shards(kind: Kind) {
    let cluster = shop(kind);
    let console = Console::ready(&cluster.nodes[0].address(), &[], 2);
    let level = |mut parameters: Json| {
        parameters["delimiter"] = json!(":");
        pages(&console, "prefixes", parameters)
    };
    let root = level(json!({}));
    assert_eq!((sums(&root, "keys"), total(&root, "/scanned")), (json!({"shop:": 320}), 321));
    assert_eq!(root.iter().flat_map(|step| column(&step["keys"], "name")).collect::<Vec<_>>(), ["version"]);
    assert_eq!(sums(&level(json!({"prefix": id("shop:"), "type": "hash"})), "keys"), json!({"user:": 300}));
    let matching = level(json!({"prefix": id("shop:"), "pattern": "*:1?"}));
    assert_eq!(sums(&matching, "keys"), json!({"user:": 10, "order:": 10}));
    assert_eq!(total(&level(json!({"prefix": id("shop:user:")})), "/leaves/keys"), 300);
    let measured = level(json!({"prefix": id("shop:"), "measures": true}));
    let usage = |number| -> u64 {
        let key = format!("shop:order:{number}");
        cluster.nodes[cluster.owner(&key)].call(&["MEMORY", "USAGE", &key]).parse().unwrap()
    };
    let order_bytes: u64 = (0..20).map(usage).sum();
    assert_eq!(sums(&measured, "bytes")["order:"], order_bytes);
    assert_eq!(total(&measured, "/types/string/bytes"), order_bytes);
    assert_eq!(sums(&measured, "expiring"), json!({"user:": 0, "order:": 20}));
}

#[test]
fn a_step_is_bounded_and_loses_no_key() {
    const KEYS: u64 = 12_000;
    let server = Server::shoal("");
    server
        .connect()
        .pipeline(&(0..KEYS).map(|key| words(&["SET", &format!("{key}:a"), ""])).collect::<Vec<_>>());
    let steps = pages(&Console::ready(&server.address(), &[], 1), "prefixes", json!({"delimiter": ":"}));
    assert!(steps.len() > 1 && steps.iter().all(|step| step["folders"].as_array().unwrap().len() <= 500));
    let named = sums(&steps, "keys").as_object().unwrap().len() as u64;
    assert_eq!((named + total(&steps, "/others/keys"), total(&steps, "/scanned")), (KEYS, KEYS));
}

#[test]
fn binary_names_and_missing_permissions_are_reported() {
    let server = Server::shoal("user blind on >secret ~* +@all -memory\nuser none on >secret +@all -scan");
    let mut client = server.connect();
    client.send_raw(b"SET \"*\\xff\\x00\\x00b\" 1\r\n");
    client.read();
    let console = |user| Console::ready(&server.address(), &["--user", user, "-a", "secret"], 1);
    let (blind, level) = (console("blind"), json!({"delimiter": r"\x00\x00", "measures": true}));
    let folder = json!({"name": r"*\xff\x00\x00", "id": "2aff0000", "keys": 1, "bytes": 0, "expiring": 0, "unmeasured": 1});
    assert_eq!(blind.call("prefixes", &level)["folders"], json!([folder]));
    blind.assert_refuses("prefixes", &json!({"delimiter": ""}), 422, "The delimiter is empty");
    blind.assert_refuses("prefixes", &json!({"delimiter": ":", "prefix": "x"}), 422, "hexadecimal");
    assert!(column(&console("none").call("prefixes", &level)["missing"], "problem")[0].contains("NOPERM"));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_shows_the_tree_and_the_memory() {
    let cluster = shop(Kind::Shoal);
    let (console, browser) = (Console::ready(&cluster.nodes[0].address(), &[], 2), Browser::start());
    browser.open(&console.url);
    browser.press("Keys");
    browser.wait_for(".browser footer", &["Scanned all 321 keys."]);
    browser.press("shop:");
    browser.wait_for(".keys tr", &["user:", "300 keys"]);
    browser.press("order:");
    browser.press("shop:order:7");
    browser.wait_for(".value", &["shop:order:7", "5,000", "xxxx"]);
    browser.press("List");
    browser.type_into("//input[@type='search']", &format!("shop:user:29?{ENTER}"));
    browser.wait_for(".browser", &["10 keys", "shop:user:299"]);
    browser.press("Memory");
    browser.press("Measure the keys");
    browser.press("shop:");
    browser.wait_for("[aria-label='Memory by prefix'] tbody tr:first-child", &["order:", "KiB", "100 %"]);
    browser.wait_for("[aria-label=Summary]", &["Keys320", "hash", "Scanned all 321 keys."]);
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn the_tree_pauses_and_says_that_it_is_partial() {
    let server = Server::shoal("");
    server.call(&["EVAL", "for number = 1, 120000 do redis.call('SET', 'a:b:' .. number, '') end", "0"]);
    let (console, browser) = (Console::ready(&server.address(), &[], 1), Browser::start());
    browser.open(&console.url);
    browser.press("Keys");
    browser.wait_for(".browser", &["so far", "+ keys", "of about 120,000 keys", "Scan more"]);
    browser.press("a:");
    browser.press("Scan all");
    browser.wait_for(".keys tr", &["b:120,000 keys"]);
    browser.wait_for(".browser footer", &["Scanned all 120,000 keys."]);
    assert_eq!(browser.errors(), json!([]));
}
