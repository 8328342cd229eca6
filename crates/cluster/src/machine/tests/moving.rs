//! Moving slots: messages on their way, restarts, and nodes with outdated claims.

use super::*;

/// The header of a primary with other slots and another epoch.
fn claim(bench: &Bench, node: usize, config_epoch: u64, slots: SlotSet) -> Header {
    Header { config_epoch, current_epoch: 20, slots: Arc::new(slots), ..bench.header(node) }
}

fn without(slots: SlotSet, slot: u16) -> SlotSet {
    slots.iter().filter(|&other| other != slot).collect()
}

fn with(slots: SlotSet, slot: u16) -> SlotSet {
    slots.iter().chain([slot]).collect()
}

fn owner(bench: &Bench, slot: u16) -> Option<NodeId> {
    bench.machine.slots.owner(slot).and_then(|key| bench.machine.table.get(key)).map(|node| node.id)
}

fn pong_with(bench: &mut Bench, node: usize, header: Header) -> Vec<Output> {
    bench.receive(node, header, Body::Pong(Gossip::default()))
}

fn updates(outputs: &[Output]) -> Vec<(NodeId, u64, bool)> {
    let update = |message: &Arc<Message>| match &message.body {
        Body::Update { node, config_epoch, slots } => Some((*node, *config_epoch, slots.contains(1))),
        _ => None,
    };
    messages(outputs).iter().filter_map(update).collect()
}

/// Node 1 has granted slot 1 and then reached epoch 9. This node knows that and restarts. It must not tell the new owner,
/// which has a smaller epoch, that the slot belongs to node 1.
#[test]
fn a_restart_does_not_restore_unclaimed_slots() {
    let mut bench = Bench::new(0);
    let header = claim(&bench, 1, 9, without(slots_of(1), 1));
    let outputs = pong_with(&mut bench, 1, header);
    let saved = outputs.iter().find_map(|output| match output {
        Output::Persist { contents, .. } => Some(contents.to_string()),
        _ => None,
    });
    let saved = NodesConf::parse(&saved.unwrap()).unwrap();
    let config = ClusterConfig { node_timeout_ms: TIMEOUT_MS, ..ClusterConfig::default() };
    let mut bench = Bench::start(config, saved.as_ref(), bench.ids.clone());
    assert_eq!(owner(&bench, 1), Some(bench.ids[1]), "requests are still redirected there");
    let header = claim(&bench, 2, 8, with(slots_of(2), 1));
    let outputs = pong_with(&mut bench, 2, header);
    assert_eq!(updates(&outputs), []);
    assert_eq!(owner(&bench, 1), Some(bench.ids[2]));
}

/// Only messages whose slots are read may change the config epoch. Otherwise the table would combine old slots with a new
/// epoch.
#[test]
fn an_epoch_comes_with_its_slots() {
    let mut bench = Bench::new(0);
    let fail = Body::Fail { node: bench.ids[5] };
    let header = claim(&bench, 1, 9, without(slots_of(1), 1));
    bench.receive(1, header, fail);
    let header = claim(&bench, 2, 8, with(slots_of(2), 1));
    let outputs = pong_with(&mut bench, 2, header);
    assert_eq!((owner(&bench, 1), updates(&outputs)), (Some(bench.ids[2]), Vec::new()));
}

/// A message that was overtaken by a later one does not restore a claim.
#[test]
fn an_overtaken_message_restores_no_claim() {
    let mut bench = Bench::new(0);
    let header = claim(&bench, 1, 9, without(slots_of(1), 1));
    pong_with(&mut bench, 1, header);
    let header = bench.header(1);
    pong_with(&mut bench, 1, header);
    let header = claim(&bench, 2, 8, with(slots_of(2), 1));
    let outputs = pong_with(&mut bench, 2, header);
    assert_eq!((owner(&bench, 1), updates(&outputs)), (Some(bench.ids[2]), Vec::new()));
    // Such a message does not remove a claim either.
    let header = bench.header(2);
    pong_with(&mut bench, 2, header);
    assert!(!bench.machine.slots.unclaimed().contains(1));
}

/// Only the target may take a granted slot. A former owner that returns with an old claim does not get it, and is informed.
#[test]
fn a_granted_slot_is_not_given_to_a_former_owner() {
    let mut bench = Bench::new(1);
    let grant = ClusterCommand::GrantSlots { slots: [1].into_iter().collect() };
    let outputs = bench.give(Input::Command { ticket: 7, command: grant });
    let reply = outputs.iter().find_map(|output| match output {
        Output::CommandReply { ticket: 7, result } => result.as_ref().ok(),
        _ => None,
    });
    assert_eq!(reply.and_then(CommandReply::number), Some(2), "the epoch with which it was claimed");
    let header = claim(&bench, 0, 1, with(slots_of(0), 1));
    let outputs = pong_with(&mut bench, 0, header);
    assert_eq!(owner(&bench, 1), Some(bench.ids[1]));
    assert_eq!(updates(&outputs), [(bench.ids[1], 2, true)]);
    // This node may reach a greater epoch meanwhile. The claim of the target still counts.
    bench.command(ClusterCommand::BumpEpoch);
    let header = claim(&bench, 2, 5, with(slots_of(2), 1));
    let outputs = pong_with(&mut bench, 2, header);
    assert_eq!(owner(&bench, 1), Some(bench.ids[2]));
    assert_eq!(orders(&outputs), [NodeOrder::HideSlots { slots: [1].into_iter().collect() }]);
}

fn drops(outputs: &[Output]) -> bool {
    orders(outputs).contains(&NodeOrder::DropSlots { slots: [1].into_iter().collect() })
}

/// Node 1 has lost slot 1 to node 2.
fn giver() -> Bench {
    let mut bench = Bench::new(1);
    let header = claim(&bench, 2, 5, with(slots_of(2), 1));
    let outputs = pong_with(&mut bench, 2, header);
    assert_eq!(orders(&outputs), [NodeOrder::HideSlots { slots: [1].into_iter().collect() }]);
    bench
}

/// The replica of node 1 could be elected and claim slot 1 again. Then it needs the keys.
#[test]
fn keys_are_not_deleted_before_all_replicas_know_the_new_owner() {
    let mut bench = giver();
    let outputs = bench.after(100);
    assert!(sent(&bench, &outputs).contains(&("ping", 4)), "the replica is asked");
    let outputs = bench.pong(4);
    assert!(!drops(&outputs));
    assert_eq!(updates(&outputs), [(bench.ids[2], 5, true)], "and told");
    let another = Header { primary: Some(bench.ids[2]), ..bench.header(5) };
    assert!(!drops(&pong_with(&mut bench, 5, another)), "a replica of another node");
    // The replica does not know all claims of node 1 yet. It may still assign slot 1 to node 1 later.
    let early = Header { config_epoch: 1, ..claim(&bench, 4, 2, without(slots_of(1), 1)) };
    assert!(!drops(&pong_with(&mut bench, 4, early)));
    let aware = claim(&bench, 4, 2, without(slots_of(1), 1));
    let outputs = pong_with(&mut bench, 4, aware);
    assert!(drops(&outputs));
    let outputs = bench.after(100);
    assert!(!sent(&bench, &outputs).contains(&("ping", 4)), "it is all done");
}

#[test]
fn keys_are_not_kept_for_replicas_that_have_failed() {
    let mut bench = giver();
    assert!(!drops(&bench.after(100)));
    let (header, node) = (bench.header(2), bench.ids[4]);
    let mut outputs = bench.receive(2, header, Body::Fail { node });
    outputs.extend(bench.after(100));
    assert!(drops(&outputs));
}

/// The executor deletes the old keys at once if a slot comes back or becomes importing. Keys that exist later are new.
#[test]
fn keys_of_slots_that_come_back_are_not_deleted_later() {
    for by_hand in [false, true] {
        let mut bench = giver();
        let node = bench.ids[2].as_bytes()[..].into();
        let command = if by_hand {
            let action = SetSlotAction::Importing(node);
            ClusterCommand::SetSlot { slot: 1, action, keys_in_slot: 0 }
        } else {
            let (slots, from) = ([1].into_iter().collect(), bench.ids[2]);
            ClusterCommand::TakeSlots { slots, from, epoch: 7, epoch_max: 50 }
        };
        assert_eq!(bench.command(command), Some(Ok("OK".to_owned())));
        let epoch = bench.machine.me().config_epoch;
        let aware = claim(&bench, 4, epoch, without(slots_of(1), 1));
        assert!(!drops(&pong_with(&mut bench, 4, aware)));
        assert!(!drops(&bench.after(300)));
    }
}

/// After a grant, the claim counts against any epoch of the source, because the source does not claim the slots. If the
/// source claims them again, the epochs decide.
#[test]
fn slots_are_taken_from_a_source_that_does_not_claim_them() {
    for (is_claimed, epoch, epoch_max, expected) in
        [(false, 8, 50, true), (true, 8, 50, false), (true, 10, 50, true), (false, 8, 7, false)]
    {
        let mut bench = Bench::new(0);
        let slots = if is_claimed { slots_of(1) } else { without(slots_of(1), 1) };
        let header = claim(&bench, 1, 9, slots);
        pong_with(&mut bench, 1, header);
        let (slots, from) = ([1].into_iter().collect(), bench.ids[1]);
        let take = ClusterCommand::TakeSlots { slots, from, epoch, epoch_max };
        bench.give(Input::Command { ticket: 7, command: take });
        let is_mine = owner(&bench, 1) == Some(bench.ids[0]);
        assert_eq!(is_mine, expected, "claimed: {is_claimed}, epoch {epoch} of {epoch_max}");
    }
}

/// A replica that never had the data of its primary cannot be elected, not even after a restart.
#[test]
fn a_replica_without_the_data_of_its_primary_is_not_elected() {
    // The link may have broken before the executor reported that it was up.
    let in_step = Input::FromNode(NodeMessage::Status(NodeStatus {
        replication_offset: 50,
        primary_link: PrimaryLink::Down { since_ms: 10 },
        has_been_in_step: true,
        ..NodeStatus::default()
    }));
    for (is_in_step, restarts) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut bench = Bench::new(3);
        let node = bench.ids[1].as_bytes()[..].into();
        bench.command(ClusterCommand::Replicate { node, database_is_empty: true });
        if is_in_step {
            bench.give(in_step.clone());
        }
        if restarts {
            let saved = bench.outputs.iter().rev().find_map(|output| match output {
                Output::Persist { contents, .. } => Some(contents.to_string()),
                _ => None,
            });
            let saved = NodesConf::parse(&saved.unwrap()).unwrap();
            let config = ClusterConfig { node_timeout_ms: TIMEOUT_MS, ..ClusterConfig::default() };
            bench = Bench::start(config, saved.as_ref(), bench.ids.clone());
            [0, 2].into_iter().for_each(|node| drop(bench.pong(node)));
        }
        bench.fail(1);
        let outputs = bench.after(TIMEOUT_MS * 3);
        let asks = messages(&outputs).iter().any(|message| message.body == Body::AuthRequest);
        assert_eq!(asks, is_in_step, "in step: {is_in_step}, restarted: {restarts}");
    }
}

/// Grants slot 0, which belongs to node 0.
fn grant() -> ClusterCommand {
    ClusterCommand::GrantSlots { slots: [0].into_iter().collect() }
}

/// The replica of node 0 requests a manual failover. Returns the ticket of the write pause.
fn begin_failover(bench: &mut Bench) -> u64 {
    let header = bench.header(3);
    let outputs = bench.receive(3, header, Body::ManualFailoverStart);
    let ticket = |output: &Output| match output {
        Output::ToNode(MachineMessage::PauseWrites { ticket, .. }) => Some(*ticket),
        _ => None,
    };
    outputs.iter().find_map(ticket).unwrap()
}

/// Otherwise the replica would also claim the slot, with a greater epoch than that of the target.
#[test]
fn a_primary_that_is_being_replaced_grants_nothing() {
    let refused =
        Some(Err("A replica is taking my place. Ask the new primary, or try again later.".to_owned()));
    let mut bench = Bench::new(0);
    begin_failover(&mut bench);
    assert_eq!(bench.command(grant()), refused);
    bench.after(5200);
    assert_eq!(bench.command(grant()), Some(Ok("1".to_owned())), "the failover was given up");

    let mut bench = Bench::new(0);
    let request = Header { current_epoch: 7, force_ack: true, ..bench.header(3) };
    let outputs = bench.receive(3, request, Body::AuthRequest);
    assert!(names(&bench, &outputs).contains(&"auth-ack"));
    assert_eq!(bench.command(grant()), refused);
}

#[test]
fn a_manual_failover_waits_for_the_end_of_grants() {
    let mut bench = Bench::new(0);
    assert_eq!(bench.command(grant()), Some(Ok("1".to_owned())));
    let ticket = begin_failover(&mut bench);
    bench.give(Input::FromNode(NodeMessage::Paused { ticket, offset: 4321 }));
    let says_paused = |outputs: &[Output]| messages(outputs).iter().any(|message| message.header.paused);
    assert!(!says_paused(&bench.after(300)), "the slot may be another's already");
    let slots = [0].into_iter().collect();
    bench.give(Input::FromNode(NodeMessage::Reclaim { slots, above_epoch: None }));
    assert!(says_paused(&bench.after(300)));
}

/// A grant is forgotten after a restart. With a greater epoch the node would then take the slots back from the new owner.
#[test]
fn the_config_epoch_does_not_increase_while_slots_are_granted() {
    let take = |bench: &mut Bench| {
        let (slots, from) = ([1].into_iter().collect(), bench.ids[1]);
        bench.command(ClusterCommand::TakeSlots { slots, from, epoch: 9, epoch_max: 70 })
    };
    let mut bench = Bench::new(0);
    assert_eq!(bench.command(grant()), Some(Ok("1".to_owned())));
    let refused =
        Some(Err("Slots that this node has granted are not another's yet. Try again later.".to_owned()));
    assert_eq!(take(&mut bench), refused);
    // The node does not resolve an epoch collision either.
    let header = claim(&bench, 2, 1, slots_of(2));
    bench.machine.table.get_mut(bench.key(2)).unwrap().config_epoch = 1;
    pong_with(&mut bench, 2, header.clone());
    assert_eq!(bench.machine.me().config_epoch, 1);
    bench.give(Input::FromNode(NodeMessage::Reclaim { slots: [0].into_iter().collect(), above_epoch: None }));
    pong_with(&mut bench, 2, header);
    assert_eq!(bench.machine.me().config_epoch, 21);
    assert_eq!(take(&mut bench), Some(Err(crate::slot_migration::EPOCH_IS_OLD.to_owned())));
    let mut bench = Bench::new(0);
    assert_eq!(take(&mut bench), Some(Ok("OK".to_owned())));
}

/// An operator gives slot 2 of node 2 to node 1 with DELSLOTS and ADDSLOTS. Node 1 has the smaller epoch. Other nodes follow as
/// in Redis, whatever they learn first, and if they missed the first messages.
#[test]
fn a_slot_that_is_given_by_hand_is_followed() {
    for order in [&[2, 1][..], &[1, 2, 1], &[1, 1, 2, 2, 1], &[2, 2, 1, 1]] {
        for restarts in [false, true] {
            let mut bench = Bench::new(0);
            for node in [1, 2] {
                bench.pong(node);
            }
            if restarts {
                let saved = bench.machine.nodes_conf();
                let config = ClusterConfig { node_timeout_ms: TIMEOUT_MS, ..ClusterConfig::default() };
                bench = Bench::start(config, Some(&saved), bench.ids.clone());
            }
            for &node in order {
                let slots = if node == 1 { with(slots_of(1), 2) } else { without(slots_of(2), 2) };
                let header = Header { slots: Arc::new(slots), ..bench.header(node) };
                let outputs = pong_with(&mut bench, node, header);
                assert_eq!(
                    updates(&outputs).len(),
                    usize::from(owner(&bench, 2) == Some(bench.ids[2]) && node == 1)
                );
            }
            assert_eq!(owner(&bench, 2), Some(bench.ids[1]), "{order:?}, restarted: {restarts}");
        }
    }
}

/// The operator gives the slot back later. The first owner had lost it without claiming it further.
#[test]
fn a_slot_can_be_given_back_by_hand() {
    let mut bench = Bench::new(0);
    let give = |bench: &mut Bench, node: usize, slots: SlotSet| {
        let header = Header { slots: Arc::new(slots), ..bench.header(node) };
        pong_with(bench, node, header);
    };
    // Node 2 takes slot 1 with its greater epoch. Node 1 learns that, and no longer claims the slot.
    give(&mut bench, 2, with(slots_of(2), 1));
    assert_eq!(owner(&bench, 1), Some(bench.ids[2]));
    give(&mut bench, 1, without(slots_of(1), 1));
    give(&mut bench, 2, slots_of(2));
    give(&mut bench, 1, slots_of(1));
    assert_eq!(owner(&bench, 1), Some(bench.ids[1]));
}
