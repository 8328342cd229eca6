//! Replication between Shoal servers, and with Redis in both directions.

mod in_and_out;
mod large_values;
#[cfg(feature = "long-tests")]
mod mixed;
mod operation;
mod scenarios;

use std::time::Duration;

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

/// The period in which the tests check that nothing happens.
const QUIET: Duration = Duration::from_millis(300);
