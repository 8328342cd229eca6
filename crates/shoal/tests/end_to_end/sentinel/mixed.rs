//! Groups of three Sentinels, of which one or two are Redis's own.

use crate::support::sentinels::{NAME, events, events_until, field_of, primary_port};
use crate::support::{Kind, LATER, Watched, wait_for};

const SHOAL: Kind = Kind::Shoal;
const REDIS: Kind = Kind::Redis;

/// Kills the primary. All Sentinels agree on one leader and one new primary, and the old primary returns as a replica.
fn fail_over(servers: Kind, sentinels: [Kind; 3]) {
    let mut group = Watched::start(servers, &sentinels);
    let mut listeners: Vec<_> = group.sentinels.iter().map(events).collect();
    group.servers[0].kill();
    let new = group.wait_for_failover(0);
    let (old_port, new_port) = (group.servers[0].port(), group.servers[new].port());
    let switch = format!("+switch-master mymaster 127.0.0.1 {old_port} 127.0.0.1 {new_port}");
    for listener in &mut listeners {
        assert_eq!(events_until(listener, "+switch-master").last(), Some(&switch));
    }
    let leaders =
        group.sentinels.iter().filter(|sentinel| sentinel.log().contains("+elected-leader")).count();
    assert_eq!(leaders, 1, "one Sentinel leads the failover");
    group.servers[0].start();
    let port = group.servers[new].port().to_string();
    wait_for("the old primary follows the new one", LATER, || {
        group.servers[0].info("replication", "master_port").as_ref() == Some(&port)
    });
}

#[test]
#[ignore = "needs Redis"]
fn one_sentinel_of_redis() {
    fail_over(SHOAL, [SHOAL, REDIS, SHOAL]);
}

#[test]
#[ignore = "needs Redis"]
fn two_sentinels_of_redis() {
    fail_over(REDIS, [REDIS, SHOAL, REDIS]);
}

#[test]
#[ignore = "needs Redis"]
fn only_shoal() {
    fail_over(REDIS, [SHOAL; 3]);
}

/// Each program reads the file that the other one has written.
#[test]
#[ignore = "needs Redis"]
fn files_can_change_hands() {
    let mut group = Watched::start(SHOAL, &[SHOAL, REDIS, SHOAL]);
    group.servers[0].kill();
    let new = group.wait_for_failover(0);
    for (index, kind) in [(0, REDIS), (1, SHOAL)] {
        let sentinel = &mut group.sentinels[index];
        let id = sentinel.call(&["SENTINEL", "MYID"]);
        sentinel.stop();
        sentinel.hand_over(kind);
        sentinel.start();
        assert_eq!(sentinel.call(&["SENTINEL", "MYID"]), id);
    }
    let port = group.servers[new].port();
    for sentinel in &group.sentinels {
        wait_for("the restarted Sentinels know the group", LATER, || {
            primary_port(sentinel, NAME) == port
                && field_of(sentinel, NAME, "num-other-sentinels").as_deref() == Some("2")
        });
    }
}
