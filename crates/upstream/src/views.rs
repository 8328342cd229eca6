//! Changes of the servers. The owner finds out which servers exist, and passes on each view.
//!
//! Clients must leave a primary that was replaced. A frozen server closes no connection, so they would wait for ever.

use crate::layout::{Address, ServerAddress};
use crate::links::{Expected, LinkKind, Purpose};
use crate::pool::servers::Role;
use crate::replies::Redirection;
use crate::upstream::{Event, Upstream};
use shoal_server_core::ClientCore;
use shoal_state_machine::{Monotonic, Now};

/// The time in which a replaced primary can send its last replies.
const LAST_REPLIES_MS: u64 = 1000;
const REPLACED: &str = "is no longer a primary";

/// The present servers.
#[derive(Debug)]
pub enum View {
    /// The first and the last slot of each range, with their shard.
    Slots(Vec<(u16, u16, NamedShard)>),
    /// Groups with their places in the configuration. The other groups keep their servers.
    Groups { groups: Vec<(usize, NamedShard)>, sentinels: Vec<ServerAddress> },
}

/// A primary with its replicas.
#[derive(Debug)]
pub struct NamedShard {
    /// Ranges of slots with the same name belong to one shard. Groups need none.
    pub name: String,
    pub primary: Address,
    pub replicas: Vec<Address>,
}

#[derive(Debug)]
pub(crate) struct Views {
    /// The connection on which the owner asks for views, and its server.
    source: Option<(usize, usize)>,
    missing_since: Option<Monotonic>,
}

impl Views {
    pub fn new(now: Monotonic) -> Self {
        Self { source: None, missing_since: Some(now) }
    }

    /// The time since which no source has answered.
    pub fn missing_since(&self) -> Option<Monotonic> {
        self.missing_since
    }

    /// Returns the connection of the source.
    fn lose_source(&mut self, now: Monotonic) -> Option<usize> {
        self.missing_since.get_or_insert(now);
        self.source.take().map(|(link, _)| link)
    }
}

impl Upstream {
    /// Uses these servers from now on. Returns true if [`Upstream::end_replaced_links`] has work.
    pub fn apply_view(&mut self, core: &mut ClientCore, now: Now, view: View) -> bool {
        let Some(views) = &mut self.views else { return false };
        views.missing_since = None;
        let primaries = self.pool.primaries();
        self.pool.learn_view(view);
        let has_marked = self.mark_replaced(core, now, primaries);
        self.forget_unnamed(core);
        self.holds.hurry(now.monotonic);
        has_marked
    }

    /// Learns from a redirection that the owner has read on this connection.
    pub(crate) fn learn_redirection(&mut self, link: usize, redirection: Redirection) {
        if let (Redirection::Moved { slot, address }, true) = (redirection, self.pool.is_cluster()) {
            self.pool.learn_move(slot, address, self.links[link].server);
        }
        self.doubt_view();
    }

    pub(crate) fn doubt_view(&mut self) {
        if self.views.is_some() && self.events.back() != Some(&Event::ViewInDoubt) {
            self.events.push_back(Event::ViewInDoubt);
        }
    }

    /// Whether the connection of [`Upstream::choose_source`] still exists.
    pub fn has_source(&self) -> bool {
        self.source().is_some_and(|(link, server)| {
            self.links[link].server == Some(server) && self.links[link].purpose == Purpose::Discovery
        })
    }

    /// Prepares a connection for questions about the present servers. See [`crate::Origin::Source`].
    pub fn choose_source(&mut self, source: &ServerAddress, role: Role) {
        let (server, index) = (self.pool.learn(source, role), self.unused_link());
        let link = &mut self.links[index];
        (link.server, link.kind, link.purpose) = (Some(server), LinkKind::default(), Purpose::Discovery);
        self.views.iter_mut().for_each(|views| views.source = Some((index, server)));
    }

    pub fn source_address(&self) -> Option<&Address> {
        self.source().map(|(_, server)| &self.pool.servers[server].address)
    }

    pub fn ask_source(&mut self, core: &mut ClientCore, now: Now, request: &[u8], limit_ms: u32) {
        if let Some((link, _)) = self.source() {
            self.send(core, link, Expected::unanswered(now, limit_ms), |output| output.extend(request));
        }
    }

    /// Closes the connection to a source that has no view.
    pub fn drop_source(&mut self, core: &mut ClientCore, now: Now) {
        if let Some(link) = self.views.as_mut().and_then(|views| views.lose_source(now.monotonic)) {
            self.drop_link(core, link);
        }
    }

    pub(crate) fn source_failed(&mut self, now: Now) {
        if let Some(views) = &mut self.views {
            views.lose_source(now.monotonic);
            self.events.push_back(Event::SourceFailed(now.monotonic));
        }
    }

    fn source(&self) -> Option<(usize, usize)> {
        self.views.as_ref()?.source
    }

    /// Marks the connections to those of these servers that are no longer primaries. Returns false if there are none.
    fn mark_replaced(&mut self, core: &mut ClientCore, now: Now, mut servers: Vec<usize>) -> bool {
        let primaries = self.pool.primaries();
        servers.retain(|server| !primaries.contains(server));
        let mut has_marked = false;
        for index in 0..self.links.len() {
            let link = &mut self.links[index];
            let Some(server) = link.server.filter(|server| servers.contains(server)) else { continue };
            if link.purpose == Purpose::Discovery || link.is_closed() {
                continue;
            }
            (link.replaced_at, has_marked) = (Some(now.monotonic), true);
            if link.purpose == Purpose::Shared
                && self.pool.servers[server].is_replica()
                && self.pool.is_cluster()
            {
                self.send_ignored(core, now, index, b"*1\r\n$8\r\nREADONLY\r\n");
            }
        }
        has_marked
    }

    /// Ends the marked connections on which a client still waits. Returns true if a later call has more work.
    pub(crate) fn end_replaced_links(&mut self, core: &mut ClientCore, now: Now) -> bool {
        for index in 0..self.links.len() {
            let link = &mut self.links[index];
            let Some(at) = link.replaced_at.take_if(|at| now.monotonic.ms_since(*at) >= LAST_REPLIES_MS)
            else {
                continue;
            };
            if link.owner.is_some() || link.requests().front().is_some_and(|oldest| oldest.since <= at) {
                self.fail_open_link(core, now, index, REPLACED);
            }
        }
        self.links.iter().any(|link| link.replaced_at.is_some())
    }

    /// Drops the servers that no longer belong to a shard. Those with open requests stay: a second connection to the same server could
    /// overtake the first one.
    fn forget_unnamed(&mut self, core: &mut ClientCore) {
        // A node without slots can still answer questions.
        let asked = self.source().map(|(_, server)| server);
        let unnamed = self.pool.servers.iter().filter(|&(index, server)| {
            server.role != Role::Sentinel
                && server.open_requests == 0
                && !self.pool.has_shard_with(index)
                && asked != Some(index)
        });
        let unnamed: Vec<usize> = unnamed.map(|(index, _)| index).collect();
        for server in unnamed {
            self.notice(server, "has left the pool");
            self.retire_links(core, server);
            self.pool.servers.remove(server);
        }
    }
}
