//! Tests of routing with constructed views of three nodes. Node 0 is the node under test.
//! It owns slot `{a}`, and node 1 owns slot `{b}`. Slot `{n}` has no owner.

use crate::testing::{Fixture, cluster_view};
use shoal_cluster::view::{NodeKey, SlotOwners, ViewRole};
use shoal_cluster::{ClientAddress, ClusterView, EndpointKind, MachineMessage};
use shoal_protocol::slot::key_slot;
use shoal_server_core::ClientService;
use std::collections::BTreeMap;
use std::sync::Arc;

const ME: NodeKey = NodeKey(0);
const OTHER: NodeKey = NodeKey(1);

fn slot(hash_tag: &str) -> u16 {
    key_slot(hash_tag.as_bytes())
}

fn view() -> ClusterView {
    let mut owners = SlotOwners::none();
    owners.set(slot("a"), Some(ME));
    owners.set(slot("b"), Some(OTHER));
    cluster_view(3, owners)
}

fn node_with(view: ClusterView) -> Fixture {
    node_configured(view, &[])
}

fn node_configured(view: ClusterView, directives: &[(&str, &str)]) -> Fixture {
    let mut all = vec![("cluster-enabled", "yes")];
    all.extend_from_slice(directives);
    let mut fixture = Fixture::with_configuration(&all);
    show(&mut fixture, view);
    fixture
}

fn show(fixture: &mut Fixture, mut view: ClusterView) {
    view.published_at = fixture.host.clock.monotonic;
    let message = MachineMessage::View { view: Arc::new(view), view_actions: Vec::new() };
    fixture.node.cluster_message(fixture.host.clock, &mut fixture.host, message);
}

/// Slot `{a}` is migrating from node 0 to node 1.
fn migrating() -> ClusterView {
    ClusterView { migrating: Arc::new(BTreeMap::from([(slot("a"), OTHER)])), ..view() }
}

/// Slot `{b}` is migrating from node 1 to node 0.
fn importing() -> ClusterView {
    ClusterView { importing: Arc::new(BTreeMap::from([(slot("b"), OTHER)])), ..view() }
}

/// Node 0 is a replica of node 1.
fn as_replica() -> ClusterView {
    ClusterView { role: ViewRole::Replica(Some(OTHER)), ..view() }
}

const MOVED_B: &str = "-MOVED 3300 127.0.0.1:7001";
const ASK_A: &str = "-ASK 15495 127.0.0.1:7001";
const ASK_LATER: &str = "-TRYAGAIN Multiple keys request during rehashing of slot";
const CROSSES: &str = "-CROSSSLOT Keys in request don't hash to the same slot";
const UNBOUND: &str = "-CLUSTERDOWN Hash slot not served";
const DOWN: &str = "-CLUSTERDOWN The cluster is down";

#[test]
fn settled_slots() {
    let mut fixture = node_with(view());
    fixture.check_all(&[
        ("SET {a}1 v", "+OK"),
        ("MSET {a}1 v {a}2 w", "+OK"),
        ("GET {b}1", MOVED_B),
        ("GET {n}1", UNBOUND),
        ("MGET {a}1 {b}1", CROSSES),
        ("MGET {b}1 {a}1", CROSSES),
        // The slot of the first key is checked before the other keys.
        ("MGET {n}1 {a}1", UNBOUND),
        ("MGET {a}1 {n}1", CROSSES),
        ("MGET {a}1 {a}1", "[\"v\", \"v\"]"),
        ("PING", "+PONG"),
        ("EXEC", "-ERR EXEC without MULTI"),
        ("SPUBLISH {b}c m", MOVED_B),
        ("SPUBLISH {a}c m", ":0"),
        ("SSUBSCRIBE {a}c {b}c", CROSSES),
        // ASKING has no effect for a slot that is not migrating. READONLY has no effect on a primary.
        ("ASKING", "+OK"),
        ("GET {b}1", MOVED_B),
        ("READONLY", "+OK"),
        ("GET {b}1", MOVED_B),
        ("MIGRATE h 1 {b}1 0 10", MOVED_B),
    ]);
}

#[test]
fn late_keys_of_an_abandoned_migrate_replace_nothing() {
    let mut fixture = node_with(view());
    let [abandoned, program, repeated] = [(); 3].map(|()| fixture.connect());
    fixture.check("SET {a}k old", "+OK");
    fixture.send_as(program, &["DUMP", "{a}k"]);
    let payload = fixture.values(program)[0].as_bytes().unwrap().to_vec();
    let restore = [b"RESTORE-ASKING".as_slice(), b"{a}k", b"0", &payload, b"REPLACE"];
    for source in [abandoned, repeated] {
        fixture.check_as(source, "CLIENT SETNAME shoal-node", "+OK");
    }
    fixture.send_as(repeated, &restore);
    assert_eq!(fixture.received(repeated), ["+OK"]);
    fixture.check("SET {a}k new", "+OK");
    fixture.send_as(abandoned, &restore);
    fixture.check("GET {a}k", "\"new\"");
    // Other programs can use several connections.
    fixture.send_as(program, &restore);
    fixture.check("GET {a}k", "\"old\"");
}

#[test]
fn sunsubscribe_takes_channels_of_any_slot() {
    let mut fixture = node_with(view());
    fixture.check_all(&[
        ("SUNSUBSCRIBE {b}c", "[\"sunsubscribe\", \"{b}c\", :0]"),
        ("SUNSUBSCRIBE {n}c", "[\"sunsubscribe\", \"{n}c\", :0]"),
        ("MULTI", "+OK"),
        ("SUNSUBSCRIBE {b}c", "+QUEUED"),
        ("GET {a}1", "+QUEUED"),
        ("EXEC", "[[\"sunsubscribe\", \"{b}c\", :0], nil]"),
    ]);
    let client = fixture.connect();
    fixture.run_as(client, "SSUBSCRIBE {a}c");
    fixture.send_as(client, &["SUNSUBSCRIBE", "{b}c", "{a}c"]);
    assert_eq!(
        fixture.received(client),
        ["[\"sunsubscribe\", \"{b}c\", :1]", "[\"sunsubscribe\", \"{a}c\", :0]"]
    );
}

#[test]
fn the_keys_of_a_slot_are_deleted() {
    let mut fixture = node_configured(view(), &[("notify-keyspace-events", "Eg")]);
    let listener = fixture.connect();
    fixture.run_as(listener, "PSUBSCRIBE __keyevent@0__:del");
    let watcher = fixture.connect();
    for number in 0..150 {
        fixture.run(&format!("SET {{a}}{number} v"));
    }
    fixture.check_as(watcher, "WATCH {a}1", "+OK");
    fixture.check_as(watcher, "MULTI", "+OK");
    fixture.check_as(watcher, "GET {a}1", "+QUEUED");
    let slot = slot("a");
    fixture.check_all(&[
        (&format!("CLUSTER FLUSHSLOT {}", slot - 1), "+OK"),
        ("DBSIZE", ":150"),
        (&format!("CLUSTER FLUSHSLOT {slot} NOW"), "-ERR syntax error"),
        (
            &format!("CLUSTER FLUSHSLOT {slot} SYNC SYNC"),
            "-ERR unknown subcommand or wrong number of arguments for 'flushslot'. Try CLUSTER HELP.",
        ),
        ("CLUSTER FLUSHSLOT 16384", "-ERR Invalid or out of range slot"),
        (&format!("CLUSTER FLUSHSLOT {slot} async"), "+OK"),
        ("DBSIZE", ":0"),
        (&format!("CLUSTER FLUSHSLOT {slot}"), "+OK"),
    ]);
    assert_eq!(fixture.received(listener).len(), 150);
    fixture.check_as(watcher, "EXEC", "nil");
}

#[test]
fn transactions() {
    let mut fixture = node_with(view());
    fixture.check_all(&[
        ("MULTI", "+OK"),
        ("SET {a}1 v", "+QUEUED"),
        ("SET {b}1 v", MOVED_B),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("MULTI", "+OK"),
        ("SET {a}1 v", "+QUEUED"),
        ("GET {a}2", "+QUEUED"),
        ("EXEC", "[+OK, nil]"),
        ("WATCH {a}1", "+OK"),
        ("MULTI", "+OK"),
        ("SET {a}1 v", "+QUEUED"),
    ]);
    // The node loses the slot between queuing and EXEC.
    // The client receives the original error, and the transaction ends.
    let mut lost = view();
    let owners = Arc::make_mut(&mut lost.owners);
    owners.set(slot("a"), Some(OTHER));
    show(&mut fixture, lost);
    fixture.check_all(&[
        ("EXEC", "-MOVED 15495 127.0.0.1:7001"),
        ("EXEC", "-ERR EXEC without MULTI"),
        ("MULTI", "+OK"),
        ("PING", "+QUEUED"),
        ("EXEC", "[+PONG]"),
    ]);
}

#[test]
fn transactions_over_two_slots() {
    let mut owners = SlotOwners::none();
    owners.set(slot("a"), Some(ME));
    owners.set(slot("b"), Some(ME));
    let mut fixture = node_with(cluster_view(3, owners));
    fixture.check_all(&[
        ("MULTI", "+OK"),
        ("SET {a}1 v", "+QUEUED"),
        ("SET {b}1 v", "+QUEUED"),
        ("EXEC", CROSSES),
        ("EXISTS {a}1", ":0"),
    ]);
}

#[test]
fn migrating_slots() {
    let mut fixture = node_with(view());
    fixture.run("MSET {a}1 v {a}2 w");
    fixture.run("SET {a}gone v PX 1");
    show(&mut fixture, migrating());
    fixture.advance_ms(1);
    fixture.check_all(&[
        ("GET {a}1", "\"v\""),
        ("GET {a}3", ASK_A),
        ("SET {a}3 v", ASK_A),
        ("MGET {a}1 {a}2", "[\"v\", \"w\"]"),
        ("MGET {a}1 {a}3", ASK_LATER),
        ("MGET {a}3 {a}1", ASK_LATER),
        ("MGET {a}3 {a}4", ASK_A),
        ("MGET {a}3 {a}3", ASK_A),
        // An expired key counts as missing, even if it has not been deleted yet.
        ("GET {a}gone", ASK_A),
        ("MGET {a}gone {a}1", ASK_LATER),
        ("GET {b}1", MOVED_B),
        // Shard channels stay until the whole slot has moved.
        ("SPUBLISH {a}c m", ":0"),
        // MIGRATE runs here. It finds no keys, and its reply says so.
        ("MIGRATE 127.0.0.1 7001 {a}3 0 10", "+NOKEY"),
        ("MULTI", "+OK"),
        ("GET {a}1", "+QUEUED"),
        ("GET {a}2", "+QUEUED"),
        ("EXEC", "[\"v\", \"w\"]"),
    ]);
    fixture.check_all(&[("MULTI", "+OK"), ("GET {a}1", "+QUEUED"), ("GET {a}2", "+QUEUED")]);
    let other = fixture.connect();
    fixture.check_as(other, "DEL {a}2", ":1");
    fixture.check("EXEC", ASK_LATER);
    fixture.check_all(&[("MULTI", "+OK"), ("GET {a}3", ASK_A), ("DISCARD", "+OK")]);
}

#[test]
fn importing_slots() {
    let mut fixture = node_with(importing());
    fixture.check_all(&[
        ("GET {b}1", MOVED_B),
        ("ASKING", "+OK"),
        ("SET {b}1 v", "+OK"),
        ("GET {b}1", MOVED_B),
        ("ASKING", "+OK"),
        ("GET {b}2", "nil"),
        ("ASKING", "+OK"),
        ("MGET {b}1 {b}2", ASK_LATER),
        // ASKING is over after the refused command.
        ("GET {b}1", MOVED_B),
        ("ASKING", "+OK"),
        ("MGET {b}2 {b}2", "[nil, nil]"),
        ("ASKING", "+OK"),
        ("MSET {b}1 v {b}1 w", "+OK"),
        ("ASKING", "+OK"),
        ("ASKING", "+OK"),
        ("GET {b}1", "\"w\""),
        // RESTORE-ASKING needs no previous ASKING. MIGRATE can also run on the target.
        ("RESTORE-ASKING {b}3 0 x", "-ERR DUMP payload version or checksum are wrong"),
        ("RESTORE {b}3 0 x", MOVED_B),
        ("MIGRATE 127.0.0.1 7001 {b}3 0 10", "+NOKEY"),
        ("SPUBLISH {b}c m", MOVED_B),
        // An ASKING is valid for a whole transaction.
        ("ASKING", "+OK"),
        ("MULTI", "+OK"),
        ("GET {b}1", "+QUEUED"),
        ("SET {b}1 x", "+QUEUED"),
        ("EXEC", "[\"w\", +OK]"),
        ("GET {b}1", MOVED_B),
    ]);
}

#[test]
fn replicas() {
    let mut fixture = node_with(as_replica());
    let channels = fixture.connect();
    fixture.check_as(channels, "SSUBSCRIBE {b}c", ">[\"ssubscribe\", \"{b}c\", :1]".trim_start_matches('>'));
    fixture.check_all(&[
        ("MULTI", "+OK"),
        ("SPUBLISH {b}c m", "+QUEUED"),
        ("EXEC", "[:1]"),
        ("GET {b}1", MOVED_B),
        ("READONLY", "+OK"),
        ("GET {b}1", "nil"),
        ("SET {b}1 v", MOVED_B),
        ("MULTI", "+OK"),
        ("GET {b}1", "+QUEUED"),
        ("EXEC", "[nil]"),
        ("MULTI", "+OK"),
        ("GET {b}1", "+QUEUED"),
        ("SET {b}1 v", MOVED_B),
        ("DISCARD", "+OK"),
        ("READWRITE", "+OK"),
        ("GET {b}1", MOVED_B),
        ("MULTI", "+OK"),
        ("GET {b}1", MOVED_B),
    ]);
}

#[test]
fn clusters_that_are_down() {
    let down = || ClusterView { is_ok: false, ..view() };
    let mut fixture = node_with(down());
    fixture.check_all(&[
        ("GET {a}1", DOWN),
        ("GET {b}1", DOWN),
        ("GET {n}1", UNBOUND),
        ("SPUBLISH {a}c m", ":0"),
        ("PING", "+PONG"),
    ]);
    let reads = [("cluster-allow-reads-when-down", "yes"), ("cluster-allow-pubsubshard-when-down", "no")];
    let mut fixture = node_configured(down(), &reads);
    let read_only = "-CLUSTERDOWN The cluster is down and only accepts read commands";
    fixture.check_all(&[
        ("GET {a}1", "nil"),
        ("GET {b}1", MOVED_B),
        ("SET {a}1 v", read_only),
        ("SPUBLISH {a}c m", DOWN),
    ]);
    let mut of_copy = down();
    of_copy.identity.exclusion = Some("This directory is a copy.".into());
    show(&mut fixture, of_copy);
    fixture.check("GET {a}1", DOWN);
    show(&mut fixture, view());
    fixture.check_all(&[("MULTI", "+OK"), ("SET {a}1 v", "+QUEUED")]);
    show(&mut fixture, down());
    fixture.check("EXEC", read_only);
}

#[test]
fn stale_views() {
    let mut fixture = node_with(view());
    fixture.check("GET {a}1", "nil");
    fixture.advance_ms(60_000);
    fixture.check_all(&[("GET {a}1", DOWN), ("PING", "+PONG")]);
    show(&mut fixture, view());
    fixture.check("GET {a}1", "nil");
}

/// A long command of one client ends in the same turn in which the next client is served.
#[test]
fn the_newest_view_counts_after_a_long_command() {
    let mut fixture = node_with(view());
    fixture.advance_ms(60_000);
    fixture.check("GET {a}1", DOWN);
    let newest = ClusterView { published_at: fixture.host.clock.monotonic, ..view() };
    let message = MachineMessage::View { view: Arc::new(newest), view_actions: Vec::new() };
    fixture.host.cluster_answers.push_back(message);
    let client = fixture.connect();
    fixture.node.requests_begin(fixture.host.clock, &mut fixture.host, client);
    fixture.node.requests_end(&mut fixture.host);
    fixture.check("GET {a}1", "nil");
}

#[test]
fn announced_names() {
    let with = |preferred_endpoint, hostname: Option<&str>| {
        let mut view = view();
        let config = Arc::make_mut(&mut view.config);
        config.preferred_endpoint = preferred_endpoint;
        for node in &mut view.nodes {
            node.hostname = hostname.map(Arc::from);
        }
        view
    };
    let id = "1".repeat(40);
    for (preferred, hostname, moved, node) in [
        (EndpointKind::Ip, None, "127.0.0.1", "\"127.0.0.1\", :7001, \"ID\""),
        (
            EndpointKind::Ip,
            Some("n.example"),
            "127.0.0.1",
            "\"127.0.0.1\", :7001, \"ID\", [\"hostname\", \"n.example\"]",
        ),
        (
            EndpointKind::Hostname,
            Some("n.example"),
            "n.example",
            "\"n.example\", :7001, \"ID\", [\"ip\", \"127.0.0.1\"]",
        ),
        (EndpointKind::Hostname, None, "?", "\"?\", :7001, \"ID\", [\"ip\", \"127.0.0.1\"]"),
        (
            EndpointKind::Unknown,
            Some("n.example"),
            "",
            "nil, :7001, \"ID\", [\"ip\", \"127.0.0.1\", \"hostname\", \"n.example\"]",
        ),
    ] {
        let mut fixture = node_with(with(preferred, hostname));
        fixture.check("GET {b}1", &format!("-MOVED 3300 {moved}:7001"));
        let slots = fixture.run("CLUSTER SLOTS");
        let expected = format!("[:3300, :3300, [{}]]", node.replace("ID", &id));
        assert!(slots.contains(&expected), "{expected} in {slots}");
        let shards = fixture.run("CLUSTER SHARDS");
        let has_hostname = shards.contains("\"hostname\", \"n.example\"");
        assert_eq!(has_hostname, hostname.is_some(), "{shards}");
    }
}

/// Clients receive the announced addresses for clients.
/// The address family is the same as that of the client's connection.
#[test]
fn addresses_for_clients() {
    let with = |client: ClientAddress| {
        let mut view = view();
        let client = client.if_any();
        view.nodes.iter_mut().for_each(|node| node.client = client.clone());
        view
    };
    let ipv4 = Some(Arc::from("192.0.2.7"));
    let both = ClientAddress {
        ipv4: ipv4.clone(),
        ipv6: Some(Arc::from("2001:db8::7")),
        port: 6407,
        tls_port: 6507,
    };
    for (client, by_ipv4, by_ipv6) in [
        (ClientAddress::default(), ("127.0.0.1", 7001), ("127.0.0.1", 7001)),
        (ClientAddress { ipv4, ..ClientAddress::default() }, ("192.0.2.7", 7001), ("127.0.0.1", 7001)),
        (ClientAddress { port: 6407, ..ClientAddress::default() }, ("127.0.0.1", 6407), ("127.0.0.1", 6407)),
        (
            ClientAddress { tls_port: 6407, ..ClientAddress::default() },
            ("127.0.0.1", 7001),
            ("127.0.0.1", 7001),
        ),
        (both, ("192.0.2.7", 6407), ("2001:db8::7", 6407)),
    ] {
        let mut fixture = node_with(with(client));
        let over_ipv4 = fixture.first();
        let over_ipv6 = fixture.connect_from("[2001:db8::99]:50000", true).unwrap();
        for (handle, (host, port)) in [(over_ipv4, by_ipv4), (over_ipv6, by_ipv6)] {
            fixture.check_as(handle, "GET {b}1", &format!("-MOVED 3300 {host}:{port}"));
            for (command, expected) in [
                ("CLUSTER SLOTS", format!("\"{host}\", :{port}, ")),
                (
                    "CLUSTER SHARDS",
                    format!("\"port\", :{port}, \"ip\", \"{host}\", \"endpoint\", \"{host}\""),
                ),
                ("CLUSTER NODES", format!(" {host}:{port}@")),
            ] {
                let shown = fixture.run_as(handle, command);
                assert!(shown.contains(&expected), "{expected} in {command}: {shown}");
            }
        }
    }
}

#[test]
fn the_router_names_the_reason_without_a_text() {
    use super::{Misroute, RequestKeys, Router};
    let mut ground = crate::testing::Ground::new("cluster-enabled yes");
    let router = Router::default();
    let now = ground.host.clock;
    ground.base.set_view(Arc::new(ClusterView { published_at: now.monotonic, ..view() }));
    let session = shoal_server_core::Session::new(1, Default::default(), now);
    let command = shoal_protocol::Command::lookup(b"mget").unwrap();
    for (keys, expected) in [
        (["a", "{a}2"], Ok(())),
        (["b", "b"], Err(Misroute::Elsewhere { slot: slot("b"), node: OTHER, is_ask: false })),
        (["a", "b"], Err(Misroute::Split)),
        (["n", "n"], Err(Misroute::Unserved)),
    ] {
        let request = shoal_protocol::OwnedRequest::new(["MGET", keys[0], keys[1]]);
        let keys = RequestKeys::new(command, request.as_request());
        assert_eq!(router.check(&ground.base, now, &session, &keys, command.flags), expected);
    }
}

#[test]
fn a_durable_source_refuses_writes_to_keys_that_may_have_a_copy_at_the_target() {
    use super::{Misroute, RequestKeys};
    let mut fixture = node_with(view());
    fixture.check("MSET {a}sent v {a}kept v", "+OK");
    show(&mut fixture, migrating());
    let check = |fixture: &Fixture, line: &str| {
        let request = shoal_protocol::OwnedRequest::new(line.split(' '));
        let command = shoal_protocol::Command::lookup(request.as_request().argument(0)).unwrap();
        let session = shoal_server_core::Session::new(1, Default::default(), fixture.host.clock);
        let keys = RequestKeys::new(command, request.as_request());
        fixture.node.cluster.router.check(
            &fixture.node.base,
            fixture.host.clock,
            &session,
            &keys,
            command.flags,
        )
    };
    assert_eq!(check(&fixture, "DEL {a}kept"), Ok(()), "without durability, the rules are those of Redis");
    fixture.node.base.core_mut().config.durability = shoal_config::Durability::Replicated;
    assert_eq!(
        check(&fixture, "DEL {a}kept"),
        Err(Misroute::StrayCopy),
        "another process has opened the slot"
    );

    let stray_copies = &mut fixture.node.cluster.router.stray_copies;
    stray_copies.record_opened(slot("a"));
    stray_copies.record_unanswered(slot("a"), b"{a}sent");
    for line in ["DEL {a}kept", "GET {a}sent", "MIGRATE h 1 {a}sent 0 10"] {
        assert_eq!(check(&fixture, line), Ok(()), "{line}");
    }
    for line in ["DEL {a}sent", "PEXPIRE {a}sent 1", "EVAL return 1 {a}sent"] {
        assert_eq!(check(&fixture, line), Err(Misroute::StrayCopy), "{line}");
    }
}
