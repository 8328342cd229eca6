//! An upstream whose owner, clients and servers are played by the tests.

use crate::layout::{Address, Layout, ReadPolicy, ServersConfig, ShardsConfig};
use crate::upstream::Origin;
use crate::{Event, LinkDialect, LinkId, NamedShard, Settings, Shape, Upstream, View, link_choice};
use shoal_protocol::{Command, OwnedRequest};
use shoal_server_core::{ClientCore, Handle, Identity, ServerIdentity};
use shoal_state_machine::Now;
use std::collections::BTreeMap;

/// The server 1 has the key `k2`, and the server 2 has `k1`.
pub(crate) struct Fixture {
    pub upstream: Upstream,
    pub core: ClientCore,
    pub now: Now,
    pub client: Handle,
    /// The latest connections by the ports of their servers.
    pub links: BTreeMap<u16, (LinkId, Handle)>,
    /// The other events.
    pub events: Vec<Event>,
}

impl Fixture {
    pub fn new() -> Self {
        Self::with_dialect(LinkDialect::SHOAL)
    }

    pub fn with_dialect(dialect: LinkDialect) -> Self {
        let now = Now::default();
        let layout = Layout::Cluster { nodes: Vec::new() };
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
        let mut upstream = Upstream::new(now, settings, 1);
        let client = core.clients.insert(session);
        upstream.state_mut().clients_mut().admit(client);
        let mut fixture = Self { upstream, core, now, client, links: BTreeMap::new(), events: Vec::new() };
        fixture.view(2);
        fixture
    }

    /// Gives the upper half of the slots to this server.
    pub fn view(&mut self, upper: u16) {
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
    pub fn wait_ms(&mut self, ms: u64) {
        let Self { upstream, core, now, .. } = self;
        now.monotonic = now.monotonic.plus_ms(ms);
        upstream.check_servers(core, *now);
        upstream.send_due(core, *now);
        while let Some(event) = upstream.state_mut().take_event() {
            if let Event::Connect { link, address: Address::Tcp { port, .. } } = event {
                self.links
                    .insert(port, (link, upstream.open_link(core, *now, link, Identity::default()).unwrap()));
            } else {
                self.events.push(event);
            }
        }
    }

    pub fn ask(&mut self, line: &str) {
        let Self { upstream, core, now, client, .. } = self;
        let owned = OwnedRequest::new(line.split(' '));
        let request = owned.as_request();
        let server = upstream.primary_of(request.argument(1)).unwrap();
        let link = link_choice::choose(upstream.state_mut(), core, server, *client);
        let expected =
            upstream.expect(core, *now, *client, Command::lookup(request.argument(0)), Shape::Whole);
        upstream.state_mut().send(core, link, expected, |output| request.write_to(output));
        self.wait_ms(0);
    }

    /// Returns the parts that are for the owner.
    pub fn answer(&mut self, port: u16, bytes: &str) -> Vec<(Origin, Vec<u8>)> {
        let mut input = self.upstream.input(self.links[&port].0, bytes.as_bytes()).unwrap();
        let mut passed = Vec::new();
        while let Some((origin, reply)) = self.upstream.read(&mut self.core, self.now, &mut input) {
            passed.push((origin, reply.to_vec()));
        }
        self.wait_ms(0);
        passed
    }

    pub fn hang_up(&mut self, port: u16) {
        self.upstream.link_ended(&mut self.core, self.now, self.links[&port].1);
        self.wait_ms(0);
    }

    /// The new output for a server, or for the client with port 0.
    /// Lengths are left out, and lines are joined by spaces.
    pub fn output(&mut self, port: u16) -> String {
        let handle = if port == 0 { self.client } else { self.links[&port].1 };
        let bytes = std::mem::take(self.core.output_mut(handle).unwrap()).to_vec();
        let lines = str::from_utf8(&bytes).unwrap().lines().filter(|line| !line.starts_with(['*', '$']));
        lines.collect::<Vec<_>>().join(" ")
    }
}
