//! Data and streams of Valkey 9.1 and Redis 8.8, in both directions. Hashes with expiring fields are included, because each of
//! these servers stores them in its own format.

use crate::support::data::{self, change_collections, describe_collections, fill_collections};
use crate::support::{Connection, Kind, LATER, Server, Setup, wait_for};

const NEWER: [Kind; 2] = [Kind::Valkey, Kind::Redis8];

fn start(kind: Kind) -> Server {
    Setup::new(kind).conf("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1").start()
}

const LIBRARY: &str = "#!lua name=library\nredis.register_function{function_name = 'f', \
                       callback = function() return 'yes' end, flags = {'no-writes'}}";

/// Runs commands, which must succeed.
fn run(connection: &mut Connection, lines: &[&str]) {
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        data::run(connection, &words);
    }
}

fn fill(server: &Server) {
    let mut connection = server.connect();
    fill_collections(&mut connection);
    data::run(&mut connection, &["FUNCTION", "LOAD", LIBRARY]);
    run(
        &mut connection,
        &[
            "SET string value EX 100000",
            "HSET fields a 1 b 2 c 3",
            "HEXPIRE fields 100000 FIELDS 2 a b",
            "HPERSIST fields FIELDS 1 b",
        ],
    );
}

/// All data, as lines.
fn contents(server: &Server) -> Vec<String> {
    let mut connection = server.connect();
    let mut lines = describe_collections(&mut connection);
    // The digests of Valkey ignore the expiries of fields, those of Redis do not. The commands below show the values.
    lines.retain(|line| !line.contains("fields hash"));
    for line in [
        "DBSIZE",
        "GET string",
        "HMGET fields a b c",
        "HPEXPIRETIME fields FIELDS 3 a b c",
        "EXPIRETIME string",
        "FCALL f 0",
        "GET new",
        "HMGET new-fields f g",
        "HPEXPIRETIME new-fields FIELDS 2 f g",
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        lines.push(format!("{line}: {:?}", connection.call(&words)));
    }
    lines
}

#[track_caller]
fn assert_equal(first: &Server, second: &Server) {
    let kinds = (first.kind(), second.kind());
    for (line, other) in contents(first).iter().zip(contents(second)) {
        assert_eq!(*line, other, "{kinds:?}");
    }
}

/// Runs commands that only the newer server has. The other one receives their effects.
fn use_new_commands(server: &Server) {
    let mut connection = server.connect();
    change_collections(&mut connection);
    run(
        &mut connection,
        &[
            "HSETEX new-fields EX 100000 FIELDS 2 f 1 g 2",
            "HGETEX new-fields PERSIST FIELDS 1 g",
            "HGETDEL new-fields FIELDS 1 g",
            "HINCRBYFLOAT new-fields f 0.5",
        ],
    );
    let own: &[&str] = match server.kind() {
        Kind::Valkey => &["SET new 1", "SET new 2 IFEQ 1", "SET gone 1", "DELIFEQ gone 1"],
        Kind::Redis8 => &["SET new 1", "XADD new-stream 1-1 a b", "XDELEX new-stream DELREF IDS 1 1-1"],
        Kind::Shoal | Kind::Redis | Kind::Redis72 => &[],
    };
    run(&mut connection, own);
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn replication_in_both_directions() {
    for newer in NEWER {
        for kinds in [[newer, Kind::Shoal], [Kind::Shoal, newer]] {
            let [primary, replica] = kinds.map(start);
            fill(&primary);
            assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
            replica.wait_for_info("replication", "master_link_status", "up");
            assert_equal(&primary, &replica);
            use_new_commands(&primary);
            let offset = |server: &Server| server.info("replication", "master_repl_offset");
            wait_for("the same offset", LATER, || offset(&primary) == offset(&replica));
            assert_equal(&primary, &replica);
            assert_eq!(replica.info("replication", "master_link_status").as_deref(), Some("up"));
            assert_eq!(primary.info("stats", "sync_full").as_deref(), Some("1"), "{kinds:?}");
        }
    }
}

/// A server of another kind takes over the files, and must show the same data.
fn hand_over_files(server: &mut Server, kind: Kind) {
    let before = contents(server);
    server.stop();
    server.change_kind(kind);
    server.start();
    for (line, before) in contents(server).iter().zip(before) {
        assert_eq!(*line, before, "{kind:?}");
    }
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn files_in_both_directions() {
    for newer in NEWER {
        for lines in ["", "appendonly yes"] {
            let mut server = Setup::new(newer).conf(lines).start();
            fill(&server);
            use_new_commands(&server);
            for kind in [Kind::Shoal, newer] {
                if lines.is_empty() {
                    assert_eq!(server.call(&["SAVE"]), "OK");
                }
                hand_over_files(&mut server, kind);
            }
        }
    }
}

/// New data has the format of Valkey for expiring fields, unless `rdb-version-compat` chooses that of Redis.
#[test]
#[ignore = "needs Redis and Valkey"]
fn new_files_for_both_kinds() {
    for (kind, lines) in [(Kind::Valkey, ""), (Kind::Redis8, "rdb-version-compat 12")] {
        let mut server = Setup::shoal().conf(lines).start();
        fill(&server);
        assert_eq!(server.call(&["SAVE"]), "OK");
        hand_over_files(&mut server, kind);
    }
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn keys_move_in_both_directions() {
    for newer in NEWER {
        for kinds in [[newer, Kind::Shoal], [Kind::Shoal, newer]] {
            let [source, target] = kinds.map(start);
            fill(&source);
            let before = contents(&source);
            let port = target.port().to_string();
            let keys = source.connect().call(&["KEYS", "*"]);
            for key in keys.as_elements().unwrap() {
                let key = key.as_text().unwrap();
                let reply = source.call(&["MIGRATE", target.host(), &port, &key, "0", "5000"]);
                assert_eq!(reply, "OK", "{kinds:?}: {key}");
            }
            assert_eq!(source.call(&["DBSIZE"]), "0");
            let function = before.iter().position(|line| line.starts_with("FCALL")).unwrap();
            let lines = contents(&target);
            for (index, line) in lines.iter().enumerate().filter(|(index, _)| *index != function) {
                assert_eq!(*line, before[index], "{kinds:?}");
            }
        }
    }
}

/// A Valkey replica takes the snapshot on a connection of its own.
#[test]
#[ignore = "needs Redis and Valkey"]
fn replication_on_two_connections() {
    for kinds in [[Kind::Valkey, Kind::Shoal], [Kind::Shoal, Kind::Valkey]] {
        let both = "repl-diskless-sync-delay 0\ndual-channel-replication-enabled yes";
        let [primary, replica] = kinds.map(|kind| Setup::new(kind).conf(both).start());
        fill(&primary);
        assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
        replica.wait_for_info("replication", "master_link_status", "up");
        assert_equal(&primary, &replica);
        let logs = [primary.log(), replica.log()].concat().to_lowercase();
        assert!(logs.contains("dual channel") && !logs.contains("failed"), "{kinds:?}: {logs}");
    }
}

/// Redis 7.0 does not announce that it needs an older snapshot. It gets one after it has refused the usual one.
#[test]
#[ignore = "needs Redis and Valkey"]
fn an_old_replica_needs_no_directive() {
    let (primary, replica) = (start(Kind::Shoal), start(Kind::Redis));
    primary.call(&["SADD", "set", "a", "b"]);
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
    replica.wait_for_info("replication", "master_link_status", "up");
    assert_eq!(replica.call(&["SCARD", "set"]), "2");
    assert!(primary.log().contains("'rdb-version-compat 10' selects this format"));
}
