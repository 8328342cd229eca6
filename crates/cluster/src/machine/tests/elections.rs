//! The order of replicas in elections, and the retries of elections.

use super::*;

/// Nodes 3 and 4 are replicas of node 0, and the state machine is node 3. `priorities` and `offsets` are those of nodes 3
/// and 4.
fn siblings(priorities: [u32; 2], offsets: [u64; 2], is_shoal: bool) -> Bench {
    let mut bench = Bench::new(3);
    let mut config = (*bench.machine.config).clone();
    config.replica_priority = priorities[0];
    bench.give(Input::FromNode(NodeMessage::ConfigChanged(Arc::new(config))));
    let status = just_cut_off(offsets[0]);
    bench.give(Input::FromNode(NodeMessage::Status(status)));
    let primary = Some(bench.ids[0]);
    let shoal_version = u8::from(is_shoal);
    let header = Header { primary, replication_offset: offsets[1], shoal_version, ..bench.header(4) };
    let extensions =
        Extensions { replica_priority: Some(priorities[1]).filter(|_| is_shoal), ..Extensions::default() };
    bench.receive(4, header, Body::Pong(Gossip { entries: Vec::new(), extensions }));
    bench.fail(0);
    bench
}

#[test]
fn a_replica_with_a_lower_priority_comes_first() {
    // Each case has the priorities and offsets of this replica and the other one, and whether the other one runs Shoal. The
    // expected result is the rank of this replica, and whether it skips the delay.
    let cases = [
        ([100, 100], [100, 100], true, (0, true)),
        ([50, 100], [100, 500], true, (0, true)),
        ([100, 50], [500, 100], true, (1, false)),
        ([100, 100], [100, 500], true, (1, false)),
        // A replica without data comes last.
        ([50, 100], [0, 500], true, (1, false)),
        // Redis ranks only by data, and the delay is the same as in Redis.
        ([50, 100], [100, 500], false, (1, false)),
        ([100, 50], [500, 100], false, (0, false)),
    ];
    for (priorities, offsets, is_shoal, expected) in cases {
        let bench = siblings(priorities, offsets, is_shoal);
        let Election::Scheduled { at, rank, is_first, .. } = bench.machine.election else { panic!() };
        assert_eq!((rank, is_first), expected, "{priorities:?} {offsets:?} {is_shoal}");
        let delay_ms = at.ms_since(bench.now().monotonic);
        let expected_ms = if is_first { 100..101 } else { 500 + rank * 1000..1000 + rank * 1000 };
        assert!(expected_ms.contains(&delay_ms), "{delay_ms} {priorities:?} {offsets:?}");
    }
}

#[test]
fn a_replica_with_priority_zero_starts_no_election_by_itself() {
    let mut bench = siblings([0, 100], [100, 100], true);
    assert!(bench.flags(3).has(NodeFlags::NO_FAILOVER), "the others leave it out");
    assert_eq!(elections(&bench.after(20_000)), 0);
    // If the other replica has priority 0, this one does not wait for it.
    let mut bench = Bench::new(3);
    let flags = NodeFlags::REPLICA | NodeFlags::NO_FAILOVER;
    let header = Header { primary: Some(bench.ids[0]), flags, replication_offset: 900, ..bench.header(4) };
    bench.receive(4, header, Body::Pong(Gossip::default()));
    bench.fail(0);
    assert!(matches!(bench.machine.election, Election::Scheduled { rank: 0, is_first: true, .. }));
    // The operator can still start a failover to this replica.
    let mut bench = siblings([0, 100], [100, 100], true);
    bench.command(ClusterCommand::Failover { kind: FailoverKind::Force }).unwrap().unwrap();
    bench.after(200);
    assert_eq!(elections(&bench.outputs), 1);
}

#[test]
fn only_shoal_nodes_receive_the_priority() {
    let mut bench = Bench::new(3);
    let mut config = (*bench.machine.config).clone();
    config.replica_priority = 7;
    bench.give(Input::FromNode(NodeMessage::ConfigChanged(Arc::new(config))));
    for (shoal_version, expected) in [(1, Some(7)), (0, None)] {
        let header = Header { shoal_version, ..bench.header(1) };
        bench.receive(1, header.clone(), Body::Pong(Gossip::default()));
        let outputs = bench.receive(1, header, Body::Ping(Gossip::default()));
        let message = messages(&outputs).pop().unwrap();
        assert_eq!(message.body.gossip().unwrap().extensions.replica_priority, expected);
    }
}

/// Returns the number of epochs in which the node asks for votes.
fn elections(outputs: &[Output]) -> usize {
    let requests = messages(outputs).into_iter().filter(|message| message.body == Body::AuthRequest);
    requests.map(|message| message.header.current_epoch).collect::<std::collections::BTreeSet<u64>>().len()
}

/// Returns the number of epochs in which the node asks for votes if no node answers. The time is 1.8 seconds.
fn requests(voter_is_shoal: bool) -> usize {
    let mut bench = Bench::new(3);
    for node in [1, 2] {
        let header = Header { shoal_version: u8::from(voter_is_shoal), ..bench.header(node) };
        bench.receive(node, header, Body::Pong(Gossip::default()));
    }
    let status = just_cut_off(100);
    bench.give(Input::FromNode(NodeMessage::Status(status)));
    bench.fail(0);
    elections(&bench.after(1800))
}

#[test]
fn quick_retries_need_voters_that_vote_again() {
    assert_eq!(requests(false), 1);
    assert!((2..=6).contains(&requests(true)), "{}", requests(true));
}

/// A failed primary does not delay other elections if no replica can replace it, or if it failed long ago.
#[test]
fn elections_of_failed_shards_start_one_after_the_other() {
    let delay_ms = |other_fails: bool, replica_fails: bool, ago_ms: u64| {
        let mut bench = Bench::new(4);
        let status = just_cut_off(100);
        bench.give(Input::FromNode(NodeMessage::Status(status)));
        let (header, ids) = (bench.header(2), bench.ids.clone());
        if replica_fails {
            bench.receive(2, header.clone(), Body::Fail { node: ids[3] });
        }
        if other_fails {
            bench.receive(2, header.clone(), Body::Fail { node: ids[0] });
            bench.after(ago_ms);
        }
        bench.receive(2, header, Body::Fail { node: ids[1] });
        let Election::Scheduled { at, is_first: true, .. } = bench.machine.election else { panic!() };
        at.ms_since(bench.now().monotonic)
    };
    assert_eq!(delay_ms(false, false, 0), 100);
    assert_eq!(delay_ms(true, false, 0), 120);
    assert_eq!(delay_ms(true, true, 0), 100);
    assert_eq!(delay_ms(true, false, 4 * TIMEOUT_MS + 100), 100);
}

/// An attempt between two others would take the epoch of one of the three.
#[test]
fn a_repeated_election_starts_after_all_waiting_ones() {
    let again_ms = |fails: &[usize]| {
        let mut bench = Bench::new(4);
        for node in [0, 2] {
            bench.pong(node);
        }
        let status = just_cut_off(100);
        bench.give(Input::FromNode(NodeMessage::Status(status)));
        for &node in fails {
            let (header, node) = (bench.header(2), bench.ids[node]);
            bench.receive(2, header, Body::Fail { node });
        }
        loop {
            bench.after(1);
            if let Election::Scheduled { at, shards_before: u64::MAX, .. } = bench.machine.election {
                return at.ms_since(bench.now().monotonic);
            }
        }
    };
    assert_eq!((again_ms(&[1]), again_ms(&[0, 1])), (20, 60));
}

/// An answer that is already on its way over the other link has the old state of this node.
#[test]
fn a_promotion_is_announced_over_both_links() {
    let mut bench = Bench::new(3);
    let link = LinkId::accepted(100);
    bench.give(Input::Accepted { link, peer: "10.0.0.2".into(), local: "10.0.0.3".into() });
    let message = Message { header: bench.header(2), body: Body::Ping(Gossip::default()) };
    bench.give(Input::Message { link, message: Arc::new(message) });
    let command = ClusterCommand::Failover { kind: FailoverKind::Takeover };
    let outputs = bench.give(Input::Command { ticket: 7, command });
    assert_eq!(sent(&bench, &outputs), [0, 1, 2, 2, 4, 5].map(|node| ("pong", node)));
}

/// A replica that was disconnected may have keys of slots that have left its shard. If it does not know their owner at its
/// promotion, it deletes the keys as soon as it learns the owner.
#[test]
fn keys_of_unowned_slots_are_deleted_when_the_owner_is_known() {
    let mut bench = Bench::new(3);
    let header = Header { primary: Some(bench.ids[2]), flags: NodeFlags::REPLICA, ..bench.header(1) };
    bench.receive(1, header, Body::Pong(Gossip::default()));
    let slot = slots_of(1).iter().next().unwrap();
    assert_eq!(bench.machine.slots.owner(slot), None);
    let command = ClusterCommand::Failover { kind: FailoverKind::Takeover };
    bench.give(Input::Command { ticket: 7, command });
    let header = Header { primary: None, flags: NodeFlags::PRIMARY, config_epoch: 50, ..bench.header(4) };
    let slots = Arc::new(slots_of(1));
    let outputs = bench.receive(4, Header { slots, ..header }, Body::Pong(Gossip::default()));
    assert_eq!(orders(&outputs), [NodeOrder::DropSlots { slots: slots_of(1).ranges() }]);
}

/// No other node may have the keys of slots that an operator has given up on all nodes.
#[test]
fn keys_of_deleted_slots_stay_after_an_election() {
    let mut bench = Bench::new(3);
    let slot = slots_of(0).iter().next().unwrap();
    assert!(bench.command(ClusterCommand::DeleteSlots { slots: vec![slot] }).unwrap().is_ok());
    bench.command(ClusterCommand::Failover { kind: FailoverKind::Takeover });
    let mut slots = slots_of(1);
    slots.insert(slot);
    let header = Header { slots: Arc::new(slots), config_epoch: 50, ..bench.header(1) };
    let outputs = bench.receive(1, header, Body::Pong(Gossip::default()));
    assert_eq!(bench.machine.slots.owner(slot), Some(bench.key(1)));
    assert_eq!(orders(&outputs), [], "the keys stay");
}

/// A voter may have missed the first request, or may not have known the replica yet.
#[test]
fn voters_without_an_answer_are_asked_again() {
    let mut bench = Bench::new(3);
    for node in [1, 2] {
        let header = Header { shoal_version: 0, ..bench.header(node) };
        bench.receive(node, header, Body::Pong(Gossip::default()));
    }
    let command = ClusterCommand::Failover { kind: FailoverKind::Force };
    let mut outputs = bench.give(Input::Command { ticket: 7, command });
    let mut asked = |bench: &mut Bench, milliseconds: u64| -> Vec<usize> {
        outputs.extend(bench.after(milliseconds));
        let outputs = std::mem::take(&mut outputs);
        assert!(messages(&outputs).iter().all(|message| {
            message.body != Body::AuthRequest || message.header.current_epoch == 7 && message.header.force_ack
        }));
        sent(bench, &outputs)
            .into_iter()
            .filter(|(name, _)| *name == "auth-req")
            .map(|(_, node)| node)
            .collect()
    };
    assert_eq!(asked(&mut bench, 50), [0, 1, 2, 4, 5]);
    assert_eq!(asked(&mut bench, 100), [0, 1, 2]);
    let vote = Header { current_epoch: 7, ..bench.header(1) };
    bench.receive(1, vote, Body::AuthAck);
    // The interval doubles, so the next requests follow 200 and 400 ms after the first one.
    assert_eq!(asked(&mut bench, 300), [0, 2, 0, 2]);
}

#[test]
fn a_repeated_request_gets_the_same_vote() {
    let mut bench = Bench::new(0);
    bench.fail(2);
    let request = |bench: &mut Bench, replica: usize, epoch: u64| {
        let header = vote_request(bench, replica, epoch);
        let outputs = bench.receive(replica, header, Body::AuthRequest);
        names(bench, &outputs).iter().filter(|name| **name == "auth-ack").count()
    };
    assert_eq!((request(&mut bench, 5, 7), request(&mut bench, 5, 7)), (1, 1));
    // Another replica gets no vote in this epoch, not even after a request of the first one.
    bench.fail(1);
    assert_eq!((request(&mut bench, 4, 7), request(&mut bench, 4, 8), request(&mut bench, 5, 7)), (0, 1, 0));
}

/// Returns the log lines about a failover that does not happen.
fn reasons(outputs: &[Output]) -> Vec<&str> {
    let logged = outputs.iter().filter_map(|output| match output {
        Output::Log { text, .. } => Some(text),
        _ => None,
    });
    logged.filter_map(|text| text.strip_prefix("Currently unable to failover: ")).collect()
}

/// A replica that cannot start an election logs the reason at once, and only once.
#[test]
fn the_reason_for_a_missing_failover_is_logged_once() {
    type Change = fn(&mut Bench);
    let cases: [(&str, Change); 3] = [
        ("This replica has not finished its first synchronization", |bench| {
            bench.machine.never_synced = true;
        }),
        ("Disconnected from master for longer than allowed", |bench| {
            bench.machine.status.primary_link = PrimaryLink::Down { since_ms: 60_000 };
        }),
        ("'cluster-replica-no-failover' is set", |bench| {
            let config = ClusterConfig { replica_no_failover: true, ..(*bench.machine.config).clone() };
            bench.give(Input::FromNode(NodeMessage::ConfigChanged(Arc::new(config))));
        }),
    ];
    for (expected, change) in cases {
        let mut bench = Bench::new(3);
        change(&mut bench);
        let mut outputs = bench.fail(0);
        assert_eq!(reasons(&outputs).len(), 1, "{expected}");
        outputs.extend(bench.after(60_000));
        let found = reasons(&outputs);
        assert!(found.len() == 1 && found[0].starts_with(expected), "{found:?}");
    }
}

#[test]
fn an_ignored_vote_request_is_logged() {
    let mut bench = Bench::new(0);
    let link = LinkId::accepted(100);
    bench.give(Input::Accepted { link, peer: "10.0.0.9".into(), local: "10.0.0.0".into() });
    let sender = NodeId::parse(&[b'9'; 40]).unwrap();
    let message =
        Message { header: Header { sender, ..vote_request(&bench, 5, 7) }, body: Body::AuthRequest };
    let outputs = bench.give(Input::Message { link, message: Arc::new(message) });
    let text = format!("Ignoring vote request from unknown node {sender}");
    assert!(
        outputs.iter().any(|output| matches!(output, Output::Log { text: logged, .. } if *logged == text))
    );
}
