//! The page in a browser. The tests use only the keyboard.

use super::actions::{empty_node, filled};
use super::browser::{Browser, ENTER};
use super::crowd::Crowd;
use super::program::Console;
use crate::support::{Cluster, Kind, LATER, Server, wait_for};
use serde_json::json;
use std::time::Instant;

/// The console must notice the death within 3 seconds. The time of the browser is only printed, because it depends on the machine.
#[test]
#[ignore = "needs Chromium"]
fn a_killed_primary_appears_with_its_cause() {
    let mut cluster = Cluster::of_six("");
    let (old, new) = (cluster.nodes[0].address(), cluster.nodes[3].address());
    let (console, browser) = (Console::ready(&old, &[], 6), Browser::start());
    browser.open(&console.url);
    browser.wait_for("h1", &["All is well"]);
    cluster.nodes[0].kill();
    let (killed, killed_ms) =
        (Instant::now(), console.call("overview", &json!({}))["now_ms"].as_u64().unwrap());
    browser.wait_for(".findings li", &[&old, "does not answer. Connection refused.", "Start the server."]);
    eprintln!("The page showed the dead primary after {:?}.", killed.elapsed());
    browser.wait_for(
        ".events li",
        &[&format!("{new} became a primary"), &format!("It took the place of {old}")],
    );
    eprintln!("The page showed the failover after {:?}.", killed.elapsed());
    let event = console.wait_for_event(&format!("{old} does not answer"), "Connection refused");
    assert!(event["at_ms"].as_u64().unwrap() < killed_ms + 3000, "{event} after a kill at {killed_ms}");
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn a_rebalance_runs_from_plan_to_end() {
    let cluster = filled(Kind::Shoal, "cluster-slot-migration-max-rate 20000");
    let new = empty_node();
    let (console, browser) =
        (Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 3), Browser::start());
    browser.open(&console.url);
    browser.press("Actions");
    browser.type_into("//input[@aria-label='host:port']", &format!("{}{ENTER}", new.address()));
    browser.press("Run this plan");
    browser.wait_for(".job header", &["Add", "done"]);
    browser.press("Show the plan");
    browser.wait_for(".plan", &["4,096 slots", &format!("to {}", new.address()), "low risk"]);
    assert_eq!(new.call(&["DBSIZE"]), "0");
    browser.press("Run this plan");
    browser.wait_for(".job", &["Rebalance by slots", "done", "4,096 of 4,096 slots"]);
    browser.press("Overview");
    browser.wait_for(".shards tr", &[&new.address(), "4,096"]);
    browser.wait_for(".figures div", &["Keys1,000"]);
    assert_ne!(new.call(&["DBSIZE"]), "0");
    browser.type_into("//*[@aria-label='Slots']//button[.='Keys']", ENTER);
    browser.wait_for(".busiest li", &["Slot", "key"]);
    browser.press(&new.address());
    browser.wait_for(".node", &[&new.call(&["CLUSTER", "MYID"]), "Requests per second"]);
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn markup_and_bytes_appear_as_text() {
    const MARKUP: &str = "<img/src=x><b>bold</b>";
    let server = Server::shoal("slowlog-log-slower-than 0\nslowlog-max-len 10000");
    let (console, browser) = (Console::ready(&server.address(), &[], 1), Browser::start());
    let mut client = server.connect();
    client.call(&["CLIENT", "SETNAME", MARKUP]);
    client.send_raw(b"SET \"a\\xff\\x00\" \"b\\xfe\"\r\n");
    client.read();
    client.call(&["HSET", MARKUP, MARKUP, MARKUP]);
    let shows = |selector: &str, text: &str| {
        browser.wait_for(selector, &[text]);
        assert!(browser.texts("main img, main b").is_empty());
    };
    browser.open(&console.url);
    browser.press("Keys");
    browser.press(r"a\xff\x00");
    shows(".value pre", r"b\xfe");
    browser.press(MARKUP);
    shows(".value tr", &MARKUP.repeat(2));
    browser.press("Clients");
    shows("[aria-label=Clients] td", MARKUP);
    browser.press("Large keys");
    browser.press("Scan the keys");
    shows("[aria-label='Large keys'] td", MARKUP);
    browser.press("Slow commands");
    wait_for("the command is in the table", LATER, || {
        client.call(&["HLEN", MARKUP]);
        browser.press("Refresh");
        browser.texts("td").contains(&format!("HLEN {MARKUP}"))
    });
    browser.press("Hot keys");
    browser.press("Take a sample");
    wait_for("the key is hot", LATER, || {
        client.call(&["HLEN", MARKUP]);
        browser.texts("[aria-label='Hot keys'] td").contains(&MARKUP.to_owned())
    });
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_shows_nothing_without_the_token() {
    let server = Server::shoal("");
    let (console, browser) = (Console::ready(&server.address(), &[], 1), Browser::start());
    for fragment in ["", "#token=0123"] {
        browser.open(&format!("http://127.0.0.1:{}/{fragment}", console.port));
        browser.wait_for("h1", &["This page needs its token"]);
        assert!(!browser.texts("body").concat().contains(&server.address()));
    }
    browser.open(&console.url);
    browser.wait_for(".shards", &[&server.address()]);
}

#[test]
#[ignore = "needs Chromium"]
fn the_overview_shows_a_hundred_nodes() {
    const NODES: usize = 100;
    let crowd = Crowd::start(NODES);
    let (console, browser) = (Console::ready(&crowd.address(), &[], NODES), Browser::start());
    // The first page also waits for the start of the browser.
    browser.open("data:text/plain,start");
    let opened = Instant::now();
    browser.open(&console.url);
    wait_for("all rows", LATER, || browser.texts(".shards tbody tr").len() == NODES);
    eprintln!("The overview of {NODES} nodes loaded in {:?}.", opened.elapsed());
    browser.wait_for(".health", &["All is well", "100 of 100"]);
    assert_eq!(browser.errors(), json!([]));
}
