//! Failovers while slot 0 moves key by key from node 0 to node 1.

use super::*;
use crate::{KeyMove, MoveSide};

fn set(bench: &mut Bench, action: SetSlotAction) -> Outputs {
    bench.command(ClusterCommand::SetSlot { slot: 0, action, keys_in_slot: 0 })
}

/// The header of a replica that has won an election.
fn elected(node: u32, epoch: u64) -> Header {
    Header { primary: None, config_epoch: epoch, ..in_epoch(node, epoch) }
}

fn key_move(side: MoveSide, other: u32) -> KeyMove {
    KeyMove { slot: 0, side, other: id(other) }
}

fn moves(bench: &Bench) -> Vec<KeyMove> {
    bench.outputs.view().key_moves.to_vec()
}

/// A replica that has heard about a move from `sender`, and has been promoted.
fn promoted(me: u32, sender: u32, heard: KeyMove) -> Bench {
    let mut bench = Bench::new(me);
    let link = bench.accept(1, &format!("10.0.0.{sender}"), &format!("10.0.0.{me}"));
    let shard_id = Some(bench.node(sender).shard_id);
    let extensions = Extensions { shard_id, key_moves: vec![heard], ..Extensions::default() };
    bench.receive_on(link, header(sender), Body::Ping(extended(extensions)));
    bench.failover(FailoverKind::Takeover);
    bench
}

fn target_after_the_end() -> Bench {
    let mut bench = Bench::new(1);
    set(&mut bench, SetSlotAction::Importing(name(0)));
    set(&mut bench, SetSlotAction::Node(name(1)));
    bench
}

#[test]
fn the_source_informs_the_replicas_and_names_the_next_target() {
    let mut bench = Bench::new(0);
    (1..6).for_each(|node| drop(bench.pong(header(node))));
    let outputs = set(&mut bench, SetSlotAction::Migrating(name(1)));
    let informed = outputs.gossip().filter(|(_, ping)| ping.extensions.key_moves == moves(&bench));
    assert_eq!(informed.map(|(receiver, _)| receiver).collect::<Vec<_>>(), [3, 4]);
    bench.pong(elected(4, 7));
    assert_eq!(moves(&bench), [key_move(MoveSide::Migrating, 4)]);
    set(&mut bench, SetSlotAction::Node(name(1)));
    assert_eq!(bench.owner(0), Some(4));
}

#[test]
fn a_promoted_replica_continues_a_move_that_either_side_has_described() {
    let sides = [key_move(MoveSide::Migrating, 1), key_move(MoveSide::Importing, 0)];
    for (me, expected) in (3..).zip(sides) {
        for (sender, heard) in (0..).zip(sides) {
            assert_eq!(moves(&promoted(me, sender, heard)), [expected], "{me} from {sender}");
        }
    }
}

#[test]
fn a_promoted_replica_does_not_import_a_slot_that_has_gone_on_to_a_third_shard() {
    for (slots_of_source, imports) in [(without(0, 0), false), (slots_of(0), true)] {
        let mut bench = Bench::new(4);
        let link = bench.accept(1, "10.0.0.0", "10.0.0.4");
        let shard_id = Some(bench.node(0).shard_id);
        let key_moves = vec![key_move(MoveSide::Migrating, 1)];
        let ping = Body::Ping(extended(Extensions { shard_id, key_moves, ..Extensions::default() }));
        bench.receive_on(link, Header { slots: slots_of_source.into(), ..header(0) }, ping);
        bench.pong(Header { config_epoch: 9, slots: with(2, 0).into(), ..in_epoch(2, 9) });
        bench.failover(FailoverKind::Takeover);
        assert_eq!(bench.outputs.view().importing.contains_key(&0), imports);
    }
}

#[test]
fn a_replica_learns_the_moves_before_its_primary_has_connected_to_it() {
    let mut bench = Bench::new(3);
    let heard = key_move(MoveSide::Migrating, 1);
    let shard_id = Some(bench.node(0).shard_id);
    let extensions = Extensions { shard_id, key_moves: vec![heard], ..Extensions::default() };
    bench.receive_on(bench.link(0), header(0), Body::Pong(extended(extensions)));
    bench.failover(FailoverKind::Takeover);
    assert_eq!(moves(&bench), [heard]);
}

#[test]
fn a_successor_takes_a_free_slot_only_if_its_predecessor_had_it() {
    for (side, owner) in [(MoveSide::Taken, 4), (MoveSide::Importing, 0)] {
        let mut bench = promoted(4, 1, key_move(side, 0));
        assert!(bench.outputs.view().importing.contains_key(&0));
        bench.pong(Header { slots: without(0, 0).into(), ..header(0) });
        assert_eq!(bench.owner(0), Some(owner));
    }
}

#[test]
fn the_end_is_described_until_both_shards_know_it() {
    let mut bench = target_after_the_end();
    for (node, slots) in [(0, without(0, 0)), (3, without(0, 0)), (4, with(1, 0))] {
        assert_eq!(moves(&bench), [key_move(MoveSide::Taken, 0)]);
        bench.pong(Header { slots: slots.into(), ..header(node) });
        bench.after(100);
    }
    assert!(moves(&bench).is_empty() && bench.outputs.saved().importing.is_empty());
}

#[test]
fn the_target_keeps_the_keys_if_an_unaware_replica_of_the_source_wins() {
    let mut bench = target_after_the_end();
    bench.restart();
    let outputs = bench.pong(elected(3, 9));
    assert_eq!(outputs.view_actions(), []);
    assert_eq!(outputs.view().importing.get(&0), Some(&NodeKey(3)));
}

#[test]
fn an_election_beats_the_same_epoch_from_setslot() {
    let mut bench = target_after_the_end();
    let outputs = bench.pong(elected(4, bench.me().config_epoch));
    assert!(matches!(outputs.view_actions()[..], [ViewAction::Follow { .. }]));
}

#[test]
fn a_successor_inherits_the_slot_that_its_predecessor_has_taken_in_the_same_epoch() {
    let mut bench = promoted(4, 1, key_move(MoveSide::Importing, 0));
    let epoch = bench.me().config_epoch;
    bench.pong(Header { config_epoch: epoch, slots: with(1, 0).into(), ..in_epoch(1, epoch) });
    bench.pong(Header { primary: Some(id(4)), config_epoch: epoch, ..in_epoch(1, epoch) });
    assert_eq!(bench.owner(0), Some(4));
}
