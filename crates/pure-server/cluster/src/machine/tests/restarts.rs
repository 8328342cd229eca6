//! Nodes that return quickly, without their data, or at other addresses.

use super::addresses::names_on;
use super::*;
use crate::messages::ReplicaCopy;

fn loaded(offset: u64) -> NodeMessage {
    NodeMessage::Loaded { slots_with_keys: Box::default(), offset }
}

/// A primary that has loaded its files.
fn restarted(has_keys_of_shard: bool, replication_offset: u64) -> Bench {
    let mut bench = Bench::new(0);
    bench.machine.health = Health::new(&bench.machine.state, None);
    let status = NodeStatus { replication_offset, has_keys_of_shard, ..NodeStatus::default() };
    bench.tell(NodeMessage::Status(status));
    bench.tell(loaded(replication_offset));
    bench
}

/// Lets the replica report its data at offset 100. Returns whether it is asked to take over.
fn is_asked_after(bench: &mut Bench, copy: ReplicaCopy) -> bool {
    let header = Header { shoal_version: crate::wire::SHOAL_VERSION, ..header(3) };
    bench.receive(header, Body::Pong(extended(Extensions { copy: Some(copy), ..Extensions::default() })));
    let outputs = bench.after(100);
    outputs
        .messages
        .iter()
        .any(|(_, message)| matches!(&message.body, Body::Ping(ping) if ping.extensions.take_over))
}

#[test]
fn a_primary_that_has_lost_data_hands_over() {
    let cases = [
        (false, 0, ReplicaCopy::Live, RestartStage::Comparing),
        (false, 0, ReplicaCopy::Stored, RestartStage::Comparing),
        (true, 99, ReplicaCopy::Live, RestartStage::Comparing),
        (false, 0, ReplicaCopy::Missing, RestartStage::Empty),
        // The keys were deleted after the last contact with the replica.
        (false, 101, ReplicaCopy::Live, RestartStage::Empty),
        (true, 100, ReplicaCopy::Live, RestartStage::Settled),
        // A backup was restored.
        (true, 99, ReplicaCopy::Stored, RestartStage::Settled),
        // The files have no offset.
        (true, 0, ReplicaCopy::Live, RestartStage::Settled),
        (true, 0, ReplicaCopy::Recent, RestartStage::Comparing),
    ];
    for case @ (has_keys, offset, copy, stage) in cases {
        let mut bench = restarted(has_keys, offset);
        assert!(!is_asked_after(&mut bench, ReplicaCopy::Linked));
        assert_eq!(bench.machine.health.restart_stage(), RestartStage::Comparing);
        assert_eq!(is_asked_after(&mut bench, copy), stage == RestartStage::Comparing, "{case:?}");
        assert_eq!(bench.machine.health.restart_stage(), stage, "{case:?}");
    }
}

#[test]
fn a_stream_that_has_grown_since_the_start_does_not_hide_old_files() {
    for (has_keys_of_shard, loaded_offset) in [(true, 99), (true, 0), (false, 0)] {
        let mut bench = restarted(has_keys_of_shard, loaded_offset);
        let grown = NodeStatus { replication_offset: 300, has_keys_of_shard, ..NodeStatus::default() };
        bench.tell(NodeMessage::Status(grown));
        assert!(is_asked_after(&mut bench, ReplicaCopy::Recent), "{has_keys_of_shard} {loaded_offset}");
        // The replica waits for this offset before it takes over.
        assert_eq!(bench.machine.header().replication_offset, loaded_offset);
    }
}

#[test]
fn keys_that_have_expired_since_the_start_are_not_lost() {
    let mut bench = restarted(true, 100);
    bench.tell(NodeMessage::Status(NodeStatus { replication_offset: 300, ..NodeStatus::default() }));
    assert!(!is_asked_after(&mut bench, ReplicaCopy::Stored));
    assert_eq!(bench.machine.health.restart_stage(), RestartStage::Empty);
}

/// The replica has offset 100. Beyond the promotion at offset 50, its stream is another one.
#[test]
fn the_offset_of_a_predecessor_counts_only_against_files_from_before_the_promotion() {
    let cases = [
        (49, ReplicaCopy::OfPredecessor, true),
        (50, ReplicaCopy::OfPredecessor, false),
        (99, ReplicaCopy::OfPredecessor, false),
        (99, ReplicaCopy::Live, true),
    ];
    for case @ (replication_offset, copy, hands_over) in cases {
        let mut bench = Bench::new(0);
        let saved = NodesConf { promoted_at: Some(50), ..saved(0) };
        bench.machine.health = Health::new(&bench.machine.state, Some(&saved));
        let status = NodeStatus { replication_offset, has_keys_of_shard: true, ..NodeStatus::default() };
        bench.tell(NodeMessage::Status(status));
        bench.tell(loaded(status.replication_offset));
        assert_eq!(is_asked_after(&mut bench, copy), hands_over, "{case:?}");
    }
}

#[test]
fn a_late_replica_replaces_a_primary_that_is_still_empty() {
    // The last status may be older than the first writes, which the replica has received.
    for has_keys_of_shard in [false, true] {
        let mut bench = restarted(false, 0);
        bench.after(TIMEOUT_MS * 2);
        assert_eq!(bench.machine.health.restart_stage(), RestartStage::Empty);
        bench.open_links();
        assert!(!is_asked_after(&mut bench, ReplicaCopy::Stored));
        assert_eq!(pick!(bench.outputs.told(), MachineMessage::ReportOffset { reach } => *reach), [0]);
        bench.tell(NodeMessage::Status(NodeStatus { has_keys_of_shard, ..NodeStatus::default() }));
        let stage = if has_keys_of_shard { RestartStage::Settled } else { RestartStage::Comparing };
        assert_eq!(bench.machine.health.restart_stage(), stage);
        assert_eq!(is_asked_after(&mut bench, ReplicaCopy::Stored), !has_keys_of_shard);
    }
}

/// nodes.conf may be older than the return of a replica, or than the demotion of the old primary.
#[test]
fn a_primary_asks_all_members_of_its_shard() {
    for is_demoted in [false, true] {
        let mut bench = Bench::new(0);
        if is_demoted {
            bench.fail(3);
        } else {
            bench.pong(Header { primary: None, slots: SlotSet::empty().into(), ..header(3) });
        }
        bench.machine.health = Health::new(&bench.machine.state, None);
        let status = NodeStatus { replication_offset: 99, has_keys_of_shard: true, ..NodeStatus::default() };
        bench.tell(NodeMessage::Status(status));
        bench.tell(loaded(status.replication_offset));
        assert!(is_asked_after(&mut bench, ReplicaCopy::Live), "{is_demoted}");
    }
}

/// The new primary may lose its unsynced data before this node has connected to it.
#[test]
fn a_replaced_primary_has_a_live_copy() {
    for (pauses, replication_offset, reported) in
        [(true, 4321, 4321), (true, 4400, 4321), (false, 4400, 4400)]
    {
        let mut bench = Bench::new(0);
        bench.tell(loaded(0));
        if pauses {
            bench.pause();
        }
        bench.pong(Header { primary: None, config_epoch: 7, ..in_epoch(3, 7) });
        let status = NodeStatus { replication_offset, has_keys_of_shard: true, ..NodeStatus::default() };
        bench.tell(NodeMessage::Status(status));
        assert_eq!(bench.machine.health.own_copy(), Some(ReplicaCopy::OfPredecessor));
        assert_eq!(bench.machine.health.offset_of_copy(), reported);
    }
}

#[test]
fn a_primary_that_has_lost_all_keys_waits_for_its_replica_or_the_operator() {
    let decisions: [fn(&mut Bench) -> Outputs; 2] = [
        |bench| bench.command(ClusterCommand::Forget { node: name(3) }),
        |bench| bench.configure(ClusterConfig { protects_data: false, ..config() }),
    ];
    for decide in decisions {
        let saved = restarted(true, 100).outputs.saved().to_string();
        let saved = NodesConf::parse(&saved).unwrap();
        let mut bench = Bench::new(0);
        bench.machine.health = Health::new(&bench.machine.state, saved.as_ref());
        bench.tell(loaded(0));
        bench.after(TIMEOUT_MS * 20);
        assert_eq!(bench.machine.health.restart_stage(), RestartStage::Comparing);
        decide(&mut bench);
        assert_eq!(bench.machine.health.restart_stage(), RestartStage::Empty);
    }
}

/// A replaced primary whose disk is full cannot announce that it has become a replica.
#[test]
fn a_primary_that_has_lost_all_keys_waits_for_the_primary_that_it_has_replaced() {
    let mut bench = Bench::new(0);
    bench.pong(Header { primary: None, slots: SlotSet::empty().into(), ..header(3) });
    bench.machine.health = Health::new(&bench.machine.state, Some(&NodesConf { had_keys: true, ..saved(0) }));
    bench.tell(loaded(0));
    bench.after(TIMEOUT_MS * 20);
    assert_eq!(bench.machine.health.restart_stage(), RestartStage::Comparing);
    bench.open_links();
    assert!(is_asked_after(&mut bench, ReplicaCopy::Stored));
}

#[test]
fn only_a_current_replica_replaces_a_crashed_primary_at_once() {
    let current = NodeStatus { has_caught_up: true, ..just_cut_off(100) };
    let behind = NodeStatus { primary_link: PrimaryLink::Down { since_ms: 5000 }, ..current };
    let from_files = just_cut_off(100);
    let empty = NodeStatus { is_without_data: true, ..just_cut_off(0) };
    for (status, expected) in [
        (current, [true, true]),
        (behind, [false, true]),
        (from_files, [false, true]),
        (empty, [false, false]),
    ] {
        let mut bench = Bench::new(3);
        bench.tell(NodeMessage::Status(status));
        bench.break_link(0);
        bench.fail(0);
        let has_stood = [TIMEOUT_MS / 2, TIMEOUT_MS * 2].map(|milliseconds| {
            bench.after(milliseconds);
            bench.machine.current_epoch() > 6
        });
        assert_eq!(has_stood, expected, "{status:?}");
    }
}

#[test]
fn a_node_whose_address_an_unrelated_node_has_fails_and_can_return() {
    let mut bench = Bench::new(0);
    bench.pong(header(1));
    bench.receive_on(
        bench.link(1),
        Header { sender: id(UNKNOWN_NODE), ..header(1) },
        Body::Pong(Gossip::default()),
    );
    bench.report(2, 1);
    assert!(bench.node(1).flags.has(NodeFlags::FAILED) && bench.node(1).flags.has(NodeFlags::NO_ADDRESS));
    bench.after(1100);
    bench.give(Input::LinkOpened { link: bench.link(1) });
    bench.pong(header(1));
    assert!(!bench.node(1).flags.has(NodeFlags::NO_ADDRESS));
}

#[test]
fn a_lost_node_gets_one_ping_at_its_host_name() {
    let mut bench = Bench::new(0);
    let extensions = Extensions { hostname: Some("node-1".into()), ..Extensions::default() };
    bench.receive(header(1), Body::Pong(extended(extensions)));
    bench.break_link(1);
    let [(link, 16379)] = bench.after(3000).connects("node-1")[..] else { panic!("not one search") };
    assert_eq!(names_on(&bench.give(Input::LinkOpened { link }), link), ["ping"]);
    let outputs = bench.receive_on(link, header(1), Body::Pong(Gossip::default()));
    assert_eq!(pick!(outputs.all, Output::Close { link } => *link), [link]);
}

#[test]
fn a_primary_that_has_lost_its_slots_to_two_nodes_follows_its_successor() {
    let mut bench =
        Bench::start(ClusterConfig { allow_replica_migration: false, ..config() }, Some(&saved(0)));
    for (node, config_epoch, slots) in [(3, 8, without(0, 0)), (1, 7, with(1, 0))] {
        bench.receive(header(2), Body::Update { node: id(node), config_epoch, slots: slots.into() });
    }
    assert_eq!(bench.me().primary, Some(NodeKey(3)));
}

#[test]
fn an_emptied_primary_follows_a_successor_whose_shard_it_learns_late() {
    let mut bench =
        Bench::start(ClusterConfig { allow_replica_migration: false, ..config() }, Some(&saved(0)));
    bench.open_links();
    for (node, config_epoch, slots) in [(4, 8, without(0, 0)), (2, 7, with(2, 0))] {
        bench.receive(header(1), Body::Update { node: id(node), config_epoch, slots: slots.into() });
    }
    assert!(bench.me().is_primary() && !bench.me().has_slots());
    let successor = Header { primary: None, config_epoch: 8, slots: without(0, 0).into(), ..header(4) };
    let extensions = Extensions { shard_id: Some(bench.me().shard_id), ..Extensions::default() };
    bench.receive(successor, Body::Pong(extended(extensions)));
    assert_eq!(bench.me().primary, Some(NodeKey(4)));
}

#[test]
fn a_successor_inherits_a_late_claim_only_with_its_keys() {
    let mut bench = Bench::new(4);
    bench.pong(in_epoch(2, 7));
    bench.failover(FailoverKind::Takeover);
    bench.receive(header(0), Body::Update { node: id(1), config_epoch: 7, slots: Arc::new(only(0)) });
    assert_eq!(bench.owner(0), Some(1));
    bench.tell(NodeMessage::InheritSlots);
    assert_eq!(bench.owner(0), Some(4));
}

#[test]
fn a_primary_with_a_file_from_before_its_promotion_is_not_believed() {
    for (primary, config_epoch, owner) in
        [(4, 1, Some(1)), (4, 2, Some(1)), (UNKNOWN_NODE, 1, Some(1)), (4, 7, None), (2, 1, None)]
    {
        let mut bench = Bench::new(0);
        bench.pong(Header { primary: Some(id(primary)), config_epoch, ..header(1) });
        assert_eq!(bench.owner(1), owner);
    }
}

#[test]
fn a_primary_that_returns_as_the_replica_of_a_spare_is_not_believed() {
    let mut bench = Bench::new(0);
    bench.configure(ClusterConfig { join_digest: crate::join_digest("list"), ..config() });
    let spare = Header { primary: None, config_epoch: 9, slots: Arc::default(), ..header(5) };
    let extensions = Extensions { shard_id: Some(id(UNKNOWN_NODE)), ..Extensions::default() };
    bench.receive(spare, Body::Pong(extended(extensions)));
    bench.pong(Header { primary: Some(id(5)), config_epoch: 9, ..header(1) });
    assert_eq!(bench.owner(1), Some(1));
}

#[test]
fn a_primary_with_a_file_from_before_its_last_claim_hands_over() {
    for (config_epoch, is_asked) in [(1, false), (7, true)] {
        let mut bench = Bench::new(0);
        bench.pong(header(3));
        let outputs = bench.pong(Header { config_epoch, slots: with(0, 1).into(), ..header(3) });
        assert_eq!(outputs.gossip().any(|(_, ping)| ping.extensions.take_over), is_asked);
    }
}

fn restarted_with_join(has_keys: bool, offset: u64) -> Bench {
    let mut bench = restarted(has_keys, offset);
    bench.configure(ClusterConfig { join_digest: crate::join_digest("list"), ..config() });
    bench
}

#[test]
fn a_primary_that_starts_cut_off_still_compares_its_data() {
    let mut bench = restarted_with_join(true, 99);
    bench.after(TIMEOUT_MS * 10);
    bench.open_links();
    assert!(is_asked_after(&mut bench, ReplicaCopy::Live));
}

#[test]
fn an_empty_primary_waits_beside_a_replica_that_may_not_take_over() {
    let mut bench = restarted_with_join(false, 0);
    let header = Header {
        shoal_version: crate::wire::SHOAL_VERSION,
        flags: NodeFlags::REPLICA | NodeFlags::NO_FAILOVER,
        ..header(3)
    };
    bench.receive(
        header,
        Body::Pong(extended(Extensions { copy: Some(ReplicaCopy::Live), ..Extensions::default() })),
    );
    bench.after(TIMEOUT_MS * 10);
    assert_eq!(bench.machine.health.restart_stage(), RestartStage::Comparing);
}
