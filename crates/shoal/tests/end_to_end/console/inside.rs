//! The filter and the order inside a key.

use super::browser::{Browser, ENTER};
use super::program::{Console, id};
use crate::support::connection::words;
use crate::support::lines::call;
use crate::support::{Kind, LATER, Server, Setup, wait_for};
use serde_json::{Value as Json, json};

for_each_server!(a_filter_searches_in_bounded_steps, elements_come_in_both_orders,);

/// More than one request searches.
const COUNT: usize = 12_000;

/// Adds the elements `e0`, `e1` and so on. `{}` in `parts` is the number of an element.
fn fill(server: &Server, command: &str, key: &str, parts: &[&str], count: usize) {
    let element = |number: usize| parts.iter().map(move |part| part.replace("{}", &number.to_string()));
    server
        .connect()
        .pipeline(&[words(&[command, key]).into_iter().chain((0..count).flat_map(element)).collect()]);
}

fn pages(console: &Console, key: &str, mut parameters: Json) -> Vec<Json> {
    let mut pages = Vec::new();
    parameters["id"] = json!(id(key));
    wait_for("the last page", LATER, || {
        let page = console.call("value", &parameters)["page"].take();
        parameters["from"] = page["next"].clone();
        pages.push(page);
        parameters["from"].is_null()
    });
    pages
}

fn cells(pages: &[Json], column: usize) -> Vec<String> {
    let rows = pages.iter().flat_map(|page| page["rows"].as_array().unwrap());
    rows.map(|row| row[column].as_str().unwrap().to_owned()).collect()
}

fn a_filter_searches_in_bounded_steps(kind: Kind) {
    let server = Setup::new(kind).start();
    let console = Console::ready(&server.address(), &[], 1);
    for (command, parts, column) in [
        ("HSET", &["e{}", "1199"][..], 0),
        ("SADD", &["e{}"], 0),
        ("ZADD", &["{}", "e{}"], 1),
        ("RPUSH", &["e{}"], 1),
    ] {
        fill(&server, command, command, parts, COUNT);
        let found = pages(&console, command, json!({"filter": "1199"}));
        let mut names = cells(&found, column);
        names.sort();
        let expected = ["e11199", "e1199"].map(String::from).into_iter();
        assert_eq!(names, Vec::from_iter(expected.chain((11_990..COUNT).map(|number| format!("e{number}")))));
        let searched: Vec<u64> =
            found.iter().map(|page| page["searched"]["elements"].as_u64().unwrap()).collect();
        assert!(searched[0] < COUNT as u64 && searched.is_sorted(), "{command}: {searched:?}");
        assert_eq!(
            (searched.last(), &found[0]["searched"]["is_exact"]),
            (Some(&(COUNT as u64)), &json!(column == 1))
        );
    }
    let long = "x".repeat(2000);
    server.call(&["RPUSH", "long", &format!("{long}end"), &format!("end{long}"), "the end"]);
    let found = pages(&console, "long", json!({"filter": "end"}));
    assert_eq!((cells(&found, 0), &found[0]["searched"]["partly"]), (words(&["1", "2"]), &json!(1)));
    assert!(cells(&pages(&console, "long", json!({"filter": "*x"})), 0).is_empty());
    console.assert_refuses("value", &json!({"id": id("long"), "filter": long}), 422, "at most 256 bytes");
}

fn elements_come_in_both_orders(kind: Kind) {
    let server = Setup::new(kind).start();
    fill(&server, "RPUSH", "list", &["e{}"], 250);
    fill(&server, "ZADD", "zset", &["{}", "e{}"], 250);
    server
        .connect()
        .pipeline(&Vec::from_iter((1..=250).map(|id| words(&["XADD", "stream", &id.to_string(), "f", "v"]))));
    let console = Console::ready(&server.address(), &[], 1);
    // The index of a list counts from its head in both orders.
    for (key, column) in [("list", 0), ("list", 1), ("zset", 1), ("stream", 0)] {
        let mut expected = cells(&pages(&console, key, json!({})), column);
        expected.reverse();
        assert_eq!(
            (expected.len(), cells(&pages(&console, key, json!({"descending": true})), column)),
            (250, expected)
        );
    }
    let places = pages(&console, "zset", json!({"descending": true, "filter": "*e?49*"}));
    assert_eq!(places[0]["rows"], json!([["0", "e249", "249"], ["100", "e149", "149"]]));
    let beyond = pages(&console, "list", json!({"descending": true, "from": "250"}));
    assert_eq!(beyond[0]["rows"], json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_filters_orders_and_explains_elements() {
    let (server, browser) = (Server::shoal(""), Browser::start());
    fill(&server, "ZADD", "board", &["{}", "e{}"], COUNT);
    call(
        &server,
        "GEOADD places 13.361389 38.115556 Palermo; XADD log 1-0 f a; XADD log 1700000000123-0 f b",
    );
    let console = Console::ready(&server.address(), &[], 1);
    browser.open(&console.url);
    for text in ["Keys", "board", "Highest first"] {
        browser.press(text);
    }
    browser.wait_for(".elements tbody tr:first-child", &["e11999"]);
    browser.type_into("//input[@aria-label='Filter the members']", &format!("*e7{ENTER}"));
    browser.wait_for(".searched", &["Searched all 12,000 elements."]);
    assert_eq!(browser.run("return document.querySelector('.searched').checkVisibility()"), true);
    assert_eq!(browser.texts(".elements tbody tr"), ["11992e77"]);
    browser.press("places");
    browser.press("Coordinates");
    browser.wait_for(".elements tr", &["Palermo", "13.361389", "38.115556"]);
    browser.press("log");
    browser.wait_for(".elements tbody tr:first-child", &["2023-11-14 22:13:20.123", "f: b"]);
    assert_eq!(browser.errors(), json!([]));
}
