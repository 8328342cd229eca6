//! Copied directories, moved machines, and addresses that another cluster has used.

use super::*;
use crate::Contact;

const CLUSTER_ID: u64 = 7;

fn joining(list: &str) -> ClusterConfig {
    ClusterConfig { join_digest: crate::join_digest(list), ..config() }
}

/// The file of a node that has taken part with the list `old`.
fn joined(me: u32) -> NodesConf {
    NodesConf { cluster_id: Some(CLUSTER_ID), join_digest: crate::join_digest("old"), ..saved(me) }
}

fn of_process(node: u32, process: u64) -> Header {
    Header { process, ..header(node) }
}

/// A ping of a process with the ID of node 1 from another address.
fn call(bench: &mut Bench, number: u64) -> Outputs {
    let link = bench.accept(number, "10.9.0.1", "10.0.0.0");
    bench.receive_on(link, of_process(1, 22), Body::Ping(Gossip::default()))
}

fn refusal() -> Body {
    Body::Pong(extended(Extensions { original: Some("10.0.0.3:6379".into()), ..Extensions::default() }))
}

fn exclusion(bench: &Bench) -> Option<&str> {
    bench.machine.state.exclusion().map(|reason| &**reason)
}

fn seed(bench: &mut Bench, host: &str) {
    bench.tell(NodeMessage::Seeds(vec![Contact { ip: host.parse().unwrap(), port: 6379, bus_port: 16379 }]));
}

/// Lets a process answer the last probe of an address.
fn answer_probe(bench: &mut Bench, host: &str, header: Header) {
    let (link, _) = bench.outputs.connects(host).pop().unwrap();
    assert_eq!(bench.give(Input::LinkOpened { link }).first().header.sender, NodeId::PROBE);
    bench.receive_on(link, header, Body::Pong(Gossip::default()));
}

#[test]
fn a_twin_is_named_and_the_original_keeps_its_address() {
    let mut bench = Bench::new(0);
    bench.pong(of_process(1, 11));
    assert_eq!(call(&mut bench, 1).receivers("ping"), [1]);
    bench.after(500);
    bench.pong(of_process(1, 11));
    let originals: Vec<_> =
        call(&mut bench, 2).gossip().map(|(_, gossip)| gossip.extensions.original.clone()).collect();
    assert_eq!(originals, [Some("10.0.0.1:6379".into())]);
    assert_eq!(&*bench.node(1).host, "10.0.0.1");
    assert!(bench.after(500).view().identity.twin.as_ref().unwrap().contains("10.9.0.1:6379"));
}

#[test]
fn a_node_that_has_just_started_tries_the_known_address_first() {
    let mut bench = Bench::start(ClusterConfig::default(), Some(&saved(0)));
    call(&mut bench, 1);
    assert_eq!(&*bench.node(1).host, "10.0.0.1");
    bench.after(1000);
    call(&mut bench, 2);
    assert_eq!(&*bench.node(1).host, "10.9.0.1");
}

#[test]
fn a_node_that_has_moved_is_admitted_when_its_old_address_refuses() {
    let mut bench = Bench::new(0);
    bench.pong(of_process(1, 11));
    call(&mut bench, 1);
    // The old process has sent this before its end.
    bench.pong(of_process(1, 11));
    bench.after(600);
    assert_eq!(call(&mut bench, 2).first().body.gossip().unwrap().extensions.original.as_deref(), Some("?"));
    bench.break_link(1);
    call(&mut bench, 3);
    assert_eq!(&*bench.node(1).host, "10.0.0.1");
    bench.after(100);
    bench.give(Input::LinkRefused { link: bench.link(1), by_peer: true });
    call(&mut bench, 4);
    assert_eq!(&*bench.node(1).host, "10.9.0.1");
}

/// The replica may have newer data, and its link to the old address may stay open for long.
#[test]
fn a_primary_that_its_replica_doubts_does_not_serve_its_old_data() {
    let mut bench = Bench::start(ClusterConfig::default(), Some(&saved(0)));
    bench.machine.health = Health::new(&bench.machine.state, Some(&NodesConf { had_keys: true, ..saved(0) }));
    bench.tell(NodeMessage::Status(NodeStatus { has_keys_of_shard: true, ..just_cut_off(50) }));
    bench.tell(NodeMessage::Loaded { slots_with_keys: Box::new(slots_of(0)), offset: 0 });
    for _ in 0..20 {
        bench.receive(
            header(3),
            Body::Pong(extended(Extensions { original: Some("?".into()), ..Extensions::default() })),
        );
        bench.after(300);
        assert!(!bench.machine.health.is_ok());
    }
    assert!(bench.after(2000).view().is_ok, "a replica that stays silent is not awaited for ever");
}

#[test]
fn a_twin_stops_calling_and_hides_its_peers() {
    let mut bench = Bench::new(3);
    let outputs = bench.receive(header(1), refusal());
    assert!(exclusion(&bench).unwrap().contains("the node at 10.0.0.3:6379 has the same ID"));
    assert_eq!(outputs.view_actions(), [ViewAction::Follow { primary: id(0), host: "".into(), port: 6379 }]);
    let view = outputs.view();
    assert!(!view.is_ok && view.nodes.iter().all(|node| node.id == id(3) || node.host.is_empty()));
    let later = bench.after(5000).all;
    assert!(!later.iter().any(|output| matches!(output, Output::Connect { .. } | Output::Send { .. })));
}

#[test]
fn a_process_that_its_peers_have_accepted_stays_the_original() {
    let mut bench = Bench::start(ClusterConfig::default(), Some(&saved(3)));
    bench.after(3000);
    bench.pong(header(0));
    bench.receive(header(1), refusal());
    assert_eq!(exclusion(&bench), None);
}

#[test]
fn a_copy_with_another_list_waits_also_after_its_cluster_has_fallen_silent() {
    for saved in [joined(0), NodesConf { join_digest: None, ..joined(0) }] {
        let config = ClusterConfig { announce_host: Some("10.9.0.1".into()), ..joining("new") };
        let mut bench = Bench::start(config, Some(&saved));
        seed(&mut bench, "10.9.0.1");
        bench.after(500);
        answer_probe(&mut bench, "10.0.0.1", of_process(1, 11));
        answer_probe(&mut bench, "10.9.0.1", of_process(1, 22));
        assert!(!bench.after(60_000).view().is_ok);
        assert!(exclusion(&bench).unwrap().contains("still runs at 10.0.0.1:6379"));
        assert!(bench.outputs.messages.iter().all(|(_, message)| message.header.sender == NodeId::PROBE));
        let facts = |file: &NodesConf| (file.join_digest, file.myself().unwrap().host.clone());
        assert_eq!(facts(bench.outputs.saved()), facts(&saved), "the next start checks again");
    }
}

#[test]
fn a_list_that_leads_to_an_old_peer_admits_the_node() {
    let mut bench = Bench::start(joining("new"), Some(&joined(0)));
    seed(&mut bench, "10.0.0.2");
    assert_eq!((exclusion(&bench), bench.outputs.saved().join_digest), (None, crate::join_digest("new")));

    let mut bench = Bench::start(joining("balancer"), Some(&joined(0)));
    seed(&mut bench, "10.9.0.1");
    bench.after(500);
    ["10.0.0.1", "10.9.0.1"].into_iter().for_each(|host| answer_probe(&mut bench, host, of_process(1, 11)));
    bench.after(100);
    assert_eq!(exclusion(&bench), None);
}

#[test]
fn an_upgraded_node_at_its_old_address_needs_no_current_list() {
    let mut bench = Bench::start(joining("replaced"), Some(&NodesConf { join_digest: None, ..joined(0) }));
    answer_probe(&mut bench, "10.0.0.1", header(1));
    let process = bench.machine.identity.process();
    answer_probe(&mut bench, "10.0.0.0", of_process(0, process));
    bench.after(100);
    assert_eq!(exclusion(&bench), None);
}

#[test]
fn a_moved_primary_continues_when_the_old_addresses_stay_silent() {
    assert_eq!(exclusion(&Bench::start(joining(" OLD"), Some(&joined(0)))), None, "the list is the same");
    let mut bench = Bench::start(joining("new"), Some(&joined(0)));
    seed(&mut bench, "10.9.0.1");
    bench.after(2900);
    assert!(exclusion(&bench).is_some());
    assert!(!bench.after(200).view().is_ok, "it waits for news, as after a start");
    assert_eq!(exclusion(&bench), None);
    assert_eq!(bench.after(5000).connects("10.0.0.1"), [], "the old machines may only be stopped");
    bench.restart();
    assert_eq!(bench.outputs.connects("10.0.0.1"), []);
}

#[test]
fn another_name_keeps_a_node_out_unless_it_forks() {
    let saved = |me| NodesConf { name: Some("production".into()), ..joined(me) };
    let staging = ClusterConfig { name: Some("staging".into()), ..joining("new") };
    let bench = Bench::start(staging.clone(), Some(&saved(0)));
    assert!(exclusion(&bench).unwrap().contains("belong to the cluster production"));

    let forking = ClusterConfig { forks: true, ..staging };
    let [first, second] = [0, 4].map(|me| Bench::start(forking.clone(), Some(&saved(me))));
    let forked = NodesConf::parse(&first.outputs.saved().to_string()).unwrap().unwrap();
    assert_eq!(
        (forked.cluster_id, forked.name.as_deref()),
        (second.outputs.saved().cluster_id, Some("staging"))
    );
    assert_ne!(forked.cluster_id, Some(CLUSTER_ID));
    assert_eq!(*forked.myself().unwrap().slots, slots_of(0));
    let mut restarted = Bench::start(forking, Some(&forked));
    assert_eq!(restarted.after(3000).view().identity.cluster_id, forked.cluster_id);
    assert_eq!(exclusion(&restarted), None);
    for bench in [first, second, restarted] {
        assert!(!bench.outputs.all.iter().any(|output| matches!(output, Output::Connect { .. })));
    }
}

#[test]
fn a_name_is_saved_only_from_the_directive_of_an_accepted_node() {
    let named = ClusterConfig { name: Some("a".into()), node_timeout_ms: 15_000, ..joining("old") };
    let mut bench = Bench::start(named, Some(&joined(3)));
    bench.after(3000);
    assert_eq!(bench.outputs.saved().name, None);
    bench.pong(header(0));
    assert_eq!(bench.after(100).saved().name.as_deref(), Some("a"));

    let mut bench = Bench::new(3);
    let extensions = Extensions { cluster_name: Some("a".into()), ..Extensions::default() };
    bench.receive(header(0), Body::Pong(extended(extensions)));
    assert_eq!(bench.after(500).view().identity.name, None);
}

#[test]
fn an_empty_node_joins_only_a_caller_with_its_list_or_its_name() {
    for (own_name, name, list, joins, visits) in [
        (None, None, Some("own"), true, 0),
        (None, None, None, true, 0),
        (None, Some("a"), Some("other"), false, 1),
        (Some("a"), Some("a"), Some("other"), true, 0),
        (Some("b"), None, Some("other"), false, 0),
        (Some("b"), Some("a"), Some("own"), false, 0),
    ] {
        let mut bench = Bench::start(ClusterConfig { name: own_name.map(Arc::from), ..joining("own") }, None);
        let cluster_name = name.map(Arc::from);
        let join_digest = list.and_then(crate::join_digest);
        let meet = extended(Extensions {
            cluster_id: Some(CLUSTER_ID),
            cluster_name,
            join_digest,
            ..Extensions::default()
        });
        let link = bench.accept(1, "10.0.0.1", "10.0.0.9");
        let outputs = bench.receive_on(link, header(1), Body::Meet(meet));
        let visited = pick!(outputs.told(), MachineMessage::Visited { .. } => ()).len();
        assert_eq!(
            (bench.machine.state.nodes().len() == 2, visited),
            (joins, visits),
            "{own_name:?} {name:?} {list:?}"
        );
    }
}

#[test]
fn loopback_addresses_do_not_reach_other_machines() {
    let mut bench = Bench::start(joining("old"), Some(&joined(0)));
    let link = bench.accept(1, "127.0.0.1", "127.0.1.1");
    bench.receive_on(link, Header { port: 7000, ..header(3) }, Body::Meet(Gossip::default()));
    bench.receive_on(link, Header { port: 7000, ..header(3) }, Body::Ping(Gossip::default()));
    assert_eq!([&*bench.me().host, &*bench.node(3).host], ["10.0.0.0"; 2]);
    let entries = vec![GossipEntry { host: "127.0.1.1".into(), ..entry(8, NodeFlags::PRIMARY) }];
    bench.receive(header(1), Body::Pong(Gossip { entries, ..Gossip::default() }));
    assert_eq!(&*bench.node(6).host, "10.0.0.1");
}

#[test]
fn a_second_fork_of_a_node_is_kept_out() {
    let forked = |id| Body::Ping(extended(Extensions { fork_id: Some(id), ..Extensions::default() }));
    let mut bench = Bench::new(0);
    bench.receive(of_process(1, 11), forked(1));
    let later = Header { current_epoch: 99, ..of_process(1, 22) };
    let refusal = bench.receive(later.clone(), forked(2)).first().body.clone();
    bench.receive(later, Body::Fail { node: id(2) });
    assert_eq!((bench.machine.current_epoch(), bench.node(2).is_failed()), (6, false));

    let mut copy = Bench::new(1);
    copy.receive(header(0), refusal);
    assert!(exclusion(&copy).unwrap().contains("another fork"));
}
