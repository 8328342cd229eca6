//! The key browser and the diagnosis.

use super::program::{Console, column, contains};
use crate::support::connection::words;
use crate::support::{Cluster, Kind, LATER, Setup, wait_for};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

for_each_kind!(all_keys_of_a_cluster_are_paged, all_types_are_paged, slow_hot_and_large_are_found,);

/// Repeats a request with the `cursors` of its result, until the end.
pub fn pages(console: &Console, name: &str, mut parameters: Json) -> Vec<Json> {
    let mut pages = Vec::new();
    wait_for("the last page", LATER, || {
        let page = console.call(name, &parameters);
        assert_eq!(page["missing"], json!([]));
        parameters["cursors"] = page["cursors"].clone();
        pages.push(page);
        parameters["cursors"].is_null()
    });
    pages
}

fn names(console: &Console, parameters: Json) -> Vec<String> {
    pages(console, "keys", parameters).iter().flat_map(|page| column(&page["keys"], "name")).collect()
}

fn all_keys_of_a_cluster_are_paged(kind: Kind) {
    let cluster = Cluster::start(vec![Cluster::setup(kind).conf("rename-command KEYS \"\""); 3]);
    cluster.join(3);
    let written: BTreeSet<String> = (0..900).map(|number| format!("key:{number}")).collect();
    cluster.write(&written.iter().map(|key| words(&["SET", key, "value"])).collect::<Vec<_>>());
    let console = Console::ready(&cluster.nodes[1].address(), &[], 3);
    assert!(console.call("keys", &json!({}))["keys"].as_array().unwrap().len() < 300);
    assert_eq!(names(&console, json!({})).into_iter().collect::<BTreeSet<_>>(), written);
    assert_eq!(names(&console, json!({"pattern": "key:7?"})).len(), 10);
    assert_eq!(names(&console, json!({"pattern": "key:7"})), ["key:7"]);
    assert!(names(&console, json!({"type": "hash"})).is_empty());
    let slots = console.call("slots", &json!({"by": "keys"}));
    assert_eq!(
        slots["figures"].as_array().unwrap().iter().map(|keys| keys.as_u64().unwrap()).sum::<u64>(),
        900
    );
}

/// Returns all pages of the value of a key in database 2.
fn value_pages(console: &Console, name: &str) -> Vec<Json> {
    let key = &console.call("keys", &json!({"pattern": name, "database": 2}))["keys"][0];
    let (mut pages, mut from) = (Vec::new(), Json::Null);
    wait_for("the last page", LATER, || {
        let page =
            console.call("value", &json!({"id": key["id"], "database": 2, "from": from}))["page"].take();
        from = page["next"].clone();
        pages.push(page);
        from.is_null()
    });
    pages
}

fn all_types_are_paged(kind: Kind) {
    const COUNT: usize = 700;
    let server = Setup::new(kind).start();
    let text = "€".repeat(30_000);
    let mut requests = vec![words(&["SELECT", "2"]), words(&["SET", "string", &text])];
    for element in (0..COUNT).map(|number| format!("e{number}")) {
        let starts: [&[&str]; 6] = [
            &["RPUSH", "list"],
            &["SADD", "set"],
            &["ARINSERT", "array"],
            &["ZADD", "zset", "1.5"],
            &["HSET", "hash", &element],
            &["XADD", "stream", "*", "f"],
        ];
        requests.extend(starts.map(|start| words(&[start, &[&element]].concat())));
    }
    server.connect().pipeline(&requests);
    let console = Console::ready(&server.address(), &[], 1);
    for (name, cell) in
        [("list", "e7"), ("set", "e7"), ("array", "e7"), ("zset", "1.5"), ("hash", "e7"), ("stream", "f: e7")]
    {
        // This Redis has no arrays.
        if name == "array" && kind != Kind::Shoal {
            continue;
        }
        let pages = value_pages(&console, name);
        let rows: Vec<&Json> = pages.iter().flat_map(|page| page["rows"].as_array().unwrap()).collect();
        let distinct: BTreeSet<String> = rows.iter().map(ToString::to_string).collect();
        assert_eq!((rows.len(), distinct.len(), pages.len() > 1), (COUNT, COUNT, true), "{name}");
        assert!(rows.iter().any(|row| row.as_array().unwrap().last().unwrap() == cell), "{name}");
    }
    let parts = column(&value_pages(&console, "string").into(), "text");
    assert!(parts.len() == 2 && parts.concat() == text);
}

fn slow_hot_and_large_are_found(kind: Kind) {
    let server = Setup::new(kind).conf("slowlog-log-slower-than 0\nslowlog-max-len 100").start();
    let console = Console::ready(&server.address(), &[], 1);
    let mut client = server.connect();
    client.pipeline(
        &(0..2000).map(|number| words(&["SET", &format!("small:{number}"), "1"])).collect::<Vec<_>>(),
    );
    client.pipeline(&[words(&["CLIENT", "SETNAME", "shop"]), words(&["SET", "large", &"x".repeat(100_000)])]);
    let slow = console.call("slow", &json!({}));
    assert!(
        slow["rows"]
            .as_array()
            .unwrap()
            .iter()
            .any(|row| contains(&row["command"], "SET large") && row["name"] == "shop")
    );
    let clients = column(&console.call("clients", &json!({}))["rows"], "name");
    assert!(clients.contains(&"shop".into()) && !clients.contains(&"shoal-console".into()), "{clients:?}");
    let parts = pages(&console, "large", json!({}));
    assert!(parts.iter().any(|part| part["rows"][0]["name"] == "large"));
    assert_eq!(parts.iter().map(|part| part["scanned"].as_u64().unwrap()).sum::<u64>(), 2001);
    let hot = std::thread::scope(|scope| {
        let sample = scope.spawn(|| console.call("hot", &json!({})));
        wait_for("the end of the sample", LATER, || {
            client.pipeline(&["warm", "hot", "hot", "hot"].map(|key| words(&["GET", key])));
            sample.is_finished()
        });
        sample.join().unwrap()
    });
    assert_eq!(column(&hot["rows"], "name"), ["hot", "warm"]);
}

#[test]
fn the_scans_of_the_console_are_not_requests() {
    let server = Setup::shoal().start();
    let mut client = server.connect();
    let console = Console::ready(&server.address(), &[], 1);
    client.pipeline(&Vec::from_iter((0..200).map(|number| words(&["SET", &format!("key:{number}"), "1"]))));
    let rate = |overview: &Json| overview["nodes"][0]["requests_per_s"].as_f64();
    console.wait_until("the writes", |overview| {
        server.call(&["SET", "key:1", "1"]);
        rate(overview) > Some(0.0)
    });
    let overview = console.wait_until("no requests", |overview| rate(overview) == Some(0.0));
    let since = json!({"since_ms": overview["now_ms"]});
    let history = wait_for("three samples", LATER, || {
        pages(&console, "keys", json!({}));
        let mut rates = column(&console.call("overview", &since)["history"], "requests_per_s");
        // A node that has answered too late has no rate.
        rates.retain(|rate| rate.parse::<f64>().is_ok());
        Some(rates).filter(|rates| rates.len() >= 3)
    });
    assert!(history.iter().all(|rate| rate == "0.0"), "{history:?}");
    console.wait_until("the same command of an application", |overview| {
        server.call(&["TYPE", "key:1"]);
        rate(overview) > Some(0.0)
    });
}

#[test]
fn the_databases_of_a_cluster_are_apart() {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal).conf("cluster-databases 3"); 2]);
    cluster.join(2);
    for (database, key) in [("0", "c"), ("2", "a"), ("2", "b")] {
        assert_eq!(cluster.nodes[0].cli(&["-c", "-n", database, "SET", key, "value"]), "OK");
    }
    let console = Console::ready(&cluster.nodes[0].address(), &[], 2);
    assert_eq!(names(&console, json!({})), ["c"]);
    assert_eq!(
        names(&console, json!({"database": 2})).into_iter().collect::<BTreeSet<_>>(),
        ["a", "b"].map(String::from).into()
    );
    assert!(value_pages(&console, "a")[0].to_string().contains("value"));
}
