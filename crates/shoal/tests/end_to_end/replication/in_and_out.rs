//! Migration from Redis to Shoal and back. Shoal follows a Redis with all types and encodings and is promoted. Then the
//! Redis follows Shoal. Another test uses two connections between Shoal servers.

use super::{follow, setup, wait_until_equal};
use crate::support::data::{change_collections, describe_collections, fill_collections};
use crate::support::{Kind, LATER, Server, wait_for};

/// Returns the compared data in addition to the digest: encodings, expiries and consumer groups.
fn contents(server: &Server) -> Vec<String> {
    let mut connection = server.connect();
    describe_collections(&mut connection)
}

#[test]
#[ignore = "needs Redis"]
fn in_and_out_of_a_real_server() {
    for diskless in ["yes", "no"] {
        let conf = format!("repl-diskless-sync {diskless}\nrdb-version-compat 10");
        // A PING between the two changes of roles would put Redis ahead of Shoal.
        let quiet = format!("repl-diskless-sync {diskless}\nrepl-ping-replica-period 3600");
        let redis = setup(Kind::Redis).conf(&quiet).start();
        let shoal = setup(Kind::Shoal).conf(&conf).start();
        fill_collections(&mut redis.connect());
        follow(&shoal, &redis);
        wait_until_equal(&redis, &shoal);
        assert_eq!(contents(&redis), contents(&shoal), "in, diskless {diskless}");
        change_collections(&mut redis.connect());
        wait_until_equal(&redis, &shoal);
        // The way back: the roles change, and Redis continues from its current offset.
        assert_eq!(shoal.call(&["REPLICAOF", "NO", "ONE"]), "OK");
        follow(&redis, &shoal);
        wait_until_equal(&shoal, &redis);
        assert_eq!(shoal.info("stats", "sync_full").as_deref(), Some("0"), "a partial resync was enough");
        shoal.connect().text(&["INCR", "counter"]);
        wait_until_equal(&shoal, &redis);
        // The same with an empty Redis.
        let other = setup(Kind::Redis).start();
        follow(&other, &shoal);
        wait_until_equal(&shoal, &other);
        assert_eq!(contents(&shoal), contents(&other), "out, diskless {diskless}");
    }
}

#[test]
#[ignore = "needs Redis"]
fn snapshot_and_stream_on_two_connections() {
    let conf = "dual-channel-replication-enabled yes\nrepl-diskless-sync-delay 0";
    let primary = setup(Kind::Shoal).conf(conf).start();
    let replica = setup(Kind::Shoal).conf(conf).start();
    fill_collections(&mut primary.connect());
    // The delay is so long that the stream begins before the snapshot ends.
    assert_eq!(primary.call(&["CONFIG", "SET", "rdb-key-save-delay", "100000"]), "OK");
    follow(&replica, &primary);
    wait_for("both connections", LATER, || {
        let text = primary.call(&["INFO", "replication"]);
        text.contains("type=rdb-channel") && text.contains("type=main-channel")
    });
    for number in 0..500 {
        primary.call(&["SET", &format!("during:{number}"), &"x".repeat(1000)]);
    }
    wait_until_equal(&primary, &replica);
    assert_eq!(replica.call(&["GET", "during:499"]).len(), 1000);
    assert_eq!(primary.info("stats", "sync_full").as_deref(), Some("1"));
    // Redis does not announce this feature, so it receives everything on one connection.
    let redis = setup(Kind::Redis).start();
    assert_eq!(primary.call(&["CONFIG", "SET", "rdb-key-save-delay", "0"]), "OK");
    assert_eq!(primary.call(&["CONFIG", "SET", "rdb-version-compat", "10"]), "OK");
    follow(&redis, &primary);
    wait_until_equal(&primary, &redis);
}
