//! A primary of the source restarts with an old snapshot, while the copy is busy with something else.

use super::gate::Gate;
use super::{Copy, Forwarded, SOURCE_LINES, call};
use crate::support::Server;

/// A survey of a scanned source has this request after its look at the processes.
const LATER_QUESTION: &str = "commandstats";
/// Each attempt of a copy has this request before its look at the processes.
const EARLIER_QUESTION: &str = "DESTINATION";
/// The end of the request for a snapshot.
const SNAPSHOT_REQUEST: &str = "?\r\n$2\r\n-1\r\n";
const SMALL_BACKLOG: &str = "repl-backlog-size 16kb\nbackup-backlog-size 0";

/// The destination has a write that the snapshot of the source lacks.
struct Site {
    source: Server,
    gate: Gate,
    destination: Server,
    copy: Copy,
}

impl Site {
    fn start(source_lines: &str, option: &str) -> Self {
        let (source, destination) =
            (Server::shoal(&format!("{SOURCE_LINES}\n{source_lines}")), Server::shoal(""));
        call(&source, "SET first 1; SAVE; INCR first");
        let gate = Gate::before(&source);
        let copy = Copy::follow(&format!("{} {}{option}", gate.address, destination.address()));
        Self { source, gate, destination, copy }
    }

    #[track_caller]
    fn expect_that_a_restart_at_the_gate_costs_no_write(mut self) {
        self.gate.open_after(|| {
            self.source.kill();
            self.source.start();
        });
        expect_kept_write(self.copy, &self.destination, "first");
    }
}

#[track_caller]
fn expect_kept_write(mut copy: Copy, destination: &Server, key: &str) {
    copy.wait_for_end(1);
    assert!(copy.log().contains("older data"), "{}", copy.log());
    copy.order(&format!("open {}", destination.address()));
    assert_eq!(call(destination, &format!("GET {key}")), "2");
}

fn overrun_backlog(server: &Server, key: &str) {
    (0..30).for_each(|_| assert_eq!(call(server, &format!("SET {key} {}", "x".repeat(10_000))), "OK"));
}

/// The first shard has the key `b`. The second one has `a`, with a write that its snapshot lacks.
fn two_shards(lines: &str) -> (Forwarded, Server, Copy) {
    let (source, destination) =
        (Forwarded::start(2, 0, &format!("{SOURCE_LINES}\n{lines}")), Server::shoal(""));
    call(&source.cluster.nodes[0], "SET b 1; SAVE");
    call(&source.cluster.nodes[1], "SET a 1; SAVE; INCR a");
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    (source, destination, copy)
}

#[test]
fn a_restart_during_a_survey_is_noticed() {
    let site = Site::start("", " --scan");
    site.gate.bar(LATER_QUESTION);
    site.expect_that_a_restart_at_the_gate_costs_no_write();
}

#[test]
fn a_restart_during_the_first_survey_of_a_new_process_is_noticed() {
    let mut site = Site::start("", " --scan");
    site.copy.restart(|| site.gate.bar(LATER_QUESTION));
    site.expect_that_a_restart_at_the_gate_costs_no_write();
}

#[test]
fn a_restart_before_new_snapshots_is_noticed() {
    let mut site = Site::start(SMALL_BACKLOG, "");
    site.copy.restart(|| {
        overrun_backlog(&site.source, "large");
        site.gate.bar(SNAPSHOT_REQUEST);
    });
    site.expect_that_a_restart_at_the_gate_costs_no_write();
}

#[test]
fn a_restart_just_after_the_loss_of_the_position_is_noticed() {
    let site = Site::start("", " --match f*");
    site.gate.bar(EARLIER_QUESTION);
    call(&site.source, "SET other 1; RENAME other fresh");
    site.expect_that_a_restart_at_the_gate_costs_no_write();
}

#[test]
fn a_restart_after_a_swap_of_databases_is_noticed() {
    let site = Site::start("", "");
    site.gate.bar(SNAPSHOT_REQUEST);
    call(&site.source, "SWAPDB 5 6");
    site.expect_that_a_restart_at_the_gate_costs_no_write();
}

#[test]
fn a_restart_before_a_change_to_scan_is_noticed() {
    let Site { mut source, destination, mut copy, .. } = Site::start("", "");
    copy.arguments.push_str(" --scan");
    copy.restart(|| {
        source.kill();
        source.start();
    });
    expect_kept_write(copy, &destination, "first");
}

#[test]
fn a_flush_of_one_shard_is_no_loss() {
    let (source, destination, copy) = two_shards("");
    call(&source.cluster.nodes[0], "FLUSHALL");
    copy.wait_for("new snapshots", || copy.snapshots() == 2);
    call(&source.cluster.nodes[1], "INCR a");
    copy.wait_for("a later write", || call(&destination, "GET a") == "3");
    assert_eq!(call(&destination, "EXISTS b"), "0");
}

#[test]
fn a_lost_backlog_does_not_hide_the_restart_of_another_shard() {
    let (mut source, destination, mut copy) = two_shards(SMALL_BACKLOG);
    copy.restart(|| {
        overrun_backlog(&source.cluster.nodes[0], "b");
        source.cluster.nodes[1].kill();
        source.cluster.nodes[1].start();
    });
    expect_kept_write(copy, &destination, "a");
}

#[test]
fn a_harmless_restart_does_not_hide_the_restart_of_another_shard() {
    let (mut source, destination, copy) = two_shards("repl-ping-replica-period 1");
    let nodes = &mut source.cluster.nodes;
    // The first shard loses only a PING of its stream.
    let offset = || nodes[0].info("replication", "master_repl_offset");
    call(&nodes[0], "SAVE");
    let saved = offset();
    copy.wait_for("a PING", || offset() != saved);
    call(&nodes[1], "SET {a}later 1");
    copy.wait_for("a later round", || call(&destination, "GET {a}later") == "1");
    nodes.iter_mut().for_each(Server::kill);
    nodes[0].start();
    copy.wait_for("a look at the first shard", || {
        nodes[0].log().matches("asks for synchronization").count() > 1
    });
    nodes[1].start();
    expect_kept_write(copy, &destination, "a");
}
