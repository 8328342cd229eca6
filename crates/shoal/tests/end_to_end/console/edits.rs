//! The changes of keys.

use super::browser::{Browser, ENTER};
use super::program::{Console, id};
use crate::support::{Cluster, Kind, Server, Setup};
use serde_json::{Value as Json, json};

for_each_kind!(
    all_types_are_edited_and_keep_their_expiry,
    a_changed_value_is_not_overwritten,
    edits_follow_a_slot_that_moves,
);

fn start(kind: Kind) -> (Server, Console) {
    let server = Setup::new(kind).start();
    let console = Console::ready(&server.address(), &["--allow-changes"], 1);
    (server, console)
}

/// Completes a request with the id of a key and a confirmation.
fn on(key: &str, mut edit: Json) -> Json {
    (edit["id"], edit["confirmed"]) = (json!(id(key)), json!(true));
    edit
}

fn replace(shown: Json, value: &str) -> Json {
    json!({"action": "replace", "shown": shown, "value": value})
}

fn call(server: &Server, line: &str) -> String {
    server.call(&line.split(' ').collect::<Vec<_>>()).replace('\n', " ")
}

fn all_types_are_edited_and_keep_their_expiry(kind: Kind) {
    let (server, console) = start(kind);
    // Each type has its first element, the replacement, and a second element.
    let cases = [
        (json!({"type": "hash", "field": "f", "value": "a"}), "value", "b", "HGETALL hash", ["f b", "g c"]),
        (json!({"type": "list", "index": 0, "value": "a"}), "value", "b", "LRANGE list 0 -1", ["b", "c"]),
        (json!({"type": "set", "member": "a"}), "member", "b", "SMEMBERS set", ["b", "c"]),
        (
            json!({"type": "zset", "member": "a", "score": "1.5"}),
            "score",
            "2",
            "ZRANGE zset 0 -1 WITHSCORES",
            ["a 2", "c 3"],
        ),
    ];
    for (mut element, part, value, read, [replaced, added]) in cases {
        let key = element["type"].as_str().unwrap().to_owned();
        console.call("edit", &json!({"action": "create", "name": key, "new": element, "seconds": 9000}));
        let expiry = server.call(&["PEXPIRETIME", &key]);
        console.call("edit", &on(&key, replace(element.clone(), value)));
        assert_eq!(call(&server, read), replaced);
        let second = json!({"type": key, "field": "g", "value": "c", "member": "c", "score": "3"});
        console.call("edit", &on(&key, json!({"action": "add", "new": second})));
        element[part] = json!(value);
        console.call("edit", &on(&key, json!({"action": "remove", "shown": element})));
        assert_eq!(call(&server, read), added);
        assert!(expiry != "-1" && server.call(&["PEXPIRETIME", &key]) == expiry, "{key}");
    }
    let entry = json!({"type": "stream", "fields": [["f", "a"], ["g", "b"]]});
    console.call("edit", &json!({"action": "create", "name": "stream", "new": entry}));
    console.call("edit", &on("stream", json!({"action": "add", "new": entry})));
    let rows = console.call("value", &json!({"id": id("stream")}))["page"]["rows"].take();
    console.call(
        "edit",
        &on("stream", json!({"action": "remove", "shown": {"type": "stream", "id": rows[0][0]}})),
    );
    assert_eq!(call(&server, "XRANGE stream - +"), format!("{} f a g b", rows[1][0].as_str().unwrap()));
    console.call("edit", &on("stream", json!({"action": "expire", "seconds": 9000})));
    assert_ne!(call(&server, "TTL stream"), "-1");
    console.call("edit", &on("stream", json!({"action": "persist"})));
    assert_eq!(call(&server, "TTL stream"), "-1");
    console.call("edit", &on("stream", json!({"action": "delete"})));
    assert_eq!(call(&server, "EXISTS stream"), "0");
}

fn a_changed_value_is_not_overwritten(kind: Kind) {
    let (server, console) = start(kind);
    for line in ["SET string b", "HSET hash f b", "RPUSH list b a b", "SADD set b c", "ZADD zset 2 a"] {
        call(&server, line);
    }
    let refuses = |key, edit, text| console.assert_refuses("edit", &on(key, edit), 409, text);
    let dumps = || {
        ["string", "hash", "list", "set", "zset", "absent"].map(|key| server.connect().call(&["DUMP", key]))
    };
    let before = dumps();
    for key in ["string", "hash", "list", "set", "zset"] {
        let old = json!({"type": key, "field": "f", "index": 0, "value": "a", "member": "a", "score": "1"});
        refuses(key, replace(old.clone(), "7"), "not the one that the page shows");
        refuses("absent", replace(old.clone(), "7"), "not the one that the page shows");
        refuses(key, json!({"action": "create", "new": old}), "A key with this name exists");
        if key != "string" {
            refuses(key, json!({"action": "remove", "shown": old}), "not the one that the page shows");
            refuses("absent", json!({"action": "add", "new": old}), "does not exist");
        }
    }
    refuses(
        "hash",
        json!({"action": "add", "new": {"type": "hash", "field": "f", "value": "c"}}),
        "field exists",
    );
    refuses(
        "zset",
        json!({"action": "add", "new": {"type": "zset", "member": "a", "score": "3"}}),
        "member exists",
    );
    refuses("set", replace(json!({"type": "set", "member": "b"}), "c"), "member exists");
    let bad_score = on("zset", replace(json!({"type": "zset", "member": "a", "score": "2"}), "x"));
    console.assert_refuses("edit", &bad_score, 422, "not a valid float");
    assert_eq!(dumps(), before);
    let last = json!({"action": "remove", "shown": {"type": "list", "index": 2, "value": "b"}});
    console.call("edit", &on("list", last));
    assert_eq!(call(&server, "LRANGE list 0 -1"), "b a");
}

#[test]
fn all_bytes_survive_and_a_page_replaces_nothing() {
    let (server, console) = start(Kind::Shoal);
    // The longest text that can be edited, with the longest escapes.
    let text = format!(r"\x0d\\{}", r"\xff".repeat(64 * 1024 - 2));
    let new = json!({"action": "create", "name": r"k\x00\xfe", "new": {"type": "string", "value": text}, "seconds": 9000});
    let key = console.call("edit", &new)["id"].take();
    assert_eq!(key, id(b"k\0\xfe"));
    let shown =
        || json!({"type": "string", "value": console.call("value", &json!({"id": key}))["page"]["text"]});
    console.call(
        "edit",
        &json!({"action": "replace", "id": key, "shown": shown(), "value": text.clone() + "\n"}),
    );
    let partial = json!({"action": "replace", "id": key, "shown": shown(), "value": "a"});
    console.assert_refuses("edit", &partial, 409, "not the one that the page shows");
    let mut client = server.connect();
    client.send_raw(b"GET \"k\\x00\\xfe\"\r\nTTL \"k\\x00\\xfe\"\r\n");
    assert!(
        client.read().as_bytes().unwrap() == [b"\r\\".as_slice(), &[0xff; 64 * 1024 - 2], b"\n"].concat()
    );
    assert!(client.read().as_integer().unwrap() > 0);
}

#[test]
fn a_field_keeps_its_own_expiry() {
    let (server, console) = start(Kind::Shoal);
    call(&server, "HSET hash f a");
    call(&server, "HPEXPIREAT hash 9000000000000 FIELDS 1 f");
    console.call("edit", &on("hash", replace(json!({"type": "hash", "field": "f", "value": "a"}), "b")));
    assert_eq!(call(&server, "HGET hash f"), "b");
    assert_eq!(call(&server, "HPEXPIRETIME hash FIELDS 1 f"), "9000000000000");
}

#[test]
fn no_write_of_another_client_is_lost() {
    let (server, console) = start(Kind::Shoal);
    let (mut client, mut additions) = (server.connect(), 0);
    client.call(&["SET", "counter", "0"]);
    let add_one = || {
        let old = server.call(&["GET", "counter"]);
        let new = (old.parse::<u64>().unwrap() + 1).to_string();
        console.try_call("edit", &on("counter", replace(json!({"type": "string", "value": old}), &new))).0
            == 200
    };
    std::thread::scope(|scope| {
        let editors = [(); 3].map(|()| scope.spawn(|| (0..40).filter(|_| add_one()).count()));
        additions = editors.into_iter().map(|editor| editor.join().unwrap()).sum();
    });
    assert!(additions > 0);
    assert_eq!(client.text(&["GET", "counter"]), additions.to_string());
}

#[test]
fn edits_need_the_option_the_permissions_and_a_confirmation() {
    let server =
        Server::shoal("user reader on >secret ~* +@all -@write\nuser adder on >secret ~* +@all -srem");
    call(&server, "SADD set a");
    let delete = on("set", json!({"action": "delete"}));
    Console::ready(&server.address(), &[], 1).assert_refuses("edit", &delete, 403, "--allow-changes");
    let console =
        |user| Console::ready(&server.address(), &["--allow-changes", "--user", user, "-a", "secret"], 1);
    console("reader").assert_refuses("edit", &delete, 422, "NOPERM");
    let (adder, member) = (console("adder"), json!({"type": "set", "member": "a"}));
    for (edit, status, text) in [
        (on("set", replace(member.clone(), "b")), 422, "NOPERM"),
        (json!({"action": "delete", "id": id("set")}), 428, "cannot be undone"),
        (json!({"action": "remove", "id": id("set"), "shown": member}), 428, "cannot be undone"),
        (json!({"action": "delete", "confirmed": true}), 422, "needs a name"),
        (on("set", json!({"action": "expire", "seconds": 0})), 422, "invalid"),
        (on("set", json!({"action": "expire", "seconds": -1})), 422, "invalid"),
        (on("set", replace(member, r"\n")), 422, "write a backslash"),
    ] {
        adder.assert_refuses("edit", &edit, status, text);
    }
    assert_eq!((call(&server, "SMEMBERS set"), call(&server, "TTL set")), ("a".into(), "-1".into()));
}

fn edits_follow_a_slot_that_moves(kind: Kind) {
    let cluster = Cluster::start(vec![Cluster::setup(kind); 2]);
    cluster.join(2);
    let console = Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 2);
    let old = cluster.owner("key");
    let (source, target) = (&cluster.nodes[old], &cluster.nodes[1 - old]);
    let string = |value| json!({"type": "string", "value": value});
    let created = console.call("edit", &json!({"action": "create", "name": "key", "new": string("a")}));
    assert_eq!(created["node"], source.address());
    let slot = call(source, "CLUSTER KEYSLOT key");
    call(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", cluster.id(old)));
    call(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", cluster.id(1 - old)));
    assert_eq!(call(source, &format!("MIGRATE {} {} key 0 10000", target.host(), target.port())), "OK");
    assert_eq!(console.call("edit", &on("key", replace(string("a"), "b")))["node"], target.address());
    assert_eq!(console.call("value", &json!({"id": id("key")}))["page"]["text"], "b");
    for node in [target, source] {
        call(node, &format!("CLUSTER SETSLOT {slot} NODE {}", cluster.id(1 - old)));
    }
    console.call("edit", &on("key", replace(string("b"), "c")));
    assert_eq!(call(target, "GET key"), "c");
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_creates_edits_and_deletes_a_key() {
    let ((server, console), browser) = (start(Kind::Shoal), Browser::start());
    let fill =
        |label: &str, keys: &str| browser.type_into(&format!("//dialog//*[@aria-label='{label}']"), keys);
    let confirm = |text: &str| browser.type_into(&format!("//dialog//button[.='{text}']"), ENTER);

    browser.open(&console.url);
    browser.press("Keys");
    browser.press("New key");
    for (label, keys) in
        [("Name", "cart"), ("Type", "hash"), ("Field", "f"), ("Value", "<b>a"), ("Expires in", "9000")]
    {
        fill(label, keys);
    }
    confirm("Create");
    browser.wait_for(".value", &["cart", "<b>a", "in 2.5 h"]);
    browser.wait_for(".keys tr", &["cart", "hash"]);
    browser.press("Edit");
    fill("Value", "b");
    call(&server, "HSET cart f other");
    confirm("Save");
    browser.wait_for("dialog", &["not the one that the page shows"]);
    assert_eq!(browser.errors().as_array().unwrap().len(), 1);
    call(&server, "HSET cart f <b>a");
    confirm("Save");
    browser.wait_for(".value tr", &["<b>ab"]);
    browser.press("Add an element");
    fill("Field", &format!("g{ENTER}"));
    browser.wait_for(".value", &["Length2"]);
    browser.press("Remove");
    confirm("Remove");
    browser.wait_for(".value", &["Length1"]);
    assert_eq!(call(&server, "HKEYS cart"), "g");
    browser.press("Expiry");
    confirm("Save");
    browser.wait_for("dialog form:invalid", &["Expiry of cart"]);
    confirm("Cancel");
    assert_ne!(call(&server, "TTL cart"), "-1");
    browser.press("Remove the expiry");
    confirm("Keep the key");
    browser.wait_for(".value", &["never"]);
    browser.press("Delete");
    confirm("Delete the key");
    browser.wait_for(".browser", &["No key matches.", "Choose a key"]);
    assert_eq!(browser.errors(), json!([]));
}

#[test]
#[ignore = "needs Chromium"]
fn all_views_use_the_chosen_database() {
    let ((server, console), browser) = (start(Kind::Shoal), Browser::start());
    call(&server, "SET setting zero");
    server.cli(&["-n", "6", "MSET", "setting", "six", "other", "kept"]);
    browser.open(&console.url);
    browser.press("Keys");
    browser.press("setting");
    browser.wait_for(".value pre", &["zero"]);
    let arrow_down = "\u{e015}";
    browser.type_into("//select[@aria-label='Database']", arrow_down);
    browser.wait_for(".browser", &["other", "Choose a key"]);
    browser.press("setting");
    browser.press("Delete");
    browser.wait_for("dialog", &["Delete setting in database 6"]);
    browser.press("Delete the key");
    browser.wait_for(".browser", &["1 key", "Choose a key"]);
    browser.press("Command line");
    browser.type_into("//input[@aria-label='Command']", &format!("MGET setting other{ENTER}"));
    browser.wait_for(".terminal li", &["[6]", "(nil)", "kept"]);
    assert_eq!(call(&server, "GET setting"), "zero");
}

#[test]
#[ignore = "needs Chromium"]
fn a_field_with_one_line_refuses_several_pasted_lines() {
    let ((_server, console), browser) = (start(Kind::Shoal), Browser::start());
    let with_control = |keys: &str| format!("\u{e009}{keys}");
    browser.open(&console.url);
    browser.press("Keys");
    browser.press("New key");
    browser.type_into("//dialog//textarea", &format!("RPUSH a 1{ENTER}RPUSH b 2{}", with_control("ac")));
    browser.press("Cancel");
    browser.press("Command line");
    browser.type_into("//input[@aria-label='Command']", &with_control("v"));
    browser.wait_for(".terminal form:invalid", &["Run"]);
    browser.type_into("//input[@aria-label='Command']", &format!("PING{ENTER}"));
    browser.wait_for(".terminal li", &["PONG"]);
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_pages_a_long_field_and_edits_only_a_whole_one() {
    let ((server, console), browser) = (start(Kind::Shoal), Browser::start());
    server.call(&["HSET", "long", "f", &format!("{}end", "x".repeat(64 * 1024))]);
    server.call(&["RPUSH", "medium", &"y".repeat(2000)]);
    browser.open(&console.url);
    for text in ["Keys", "long", "Open", "Next"] {
        browser.press(text);
    }
    browser.wait_for(".value", &["end", "Bytes 65,537–65,539 of 65,539", "cannot be edited"]);
    browser.press("medium");
    browser.wait_for(".value tr", &["y… (2000 bytes)"]);
    browser.press("Open");
    browser.press("Edit");
    browser.type_into("//textarea", "z");
    browser.press("Save");
    browser.wait_for(".value pre", &["yz"]);
    assert_eq!(call(&server, "LINDEX medium 0"), "y".repeat(2000) + "z");
    assert_eq!(browser.errors(), json!([]));
}
