//! Replication between Shoal servers, and with Redis in both directions.

mod in_and_out;
#[cfg(feature = "long-tests")]
mod mixed;
mod operation;
mod scenarios;

use std::time::Duration;

use crate::support::data::{change_collections, fill_collections};
use crate::support::{Kind, LATER, Server, Setup, wait_for};

/// The server setup for the replication tests. Redis 7.0 can read the snapshots, and the primary does not wait for further
/// replicas.
fn setup(kind: Kind) -> Setup {
    let setup = Setup::new(kind).conf("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1");
    if kind == Kind::Shoal { setup.conf("rdb-version-compat 10") } else { setup }
}

/// Makes a server a replica of another.
fn follow(replica: &Server, primary: &Server) {
    assert_eq!(replica.call(&["REPLICAOF", primary.host(), &primary.port().to_string()]), "OK");
}

/// Waits until the link is up and both servers have equal data.
fn wait_until_equal(primary: &Server, replica: &Server) {
    replica.wait_for_info("replication", "master_link_status", "up");
    wait_for("equal data", LATER, || {
        let offset = |server: &Server| server.info("replication", "master_repl_offset");
        offset(primary) == offset(replica)
            && primary.call(&["DEBUG", "DIGEST"]) == replica.call(&["DEBUG", "DIGEST"])
    });
}

/// Writes strings of all encodings, with and without expiry, in several databases, and collections of every type.
fn fill(server: &Server) {
    let mut connection = server.connect();
    for database in ["0", "5", "15"] {
        assert_eq!(connection.text(&["SELECT", database]), "OK");
        assert_eq!(connection.text(&["DEBUG", "POPULATE", "500", &format!("key{database}"), "30"]), "OK");
        for words in [
            &["SET", "integer", "-12345678901"][..],
            &["SET", "short", "a\r\nb\0c"],
            &["SET", "repetitive", &"abcabc ".repeat(2000)],
            &["SET", "lasting", "x", "EX", "100000"],
            &["APPEND", "raw", "grown"],
            &["INCRBYFLOAT", "float", "3.25"],
        ] {
            let reply = connection.text(words);
            assert!(!reply.starts_with("ERR"), "{words:?}: {reply}");
        }
    }
    assert_eq!(connection.text(&["SELECT", "11"]), "OK");
    fill_collections(&mut connection);
}

/// Makes changes of all kinds, which the stream of commands contains.
fn change(server: &Server) {
    let mut connection = server.connect();
    assert_eq!(connection.text(&["SELECT", "11"]), "OK");
    change_collections(&mut connection);
    for words in [
        &["SELECT", "5"][..],
        &["SET", "fresh", "1", "PX", "500000"],
        &["INCRBY", "fresh", "10"],
        &["GETEX", "lasting", "PERSIST"],
        &["GETDEL", "raw"],
        &["RENAME", "short", "renamed"],
        &["SETRANGE", "repetitive", "10", "XYZ"],
        &["MULTI"],
        &["SET", "one", "1"],
        &["SELECT", "0"],
        &["INCRBYFLOAT", "float", "0.5"],
        &["EXEC"],
        &["COPY", "integer", "copied", "DB", "7"],
        &["MOVE", "float", "9"],
        &["SWAPDB", "5", "15"],
        &["EXPIRE", "integer", "5000"],
        &["SET", "gone", "x", "PX", "1"],
    ] {
        let reply = connection.text(words);
        assert!(!reply.starts_with("ERR"), "{words:?}: {reply}");
    }
    wait_for("expiry", LATER, || connection.text(&["EXISTS", "gone"]) == "0");
}

/// The period in which the tests check that nothing happens.
const QUIET: Duration = Duration::from_millis(300);
