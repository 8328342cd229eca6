//! An upstream whose owner, clients and servers are played by the tests.

use crate::layout::{Address, Layout, ReadPolicy, ServersConfig, ShardsConfig};
use crate::{Event, Fault, LinkDialect, LinkId, NamedShard, Origin, Settings, Shape, Upstream, View};
use shoal_protocol::{Command, OwnedRequest};
use shoal_server_core::{ClientCore, Handle, Identity, ServerIdentity};
use shoal_state_machine::Now;
use std::collections::BTreeMap;

/// The server 1 has the key `k2`, and the server 2 has `k1`.
struct Fixture {
    upstream: Upstream,
    core: ClientCore,
    now: Now,
    client: Handle,
    /// The latest connections by the ports of their servers.
    links: BTreeMap<u16, (LinkId, Handle)>,
    /// The other events.
    events: Vec<Event>,
}

impl Fixture {
    fn new() -> Self {
        Self::with_dialect(LinkDialect::SHOAL)
    }

    fn with_dialect(dialect: LinkDialect) -> Self {
        let (now, layout) = (Now::default(), Layout::Cluster { nodes: Vec::new() });
        let reading = ReadPolicy { primary: 1, ..ReadPolicy::default() };
        let settings = Settings {
            dialect,
            servers: ServersConfig::Shards(ShardsConfig { layout, reading, refresh_ms: 1000 }),
            has_views: true,
            password: None,
            database: 0,
            limit_ms: 400,
            connections_per_server: 1,
            preconnect: false,
            failure_limit: 1,
            retry_ms: 1000,
            monitors: Vec::new(),
        };
        let mut core =
            ClientCore::new(shoal_config::Config::default(), ServerIdentity::default(), |_| true, now)
                .unwrap();
        let session = core.new_session(now, Identity::default());
        let (mut upstream, client) = (Upstream::new(now, settings, 1), core.clients.insert(session));
        upstream.admit(client);
        let mut fixture = Self { upstream, core, now, client, links: BTreeMap::new(), events: Vec::new() };
        fixture.view(2);
        fixture
    }

    /// Gives the upper half of the slots to this server.
    fn view(&mut self, upper: u16) {
        let shard = |port: u16| {
            let primary = Address::Tcp { host: "host".to_owned(), port };
            NamedShard { name: port.to_string(), primary, replicas: Vec::new() }
        };
        self.upstream.apply_view(
            &mut self.core,
            self.now,
            View::Slots(vec![(0, 8191, shard(1)), (8192, 16383, shard(upper))]),
        );
        self.wait_ms(0);
    }

    /// Also opens the connections that are due.
    fn wait_ms(&mut self, ms: u64) {
        let Self { upstream, core, now, .. } = self;
        now.monotonic = now.monotonic.plus_ms(ms);
        upstream.check_servers(core, *now);
        upstream.send_due(core, *now);
        while let Some(event) = upstream.take_event() {
            if let Event::Connect { link, address: Address::Tcp { port, .. } } = event {
                self.links
                    .insert(port, (link, upstream.open_link(core, *now, link, Identity::default()).unwrap()));
            } else {
                self.events.push(event);
            }
        }
    }

    fn ask(&mut self, line: &str) {
        let Self { upstream, core, now, client, .. } = self;
        let owned = OwnedRequest::new(line.split(' '));
        let request = owned.as_request();
        let server = upstream.primary_of(request.argument(1)).unwrap();
        let link = upstream.choose_link(core, server, *client);
        let expected =
            upstream.expect(core, *now, *client, Command::lookup(request.argument(0)), Shape::Whole);
        upstream.send(core, link, expected, |output| request.write_to(output));
        self.wait_ms(0);
    }

    /// Returns the parts that are for the owner.
    fn answer(&mut self, port: u16, bytes: &str) -> Vec<(Origin, Vec<u8>)> {
        let mut input = self.upstream.input(self.links[&port].0, bytes.as_bytes()).unwrap();
        let mut passed = Vec::new();
        while let Some((origin, reply)) = self.upstream.read(&mut self.core, self.now, &mut input) {
            passed.push((origin, reply.to_vec()));
        }
        self.wait_ms(0);
        passed
    }

    fn hang_up(&mut self, port: u16) {
        self.upstream.link_ended(&mut self.core, self.now, self.links[&port].1);
        self.wait_ms(0);
    }

    /// The new output for a server, or for the client with port 0. Lengths are left out, and lines are joined by spaces.
    fn output(&mut self, port: u16) -> String {
        let handle = if port == 0 { self.client } else { self.links[&port].1 };
        let bytes = std::mem::take(self.core.output_mut(handle).unwrap()).to_vec();
        let lines = str::from_utf8(&bytes).unwrap().lines().filter(|line| !line.starts_with(['*', '$']));
        lines.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn replies_keep_the_order_through_redirections() {
    let mut fixture = Fixture::new();
    fixture.ask("GET k1");
    fixture.ask("GET k2");
    fixture.upstream.reply(&mut fixture.core, fixture.client, b"+own\r\n");
    fixture.answer(1, "+second\r\n");
    fixture.answer(2, "-ASK 12706 :3\r\n");
    assert_eq!([0, 3].map(|port| fixture.output(port)), ["", "ASKING GET k1"]);
    assert!(fixture.upstream.must_wait(fixture.client, false) && fixture.events == [Event::ViewInDoubt]);
    fixture.answer(3, "+OK\r\n+fir");
    fixture.answer(3, "st\r\n");
    assert_eq!(fixture.output(0), "+first +second +own");
    assert!(!fixture.upstream.must_wait(fixture.client, false));
}

#[test]
fn only_requests_without_an_effect_wait_for_the_next_view() {
    let mut fixture = Fixture::new();
    fixture.ask("INCR k1");
    fixture.ask("GET k1");
    fixture.hang_up(2);
    assert_eq!(fixture.output(0), "-ERR host:2: has closed the connection before its reply");
    fixture.view(3);
    assert_eq!(fixture.output(3), "GET k1");
    fixture.wait_ms(400);
    assert_eq!(fixture.output(0), "-ERR host:3: has not replied in time");
}

#[test]
fn the_owner_gets_messages_and_learns_of_lost_connections() {
    let mut fixture = Fixture::new();
    let Fixture { upstream, core, now, client, .. } = &mut fixture;
    let (client, link) = (*client, upstream.take_feed_link(core, *client, 0));
    upstream.send_stream(core, link, |output| output.extend(b"SUBSCRIBE a\r\n"));
    let bound = upstream.bind_transaction(core, client, 1, false);
    upstream.send_ignored(core, *now, bound, b"WATCH k1\r\n");
    fixture.wait_ms(0);
    let message = |text: &[u8]| (Origin::Feed { client, link }, text.to_vec());
    assert_eq!(fixture.answer(1, "+a\r\n+b\r\n+"), [message(b"+a\r\n"), message(b"+b\r\n")]);
    assert_eq!(fixture.answer(1, "c\r\n"), [message(b"+c\r\n")]);
    fixture.hang_up(2);
    assert_eq!(fixture.events.last(), Some(&Event::LinkLost { client, link: bound }));
    assert_eq!(fixture.upstream.binding(client).fault, Some(Fault::Unwatched));
}

#[test]
fn no_write_passes_a_select_on_a_connection_that_is_being_prepared() {
    let mut fixture = Fixture::new();
    let Fixture { upstream, core, now, client, .. } = &mut fixture;
    upstream.select(*client, 1);
    let link = upstream.begin_tracking(core, *client, 0, Vec::new(), false);
    upstream.send_ignored(core, *now, link, b"CLIENT TRACKING ON\r\n");
    fixture.wait_ms(0);
    fixture.upstream.select(fixture.client, 2);
    fixture.upstream.follow_session(&mut fixture.core, fixture.now, fixture.client);
    fixture.ask("SET k2 v");
    fixture.answer(1, "+OK\r\n+OK\r\n");
    assert_eq!(fixture.output(1), "SELECT 1 CLIENT TRACKING ON SELECT 2");
    fixture.answer(1, "+OK\r\n");
    assert_eq!(fixture.output(1), "SET k2 v");
}

const MOVED: &str = "-MOVED 12706 :3\r\n";

#[test]
fn a_write_is_not_sent_again_after_a_later_one_to_its_key() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, MOVED);
    // The slot is back.
    fixture.answer(2, "+OK\r\n");
    fixture.wait_ms(100);
    assert!(!fixture.links.contains_key(&3), "the first write would replace the second one");
    let output = fixture.output(0);
    assert!(output.starts_with("-TRYAGAIN ") && output.ends_with(" +OK"), "{output}");
}

#[test]
fn a_write_is_not_sent_again_after_a_later_one_that_may_have_run() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, "-CLUSTERDOWN The cluster is down\r\n");
    fixture.hang_up(2);
    fixture.view(3);
    assert!(!fixture.links.contains_key(&3));
    assert!(fixture.output(0).starts_with("-CLUSTERDOWN The cluster is down -ERR host:2"));
}

#[test]
fn a_read_that_has_overtaken_a_write_is_repeated() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 new");
    fixture.ask("GET k1");
    fixture.answer(2, &format!("{MOVED}+old\r\n"));
    fixture.wait_ms(10);
    assert_eq!(fixture.output(3), "SET k1 new GET k1");
    fixture.answer(3, "+OK\r\n+new\r\n");
    assert_eq!(fixture.output(0), "+OK +new");
}

#[test]
fn a_key_that_has_moved_is_not_overtaken_by_its_neighbours() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET {k1}x b");
    fixture.answer(2, "-ASK 12706 :3\r\n+OK\r\n");
    assert_eq!(fixture.output(3), "ASKING SET k1 a");
}

#[test]
fn writes_that_are_sent_to_different_servers_follow_each_other() {
    let mut fixture = Fixture::new();
    fixture.ask("SET k1 a");
    fixture.ask("SET k1 b");
    fixture.answer(2, &format!("{MOVED}-MOVED 12706 :4\r\n"));
    assert!(fixture.output(3) == "SET k1 a" && !fixture.links.contains_key(&4));
    fixture.answer(3, "+OK\r\n");
    assert_eq!(fixture.output(4), "SET k1 b");
}

#[test]
fn no_request_joins_a_large_reply_of_another_client() {
    let mut fixture = Fixture::with_dialect(LinkDialect { has_lanes: true, ..LinkDialect::SHOAL });
    let reader = fixture.client;
    let session = fixture.core.new_session(fixture.now, Identity::default());
    let other = fixture.core.clients.insert(session);
    fixture.upstream.admit(other);
    let link_of = |fixture: &mut Fixture, client| {
        assert!(!fixture.upstream.must_wait(client, false));
        let server = fixture.upstream.primary_of(b"k1").unwrap();
        fixture.upstream.choose_link(&mut fixture.core, server, client)
    };
    let usual = link_of(&mut fixture, other);
    assert_eq!(link_of(&mut fixture, reader), usual);
    fixture.ask("GET k1");
    fixture.ask("GET k1");
    let half = "x".repeat(300_000);
    fixture.answer(2, &format!("$600000\r\n{half}"));
    assert_ne!(link_of(&mut fixture, other), usual, "the large reply is arriving");
    assert_eq!(link_of(&mut fixture, reader), usual, "its client keeps its order");
    fixture.answer(2, &format!("{half}\r\n"));
    assert_eq!(link_of(&mut fixture, other), usual);
    assert!(fixture.upstream.must_wait(reader, false), "the pipeline drains before its lane changes");
    fixture.answer(2, "+small\r\n");
    assert_ne!(link_of(&mut fixture, reader), usual, "further large replies are probable");
}
