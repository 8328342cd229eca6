//! A primary with nodes of an older release. The tests send what 0.2.0 sends.

use crate::testing::{Fixture, cluster_view};
use shoal_cluster::MachineMessage;
use shoal_cluster::view::{NodeKey, SlotOwners};
use shoal_protocol::OwnedRequest;
use shoal_protocol::slot::SLOT_COUNT;
use shoal_protocol::value::Value;
use shoal_server_core::Handle;
use std::sync::Arc;

const WRITES: [&str; 8] = [
    "JSON.SET k $ 1",
    "BF.ADD k a",
    "CMS.INITBYDIM k 9 2",
    "TS.ADD k 1 1",
    "VADD k VALUES 1 1 a",
    "FT.SUGADD k word 1",
    "FT.CREATE index SCHEMA title TEXT",
    "FT.DICTADD words a",
];

fn connect_replica(primary: &mut Fixture, capability: &str) -> Handle {
    let replica = primary.connect();
    primary.check_as(replica, &format!("REPLCONF listening-port 7001 capa eof capa {capability}"), "+OK");
    primary.send_as(replica, &["PSYNC", "?", "-1"]);
    replica
}

#[track_caller]
fn check_refused(primary: &mut Fixture, line: &str) {
    let reply = primary.run(line);
    assert!(reply.contains(":7001 runs an older release of Shoal"), "{line}: {reply}");
}

/// Shows a cluster in which this node has all slots, and the second node runs an older release.
fn show_cluster(node: &mut Fixture, primary_of_old: Option<NodeKey>) {
    let mut owners = SlotOwners::none();
    (0..SLOT_COUNT).for_each(|slot| owners.set(slot, Some(NodeKey(0))));
    let mut view = cluster_view(2, owners);
    view.nodes[1].is_outdated = true;
    view.nodes[1].primary = primary_of_old;
    view.published_at = node.host.clock.monotonic;
    let message = MachineMessage::View { view: Arc::new(view), view_actions: Vec::new() };
    node.node.cluster_message(node.host.clock, &mut node.host, message);
}

#[test]
fn new_types_wait_until_the_old_replica_has_left() {
    let mut primary = Fixture::new();
    let old = connect_replica(&mut primary, "shoal-arrays");
    for line in WRITES.into_iter().chain(["DESTINATION CLAIM 1"]) {
        check_refused(&mut primary, line);
    }
    primary.check_all(&[("DBSIZE", ":0"), ("SET plain 1", "+OK"), ("EXISTS k", ":0")]);
    assert_eq!(primary.run("JSON.GET k"), primary.run("GET k"));
    primary.disconnect(old);
    connect_replica(&mut primary, "shoal-arrays capa shoal-json");
    primary.check("JSON.SET k $ 1", "+OK");
}

#[test]
fn pipelines_transactions_scripts_and_payloads_are_refused_too() {
    let mut primary = Fixture::new();
    primary.check("JSON.SET k $ 1", "+OK");
    let client = primary.first();
    primary.send_as(client, &["DUMP", "k"]);
    let Some(Value::Bulk(payload)) = primary.values(client).pop() else { panic!("no payload") };
    primary.check_all(&[("DEL k", ":1"), ("MULTI", "+OK"), ("SET k 1", "+QUEUED")]);
    primary.check("JSON.SET other $ 1", "+QUEUED");
    connect_replica(&mut primary, "shoal-arrays");
    check_refused(&mut primary, "EXEC");
    check_refused(&mut primary, "EVAL \"redis.call('DEL','k') redis.call('JSON.SET','k','$','1')\" 0");
    let restore = OwnedRequest::new([&b"RESTORE"[..], b"k", b"0", &payload]);
    primary.send_pipeline(&[OwnedRequest::new(["JSON.SET", "k", "$", "1"]), restore], true);
    let replies = primary.received(client);
    assert!(replies.len() == 2 && replies.iter().all(|reply| reply.contains("hold JSON")), "{replies:?}");
    primary.check("DBSIZE", ":0");
}

#[test]
fn an_old_replica_that_comes_late_stops_no_write() {
    let mut primary = Fixture::new();
    primary.check("JSON.SET k $ 1", "+OK");
    let old = connect_replica(&mut primary, "shoal-arrays");
    assert!(primary.received(old)[0].contains("Upgrade the replica"));
    primary.check_all(&[("JSON.SET k $ 2", "+OK"), ("BF.ADD filter a", ":1")]);
}

#[test]
fn an_old_replica_gets_no_new_command_from_the_backlog() {
    for (capability, partial_syncs) in [("shoal-json", 1), ("shoal-arrays", 0)] {
        let mut primary = Fixture::with_configuration(&[("repl-diskless-sync-delay", "0")]);
        let first = connect_replica(&mut primary, "shoal-json");
        primary.disconnect(first);
        primary.end_snapshot(Err("cancelled".to_owned()));
        let id = primary.node.base.stream().id().to_string();
        let replica = primary.connect();
        primary.check_all(&[("JSON.SET k $ 1", "+OK"), ("DEL k", ":1")]);
        primary.check_as(replica, &format!("REPLCONF capa eof capa {capability}"), "+OK");
        primary.send_as(replica, &["PSYNC", &id, "1"]);
        assert!(primary.text("INFO stats").contains(&format!("sync_partial_ok:{partial_syncs}")));
    }
}

#[test]
fn the_report_of_a_member_counts_before_it_asks_for_the_stream() {
    let mut primary = Fixture::new();
    let member = primary.connect();
    let old_report = "5 host:7001 9 0.0 - false - - false false false false - false false";
    primary.send_as(member, &["REPLCONF", "member", old_report]);
    check_refused(&mut primary, "JSON.SET k $ 1");
    primary.send_as(member, &["REPLCONF", "member", &format!("{old_report} true")]);
    primary.check("JSON.SET k $ 1", "+OK");
}

#[test]
fn types_need_the_nodes_of_the_shard_and_indexes_need_all_nodes() {
    let mut primary = Fixture::with_configuration(&[("cluster-enabled", "yes")]);
    show_cluster(&mut primary, Some(NodeKey(0)));
    for line in WRITES {
        check_refused(&mut primary, line);
    }
    show_cluster(&mut primary, None);
    primary.check("JSON.SET k $ 1", "+OK");
    check_refused(&mut primary, "FT.CREATE index SCHEMA title TEXT");
}
