//! `durability` under Sentinels.

use super::damage::wipe;
use super::{REFUSED, insist, lock_replicas_out, wait_for_members};
use crate::support::{Kind, LATER, Server, Setup, wait_for};
use shoal_harness::sentinels::Watched;

fn watched() -> Watched {
    let lines = "sentinel down-after-milliseconds mymaster 3000\nsentinel failover-timeout mymaster 5000";
    let group = Watched::start_from(&Setup::shoal().conf("durability disk"), &[Kind::Shoal; 3], lines);
    wait_for_members(&group.servers[0], 3);
    assert_eq!(insist(&group.servers[0], &["SET", "key", "1"]), "OK");
    group
}

#[test]
fn a_primary_without_its_members_is_replaced() {
    let group = watched();
    lock_replicas_out(&group.servers[0]);
    let new = group.wait_for_new_primary(0);
    assert_eq!(insist(&group.servers[new], &["INCR", "key"]), "2");
}

#[test]
fn a_wiped_primary_waits_for_the_replicas_that_the_sentinels_know() {
    let mut group = watched();
    group.servers.iter_mut().rev().for_each(Server::kill);
    wipe(&group.servers[0]);
    group.servers[0].start();
    assert!(group.servers[0].call(&["INCR", "key"]).starts_with(REFUSED));
    group.servers[1..].iter_mut().for_each(Server::start);
    wait_for("a primary with the key", LATER, || {
        let takes_writes = |server: &Server| {
            server.connect().try_call(&["PERSIST", "key"]).is_some_and(|reply| !reply.is_error())
        };
        group.servers.iter().any(|server| takes_writes(server) && server.call(&["GET", "key"]) == "1")
    });
}
