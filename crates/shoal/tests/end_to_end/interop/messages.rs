//! Idempotent messages and entries that XNACK has given back stay so when a stream moves between Shoal and Redis 8.8.

use crate::support::{Kind, LATER, Server, Setup, wait_for};

const PAIRS: [[Kind; 2]; 3] =
    [[Kind::Shoal, Kind::Redis8], [Kind::Redis8, Kind::Shoal], [Kind::Shoal, Kind::Shoal]];
const MESSAGES: [&str; 2] = ["XADD s IDMP p m * a 1", "XADD s IDMPAUTO p * b 2 c 3"];

fn run(server: &Server, line: &str) -> String {
    server.call(&line.split(' ').collect::<Vec<_>>())
}

/// Fills the stream. Returns its description.
fn fill(server: &Server) -> Vec<String> {
    for line in [
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XCFGSET s IDMP-DURATION 5000",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "XNACK s g FATAL IDS 2 2 1",
        "XREADGROUP GROUP g c COUNT 1 CLAIM 100000 STREAMS s >",
        "XNACK s g SILENT IDS 1 2",
    ] {
        run(server, line);
    }
    describe(server)
}

/// Sends the messages, which are new only for the first time. Returns their ids and the state of the stream.
fn describe(server: &Server) -> Vec<String> {
    MESSAGES
        .iter()
        .chain(&["XRANGE s - +", "XPENDING s g - + 9", "DEBUG DIGEST"])
        .map(|line| run(server, line))
        .collect()
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn after_a_failover() {
    for (kinds, is_filled_first) in PAIRS.into_iter().flat_map(|kinds| [(kinds, true), (kinds, false)]) {
        let [primary, replica] =
            kinds.map(|kind| Setup::new(kind).conf("repl-diskless-sync-delay 0").start());
        let before = is_filled_first.then(|| fill(&primary));
        assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
        replica.wait_for_info("replication", "master_link_status", "up");
        let before = before.unwrap_or_else(|| fill(&primary));
        assert_eq!(describe(&primary), before);
        let offset = |server: &Server| server.info("replication", "master_repl_offset");
        wait_for("the same offset", LATER, || offset(&primary) == offset(&replica));
        assert_eq!(run(&replica, "REPLICAOF NO ONE"), "OK");
        assert_eq!(describe(&replica), before, "{kinds:?}");
    }
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn after_a_restart() {
    for [first, second] in PAIRS {
        for (preamble, rewrites) in [("yes", false), ("yes", true), ("no", true)] {
            let mut server =
                Setup::new(first).conf(&format!("appendonly yes\naof-use-rdb-preamble {preamble}")).start();
            let before = fill(&server);
            if rewrites {
                run(&server, "BGREWRITEAOF");
                server.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
            }
            server.stop();
            server.change_kind(second);
            server.start();
            assert_eq!(describe(&server), before, "{first:?} {second:?} {preamble} {rewrites}");
        }
    }
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn after_migrate() {
    for kinds in PAIRS {
        let [source, target] = kinds.map(|kind| Setup::new(kind).start());
        let before = fill(&source);
        assert_eq!(
            source.call(&["MIGRATE", target.host(), &target.port().to_string(), "s", "0", "5000"]),
            "OK"
        );
        assert_eq!(describe(&target), before, "{kinds:?}");
    }
}
