//! The addresses of nodes: changes of the own address, addresses that another cluster uses now, and forgotten
//! nodes.

use super::*;

/// A ping of a node over a link that it opened to `local`.
fn ping_at(bench: &mut Bench, number: u64, node: u32, local: &str) -> Outputs {
    let link = bench.accept(number, &format!("10.0.0.{node}"), local);
    bench.receive_on(link, header(node), Body::Ping(Gossip::default()))
}

#[test]
fn a_changed_own_address_is_noticed_and_announced() {
    let mut bench = Bench::new(0);
    ping_at(&mut bench, 1, 1, "10.0.0.0");
    ping_at(&mut bench, 2, 2, "10.9.9.9");
    assert_eq!(&*bench.me().host, "10.0.0.0", "one peer still uses the address");
    bench.give(Input::LinkClosed { link: LinkId::accepted(1), over_limit: false });
    let outputs = ping_at(&mut bench, 3, 4, "10.9.9.9");
    assert_eq!(&*bench.me().host, "10.9.9.9");
    assert!((1..6).all(|node| outputs.receivers("pong").contains(&node)), "{:?}", outputs.sent());
    assert!(!outputs.saves().is_empty());
    // A ping of an unknown node does not change the address. Only the operator changes an announced address.
    let mut bench = Bench::new(0);
    ping_at(&mut bench, 1, UNKNOWN_NODE, "10.9.9.9");
    assert_eq!(&*bench.me().host, "10.0.0.0");
    let pongs =
        bench.configure(ClusterConfig { announce_host: Some("192.0.2.7".into()), ..config() }).messages;
    assert_eq!((&*bench.me().host, pongs.len()), ("192.0.2.7", 5));
    assert!(pongs.iter().all(|(_, pong)| pong.header.announced_host.as_deref() == Some("192.0.2.7")));
    ping_at(&mut bench, 2, 2, "10.9.9.9");
    assert_eq!(&*bench.me().host, "192.0.2.7");
}

#[test]
fn a_peer_that_announces_another_address_is_found_there() {
    let mut bench = Bench::new(0);
    ping_at(&mut bench, 1, 1, "10.0.0.0");
    let header = Header { announced_host: Some("192.0.2.7".into()), ..header(1) };
    bench.receive_on(LinkId::accepted(1), header, Body::Pong(Gossip::default()));
    assert_eq!(&*bench.node(1).host, "192.0.2.7");
    assert_eq!(bench.after(100).connects("192.0.2.7").len(), 1);
}

/// A node of another cluster now uses the address of a node of this cluster.
/// Neither cluster may add nodes of the other.
#[test]
fn an_address_that_another_cluster_uses_now_merges_nothing() {
    let mut bench = Bench::new(0);
    let known = |bench: &Bench| (bench.machine.state.nodes().len(), bench.machine.current_epoch());
    let entries = vec![GossipEntry { pong_received_s: 9, ..entry(8, NodeFlags::PRIMARY) }];
    let gossip = Gossip { entries, ..Gossip::default() };
    let header = Header { sender: id(UNKNOWN_NODE), config_epoch: 99, ..in_epoch(1, 99) };
    let outputs = bench.receive_on(bench.link(1), header.clone(), Body::Pong(gossip.clone()));
    assert!(outputs.all.iter().any(|output| matches!(output, Output::Close { .. })));
    assert!(bench.node(1).flags.has(NodeFlags::NO_ADDRESS));
    assert_eq!(bench.owner(1), Some(1), "its slots stay its own");
    assert_eq!((known(&bench), bench.node(1).config_epoch), ((6, 6), 2));
    // The other node pings this one, because it expects the previous node at this address.
    let link = bench.accept(5, "10.0.0.1", "10.0.0.0");
    let outputs = bench.receive_on(link, header, Body::Ping(gossip));
    assert_eq!(names_on(&outputs, link), ["pong"], "it learns that we are another");
    assert_eq!(known(&bench), (6, 6));
    assert_eq!(bench.after(3000).connects("10.0.0.8"), []);
}

pub(super) fn names_on(outputs: &Outputs, wanted: LinkId) -> Vec<&'static str> {
    let links = pick!(outputs.all, Output::Send { link, .. } => *link);
    outputs
        .sent()
        .into_iter()
        .zip(links)
        .filter(|(_, link)| *link == wanted)
        .map(|((name, _), _)| name)
        .collect()
}

#[test]
fn forgotten_nodes_are_sent_to_peers_that_understand_them() {
    let mut bench = Bench::new(0);
    bench.pong(header(1));
    bench.pong(Header { shoal_version: 0, extensions_understood: false, ..header(2) });
    let outputs = bench.command(ClusterCommand::Forget { node: name(5) });
    let told: Vec<_> = outputs.gossip().map(|(to, gossip)| (to, gossip.extensions.forgotten.len())).collect();
    assert!(told.contains(&(1, 1)), "at once: {told:?}");
    assert!(told.contains(&(2, 0)), "Redis 7.0 does not know it: {told:?}");
    // A peer asks this node to forget one more node. Gossip does not add the two nodes again.
    let known_after = |bench: &mut Bench, gossip| {
        bench.receive(header(1), Body::Pong(gossip));
        bench.machine.state.nodes().len()
    };
    let forget = extended(Extensions { forgotten: vec![(id(4), 60)], ..Extensions::default() });
    assert_eq!(known_after(&mut bench, forget), 4);
    let entries = vec![entry(4, NodeFlags::REPLICA), entry(5, NodeFlags::REPLICA)];
    let gossip = Gossip { entries, ..Gossip::default() };
    assert_eq!(known_after(&mut bench, gossip.clone()), 4);
    bench.after(61_000);
    bench.give(Input::LinkOpened { link: bench.link(1) });
    assert_eq!(known_after(&mut bench, gossip), 6, "the ban is over");
}

#[test]
fn the_link_of_a_silent_node_does_not_keep_an_old_own_address() {
    let mut bench = Bench::new(0);
    let old = bench.accept(1, "10.0.0.2", "10.0.0.0");
    bench.receive_on(old, header(2), Body::Ping(Gossip::default()));
    bench.fail(2);
    let new = bench.accept(2, "10.0.0.1", "10.0.9.9");
    bench.receive_on(new, header(1), Body::Ping(Gossip::default()));
    assert_eq!(&*bench.me().host, "10.0.9.9");
}
