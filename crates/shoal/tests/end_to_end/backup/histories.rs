//! Histories after which the target has the last copy of some writes.

use super::{Target, call, stop};
use crate::support::{LATER, Server, wait_for};

const LINES: &str = "save \"\"\nrepl-diskless-sync-delay 0";

/// Takes three backups that keep as little as they may.
fn back_up(server: &Server, target: &Target, options: &str) {
    for _ in 0..3 {
        target.run(&format!("backup {} TARGET --keep 0s{options}", server.address()));
    }
}

/// The target has a value that the server has lost in a restart.
fn rolled_back(options: &str) -> Target {
    let mut server = Server::shoal(LINES);
    let target = Target::directory();
    back_up(&server, &target, options);
    call(&server, "SET a old; SAVE; SET a new");
    back_up(&server, &target, options);
    server.kill();
    server.start();
    back_up(&server, &target, options);
    target
}

#[test]
fn the_state_before_a_restart_with_older_data_is_set_aside() {
    let target = rolled_back("");
    let list = target.list();
    assert_eq!(list["set_aside"].as_array().unwrap().len(), 1, "{list}");
    assert!(target.run("backup list TARGET").contains("back to older data"));
    let other = Server::shoal("");
    target.run(&format!("restore TARGET {} --at {}", other.address(), list["set_aside"][0]["at_ms"]));
    assert_eq!(call(&other, "GET a"), "new");
}

#[test]
fn the_backup_of_a_cache_sets_nothing_aside() {
    let target = rolled_back(" --set-aside 0");
    assert_eq!(target.files("snapshots").len(), 1);
}

#[test]
fn clean_restarts_need_no_further_snapshot() {
    for lines in ["save 9000 1", "appendonly yes", "appendonly yes\naof-use-rdb-preamble no"] {
        let mut server = Server::shoal(&format!("{LINES}\n{lines}"));
        let target = Target::directory();
        call(&server, "SET a 1");
        back_up(&server, &target, "");
        for _ in 0..3 {
            call(&server, "INCR a");
            server.stop();
            server.start();
        }
        if lines.starts_with("appendonly") {
            call(&server, "BGREWRITEAOF");
            server.wait_for_info("persistence", "aof_rewrite_in_progress", "0");
            server.stop();
            server.start();
        }
        back_up(&server, &target, "");
        assert_eq!(target.files("snapshots").len(), 1, "{lines}: {}", target.list());
    }
}

#[test]
fn verify_replays_the_changes_between_two_snapshots() {
    let server = Server::shoal(LINES);
    let target = Target::directory();
    call(&server, "SET resting 1; SELECT 2; HSET other f 1");
    let follower = target.follow(&format!("{} --snapshot-every 1s", server.address()));
    wait_for("the snapshot was replaced twice", LATER, || {
        call(
            &server,
            "INCR a; RPUSH list x; SADD set 1 2 3; SPOP set; SET lasting 1 EX 9000; SELECT 2; HINCRBY other f 1",
        );
        target.files("snapshots").len() > 2
    });
    target.wait_for_present();
    stop(follower);
    assert!(target.run("backup verify TARGET").contains("lead to the same keys"));
}
