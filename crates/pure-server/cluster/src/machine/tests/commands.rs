//! The CLUSTER commands that change state.

use super::*;
use ClusterCommand::*;

#[test]
fn commands_answer_as_redis_does() {
    let mut primary = Bench::new(0);
    let unknown: Arc<[u8]> = b"stranger"[..].into();
    let me = name(0);
    let other = name(1);
    let replica = name(3);
    let set = |slot, action, keys_in_slot| SetSlot { slot, action, keys_in_slot };
    let meet = |host: &str, port| Meet { host: host.into(), port, bus_port: None, reached_at: "".into() };
    let replicate = |node: &Arc<[u8]>| Replicate { node: node.clone(), database_is_empty: true };
    let forget = |node: &Arc<[u8]>| Forget { node: node.clone() };
    for (command, reply) in [
        (meet("nonsense", 1), Err("ERR Invalid node address specified: nonsense:1")),
        (meet("127.0.0.1", 60_000), Err("ERR Invalid node address specified: 127.0.0.1:60000")),
        (meet("10.9.9.9", 7000), Ok("OK")),
        (AddSlots { slots: vec![1] }, Err("ERR Slot 1 is already busy")),
        (DeleteSlots { slots: vec![1, 1] }, Err("ERR Slot 1 specified multiple times")),
        (DeleteSlots { slots: vec![1, 4] }, Ok("OK")),
        (DeleteSlots { slots: vec![1] }, Err("ERR Slot 1 is already unassigned")),
        (AddSlots { slots: vec![1, 1] }, Err("ERR Slot 1 specified multiple times")),
        (AddSlots { slots: vec![1, 4] }, Ok("OK")),
        (FlushSlots { database_is_empty: false }, Err("ERR DB must be empty to perform CLUSTER FLUSHSLOTS.")),
        (set(2, SetSlotAction::Migrating(other.clone()), 0), Err("ERR I'm not the owner of hash slot 2")),
        (set(0, SetSlotAction::Importing(other.clone()), 0), Err("ERR I'm already the owner of hash slot 0")),
        (set(0, SetSlotAction::Migrating(unknown.clone()), 0), Err("ERR I don't know about node stranger")),
        (set(0, SetSlotAction::Migrating(replica.clone()), 0), Err("ERR Target node is not a master")),
        (set(0, SetSlotAction::Migrating(other.clone()), 0), Ok("OK")),
        (set(0, SetSlotAction::Node(unknown.clone()), 0), Err("ERR Unknown node stranger")),
        (
            set(0, SetSlotAction::Node(other.clone()), 3),
            Err(
                "ERR Can't assign hashslot 0 to a different node while I still hold keys for this hash slot.",
            ),
        ),
        (set(0, SetSlotAction::Node(other.clone()), 0), Ok("OK")),
        (replicate(&unknown), Err("ERR Unknown node stranger")),
        (replicate(&me), Err("ERR Can't replicate myself")),
        (replicate(&replica), Err("ERR I can only replicate a master, not a replica.")),
        (replicate(&other), Err("ERR To set a master the node must be empty and without assigned slots.")),
        (forget(&unknown), Err("ERR Unknown node stranger")),
        (forget(&me), Err("ERR I tried hard but I can't forget myself...")),
        (forget(&replica), Ok("OK")),
        (forget(&replica), Ok("OK")),
        (Failover { kind: FailoverKind::Force }, Err("ERR You should send CLUSTER FAILOVER to a replica")),
        (SetConfigEpoch { epoch: -1 }, Err("ERR Invalid config epoch specified: -1")),
        (
            SetConfigEpoch { epoch: 1 },
            Err("ERR The user can assign a config epoch only when the node does not know any other node."),
        ),
        (BumpEpoch, Ok("BUMPED 7")),
        (BumpEpoch, Ok("STILL 7")),
        (SaveConfig, Ok("OK")),
        (Refresh, Ok("OK")),
        (
            Reset { kind: ResetKind::Soft, database_is_empty: false },
            Err("ERR CLUSTER RESET can't be called with master nodes containing keys"),
        ),
        (Reset { kind: ResetKind::Hard, database_is_empty: true }, Ok("OK")),
        (SetConfigEpoch { epoch: 5 }, Ok("OK")),
        (SetConfigEpoch { epoch: 5 }, Err("ERR Node config epoch is already non-zero")),
    ] {
        assert_eq!(primary.command(command.clone()).reply(), Some(reply), "{command:?}");
    }
    assert_ne!(primary.machine.id(), id(0));
    assert_eq!(primary.outputs.view().nodes.len(), 1);
}

#[test]
fn commands_of_a_replica() {
    let mut bench = Bench::new(3);
    let set = SetSlot { slot: 0, action: SetSlotAction::Stable, keys_in_slot: 0 };
    assert_eq!(bench.command(set).reply(), Some(Err("ERR Please use SETSLOT only with masters.")));
    assert_eq!(bench.command(Forget { node: name(0) }).reply(), Some(Err("ERR Can't forget my master!")));
    bench.fail(0);
    let refusal = "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE";
    assert_eq!(bench.failover(FailoverKind::Coordinated).reply(), Some(Err(refusal)));

    let outputs = bench.failover(FailoverKind::Takeover);
    assert_eq!((outputs.view_actions(), bench.me().config_epoch), (vec![ViewAction::BecomePrimary], 7));
    assert!(!outputs.receivers("pong").is_empty());
    assert_eq!(bench.command(Reset { kind: ResetKind::Soft, database_is_empty: true }).reply(), OK);
}

#[test]
fn a_reply_waits_for_the_save_and_comes_after_the_view() {
    let mut bench = Bench::new(0);
    bench.persists = false;
    let outputs = bench.command(DeleteSlots { slots: vec![0] });
    assert_eq!((outputs.reply(), outputs.view().owns(0)), (None, false));
    let outputs = bench.give(outputs.persisted());
    assert_eq!((outputs.reply(), outputs.all.len()), (OK, 1));
}

fn disk_is_full(outputs: &Outputs) -> Input {
    Input::PersistFailed { ticket: outputs.saves()[0], reason: "disk full".to_owned() }
}

#[test]
fn a_failed_save_is_reported_and_repeated() {
    let mut bench = Bench::new(0);
    bench.persists = false;
    for (command, error) in [
        (SaveConfig, "ERR error saving the cluster node config: disk full"),
        (BumpEpoch, "ERR The change is made, but the cluster node config cannot be saved: disk full"),
    ] {
        let outputs = bench.command(command);
        assert_eq!(bench.give(disk_is_full(&outputs)).reply(), Some(Err(error)));
    }
    assert_eq!(bench.machine.header().config_epoch, 1, "an unsaved epoch is not announced");
    assert_eq!((bench.after(900).saves().len(), bench.after(200).saves().len()), (0, 1));
    bench.give(bench.outputs.persisted());
    assert_eq!(bench.machine.header().config_epoch, bench.me().config_epoch);
}

#[test]
fn a_new_node_ends_without_its_file() {
    let mut machine = ClusterMachine::new(START, Rng::new(1), Arc::default(), None);
    let mut outputs = Outputs::default();
    machine.handle_timers(START, &mut outputs.all);
    machine.handle(START, disk_is_full(&outputs), &mut outputs.all);
    assert!(outputs.all.iter().any(|output| matches!(output, Output::Fatal { .. })));
}

#[test]
fn a_new_replica_asks_for_the_shard_of_its_primary() {
    let mut bench = Bench::new(3);
    let extensions = Extensions { shard_id: Some(id(2)), ..Extensions::default() };
    bench.receive(header(2), Body::Pong(extended(extensions)));
    for (primary, asked) in [(1, &[1][..]), (2, &[])] {
        let outputs =
            bench.command(ClusterCommand::Replicate { node: name(primary), database_is_empty: true });
        assert_eq!(outputs.receivers("ping"), asked);
    }
}

#[test]
fn a_new_shard_is_announced_together_with_the_new_primary() {
    let mut bench = Bench::new(3);
    let announced = |bench: &mut Bench| {
        let outputs = bench.ping(header(2));
        let (_, gossip) = outputs.gossip().next().unwrap();
        (outputs.first().header.primary, gossip.extensions.shard_id)
    };
    bench.ping(header(2));
    let before = announced(&mut bench);
    assert_eq!(before, (Some(id(0)), Some(bench.node(0).shard_id)));
    bench.persists = false;
    let outputs = bench.command(ClusterCommand::Replicate { node: name(1), database_is_empty: true });
    assert_eq!(announced(&mut bench), before);
    bench.persists = true;
    bench.give(outputs.persisted());
    assert_eq!(announced(&mut bench), (Some(id(1)), Some(bench.node(1).shard_id)));
}
