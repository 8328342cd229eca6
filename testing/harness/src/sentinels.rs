//! Groups of servers that Sentinels watch.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use crate::connection::text_of;
use crate::{Connection, Kind, LATER, Server, Setup, wait_for};
use shoal_protocol::value::Value;

/// The name of the master in tests with one group.
pub const NAME: &str = "mymaster";
/// A Sentinel sends one PING per second, and counts the silence of a closed link from the last answer. With a limit near that
/// second, any closed link could begin a failover.
pub const DOWN_AFTER_MS: u32 = 3000;

/// A primary with replicas, and the Sentinels that watch them.
pub struct Watched {
    /// The primary comes first.
    pub servers: Vec<Server>,
    pub sentinels: Vec<Server>,
}

impl Watched {
    /// Starts a primary, two replicas, and a Sentinel of each kind. Waits until they know each other.
    pub fn start(servers: Kind, sentinels: &[Kind]) -> Self {
        let lines = format!(
            "sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}\nsentinel failover-timeout {NAME} 10000"
        );
        Self::start_with(servers, sentinels, &lines)
    }

    /// Does the same as [`Watched::start`], with these lines for the Sentinels after `sentinel monitor`.
    pub fn start_with(servers: Kind, sentinels: &[Kind], lines: &str) -> Self {
        Self::start_from(&Setup::new(servers), sentinels, lines)
    }

    /// Does the same as [`Watched::start_with`], with this setup for each server.
    pub fn start_from(servers: &Setup, sentinels: &[Kind], lines: &str) -> Self {
        let setup = || servers.clone().conf("repl-diskless-sync-delay 0\nrepl-ping-replica-period 1");
        let primary = setup().start();
        let follow = format!("replicaof 127.0.0.1 {}", primary.port());
        let replicas = [setup().conf(&follow).start(), setup().conf(&follow).start()];
        // A Sentinel learns about replicas from INFO of the primary, which it repeats only after ten seconds.
        replicas.iter().for_each(|replica| replica.wait_for_info("replication", "master_link_status", "up"));
        let servers: Vec<Server> = [primary].into_iter().chain(replicas).collect();
        let quorum = sentinels.len() / 2 + 1;
        let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} {quorum}\n{lines}", servers[0].port());
        let sentinels = sentinels.iter().map(|kind| Setup::sentinel(*kind, &monitor).start()).collect();
        let watched = Self { servers, sentinels };
        watched.wait_until_known();
        watched
    }

    /// Waits until a failover can succeed at the first attempt. All replicas can take over, and each Sentinel has a working
    /// link to every server and every other Sentinel.
    pub fn wait_until_known(&self) {
        for replica in &self.servers[1..] {
            replica.wait_until_it_follows(&self.servers[0]);
        }
        for sentinel in &self.sentinels {
            wait_until_it_knows(sentinel, NAME, self.servers.len() - 1, self.sentinels.len() - 1);
        }
    }

    /// Waits until all Sentinels name the same new primary. Returns its index.
    pub fn wait_for_new_primary(&self, old: usize) -> usize {
        wait_for("all Sentinels name a new primary", LATER, || {
            let running = self.sentinels.iter().filter(|sentinel| sentinel.is_started());
            let ports: Vec<u16> = running.map(|sentinel| primary_port(sentinel, NAME)).collect();
            let index =
                self.servers.iter().position(|server| ports.iter().all(|port| *port == server.port()));
            index.filter(|index| *index != old)
        })
    }

    /// Waits until all Sentinels name the same new primary, it accepts writes, and the other running servers follow it. Returns
    /// its index.
    pub fn wait_for_failover(&self, old: usize) -> usize {
        let new = self.wait_for_new_primary(old);
        self.servers[new].wait_for_info("replication", "role", "master");
        wait_for("writes succeed", LATER, || self.servers[new].call(&["SET", "failover", "ended"]) == "OK");
        let port = self.servers[new].port().to_string();
        for (index, server) in self.servers.iter().enumerate() {
            if index != new && server.is_started() {
                server.wait_for_info("replication", "master_port", &port);
                server.wait_for_info("replication", "master_link_status", "up");
            }
        }
        new
    }
}

/// Waits until a Sentinel has an answer from this number of replicas and of other Sentinels, and suspects none.
pub fn wait_until_it_knows(sentinel: &Server, name: &str, replicas: usize, others: usize) {
    for (list, flags, count) in [("REPLICAS", "slave", replicas), ("SENTINELS", "sentinel", others)] {
        wait_for(&format!("{count} healthy {list} at {}", sentinel.address()), LATER, || {
            let reply = sentinel.connect().call(&["SENTINEL", list, name]);
            let has = |member: &Value, field: &str, check: &dyn Fn(&str) -> bool| {
                member.field(field).is_some_and(|value| check(&text_of(value)))
            };
            // The run id of a replica comes with its first INFO. Before that, it is not a candidate.
            let is_healthy = |member: &Value| {
                has(member, "flags", &|text| text == flags) && has(member, "runid", &|id| !id.is_empty())
            };
            reply
                .as_elements()
                .is_some_and(|members| members.len() == count && members.iter().all(is_healthy))
        });
    }
}

/// The port of the primary that a Sentinel names. 0 if it does not answer.
pub fn primary_port(sentinel: &Server, name: &str) -> u16 {
    let reply = sentinel
        .try_connect()
        .and_then(|mut connection| connection.try_call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name]));
    let port = reply.as_ref().and_then(|reply| reply.as_elements()?.get(1)?.as_text());
    port.and_then(|port| port.parse().ok()).unwrap_or(0)
}

/// A field of SENTINEL MASTER.
pub fn field_of(sentinel: &Server, name: &str, field: &str) -> Option<String> {
    let reply = sentinel.try_connect()?.try_call(&["SENTINEL", "MASTER", name])?;
    let elements: Vec<String> = reply.as_elements()?.iter().map(text_of).collect();
    elements.chunks(2).find(|pair| pair[0] == field).map(|pair| pair[1].clone())
}

/// Subscribes to all events of a Sentinel.
pub fn events(sentinel: &Server) -> Connection {
    let mut connection = sentinel.connect();
    connection.call(&["PSUBSCRIBE", "*"]);
    connection
}

/// Reads events until one has this name. Returns all as `name payload`, that one last.
pub fn events_until(events: &mut Connection, name: &str) -> Vec<String> {
    let mut seen = Vec::new();
    loop {
        let message = events.read();
        let words: Vec<String> = message.as_elements().unwrap_or_default().iter().map(text_of).collect();
        seen.push(words[2..].join(" "));
        if words[2] == name {
            return seen;
        }
    }
}
