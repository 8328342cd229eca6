//! Search must not evict more keys than its indexes need.

use super::carrying::{follow, run};
use crate::support::lines::{Forwarded, call};
use crate::support::{LATER, Server, directory, wait_for};
use std::thread;

const EVICTING: &str =
    "maxmemory-policy allkeys-lru\nmaxmemory-eviction-tenacity 100\nrepl-diskless-sync-delay 0";
const CREATE: &str = "FT.CREATE i PREFIX 1 d SCHEMA t TAG t AS u TAG";

fn tags(document: usize, count: usize) -> String {
    (0..count).map(|tag| format!("t{document}x{tag},")).collect()
}

/// Its index is much larger than its keys.
fn tagged_server() -> Server {
    let server = Server::shoal(EVICTING);
    call(
        &server,
        &format!(
            "{CREATE}{}",
            String::from_iter((0..2000).map(|n| format!("; HSET d{n} t {}", tags(n, 40))))
        ),
    );
    server
}

fn leave_room(server: &Server, bytes: i64) {
    let field = |name| server.info("memory", name).unwrap().parse::<i64>().unwrap();
    let used_bytes = field("used_memory") - field("mem_not_counted_for_evict");
    assert_eq!(call(server, &format!("CONFIG SET maxmemory {}", used_bytes + bytes)), "OK");
}

fn evicted(server: &Server) -> usize {
    server.info("stats", "evicted_keys").unwrap().parse().unwrap()
}

#[test]
fn eviction_counts_the_freed_index_entries() {
    let server = tagged_server();
    leave_room(&server, -1_500_000);
    assert!((1..1500).contains(&evicted(&server)), "{}", evicted(&server));
}

#[test]
fn a_restore_and_a_copy_stop_if_the_index_does_not_fit() {
    let (source, scratch) = (tagged_server(), directory().unwrap());
    run(&format!("backup {} {}", source.address(), scratch.path().display())).unwrap();
    for (start, own_key) in [
        (format!("restore {}", scratch.path().display()), "SET a 1"),
        (format!("copy {}", source.address()), "PING"),
    ] {
        let destination = Server::shoal(EVICTING);
        call(&destination, own_key);
        leave_room(&destination, 3_000_000);
        let text = run(&format!("{start} {}", destination.address())).unwrap_err();
        assert!(text.contains("Raise maxmemory") && evicted(&destination) == 0, "{text}");
    }
}

#[test]
fn a_restore_that_keeps_all_keys_still_fails_without_its_index() {
    let (source, destination, scratch) = (tagged_server(), Server::shoal(""), directory().unwrap());
    run(&format!("backup {} {}", source.address(), scratch.path().display())).unwrap();
    leave_room(&destination, 3_000_000);
    let text = run(&format!("restore {} {}", scratch.path().display(), destination.address())).unwrap_err();
    assert!(text.contains("does not fit") && call(&destination, "DBSIZE") == "2000", "{text}");
}

#[test]
fn a_standby_whose_index_does_not_fit_opens_only_by_force() {
    let (mut source, standby, scratch) = (tagged_server(), Server::shoal(EVICTING), directory().unwrap());
    let _copy = follow(&format!("{} {}", source.address(), standby.address()), scratch.path());
    standby.wait_for_info("search", "search_number_of_active_indexes_indexing", "0");
    source.kill();
    leave_room(&standby, -1_500_000);
    let open = format!("copy open {}", standby.address());
    let text = run(&open).unwrap_err();
    assert!(text.contains("Raise maxmemory. --force") && evicted(&standby) == 0, "{text}");
    run(&format!("{open} --force")).unwrap();
}

#[test]
fn the_answers_of_shards_and_a_moved_document_evict_nothing() {
    let nodes = Forwarded::start(2, 0, EVICTING);
    let [source, target] = [0, 1].map(|index| &nodes.cluster.nodes[index]);
    nodes.call(&format!("{CREATE}; SETRANGE a 30000000 x; HSET d{{b}} t {}", tags(0, 20_000)));
    (0..300).for_each(|n| _ = nodes.call(&format!("HSET d{n} x {}", "x".repeat(10_000))));
    call(target, "FT.SEARCH i *");
    leave_room(target, 1_000_000);
    thread::scope(|scope| {
        let query =
            scope.spawn(|| (0..5).all(|_| call(target, "FT.SEARCH i * LIMIT 0 400").starts_with("301")));
        wait_for("the end of the queries", LATER, || evicted(target) > 0 || query.is_finished());
        assert!(query.join().unwrap());
    });
    assert_eq!(evicted(target), 0);
    call(target, &format!("CLUSTER SETSLOT 3300 IMPORTING {}", nodes.cluster.id(0)));
    let reply = call(source, &format!("MIGRATE 127.0.0.1 {} d{{b}} 0 9000", target.port()));
    assert!(reply.contains("OOM") && evicted(target) == 0, "{reply}\n{}", call(target, "INFO memory stats"));
}
