//! Connections that one client has for itself: for a transaction, a command that waits, subscriptions or client-side caching.

use crate::clients::Messages;
use crate::links::link::Link;
use crate::links::{Expected, LinkKind, Purpose, Task};
use crate::replies::{Answer, error};
use crate::upstream::Upstream;
use shoal_protocol::CommandId;
use shoal_protocol::value::encode_request;
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

/// The maximum number of connections to a server that wait for the next transaction. Further ones are closed.
const SPARE_LINKS_MAX: usize = 16;

const SERVERS_CHANGED: &str = "the servers of the pool have changed";

/// The connection of a transaction, from WATCH or MULTI on.
#[derive(Clone, Copy, Debug, Default)]
pub struct Binding {
    /// The servers can change, so they get the commands only with EXEC.
    pub is_movable: bool,
    pub link: Option<usize>,
    /// Whether a node that imports their slot has the keys of the first WATCH. Other keys may not be there yet.
    pub is_asking: bool,
    pub fault: Option<Fault>,
}

/// The reason why EXEC must fail. A later one in this list replaces an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The server of the keys does not watch them.
    Unwatched,
    /// A command was refused.
    Refused,
    /// The connection with the earlier commands was lost, so no further command is accepted.
    Lost,
}

impl Binding {
    /// A connection of the client has ended.
    pub(crate) fn lose_link(&mut self, link: usize) {
        if self.link.take_if(|own| *own == link).is_some() {
            self.fault = self.fault.max(Some(if self.is_movable { Fault::Unwatched } else { Fault::Lost }));
        }
    }
}

/// A client with CLIENT TRACKING has its own connection to each server that it uses, because each server must remember the keys that
/// it has read.
#[derive(Debug)]
pub(crate) struct Tracking {
    /// The request that begins the tracking on each connection.
    setup: Vec<u8>,
    /// The servers and their connections.
    links: Vec<(usize, usize)>,
    /// CLIENT CACHING, which must come directly before the next command.
    caching: Vec<u8>,
    is_broadcast: bool,
}

impl Upstream {
    /// A connection to a server that only this client uses.
    pub fn take_own_link(&mut self, core: &ClientCore, client: Handle, server: usize) -> usize {
        self.take_link(core, client, server, Purpose::Own)
    }

    /// A connection to a server on which this subscriber gets its messages. See [`crate::Origin::Feed`].
    pub(crate) fn take_feed_link(&mut self, core: &ClientCore, client: Handle, server: usize) -> usize {
        let index = self.take_own_link(core, client, server);
        self.links[index].purpose = Purpose::Feed;
        index
    }

    fn take_link(&mut self, core: &ClientCore, client: Handle, server: usize, purpose: Purpose) -> usize {
        let kind = self.link_kind(core, client);
        let fits = |link: &Link| {
            purpose == Purpose::Own && link.server == Some(server) && link.kind == kind && link.is_spare()
        };
        let index = self.links.iter().position(fits).unwrap_or_else(|| self.unused_link());
        let link = &mut self.links[index];
        (link.server, link.kind, link.purpose, link.owner) = (Some(server), kind, purpose, Some(client));
        index
    }

    /// Lets other clients use a connection after its last reply.
    pub fn free_own_link(&mut self, core: &mut ClientCore, index: usize) {
        let link = &mut self.links[index];
        if matches!(link.purpose, Purpose::Own | Purpose::Feed) {
            (link.purpose, link.owner) = (Purpose::Own, None);
            self.end_if_unneeded(core, index);
        }
    }

    /// Closes a connection without requests if its server has enough spare ones, or has left the pool.
    pub(crate) fn end_if_unneeded(&mut self, core: &mut ClientCore, index: usize) {
        let is_spare = |link: &&Link| link.is_spare() && link.server == self.links[index].server;
        if self.links[index].is_spare() && self.links.iter().filter(is_spare).count() > SPARE_LINKS_MAX {
            self.links[index].server = None;
        }
        self.end_if_retired(core, index);
    }

    /// Closes a connection whose client has new ones.
    pub(crate) fn end_private_link(&mut self, core: &mut ClientCore, index: usize) {
        let owner = self.links[index].owner.take();
        if let Some(binding) = owner.and_then(|owner| self.clients[owner.0 as usize].binding.as_mut()) {
            binding.lose_link(index);
        }
        self.drop_link(core, index);
    }

    /// Closes the connections that only this client has used.
    pub(crate) fn end_own_links(&mut self, core: &mut ClientCore, client: Handle) {
        for index in 0..self.links.len() {
            let link = &self.links[index];
            let waits = link.purpose == Purpose::Own
                && link.requests().iter().any(|expected| expected.to.is_some_and(|to| to.client == client));
            if link.owner == Some(client) || waits {
                self.end_private_link(core, index);
            }
        }
    }

    /// Closes the connections of open transactions, because their servers may change. With `has_new_channels`, also those of
    /// subscribers.
    pub(crate) fn end_bound_links(&mut self, core: &mut ClientCore, has_new_channels: bool) {
        let error = error(SERVERS_CHANGED);
        for index in 0..self.links.len() {
            let Link { owner, purpose, .. } = self.links[index];
            if owner.is_some() && (has_new_channels || purpose != Purpose::Feed) {
                self.disconnect(core, index);
                for expected in self.reset(core, index) {
                    expected.to.iter().for_each(|to| self.sent_ended(core, to));
                    self.answer(core, &expected, Answer::Error(&error));
                }
            }
        }
    }

    /// Follows SELECT or HELLO. The client uses other shared connections from now on, and its own connections change.
    pub fn follow_session(&mut self, core: &mut ClientCore, now: Now, client: Handle) {
        self.wait_for_replies(client);
        let state = &self.clients[client.0 as usize];
        let tracked = state.tracking.iter().flat_map(|tracking| &tracking.links).map(|&(_, link)| link);
        let links: Vec<usize> = tracked.chain(state.binding.and_then(|binding| binding.link)).collect();
        let kind = self.link_kind(core, client);
        links.into_iter().for_each(|index| self.change_kind(core, now, index, kind));
    }

    fn change_kind(&mut self, core: &mut ClientCore, now: Now, index: usize, new: LinkKind) {
        let old = std::mem::replace(&mut self.links[index].kind, new);
        let hello = [("HELLO", if new.is_resp3 { 3 } else { 2 })]
            .into_iter()
            .filter(|_| old.is_resp3 != new.is_resp3);
        let select = [("SELECT", new.database)].into_iter().filter(|_| old.database != new.database);
        for (name, value) in hello.chain(select) {
            let mut request = Vec::new();
            encode_request(&[name, &value.to_string()], &mut request);
            self.send_own(core, now, index, &request, 0);
        }
        // If the server refuses SELECT, the next requests would run in the old database. So they wait for its reply.
        if old.database != new.database {
            // The client has no open requests, so only those of the proxy can still wait here.
            self.links[index].prepare_again(core);
        }
    }

    /// A copy of the state of a client's transaction, which begins if there is none.
    pub(crate) fn binding(&mut self, client: Handle) -> Binding {
        *self.binding_mut(client)
    }

    fn binding_mut(&mut self, client: Handle) -> &mut Binding {
        let new = Binding { is_movable: self.views.is_some(), ..Binding::default() };
        self.clients[client.0 as usize].binding.get_or_insert(new)
    }

    pub(crate) fn fail_transaction(&mut self, client: Handle, fault: Fault) {
        let binding = self.binding_mut(client);
        binding.fault = binding.fault.max(Some(fault));
    }

    /// Gives the transaction of a client a connection to this server, instead of its present one.
    pub(crate) fn bind_transaction(
        &mut self,
        core: &mut ClientCore,
        client: Handle,
        server: usize,
        is_asking: bool,
    ) -> usize {
        if let Some(old) = self.binding_mut(client).link.take() {
            self.free_own_link(core, old);
        }
        let link = self
            .private_link(core, server, client)
            .unwrap_or_else(|| self.take_own_link(core, client, server));
        let binding = self.binding_mut(client);
        (binding.link, binding.is_asking) = (Some(link), is_asking);
        binding.fault.take_if(|fault| *fault == Fault::Unwatched);
        link
    }

    /// Ends the transaction of a client. Returns its connection, which the caller must free after the last request.
    pub(crate) fn end_transaction(&mut self, client: Handle) -> Option<usize> {
        self.clients[client.0 as usize].binding.take()?.link
    }

    /// The reply to WATCH or EXEC if the server of the watched keys cannot run it. The client then repeats its transaction.
    pub(crate) fn lose_watch(
        &mut self,
        core: &ClientCore,
        client: Handle,
        command: Option<CommandId>,
    ) -> &'static [u8] {
        if command == Some(CommandId::Watch) {
            self.fail_transaction(client, Fault::Unwatched);
            return b"+OK\r\n";
        }
        if self.link_kind(core, client).is_resp3 { b"_\r\n" } else { b"*-1\r\n" }
    }

    /// Announces EXEC. The next request waits for its reply. If it succeeds, the server of the channels gets these messages.
    pub(crate) fn await_exec(&mut self, client: Handle, messages: Messages) {
        self.clients[client.0 as usize].messages = messages;
        self.wait_for_replies(client);
    }

    /// Sends the messages of a transaction to the server of the channels, if EXEC has succeeded on another one.
    pub(crate) fn publish_after_exec(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        client: Handle,
        reply: &[u8],
    ) {
        let (requests, count) = std::mem::take(&mut self.clients[client.0 as usize].messages);
        if count > 0
            && matches!(reply, [b'*', b'1'..=b'9', ..])
            && let Some(server) = self.primary_of(b"")
        {
            let link = self.choose_link(core, server, client);
            let expected = Expected {
                task: Task::Ignored,
                skipped: count - 1,
                ..Expected::unanswered(now, self.settings.limit_ms)
            };
            self.send(core, link, expected, |output| output.extend(&requests));
        }
    }

    /// Begins client-side caching with new connections. Returns the first one, on which the caller must send `setup` itself.
    pub(crate) fn begin_tracking(
        &mut self,
        core: &mut ClientCore,
        client: Handle,
        server: usize,
        setup: Vec<u8>,
        is_broadcast: bool,
    ) -> usize {
        let old = self.clients[client.0 as usize].tracking.take().map(|tracking| tracking.links);
        old.into_iter().flatten().for_each(|(_, link)| self.end_private_link(core, link));
        let link = self.take_link(core, client, server, Purpose::Private);
        let new = Tracking { setup, links: vec![(server, link)], caching: Vec::new(), is_broadcast };
        self.clients[client.0 as usize].tracking = Some(Box::new(new));
        link
    }

    /// Keeps CLIENT CACHING for the server of the next command. Returns false for a client without tracking.
    pub(crate) fn set_caching(&mut self, client: Handle, request: Vec<u8>) -> bool {
        self.clients[client.0 as usize].tracking.as_mut().map(|tracking| tracking.caching = request).is_some()
    }

    /// Whether a client tracks keys with BCAST.
    pub(crate) fn has_broadcast(&self, client: Handle) -> bool {
        self.clients[client.0 as usize].tracking.as_ref().is_some_and(|tracking| tracking.is_broadcast)
    }

    /// With BCAST, all servers must report changes, also those of keys that the client has not read.
    pub(crate) fn track_everywhere(&mut self, core: &mut ClientCore, client: Handle) {
        if !self.has_broadcast(client) {
            return;
        }
        for home in self.pool.all_homes() {
            if let Ok(server) = self.reach(home, false) {
                self.choose_link(core, server, client);
            }
        }
    }

    /// The own connection of a client with client-side caching.
    pub(crate) fn private_link(
        &mut self,
        core: &mut ClientCore,
        server: usize,
        client: Handle,
    ) -> Option<usize> {
        let tracking = self.clients[client.0 as usize].tracking.as_mut()?;
        let caching = std::mem::take(&mut tracking.caching);
        let known = tracking.links.iter().find(|(other, _)| *other == server).map(|&(_, link)| link);
        let link = match known {
            Some(link) => link,
            None => {
                let setup = tracking.setup.clone();
                let link = self.take_link(core, client, server, Purpose::Private);
                if let Some(tracking) = &mut self.clients[client.0 as usize].tracking {
                    tracking.links.push((server, link));
                }
                self.send(core, link, Expected::unlimited(), |output| output.extend(&setup));
                link
            }
        };
        if !caching.is_empty() {
            self.send(core, link, Expected::unlimited(), |output| output.extend(&caching));
        }
        Some(link)
    }
}
