//! Search indexes and queries, in a console that only reads.

use super::browser::{Browser, ENTER};
use super::program::{Console, column, id};
use crate::support::connection::words;
use crate::support::{Cluster, Kind, LATER, wait_for};
use serde_json::json;

/// Three shards with twelve documents, and one key that cannot be indexed.
fn shop() -> (Cluster, Console) {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal); 3]);
    cluster.join(3);
    let create: Vec<&str> =
        "FT.CREATE shop PREFIX 1 item: SCHEMA title TEXT cost AS price NUMERIC".split(' ').collect();
    assert_eq!(cluster.nodes[0].call(&create), "OK");
    let vector = "\0".repeat(512);
    let item = |cost: String| {
        words(&["HSET", &format!("item:{cost}"), "title", "lamp", "cost", &cost, "vector", &vector])
    };
    let costs = (0..12).map(|cost: u32| cost.to_string()).chain(["free".to_owned()]);
    cluster.write(&costs.map(item).collect::<Vec<_>>());
    let console = Console::ready(&cluster.nodes[0].address(), &[], 3);
    wait_for("the index is complete", LATER, || {
        let list = console.call("indexes", &json!({}));
        (list["rows"][0]["documents"] == 12 && list["rows"][0]["progress"].is_null()).then_some(())
    });
    (cluster, console)
}

#[test]
fn an_index_is_listed_once_and_searched_in_pages() {
    let (_cluster, console) = shop();
    let indexes = console.call("indexes", &json!({}))["rows"].take();
    assert_eq!(column(&indexes, "failures"), ["1"]);
    assert_eq!(indexes[0]["last_failed"]["name"], "item:free");
    assert_eq!(indexes[0]["fields"][1], json!(["price", "cost", "NUMERIC", ""]));

    let request = |query: &str, from: u64| json!({"id": id("shop"), "query": query, "from": from});
    let first = console.call("search", &request("lamp", 0));
    assert_eq!((&first["total"], &first["next"]), (&json!(12), &json!(10)));
    let vector = json!(["vector", format!("{}… (512 bytes)", r"\x00".repeat(8))]);
    assert!(first["rows"][0]["fields"].as_array().unwrap().contains(&vector), "{first}");
    let last = console.call("search", &request("lamp", 10));
    assert!(column(&last["rows"], "name").len() == 2 && last["next"].is_null(), "{last}");
    console.assert_refuses("search", &request("@price:[", 0), 422, "Syntax error");
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_runs_a_query_and_opens_a_key() {
    let ((_cluster, console), browser) = (shop(), Browser::start());
    browser.open(&console.url);
    for text in ["Search", "shop", "Next"] {
        browser.press(text);
    }
    browser.wait_for(".search", &["12 documents", "Page 2", "@price", "item:free"]);
    browser.type_into("//input[@aria-label='Query']", &format!("@price:[7 7]{ENTER}"));
    browser.wait_for(".search header", &["1 document"]);
    browser.press("item:7");
    browser.wait_for(".value", &["item:7", "lamp"]);
    assert_eq!(browser.errors(), json!([]));
}
