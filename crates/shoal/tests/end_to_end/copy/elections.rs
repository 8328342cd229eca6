//! A primary of the source restarts with an old snapshot, and a replica with all data replaces it.

use super::{Copy, SOURCE_LINES, call};
use crate::support::sentinels::NAME;
use crate::support::{Cluster, Kind, Server, Watched};

/// The line of a copy that waits for a failover.
const WAITING: &str = "has just started";

/// Lets the primary save a snapshot without the last write, which its replicas and the destination get.
fn write_after_snapshot(servers: &[Server], destination: &Server, copy: &Copy) {
    call(&servers[0], "SET a old; SAVE; SET a new");
    for server in servers.iter().chain([destination]) {
        copy.wait_for("the last write", || call(server, "READONLY; GET a") == "new");
    }
}

/// Keeps the replicas silent until the copy has met the restarted primary.
fn restart_primary(servers: &mut [Server], copy: &Copy) {
    servers[1..].iter().for_each(|replica| replica.signal("STOP"));
    servers[0].kill();
    servers[0].start();
    copy.wait_for_line(WAITING);
    servers[0].call(&["SET", "early", "1"]);
    servers[1..].iter().for_each(|replica| replica.signal("CONT"));
}

#[track_caller]
fn expect_that_the_stream_continues(primary: &Server, destination: &Server, copy: &Copy) {
    copy.wait_for("a write", || call(primary, "SET later 1") == "OK");
    copy.wait_for("the later write", || call(destination, "GET later") == "1");
    assert_eq!([call(destination, "GET a"), call(destination, "EXISTS early")], ["new", "0"]);
    assert_eq!(copy.snapshots(), 1, "{}", copy.log());
    assert_eq!(destination.info("persistence", "set_aside_files"), None, "{}", copy.log());
}

#[test]
fn a_standby_waits_for_the_choice_of_the_sentinels() {
    let lines = format!("sentinel down-after-milliseconds {NAME} 60000\nsentinel down-on-refusal {NAME} no");
    let mut source = Watched::start_with(Kind::Shoal, &[Kind::Shoal], &lines);
    let destination = Server::shoal("");
    let copy = Copy::follow(&format!("{} {}", source.sentinels[0].address(), destination.address()));
    write_after_snapshot(&source.servers, &destination, &copy);
    source.sentinels[0].signal("STOP");
    restart_primary(&mut source.servers, &copy);
    source.sentinels[0].signal("CONT");
    let primary = source.wait_for_new_primary(0);
    expect_that_the_stream_continues(&source.servers[primary], &destination, &copy);
}

#[test]
fn a_loss_that_turns_out_to_be_none_disappears() {
    let mut primary = Server::shoal(SOURCE_LINES);
    let replica = Server::shoal(&format!("{SOURCE_LINES}\nreplicaof 127.0.0.1 {}", primary.port()));
    let destination = Server::shoal("");
    replica.wait_until_it_follows(&primary);
    let mut copy = Copy::follow(&format!("{} {}", primary.address(), destination.address()));
    call(&primary, "SET a old; SAVE; SET a new");
    for server in [&replica, &destination] {
        copy.wait_for("the last write", || call(server, "GET a") == "new");
    }
    call(&replica, "REPLICAOF NO ONE");
    primary.kill();
    primary.start();
    call(&primary, "SET early 1");
    copy.wait_for_end(1);
    copy.restart(|| {});
    copy.wait_for_end(1);
    copy.restart(|| {
        call(&primary, &format!("REPLICAOF 127.0.0.1 {}", replica.port()));
        primary.wait_until_it_follows(&replica);
    });
    call(&replica, "SET later 1");
    copy.wait_for("the later write", || call(&destination, "MGET a later") == "new\n1");
    assert_eq!(destination.info("persistence", "set_aside_files"), None, "{}", copy.log());
}

#[test]
fn a_standby_waits_for_the_choice_of_the_cluster() {
    let lines = format!("{SOURCE_LINES}\ncluster-node-timeout 60000\ncluster-fast-failure-detection no");
    let mut source = Cluster::start(vec![Cluster::setup(Kind::Shoal).conf(&lines); 2]);
    source.join(1);
    let destination = Server::shoal("");
    let copy = Copy::follow(&format!("{} {}", source.nodes[0].address(), destination.address()));
    write_after_snapshot(&source.nodes, &destination, &copy);
    source.nodes[0].kill();
    source.nodes[0].start();
    source.wait_for_promotion(1);
    expect_that_the_stream_continues(&source.nodes[1], &destination, &copy);
}
