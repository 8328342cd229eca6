//! The consumer groups of streams.

use super::browser::Browser;
use super::program::{Console, column, id};
use crate::support::connection::words;
use crate::support::{Kind, Server, Setup};
use serde_json::json;

for_each_kind!(groups_have_consumers_pending_entries_and_lag,);

/// Starts a server with a stream of 150 entries. The group `mail` has read 123 of them, and `<b>audit` none.
fn jobs(kind: Kind) -> Server {
    let server = Setup::new(kind).start();
    let entries = (1..=150).map(|number| format!("XADD jobs {number}-1 f v"));
    let groups = [
        "XGROUP CREATE jobs <b>audit 0",
        "XGROUP CREATE jobs mail 0",
        "XREADGROUP GROUP mail first COUNT 3 STREAMS jobs >",
        "XREADGROUP GROUP mail second COUNT 120 STREAMS jobs >",
        "XACK jobs mail 1-1",
    ];
    let request = |line: String| words(&line.split(' ').collect::<Vec<_>>());
    server.connect().pipeline(&entries.chain(groups.map(String::from)).map(request).collect::<Vec<_>>());
    server
}

fn groups_have_consumers_pending_entries_and_lag(kind: Kind) {
    let server = jobs(kind);
    let console = Console::ready(&server.address(), &[], 1);
    let first = console.call("groups", &json!({"id": id("jobs")}));
    let mail = json!({"name": "mail", "id": id("mail"), "consumers": 2, "pending": 122, "lag": 27, "last_delivered_id": "123-1"});
    assert_eq!((&first["groups"][0], &first["count"]), (&mail, &json!(2)));
    assert_eq!(column(&first["chosen"]["consumers"], "name"), ["second", "first"]);
    assert_eq!(column(&first["chosen"]["consumers"], "pending"), ["120", "2"]);
    let rest = json!({"id": id("jobs"), "group": id("mail"), "from": first["chosen"]["next"]});
    let pages = [first, console.call("groups", &rest)];
    let pending: Vec<String> =
        pages.iter().flat_map(|page| column(&page["chosen"]["pending"], "id")).collect();
    assert_eq!(pending, (2..=123).map(|number| format!("{number}-1")).collect::<Vec<_>>());
    assert!(pages[1]["chosen"]["next"].is_null());
    server.call(&["XDEL", "jobs", "140-1"]);
    let audit = console.call("groups", &json!({"id": id("jobs"), "group": id("<b>audit")}));
    assert_eq!((&audit["groups"][0]["lag"], &audit["chosen"]["pending"]), (&json!(null), &json!([])));
    console.assert_refuses("groups", &json!({"id": id("absent")}), 422, "no such key");
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_shows_the_groups() {
    let server = jobs(Kind::Shoal);
    let (console, browser) = (Console::ready(&server.address(), &[], 1), Browser::start());
    browser.open(&console.url);
    for text in ["Keys", "jobs", "Groups"] {
        browser.press(text);
    }
    browser.wait_for("[aria-label=Groups] tr", &["mail", "122", "27", "123-1"]);
    browser.wait_for("[aria-label='Consumers of mail'] tr", &["second120"]);
    browser.press("Next");
    browser.wait_for("[aria-label='Pending entries of mail'] tr", &["second123-1"]);
    browser.press("<b>audit");
    browser.wait_for(".part", &["Consumers of <b>audit", "None."]);
    assert_eq!(browser.errors(), json!([]));
}
