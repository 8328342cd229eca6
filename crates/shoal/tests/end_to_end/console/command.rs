//! The command line of the page.

use super::browser::{Browser, ENTER};
use super::program::{Console, column, contains};
use crate::support::lines::call;
use crate::support::{Cluster, Kind, LATER, Server, Setup, wait_for};
use serde_json::{Value as Json, json};

for_each_kind!(commands_reach_their_shards,);
for_each_server!(only_reading_commands_run_without_permission,);

fn answers(console: &Console, parameters: &Json) -> Json {
    let mut reply = console.call("command", parameters);
    assert_eq!(reply["missing"], json!([]), "{parameters}");
    reply["answers"].take()
}

fn texts(console: &Console, line: &str) -> Vec<String> {
    column(&answers(console, &json!({"line": line})), "text")
}

fn commands_reach_their_shards(kind: Kind) {
    let cluster = Cluster::start(vec![Cluster::setup(kind); 2]);
    cluster.join(2);
    let console = Console::ready(&cluster.nodes[0].address(), &["--allow-changes"], 2);
    for key in ["a", "b"] {
        let owner = cluster.nodes[cluster.owner(key)].address();
        let set = answers(&console, &json!({"line": format!(r#"set {key} "x \xff""#)}));
        assert_eq!(
            (column(&set, "node"), column(&set, "text")),
            (vec![owner.clone()], vec!["OK".to_owned()])
        );
        let other = cluster.nodes[1 - cluster.owner(key)].address();
        let get = answers(&console, &json!({"line": format!("GET {key}"), "node": other}));
        assert_eq!((&get[0]["node"], &get[0]["text"]), (&json!(owner), &json!(r#""x \xff""#)));
    }
    assert_eq!(texts(&console, "EVAL 'return {1, KEYS[1]}' 1 a"), ["1) (integer) 1\n2) \"a\""]);
    assert!(texts(&console, "INFO server")[0].starts_with("# Server\nredis_version:"));
    assert!(texts(&console, "GET")[0].contains("wrong number of arguments"));
    assert!(texts(&console, "NOSUCH a")[0].contains("unknown command"));
    console.assert_refuses(
        "command",
        &json!({"line": "flushall"}),
        428,
        "deletes all keys. It will run on 2 nodes",
    );
    assert_eq!(texts(&console, "DBSIZE"), ["(integer) 1"; 2]);
    answers(&console, &json!({"line": "flushall", "confirmed": true}));
    assert_eq!(texts(&console, "DBSIZE"), ["(integer) 0"; 2]);
}

fn only_reading_commands_run_without_permission(kind: Kind) {
    let server = Setup::new(kind).conf("masterauth a-long-secret").start();
    call(&server, "SET a Grüße; RPUSH list 2 1; GEOADD places 1 1 a; XGROUP CREATE log group 0 MKSTREAM");
    let changes = || server.info("persistence", "rdb_changes_since_last_save").unwrap();
    let (console, before) = (Console::ready(&server.address(), &[], 1), changes());
    for line in [
        "SET a b",
        "GETEX a EX 1",
        "GETDEL a",
        "SORT list STORE b",
        "GEORADIUS places 1 1 1 km STORE b",
        "XREADGROUP GROUP group reader STREAMS log >",
        "EVAL 'return 1' 0",
        "EVAL_RO 'return 1' 0",
        "CONFIG GET masterauth",
        "CONFIG GET port *",
        "ACL LIST",
        "DEBUG SLEEP 0",
        "FT.DROPINDEX index",
        "FLUSHALL",
        "NOSUCH a",
    ] {
        console.assert_refuses("command", &json!({"line": line, "confirmed": true}), 403, "--allow-changes");
    }
    assert_eq!(texts(&console, "GET a"), ["\"Grüße\""]);
    assert_eq!(texts(&console, "SORT_RO list"), ["1) \"1\"\n2) \"2\""]);
    assert!(texts(&console, "CONFIG GET port")[0].contains(&server.port().to_string()));
    console.assert_refuses("command", &json!({"line": "KEYS *"}), 428, "stops the server");
    assert_eq!(changes(), before);
    let offered = column(&console.call("commands", &json!({}))["commands"], "name");
    assert_eq!(
        ["GET", "XINFO STREAM", "SET", "BLPOP"].map(|name| offered.contains(&name.to_owned())),
        [true, true, false, false]
    );
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_completes_words_and_recalls_lines_without_passwords() {
    const FIELD: &str = "//input[@aria-label='Command']";
    let (tab, arrow_up) = ("\u{e004}", "\u{e013}");
    let (server, browser) = (Server::shoal(""), Browser::start());
    call(&server, "SET user~1 ü");
    let console = Console::ready(&server.address(), &["--allow-changes"], 1);
    let types = |keys: &str, line: &str| {
        browser.type_into(FIELD, keys);
        wait_for(line, LATER, || browser.run("return document.getElementById('line').value") == line);
    };
    browser.open(&console.url);
    browser.press("Command line");
    types("obj", "obj");
    browser.wait_for("#hint button", &["OBJECT"]);
    types(&format!("{tab}en{tab}"), "OBJECT ENCODING ");
    types(&format!("us{tab}"), "OBJECT ENCODING \"user 1\" ");
    types(ENTER, "");
    browser.wait_for(".terminal li", &["embstr"]);
    types("expire ", "expire ");
    browser.wait_for("#hint", &["EXPIRE key seconds [NX|XX|GT|LT]"]);
    types(&format!("a 1 g{tab}"), "expire a 1 GT ");
    types(ENTER, "");
    browser.wait_for(".terminal li", &["(integer) 0"]);
    types(&format!("CONFIG SET masterauth secret{ENTER}"), "");
    browser.press("Run it");
    browser.wait_for(".terminal li:first-child", &["OK"]);
    types(arrow_up, "CONFIG SET masterauth secret");
    browser.navigate("refresh");
    types(arrow_up, "expire a 1 GT ");
}

#[test]
fn commands_without_a_single_reply_are_refused() {
    let server = Server::shoal("");
    let console = Console::ready(&server.address(), &["--allow-changes"], 1);
    for (line, text) in [
        ("blpop a 0", "BLPOP waits"),
        ("SUBSCRIBE a", "does not end with one reply"),
        ("MULTI", "several commands on one connection"),
        ("client reply off", "CLIENT REPLY changes only its connection"),
        ("SELECT 1", "Choose the database"),
        ("GET \"a", "A quote is not closed"),
        (" ", "no command"),
    ] {
        console.assert_refuses("command", &json!({"line": line, "confirmed": true}), 422, text);
    }
    let unrelated = Server::shoal("");
    console.assert_refuses(
        "command",
        &json!({"line": "PING", "node": unrelated.address()}),
        422,
        "does not know",
    );
    answers(&console, &json!({"line": "SET a b", "database": 3}));
    assert_eq!((server.cli(&["-n", "3", "GET", "a"]), server.call(&["DBSIZE"])), ("b".into(), "0".into()));
}

#[test]
fn replies_are_bounded_and_have_no_passwords() {
    const PASSWORD: &str = "a-long-secret";
    let server = Setup::shoal().conf("user reader on >secret ~* +@all -@write").password(PASSWORD).start();
    let console =
        Console::ready(&server.address(), &["--allow-changes", "--user", "reader", "-a", "secret"], 1);
    server.call(&["SETRANGE", "large", "5000000", "x"]);
    let long = answers(&console, &json!({"line": "GETRANGE large 0 100000"}))[0].take();
    assert_eq!((long["text"].as_str().unwrap().len(), &long["is_cut"]), (256 * 1024, &json!(true)));
    assert!(texts(&console, "GET large")[0].starts_with("The command has run, but the reply has more than"));
    let denied = answers(&console, &json!({"line": "SET a b"}))[0].take();
    assert!(denied["is_error"] == true && contains(&denied["text"], "NOPERM"), "{denied}");
    assert_eq!(texts(&console, "CONFIG GET requirepass"), ["1) \"requirepass\"\n2) (redacted)"]);
    assert!(!texts(&console, "CONFIG GET *")[0].contains(PASSWORD));
}

#[test]
#[ignore = "needs Chromium"]
fn the_page_runs_commands_and_asks_before_it_deletes() {
    let (server, browser) = (Server::shoal(""), Browser::start());
    let reader = Console::ready(&server.address(), &[], 1);
    browser.open(&reader.url);
    browser.press("Command line");
    browser.wait_for(".notice", &["only reads", "--allow-changes"]);
    browser.type_into("//input[@aria-label='Command']", &format!("ECHO ü{ENTER}"));
    browser.wait_for(".answer", &["\"ü\""]);
    let console = Console::ready(&server.address(), &["--allow-changes"], 1);
    browser.open(&console.url);
    browser.press("Command line");
    let run = |keys: &str, reply: &str| {
        browser.type_into("//input[@aria-label='Command']", &format!("{keys}{ENTER}"));
        browser.wait_for(".terminal li:first-child", &[reply]);
    };
    run("APPEND a <b>", "(integer) 3");
    let arrow_up = "\u{e013}";
    run(arrow_up, "(integer) 6");
    run("GET a", "\"<b><b>\"");
    run("DEL a", "DEL deletes data");
    assert_eq!(server.call(&["EXISTS", "a"]), "1");
    browser.press("Run it");
    browser.wait_for(".terminal li:first-child", &["(integer) 1"]);
    assert_eq!(server.call(&["EXISTS", "a"]), "0");
    let errors = column(&browser.errors(), "message");
    assert!(errors.iter().all(|error| error.contains("status of 428")), "{errors:?}");
}

#[test]
fn a_change_names_its_group_if_a_sentinel_has_several() {
    let servers = [Server::shoal(""), Server::shoal("")];
    let monitor =
        |server: &Server| format!("sentinel monitor group-{1} {} {1} 1\n", server.host(), server.port());
    let sentinel = Setup::sentinel(Kind::Shoal, &servers.each_ref().map(monitor).concat()).start();
    let console = Console::ready(&sentinel.address(), &["--allow-changes"], 3);
    for line in ["SET a b", "FLUSHALL"] {
        console.assert_refuses("command", &json!({"line": line, "confirmed": true}), 422, "several groups");
    }
    for server in &servers {
        answers(&console, &json!({"line": "SET a b", "node": server.address()}));
    }
    let mut delete = json!({"action": "delete", "name": "a", "confirmed": true});
    console.assert_refuses("edit", &delete, 422, "several groups");
    delete["node"] = json!(servers[1].address());
    console.call("edit", &delete);
    assert_eq!(servers.map(|server| server.call(&["DBSIZE"])), ["1", "0"]);
}
