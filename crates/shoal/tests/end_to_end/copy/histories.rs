//! Histories after which the destination has the last copy of some writes.

use super::{Copy, Forwarded, SOURCE_LINES, call};
use crate::support::{Cluster, Kind, LATER, SHOAL, Server, wait_for};
use std::process::Command;

const SHORT_BACKLOG: &str = "repl-backlog-size 16kb\nbackup-backlog-size 0";

/// A source whose snapshot file lacks the last write, which the destination has got with its first snapshot.
fn quiet_sides(destination_lines: &str, option: &str) -> (Server, Server, Copy) {
    let source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal(destination_lines);
    call(&source, "DESTINATION ORIGIN 60; SET a old; SAVE; SET a new");
    let copy = Copy::follow(&format!("{} {}{option}", source.address(), destination.address()));
    (source, destination, copy)
}

/// The first shard has the key `b`, and the second one has `a`.
fn two_shards(lines: &str) -> (Forwarded, Server, Copy) {
    let source = Forwarded::start(2, 0, &format!("{SOURCE_LINES}\n{lines}"));
    let destination = Server::shoal("");
    call(&source.cluster.nodes[0], "MSET b 1 {b}2 1 {b}3 1");
    call(&source.cluster.nodes[1], "SET a 1");
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    (source, destination, copy)
}

fn move_slot_of_a(from: &Server, to: &Server) {
    let order = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 15495 15495 NODE {}", call(to, "CLUSTER MYID"));
    assert_eq!(call(from, &order), "OK");
    wait_for("the slot has moved", LATER, || {
        call(to, "CLUSTER NODES").lines().any(|line| line.contains("myself") && line.ends_with(" 15495"))
            && call(from, "CLUSTER COUNTKEYSINSLOT 15495") == "0"
    });
}

#[test]
fn a_quiet_source_does_not_roll_its_standby_back() {
    let (mut source, destination, mut copy) = quiet_sides("", "");
    source.kill();
    source.start();
    copy.wait_for_end(1);
    assert!(copy.log().contains("restarted with older data"), "{}", copy.log());
    assert_eq!(call(&destination, "GET a"), "new");
}

#[test]
fn data_that_are_set_aside_can_be_restored() {
    let (mut source, destination, copy) = quiet_sides("", " --continue-after-loss");
    source.kill();
    source.start();
    copy.wait_for("the older value", || call(&destination, "GET a") == "old");
    assert!(copy.log().contains("has set its data aside in dump.rdb.before-sync"), "{}", copy.log());
    let advice = format!("`shoal recover {} --into {} --dry-run`", destination.address(), source.address());
    assert!(copy.log().contains(&advice), "{}", copy.log());
    assert!(destination.info("persistence", "set_aside0").unwrap().contains("restarted with older data"));
    let mut restore = Command::new(SHOAL);
    restore
        .arg("restore")
        .arg(destination.path("dump.rdb.before-sync"))
        .args([&source.address(), "--replace"]);
    let output = restore.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    copy.wait_for("the newer value", || call(&destination, "GET a") == "new");
}

#[test]
fn a_destination_that_cannot_set_its_data_aside_keeps_them() {
    let (mut source, destination, mut copy) = quiet_sides("", " --continue-after-loss");
    std::fs::create_dir_all(destination.path("dump.rdb.before-sync.new/in-the-way")).unwrap();
    source.kill();
    source.start();
    copy.wait_for_end(1);
    assert!(copy.log().contains("cannot be set aside"), "{}", copy.log());
    assert_eq!(call(&destination, "GET a"), "new");
}

#[test]
fn a_cache_sets_nothing_aside() {
    let (mut source, destination, copy) = quiet_sides("set-aside-files 0", " --continue-after-loss");
    source.kill();
    source.start();
    copy.wait_for("the older value", || call(&destination, "GET a") == "old");
    assert!(!destination.path("dump.rdb.before-sync").exists());
}

#[test]
fn a_lost_shard_stays_at_the_standby() {
    let (mut source, destination, mut copy) = two_shards("");
    let nodes = &mut source.cluster.nodes;
    let lost = call(&nodes[1], "CLUSTER MYID");
    nodes[1].kill();
    assert_eq!(call(&nodes[0], &format!("CLUSTER FORGET {lost}; CLUSTER ADDSLOTSRANGE 8192 16383")), "OK");
    copy.wait_for_end(1);
    assert_eq!(call(&destination, "GET a"), "1", "{}", copy.log());
}

#[test]
fn a_moved_slot_does_not_hide_an_empty_shard() {
    let (mut source, destination, mut copy) = two_shards("");
    let nodes = &mut source.cluster.nodes;
    call(&nodes[1], "SET d 1");
    copy.wait_for("the key that stays", || call(&destination, "GET d") == "1");
    copy.restart(|| {
        move_slot_of_a(&nodes[1], &nodes[0]);
        nodes[1].kill();
        nodes[1].start();
    });
    copy.wait_for_end(1);
    assert_eq!(call(&destination, "GET d"), "1", "{}", copy.log());
}

#[test]
fn moved_slots_and_clean_restarts_need_no_file() {
    let (mut source, destination, mut copy) = two_shards(&format!("{SHORT_BACKLOG}\nsave 9000 1"));
    let nodes = &mut source.cluster.nodes;
    copy.restart(|| {
        move_slot_of_a(&nodes[1], &nodes[0]);
        call(&nodes[0], "INCR a");
        for _ in 0..2 {
            nodes[0].stop();
            nodes[0].start();
        }
    });
    copy.wait_for("new snapshots", || copy.snapshots() == 2 && call(&destination, "GET a") == "2");
    assert_eq!(destination.info("persistence", "set_aside_files"), None, "{}", copy.log());
}

for_each_kind! {
    a_failover_in_a_cluster_needs_no_file,
}

fn a_failover_in_a_cluster_needs_no_file(kind: Kind) {
    let backlog = if kind == Kind::Shoal { SHORT_BACKLOG } else { "repl-backlog-size 16kb" };
    let source = Cluster::start(vec![Cluster::setup(kind).conf(&format!("{SOURCE_LINES}\n{backlog}")); 6]);
    source.join(3);
    let destination = Server::shoal("");
    let mut copy = Copy::follow(&format!("{} {}", source.nodes[1].address(), destination.address()));
    call(&source.nodes[0], "SET b 1");
    copy.wait_for("the first value", || call(&destination, "GET b") == "1");
    copy.restart(|| {
        source.nodes[3].wait_until_it_follows(&source.nodes[0]);
        assert_eq!(call(&source.nodes[3], "CLUSTER FAILOVER"), "OK");
        source.wait_for_promotion(3);
        for _ in 0..30 {
            assert_eq!(call(&source.nodes[3], &format!("SET {{b}}large {}", "x".repeat(10_000))), "OK");
        }
        call(&source.nodes[3], "SET b 2");
    });
    copy.wait_for("new snapshots", || copy.snapshots() >= 2 && call(&destination, "GET b") == "2");
    assert_eq!(destination.info("persistence", "set_aside_files"), None, "{}", copy.log());
}

#[test]
fn a_scan_continues_after_a_clean_restart() {
    let mut source = Server::shoal("save 9000 1");
    let destination = Server::shoal("");
    call(&source, "SET a old");
    let mut copy = Copy::follow(&format!("{} {} --scan", source.address(), destination.address()));
    copy.restart(|| {
        source.stop();
        source.start();
        call(&source, "SET a new");
    });
    copy.wait_for("the new value", || call(&destination, "GET a") == "new");
    assert_eq!(destination.info("persistence", "set_aside_files"), None, "{}", copy.log());
}

#[test]
fn functions_without_keys_are_set_aside() {
    let mut source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal("");
    let library = "#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    source.connect().call(&["FUNCTION", "LOAD", library]);
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    source.kill();
    source.start();
    copy.wait_for("the file", || copy.log().contains("has set its data aside"));
    let file = std::fs::read(destination.path("dump.rdb.before-sync")).unwrap();
    assert!(String::from_utf8_lossy(&file).contains("name=shop"));
}

#[test]
fn the_keys_of_a_slot_that_leaves_without_them_can_be_restored() {
    let (source, _destination, copy) = two_shards("");
    let nodes = &source.cluster.nodes;
    call(&nodes[1], "SET d 1");
    let [taker, owner] = [0, 1].map(|index| call(&nodes[index], "CLUSTER MYID"));
    call(&nodes[0], &format!("CLUSTER SETSLOT 15495 IMPORTING {owner}; CLUSTER SETSLOT 15495 NODE {taker}"));
    copy.wait_for("the warning", || copy.log().contains("without their keys"));
    let file = nodes[1].info("persistence", "set_aside0").unwrap();
    assert!(file.starts_with("file=dump.rdb.before-sync,keys=1,"), "{file}");
    assert_eq!(call(&nodes[0], "EXISTS a"), "0");
    let mut restore = Command::new(SHOAL);
    restore.arg("restore").arg(nodes[1].path("dump.rdb.before-sync")).arg(source.address());
    let output = restore.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(call(&nodes[0], "GET a"), "1");
}

/// Moves the key `a` from the second shard to the first one, and abandons the migration.
fn orphan_a(nodes: &[Server]) {
    let [importer, owner] = [0, 1].map(|index| call(&nodes[index], "CLUSTER MYID"));
    call(&nodes[0], &format!("CLUSTER SETSLOT 15495 IMPORTING {owner}"));
    call(&nodes[1], &format!("CLUSTER SETSLOT 15495 MIGRATING {importer}"));
    assert_eq!(call(&nodes[1], &format!("MIGRATE 127.0.0.1 {} a 0 9000", nodes[0].port())), "OK");
    for node in nodes {
        assert_eq!(call(node, "CLUSTER SETSLOT 15495 STABLE"), "OK");
    }
}

#[test]
fn an_import_sets_the_keys_of_an_abandoned_one_aside() {
    let source = Forwarded::start(2, 0, "");
    let nodes = &source.cluster.nodes;
    call(&nodes[1], "SET a 1");
    orphan_a(nodes);
    move_slot_of_a(&nodes[1], &nodes[0]);
    let file = nodes[0].info("persistence", "set_aside0").unwrap();
    assert!(file.starts_with("file=dump.rdb.before-sync,keys=1,"), "{file}");
    assert_eq!(nodes[1].info("persistence", "set_aside0"), None);
}

#[test]
fn a_migration_that_changes_its_receiving_node_proves_nothing() {
    let source = Forwarded::start(3, 0, SOURCE_LINES);
    let destination = Server::shoal("");
    let nodes = &source.cluster.nodes;
    call(&nodes[2], "SET a 1; SET d 1");
    call(&nodes[0], "MSET b 1 {b}2 1 {b}3 1");
    let mut copy = Copy::follow(&format!("{} {} --scan", source.address(), destination.address()));
    let ids = [0, 1, 2].map(|index| call(&nodes[index], "CLUSTER MYID"));
    copy.restart(|| {
        for target in [0, 1] {
            call(&nodes[target], &format!("CLUSTER SETSLOT 15495 IMPORTING {}", ids[2]));
            call(&nodes[2], &format!("CLUSTER SETSLOT 15495 MIGRATING {}", ids[target]));
            call(&nodes[2], &format!("MIGRATE 127.0.0.1 {} a 0 9000", nodes[target].port()));
        }
        call(&nodes[0], "CLUSTER SETSLOT 15495 STABLE");
        for index in [1, 2, 0] {
            call(&nodes[index], &format!("CLUSTER SETSLOT 15495 NODE {}", ids[1]));
        }
    });
    copy.wait_for("the file", || copy.log().contains("has set its data aside"));
}
