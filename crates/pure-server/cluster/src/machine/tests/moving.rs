//! Moving slots: messages on their way, restarts, and nodes with outdated claims.

use super::*;

/// The header of a primary with other slots and another epoch.
fn claim(node: u32, config_epoch: u64, slots: SlotSet) -> Header {
    Header { config_epoch, slots: Arc::new(slots), ..in_epoch(node, 20) }
}

/// Node 2 claims slot 1 with epoch 8. It must get the slot, and no UPDATE.
fn assert_target_wins(bench: &mut Bench) {
    assert_eq!((bench.pong(claim(2, 8, with(2, 1))).updates(1), bench.owner(1)), (vec![], Some(2)));
}

/// Takes slot 1 from `source`.
fn take(source: u32, epoch: u64, epoch_max: u64) -> ClusterCommand {
    ClusterCommand::TakeSlots { slots: only(1), from: id(source), epoch, epoch_max }
}

fn grant(slot: u16) -> ClusterCommand {
    ClusterCommand::GrantSlots { slots: only(slot) }
}

/// Node 1 has granted slot 1 and then reached epoch 9. This node knows that and restarts.
/// It must not tell the new owner, which has a smaller epoch, that the slot belongs to node 1.
#[test]
fn a_restart_does_not_restore_unclaimed_slots() {
    let mut bench = Bench::new(0);
    bench.pong(claim(1, 9, without(1, 1)));
    bench.restart();
    assert_eq!(bench.owner(1), Some(1), "requests are still redirected there");
    assert_target_wins(&mut bench);
}

/// Only messages whose slots are read may change the config epoch.
/// Otherwise the table would combine old slots with a new epoch.
#[test]
fn an_epoch_comes_with_its_slots() {
    let mut bench = Bench::new(0);
    bench.receive(claim(1, 9, without(1, 1)), Body::Fail { node: id(5) });
    assert_target_wins(&mut bench);
}

/// A message that was overtaken by a later one does not restore a claim.
#[test]
fn an_overtaken_message_restores_no_claim() {
    let mut bench = Bench::new(0);
    bench.pong(claim(1, 9, without(1, 1)));
    bench.pong(header(1));
    assert_target_wins(&mut bench);
    // Such a message does not remove a claim either.
    bench.pong(header(2));
    assert!(bench.owner(1).is_some() && !bench.machine.state.slots().unclaimed().contains(1));
}

/// Only the target may take a granted slot. A former owner that returns with an old claim does not get it,
/// and is informed.
#[test]
fn a_granted_slot_is_not_given_to_a_former_owner() {
    let mut bench = Bench::new(1);
    assert_eq!(bench.command(grant(1)).reply(), Some(Ok("2")), "the epoch with which it was claimed");
    assert_eq!(bench.pong(claim(0, 1, with(0, 1))).updates(1), [(id(1), 2, true)]);
    assert_eq!(bench.owner(1), Some(1));
    // This node may reach a greater epoch meanwhile. The claim of the target still counts.
    bench.command(ClusterCommand::BumpEpoch);
    assert_eq!(
        bench.pong(claim(2, 5, with(2, 1))).view_actions(),
        [ViewAction::HideSlots { slots: only(1) }]
    );
    assert_eq!(bench.owner(1), Some(2));
}

fn drops(outputs: &Outputs) -> bool {
    outputs.view_actions().contains(&ViewAction::DropSlots { slots: only(1) })
}

/// Node 1 has lost slot 1 to node 2.
fn giver() -> Bench {
    let mut bench = Bench::new(1);
    assert_eq!(
        bench.pong(claim(2, 5, with(2, 1))).view_actions(),
        [ViewAction::HideSlots { slots: only(1) }]
    );
    bench
}

/// The replica of node 1 could be elected and claim slot 1 again. Then it needs the keys.
#[test]
fn keys_are_not_deleted_before_all_replicas_know_the_new_owner() {
    let mut bench = giver();
    assert!(bench.after(100).sent().contains(&("ping", 4)), "the replica is asked");
    assert_eq!(bench.pong(header(4)).updates(1), [(id(2), 5, true)], "and told");
    assert!(!drops(&bench.outputs));
    assert!(!drops(&bench.pong(header(5))), "a replica of another node");
    // The replica does not know all claims of node 1 yet. It may still assign slot 1 to node 1 later.
    assert!(!drops(&bench.pong(claim(4, 1, without(1, 1)))));
    assert!(drops(&bench.pong(claim(4, 2, without(1, 1)))));
    assert!(!bench.after(100).sent().contains(&("ping", 4)), "it is all done");
}

/// A failed replica can still receive the deletion. Only the voters can keep it from winning the slot back.
#[test]
fn keys_are_kept_for_a_failed_replica_until_a_majority_knows_the_new_owner() {
    let mut bench = giver();
    assert!(!drops(&bench.after(100)));
    bench.receive(header(2), Body::Fail { node: id(4) });
    // The first answer may belong to a ping from before the news.
    bench.pong(header(0));
    let outputs = bench.after(100);
    assert_eq!(outputs.updates(1), [(id(2), 5, true)]);
    assert!(!drops(&outputs) && !drops(&bench.after(100)));
    bench.pong(header(0));
    assert!(drops(&bench.after(100)));
}

/// The executor deletes the old keys at once if a slot comes back or becomes importing.
/// Keys that exist later are new.
#[test]
fn keys_of_slots_that_come_back_are_not_deleted_later() {
    let action = SetSlotAction::Importing(name(2));
    for command in [take(2, 7, 50), ClusterCommand::SetSlot { slot: 1, action, keys_in_slot: 0 }] {
        let mut bench = giver();
        assert_eq!(bench.command(command).reply(), OK);
        assert!(!drops(&bench.pong(claim(4, bench.me().config_epoch, without(1, 1)))));
        assert!(!drops(&bench.after(300)));
    }
}

/// After a grant, the claim counts against any epoch of the source, because the source does not claim the
/// slots. If the source claims them again, the epochs decide.
#[test]
fn slots_are_taken_from_a_source_that_does_not_claim_them() {
    for case @ (is_claimed, epoch, epoch_max, owner) in
        [(false, 8, 50, 0), (true, 8, 50, 1), (true, 10, 50, 0), (false, 8, 7, 1)]
    {
        let mut bench = Bench::new(0);
        bench.pong(claim(1, 9, if is_claimed { slots_of(1) } else { without(1, 1) }));
        bench.command(take(1, epoch, epoch_max));
        assert_eq!(bench.owner(1), Some(owner), "{case:?}");
    }
}

/// A replica that never had the data of its primary cannot be elected, not even after a restart.
#[test]
fn a_replica_without_the_data_of_its_primary_is_not_elected() {
    // The link may have broken before the executor reported that it was up.
    let primary_link = PrimaryLink::Down { since_ms: 10 };
    let caught_up = NodeStatus { primary_link, has_caught_up: true, ..just_cut_off(50) };
    for (is_caught_up, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut bench = Bench::new(3);
        bench.command(ClusterCommand::Replicate { node: name(1), database_is_empty: true });
        if is_caught_up {
            bench.tell(NodeMessage::Status(caught_up));
        }
        if restarts {
            bench.restart();
            [0, 2].into_iter().for_each(|node| drop(bench.pong(header(node))));
        }
        bench.fail(1);
        let asks = !bench.after(TIMEOUT_MS * 3).vote_requests().is_empty();
        assert_eq!(asks, is_caught_up, "in step: {is_caught_up}, restarted: {restarts}");
    }
}

/// Otherwise the replica would also claim the slot, with a greater epoch than that of the target.
#[test]
fn a_primary_that_is_being_replaced_grants_nothing() {
    let refused = Some(Err("A replica is taking my place. Ask the new primary, or try again later."));
    let mut bench = Bench::new(0);
    bench.receive(header(3), Body::ManualFailoverStart);
    assert_eq!(bench.command(grant(0)).reply(), refused);
    bench.after(5200);
    assert_eq!(bench.command(grant(0)).reply(), Some(Ok("1")), "the failover was given up");

    let mut bench = Bench::new(0);
    assert!(bench.grants_vote(Header { force_ack: true, ..in_epoch(3, 7) }));
    assert_eq!(bench.command(grant(0)).reply(), refused);
}

/// Otherwise the replica would claim only the other slots, and the shard would have two primaries.
#[test]
fn a_primary_that_is_being_replaced_takes_nothing() {
    let mut pausing = Bench::new(0);
    let mut voter = Bench::new(0);
    pausing.pause();
    assert!(voter.grants_vote(Header { force_ack: true, ..in_epoch(3, 7) }));
    for mut bench in [pausing, voter] {
        assert!(matches!(bench.command(take(1, 9, 70)).reply(), Some(Err(_))));
        assert_eq!(bench.owner(1), Some(1));
    }
}

#[test]
fn a_manual_failover_waits_until_taken_slots_are_announced() {
    let mut bench = Bench::new(0);
    bench.persists = false;
    let saved = bench.command(take(1, 9, 70)).persisted();
    assert!(!bench.pause().first().header.paused);
    bench.give(saved);
    let header = bench.ping(header(3)).first().header.clone();
    assert!(header.paused && header.slots.contains(1));
}

#[test]
fn a_manual_failover_waits_for_the_end_of_grants() {
    let mut bench = Bench::new(0);
    assert_eq!(bench.command(grant(0)).reply(), Some(Ok("1")));
    bench.pause();
    let says_paused = |outputs: Outputs| outputs.messages.iter().any(|(_, message)| message.header.paused);
    assert!(!says_paused(bench.after(300)), "the slot may be another's already");
    bench.tell(NodeMessage::Reclaim { slots: only(0), above_epoch: None });
    assert!(says_paused(bench.after(300)));
}

/// A grant is forgotten after a restart. With a greater epoch the node would then take the slots back from
/// the new owner.
#[test]
fn the_config_epoch_does_not_increase_while_slots_are_granted() {
    let mut bench = Bench::new(0);
    assert_eq!(bench.command(grant(0)).reply(), Some(Ok("1")));
    let refused = Some(Err("Slots that this node has granted are not another's yet. Try again later."));
    assert_eq!(bench.command(take(1, 9, 70)).reply(), refused);
    // The node does not resolve an epoch collision either.
    bench.machine.state.node_mut(NodeKey(2)).unwrap().config_epoch = 1;
    bench.pong(claim(2, 1, slots_of(2)));
    assert_eq!(bench.me().config_epoch, 1);
    bench.tell(NodeMessage::Reclaim { slots: only(0), above_epoch: None });
    bench.pong(claim(2, 1, slots_of(2)));
    assert_eq!(bench.me().config_epoch, 21);
    assert_eq!(bench.command(take(1, 9, 70)).reply(), Some(Err(crate::slot_migration::EPOCH_IS_OLD)));
    assert_eq!(Bench::new(0).command(take(1, 9, 70)).reply(), OK);
}

/// An operator gives slot 2 of node 2 to node 1 with DELSLOTS and ADDSLOTS. Node 1 has the smaller epoch.
/// Other nodes follow as in Redis, whatever they learn first, and if they missed the first messages.
#[test]
fn a_slot_that_is_given_by_hand_is_followed() {
    for order in [&[2, 1][..], &[1, 2, 1], &[1, 1, 2, 2, 1], &[2, 2, 1, 1]] {
        for restarts in [false, true] {
            let mut bench = Bench::new(0);
            (1..3).for_each(|node| drop(bench.pong(header(node))));
            if restarts {
                bench.command(ClusterCommand::SaveConfig);
                bench.restart();
            }
            for &node in order {
                let slots = Arc::new(if node == 1 { with(1, 2) } else { without(2, 2) });
                let updates = bench.pong(Header { slots, ..header(node) }).updates(2);
                assert_eq!(updates.len(), usize::from(bench.owner(2) == Some(2) && node == 1));
            }
            assert_eq!(bench.owner(2), Some(1), "{order:?}, restarted: {restarts}");
        }
    }
}

/// The operator gives the slot back later. The first owner had lost it without claiming it further.
#[test]
fn a_slot_can_be_given_back_by_hand() {
    let mut bench = Bench::new(0);
    // Node 2 takes slot 1 with its greater epoch. Node 1 learns that, and no longer claims the slot.
    bench.pong(Header { slots: with(2, 1).into(), ..header(2) });
    assert_eq!(bench.owner(1), Some(2));
    bench.pong(Header { slots: without(1, 1).into(), ..header(1) });
    bench.pong(header(2));
    bench.pong(header(1));
    assert_eq!(bench.owner(1), Some(1));
}

/// Otherwise the source would create keys again that it has moved, or a finished migration would stay open.
#[test]
fn a_power_cut_neither_closes_nor_opens_a_slot() {
    for (slot, action) in [(0, SetSlotAction::Migrating(name(1))), (1, SetSlotAction::Importing(name(1)))] {
        let mut bench = Bench::new(0);
        bench.command(ClusterCommand::SaveConfig);
        bench.persists = false;
        for action in [action, SetSlotAction::Stable] {
            let outputs = bench.command(ClusterCommand::SetSlot { slot, action, keys_in_slot: 0 });
            assert_eq!(pick!(outputs.all, Output::Persist { is_durable, .. } => *is_durable), [true]);
            assert_eq!((outputs.reply(), bench.give(outputs.persisted()).reply()), (None, OK));
        }
    }
}
