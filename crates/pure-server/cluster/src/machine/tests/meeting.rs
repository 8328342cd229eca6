//! Nodes that join.

use super::*;

#[test]
fn meeting_adds_a_node_on_both_sides() {
    let mut bench = Bench::start(config(), None);
    assert_eq!(bench.outputs.saves().len(), 1, "a new node saves its name");
    let host = "10.0.0.9".into();
    let reached_at = "10.0.0.8".into();
    let outputs = bench.command(ClusterCommand::Meet { host, port: 7000, bus_port: None, reached_at });
    let [(link, 17000)] = outputs.connects("10.0.0.9")[..] else { panic!("{outputs:?}") };
    assert_eq!(pick!(outputs.all, Output::Connect { own_host, .. } => &**own_host), ["10.0.0.8"]);
    assert!(matches!(bench.give(Input::LinkOpened { link }).first().body, Body::Meet(_)));
    let header = Header { slots: Arc::default(), ..unknown_sender() };
    bench.receive_on(link, header.clone(), Body::Pong(Gossip::default()));
    assert_eq!((bench.node(1).id, bench.node(1).flags), (id(UNKNOWN_NODE), NodeFlags::PRIMARY));

    let mut other = Bench::start(ClusterConfig::default(), None);
    let link = other.accept(1, "10.0.0.9", "10.0.0.1");
    assert!(matches!(
        other.receive_on(link, header, Body::Meet(Gossip::default())).first().body,
        Body::Pong(_)
    ));
    assert_eq!(&*other.me().host, "10.0.0.1", "MEET tells our own address");
    assert!(matches!(other.after(100).connects("10.0.0.9")[..], [(_, 17000)]));
}

#[test]
fn a_meeting_survives_a_broken_link_and_a_stuck_executor() {
    let mut bench = Bench::start(config(), None);
    let host = "10.0.0.9".into();
    let reached_at = "10.0.0.8".into();
    let outputs = bench.command(ClusterCommand::Meet { host, port: 7000, bus_port: None, reached_at });
    let [(link, _)] = outputs.connects("10.0.0.9")[..] else { panic!("{outputs:?}") };
    bench.give(Input::LinkOpened { link });
    bench.give(Input::LinkClosed { link, over_limit: false });

    let [(link, _)] = bench.after(100).connects("10.0.0.9")[..] else { panic!("no second link") };
    bench.now = bench.now.plus_us((TIMEOUT_MS / 2 + 1) * 1000);
    assert!(bench.give(Input::LinkOpened { link }).messages.is_empty());

    let [(link, _)] = bench.after(200).connects("10.0.0.9")[..] else { panic!("no third link") };
    assert!(matches!(bench.give(Input::LinkOpened { link }).first().body, Body::Meet(_)));
}

/// `redis-cli --cluster add-node` waits one second after the meeting.
/// Then it may name any node as the primary to follow.
#[test]
fn a_joining_node_learns_about_all_nodes() {
    let mut bench = Bench::new(0);
    let accepted = bench.accept(100, "10.0.0.9", "10.0.0.0");
    let told_after = |bench: &mut Bench, body: fn(Gossip) -> Body| {
        let outputs = bench.receive_on(accepted, unknown_sender(), body(Gossip::default()));
        let Body::Pong(gossip) = &outputs.first().body else { panic!("{outputs:?}") };
        gossip.entries.len()
    };
    // The new node sends MEET to this one.
    assert_eq!(told_after(&mut bench, Body::Meet), 5, "all others");

    // This node has met the new node, which now pings for the first time.
    // The new node may have ignored earlier gossip, because it knew no other node then.
    let [(link, 17000)] = bench.after(100).connects("10.0.0.9")[..] else { panic!() };
    bench.give(Input::LinkOpened { link });
    let outputs = bench.receive_on(link, unknown_sender(), Body::Pong(Gossip::default()));
    // The others learn about the new node at once, and will not ignore its messages.
    let introduces =
        |gossip: &Gossip| gossip.entries.len() == 1 && gossip.entries[0].node == id(UNKNOWN_NODE);
    assert_eq!(outputs.gossip().filter(|(_, gossip)| introduces(gossip)).count(), 5);
    assert_eq!(told_after(&mut bench, Body::Ping), 5, "all others");
    assert_eq!(told_after(&mut bench, Body::Ping), 3, "some of them, as in all messages");
}

fn unknown_sender() -> Header {
    Header { sender: id(UNKNOWN_NODE), port: 7000, bus_port: 17000, config_epoch: 0, ..in_epoch(1, 0) }
}

#[test]
fn zones_travel_in_gossip_and_survive_a_restart() {
    let mut bench = Bench::new(0);
    let extensions = Extensions { zone: Some("b=1".into()), shard_id: Some(id(1)), ..Extensions::default() };
    bench.receive_on(bench.link(1), header(1), Body::Pong(Gossip { entries: Vec::new(), extensions }));
    let of_redis = Extensions { shard_id: Some(id(2)), ..Extensions::default() };
    let pong = Body::Pong(Gossip { entries: Vec::new(), extensions: of_redis });
    bench.receive_on(bench.link(2), Header { shoal_version: 0, ..header(2) }, pong);
    let outputs = bench.configure(ClusterConfig { zone: Some("a".into()), ..config() });
    let told = outputs.gossip().filter(|(_, gossip)| gossip.extensions.zone.as_deref() == Some("a"));
    assert_eq!(told.map(|(receiver, _)| receiver).collect::<Vec<_>>(), [1]);
    bench.restart();
    assert_eq!((bench.node(1).zone.as_deref(), bench.node(2).zone.as_deref()), (Some("b=1"), None));
}

/// New nodes that meet each other first get small epochs, as the first primaries of the cluster have.
#[test]
fn an_owner_keeps_its_epoch_when_an_empty_node_has_the_same() {
    let mut bench = Bench::new(0);
    let empty = Header {
        config_epoch: 1,
        slots: Arc::default(),
        primary: None,
        flags: NodeFlags::PRIMARY,
        ..header(5)
    };
    bench.receive_on(bench.link(5), empty, Body::Pong(Gossip::default()));
    assert_eq!((bench.node(5).config_epoch, bench.me().config_epoch), (1, 1));

    let mut bench = Bench::new(5);
    bench.command(ClusterCommand::LeaveShard);
    assert_eq!(bench.me().config_epoch, 7);
    let owner = Header { config_epoch: 3, ..header(2) };
    bench.machine.state.me_mut().config_epoch = 3;
    bench.receive_on(bench.link(2), owner, Body::Pong(Gossip::default()));
    assert_eq!(bench.me().config_epoch, 8);
}

#[test]
fn a_node_keeps_its_first_cluster_id_and_ignores_other_clusters() {
    let marked = |cluster_id| Gossip {
        entries: Vec::new(),
        extensions: Extensions { cluster_id: Some(cluster_id), ..Extensions::default() },
    };
    let mut bench = Bench::new(0);
    let link = bench.accept(100, "10.0.0.9", "10.0.0.0");
    bench.receive_on(link, unknown_sender(), Body::Ping(marked(5)));
    assert_eq!(
        bench.machine.identity.facts(&bench.machine.state).cluster_id,
        None,
        "a stranger's ping gives no mark"
    );
    bench.receive_on(bench.link(1), header(1), Body::Pong(marked(7)));
    bench.restart();
    let link = bench.accept(100, "10.0.0.9", "10.0.0.0");
    let outputs = bench.receive_on(link, unknown_sender(), Body::Meet(marked(5)));
    assert_eq!(pick!(outputs.all, Output::Close { link } => *link), [link]);
    assert_eq!((outputs.messages.len(), bench.machine.state.nodes().len()), (0, 6));
    let foreigner = bench.machine.identity.facts(&bench.machine.state).foreigner;
    assert_eq!(*foreigner.unwrap(), format!("10.0.0.9:{}", unknown_sender().port));
    let link = bench.accept(101, "10.0.0.9", "10.0.0.0");
    let outputs = bench.receive_on(link, unknown_sender(), Body::Meet(marked(7)));
    assert_eq!(
        outputs.gossip().map(|(_, gossip)| gossip.extensions.cluster_id).collect::<Vec<_>>(),
        [Some(7)]
    );
}
