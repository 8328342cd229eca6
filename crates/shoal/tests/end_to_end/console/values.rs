//! Large values, which must reach neither the console nor the page whole.

use super::program::{Console, contains, id};
use crate::support::lines::call;
use crate::support::{Kind, Server, Setup};
use serde_json::json;

for_each_kind!(large_values_stay_in_the_server, a_user_without_scripts_reads_up_to_a_limit,);

/// More than the console accepts in one reply.
const LARGE_BYTES: usize = 9 << 20;
const PAGE_BYTES: usize = 64 * 1024;

fn sent_bytes(server: &Server) -> usize {
    server.info("stats", "total_net_output_bytes").unwrap().parse().unwrap()
}

fn large_values_stay_in_the_server(kind: Kind) {
    let server = Setup::new(kind).start();
    let large = format!("{}end", "x".repeat(LARGE_BYTES));
    server.call(&["SETRANGE", "string", "100000000", "end"]);
    let starts: [&[&str]; 5] = [
        &["HSET", "hash", "f"],
        &["RPUSH", "list"],
        &["SADD", "set"],
        &["ZADD", "zset", "1"],
        &["XADD", "stream", "*", "f"],
    ];
    for start in starts {
        server.call(&[start, &[&large]].concat());
    }
    let console = Console::ready(&server.address(), &[], 1);
    let page = |parameters| console.call("value", &parameters)["page"].take();
    let before = sent_bytes(&server);
    for (name, column) in [("hash", 1), ("list", 1), ("set", 0), ("zset", 1), ("stream", 1)] {
        let page = page(json!({"id": id(name)}));
        assert!(contains(&page["rows"][0][column], &format!("x… ({} bytes)", large.len())), "{name}");
        assert_eq!(page["cut"], json!([[0, column]]), "{name}");
    }
    for (name, element, length) in [
        ("string", json!(null), 100_000_003),
        ("hash", json!({"field": "f"}), large.len()),
        ("list", json!({"index": 0}), large.len()),
    ] {
        let first = page(json!({"id": id(name), "element": element}));
        assert_eq!((&first["range"], &first["total_bytes"]), (&json!([0, PAGE_BYTES]), &json!(length)));
        let last = page(json!({"id": id(name), "element": element, "from": (length - 3).to_string()}));
        assert_eq!((&last["text"], &last["next"]), (&json!("end"), &json!(null)), "{name}");
    }
    assert!(sent_bytes(&server) - before < LARGE_BYTES / 2);
    let absent = json!({"id": id("hash"), "element": {"field": "g"}});
    console.assert_refuses("value", &absent, 422, "The element does not exist");
}

fn a_user_without_scripts_reads_up_to_a_limit(kind: Kind) {
    let server = Setup::new(kind).conf("user reader on >secret ~* +@all -@scripting").start();
    server.call(&["RPUSH", "large", &"x".repeat(LARGE_BYTES)]);
    server.call(&["RPUSH", "long", &format!("{}end", "x".repeat(PAGE_BYTES))]);
    let console = Console::ready(&server.address(), &["--user", "reader", "-a", "secret"], 1);
    assert_eq!(console.call("value", &json!({"id": id("long")}))["page"]["cut"], json!([[0, 1]]));
    let rest = json!({"id": id("long"), "element": {"index": 0}, "from": PAGE_BYTES.to_string()});
    assert_eq!(console.call("value", &rest)["page"]["text"], "end");
    console.assert_refuses("value", &json!({"id": id("large")}), 422, "the reply has more than");
}

#[test]
fn large_indexes_of_an_array_keep_their_digits() {
    let server = Server::shoal("");
    server.call(&["ARSET", "array", "9007199254740993", "a"]);
    let value = Console::ready(&server.address(), &[], 1).call("value", &json!({"id": id("array")}));
    assert_eq!(value["page"]["rows"], json!([["9007199254740993", "a"]]));
}

#[test]
fn the_fields_of_a_hash_have_their_times_to_live() {
    let server = Setup::shoal().conf("user reader on >secret ~* +@all -hpttl").start();
    let long = "x".repeat(2000);
    call(&server, &format!("HSET hash {long} 1 kept 2 brief 3; HPEXPIRE hash 9000000 FIELDS 1 brief"));
    let request = json!({"id": id("hash")});
    let page = Console::ready(&server.address(), &[], 1).call("value", &request)["page"].take();
    let ttl_ms = |value: &str| {
        let position = page["rows"].as_array().unwrap().iter().position(|row| row[1] == value);
        page["ttls_ms"][position.unwrap()].as_i64()
    };
    assert_eq!((ttl_ms("1"), ttl_ms("2")), (None, Some(-1)));
    assert!((8_000_000..=9_000_000).contains(&ttl_ms("3").unwrap()), "{}", page["ttls_ms"]);
    let reader = Console::ready(&server.address(), &["--user", "reader", "-a", "secret"], 1);
    assert_eq!(reader.call("value", &request)["page"]["ttls_ms"], json!([null, null, null]));
}
