//! The verdicts of a backup about lost writes, and the numbers of affected keys.

use super::{Target, call, now_ms, stop};
use crate::support::{Cluster, Kind, LATER, Server, wait_for};
use serde_json::Value as Json;
use shoal_protocol::loss::{LastCopy, Loss};
use shoal_protocol::slot::key_slot;

const LINES: &str = "save \"\"\nrepl-diskless-sync-delay 0";

fn fill(server: &Server, value: &str) {
    let pairs: String = (0..30).map(|number| format!(" key:{number} {value}")).collect();
    assert_eq!(call(server, &format!("MSET{pairs}")), "OK");
}

fn restart(server: &mut Server) {
    server.kill();
    server.start();
}

fn listed_at(server: &Server) -> Vec<Loss> {
    Loss::all_in(&server.call(&["INFO", "persistence"]))
}

/// The numbers of affected keys in one array of the list.
fn affected(list: &Json, field: &str) -> Vec<u64> {
    list[field].as_array().unwrap().iter().filter_map(|entry| entry["affected_keys"].as_u64()).collect()
}

/// The replica takes over the address by hand, so that the backup certainly reads the restarted primary.
#[test]
fn a_loss_disappears_when_the_replica_replaces_a_restarted_primary() {
    let mut primary = Server::shoal(LINES);
    let replica = Server::shoal(&format!("{LINES}\nreplicaof 127.0.0.1 {}", primary.port()));
    replica.wait_for_info("replication", "master_link_status", "up");
    let target = Target::directory();
    fill(&primary, "old");
    call(&primary, "SAVE");
    fill(&primary, "new");
    let follower = target.follow(&primary.address());
    assert_eq!(call(&primary, "SET last 1; WAIT 1 0"), "1");
    target.wait_for_present();
    // The wrong login keeps the replica from taking the old data.
    assert_eq!(call(&replica, "CONFIG SET masteruser stranger masterauth wrong"), "OK");
    restart(&mut primary);
    call(&primary, "SET stray 1");
    wait_for("the loss is counted", LATER, || target.log().contains("That affects 31 keys"));
    assert_eq!(affected(&target.list(), "losses"), [31]);

    call(&primary, "SET stray 2");
    target.wait_for_present();
    primary.kill();
    assert_eq!(call(&replica, &format!("REPLICAOF NO ONE; CONFIG SET port {}", primary.port())), "OK");
    wait_for("the verdict is revised", LATER, || target.log().contains("has turned out to be none"));
    wait_for("the branch is judged", LATER, || target.list()["discarded_branches"][0].is_object());
    stop(follower);
    let list = target.list();
    let counts =
        ["flushes", "losses", "discarded_branches"].map(|field| list[field].as_array().unwrap().len());
    assert_eq!(counts, [0, 0, 1], "{list}");
    let other = Server::shoal("");
    target.run(&format!("restore TARGET {}", other.address()));
    assert_eq!(call(&other, "MGET key:0 last"), "new\n1");
}

#[test]
fn a_reported_loss_is_withdrawn_when_the_server_has_the_data_again() {
    let mut server = Server::shoal(LINES);
    let target = Target::directory();
    let backup = format!("backup {} TARGET", server.address());
    target.run(&backup);
    let files = ["old", "new"].map(|value| {
        call(&server, &format!("SET a {value}; SAVE"));
        std::fs::read(server.path("dump.rdb")).unwrap()
    });
    target.run(&backup);
    let counts = files.map(|file| {
        server.kill();
        std::fs::write(server.path("dump.rdb"), file).unwrap();
        server.start();
        target.run(&backup);
        listed_at(&server).len()
    });
    assert_eq!(counts, [1, 0], "{}", target.list());
}

#[test]
fn small_losses_do_not_displace_a_large_one() {
    let mut server = Server::shoal(LINES);
    let target = Target::directory();
    let backup = format!("backup {} TARGET --keep 0s --set-aside 1", server.address());
    fill(&server, "old");
    call(&server, "SAVE");
    fill(&server, "new");
    target.run(&backup);
    restart(&mut server);
    target.run(&backup);
    call(&server, "SET further 1; SAVE; INCR counter");
    target.run(&backup);
    restart(&mut server);
    let output = target.run(&backup);
    let reported = listed_at(&server);
    let large = Vec::from_iter(reported.iter().filter(|loss| loss.keys == 30).map(|loss| &loss.last_copy));
    assert_eq!(large, [&LastCopy::Backup(target.name.clone())], "{reported:?}");
    assert!(output.contains("That affects 1 key,") && !output.contains("--replace"), "{output}");
    let list = target.list();
    assert_eq!(affected(&list, "set_aside"), [30], "{list}");
    assert_eq!(list["losses"][0]["snapshots_after"].as_array().unwrap().len(), 1, "{list}");
    let other = Server::shoal("");
    target.run(&format!("restore TARGET {} --at {}", other.address(), list["set_aside"][0]["at_ms"]));
    assert_eq!(call(&other, "GET key:0"), "new");
}

#[test]
fn keys_that_expire_between_two_backups_are_no_loss() {
    let server = Server::shoal(LINES);
    let target = Target::directory();
    let backup = format!("backup {} TARGET --keep 0s", server.address());
    call(&server, &format!("DEBUG SET-ACTIVE-EXPIRE 0; SET brief 1 PXAT {}", now_ms() + 500));
    target.run(&backup);
    wait_for("the key expires", LATER, || call(&server, "GET brief; DBSIZE") == "0");
    assert!(!target.run(&backup).contains("lost"));
    assert_eq!(target.files("snapshots").len(), 1, "{}", target.list());
}

#[test]
fn a_single_backup_without_the_receiving_node_of_a_migration_fails() {
    let mut cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal); 2]);
    let slot = key_slot(b"b");
    let [owner, importer] = [0, 1].map(|index| cluster.id(index));
    call(&cluster.nodes[0], "CLUSTER ADDSLOTSRANGE 0 16383");
    call(&cluster.nodes[0], &format!("CLUSTER MEET 127.0.0.1 {}", cluster.nodes[1].port()));
    for (node, line) in [(1, format!("IMPORTING {owner}")), (0, format!("MIGRATING {importer}"))] {
        wait_for(&line, LATER, || {
            call(&cluster.nodes[node], &format!("CLUSTER SETSLOT {slot} {line}")) == "OK"
        });
    }
    cluster.nodes[1].kill();
    let target = Target::directory();
    target.refuse(&format!("backup {} TARGET", cluster.nodes[0].address()), "stored, but incomplete");
    target.refuse("backup verify TARGET", "is incomplete");
}

#[test]
fn a_slot_that_two_nodes_claim_comes_from_the_one_with_keys() {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal).conf("cluster-node-timeout 600000"); 2]);
    cluster.join(2);
    assert_eq!(call(&cluster.nodes[0], "SET b 1"), "OK");
    let target = Target::directory();
    let follower = target.follow(&cluster.nodes[0].address());
    let claim = format!("CLUSTER SETSLOT {} NODE {}", key_slot(b"b"), cluster.id(1));
    cluster.nodes.iter().for_each(|node| assert_eq!(call(node, "DEBUG DROP-CLUSTER-PACKET-FILTER -2"), "OK"));
    assert_eq!(call(&cluster.nodes[1], &claim), "OK");
    target.wait_for_present();
    target.wait_for_present();
    stop(follower);
    let other = Server::shoal("");
    assert!(target.run(&format!("restore TARGET {}", other.address())).contains("Two nodes claim the slots"));
    assert_eq!(call(&other, "GET b"), "1");
}

#[test]
fn a_file_is_restored_without_a_temporary_directory() {
    let server = Server::shoal(LINES);
    let mut target = Target::directory();
    call(&server, "SET a 1; SAVE; DEL a");
    std::fs::copy(server.path("dump.rdb"), target.path()).unwrap();
    target.variables.push(("TMPDIR", "/proc".to_owned()));
    target.run(&format!("restore TARGET {}", server.address()));
    assert_eq!(call(&server, "GET a"), "1");
}

#[test]
#[ignore = "needs Redis and Valkey"]
fn quiet_backups_of_a_redis_cluster_have_a_proof() {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Redis8).conf("repl-diskless-sync-delay 0"); 2]);
    cluster.join(2);
    assert_eq!(call(&cluster.nodes[0], "SET b 1"), "OK");
    let target = Target::directory();
    for _ in 0..3 {
        target.run(&format!("backup {} TARGET --keep 0s", cluster.nodes[0].address()));
    }
    assert_eq!(target.files("snapshots").len(), 2, "{}", target.list());
}
