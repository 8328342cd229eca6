//! Client-side caching. A client with CLIENT TRACKING has its own connection to each server that it uses, because each server must
//! remember the keys that it has read.
//!
//! The client gets an invalidation after the replies to its earlier requests. So it cannot keep a value that has changed since.

use super::links::{Expected, Purpose};
use super::requests::Call;
use super::{PauseCause, ProxyServer};
use shoal_protocol::{CommandId, ErrorReply, OutputBuffer};
use shoal_server_core::{Handle, RequestStatus};
use shoal_upstream::replies::{bulk, elements};

/// The servers do not know the ids that clients of the proxy have.
const NO_REDIRECT: ErrorReply = ErrorReply::new(
    "ERR the proxy does not support REDIRECT. Use HELLO 3 to get the messages on this connection",
);

#[derive(Debug, Default)]
pub(super) struct Tracking {
    /// The request that begins the tracking on each connection.
    setup: Vec<u8>,
    /// The servers and their connections.
    links: Vec<(usize, usize)>,
    /// CLIENT CACHING, which must come directly before the next command.
    caching: Vec<u8>,
    is_broadcast: bool,
}

impl ProxyServer {
    /// Runs CLIENT TRACKING and similar commands.
    pub(super) fn run_tracking(&mut self, call: Call<'_>, server: usize) -> RequestStatus {
        let Call { client, request, .. } = call;
        let has_option = |option: &[u8]| request.iter().any(|word| word.eq_ignore_ascii_case(option));
        if has_option(b"redirect") {
            return self.refuse(client, &NO_REDIRECT);
        }
        if call.id() == Some(CommandId::ClientTracking) && !self.clients[client.0 as usize].replies.is_empty()
        {
            // The client gets new connections.
            return self.pause(client, PauseCause::Replies);
        }
        let mut bytes = OutputBuffer::new();
        request.write_to(&mut bytes);
        let tracking = &mut self.clients[client.0 as usize].tracking;
        match (call.id(), tracking.as_mut()) {
            (Some(CommandId::ClientCaching), Some(tracking)) => {
                tracking.caching = bytes.to_vec();
                return self.answer_here(client, b"+OK\r\n");
            }
            (Some(CommandId::ClientTracking), _) => {
                let old = tracking.take().map(|tracking| tracking.links).unwrap_or_default();
                old.iter().for_each(|&(_, link)| self.end_private_link(link));
                // On this connection, the request of the client itself begins the tracking.
                let link = self.take_link(client, server, Purpose::Private);
                let new = Tracking {
                    setup: bytes.to_vec(),
                    links: vec![(server, link)],
                    caching: Vec::new(),
                    is_broadcast: has_option(b"bcast"),
                };
                self.clients[client.0 as usize].tracking = Some(Box::new(new));
                self.forward(call, link);
                self.track_everywhere(client);
            }
            _ => {
                let link = self.choose_link(server, client);
                self.forward(call, link);
            }
        }
        RequestStatus::Done
    }

    /// Passes on a push message. The server does not know the user, so a broadcast can name keys that the user may not read.
    pub(super) fn pass_invalidation(&mut self, client: Handle, message: &[u8]) {
        let is_broadcast =
            self.clients[client.0 as usize].tracking.as_ref().is_some_and(|tracking| tracking.is_broadcast);
        let session = self
            .core
            .clients
            .session(client)
            .filter(|session| is_broadcast && !self.core.is_unrestricted(session));
        let named = session.and_then(|session| Some((session, elements(elements(message)?.get(1)?)?)));
        let Some((session, mut keys)) = named.filter(|(_, keys)| !keys.is_empty()) else {
            return self.reply(client, message);
        };
        keys.retain(|key| bulk(key).is_some_and(|key| self.core.may_read(session, key)));
        if !keys.is_empty() {
            let start = format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n", keys.len());
            self.reply(client, &[start.into_bytes(), keys.concat()].concat());
        }
    }

    /// With BCAST, all servers must report changes, also those of keys that the client has not read.
    pub(super) fn track_everywhere(&mut self, client: Handle) {
        if self.clients[client.0 as usize].tracking.as_ref().is_none_or(|tracking| !tracking.is_broadcast) {
            return;
        }
        for home in self.pool.all_homes(&self.servers) {
            if let Ok(server) = self.reach(home, false) {
                self.choose_link(server, client);
            }
        }
    }

    /// The own connection of a client with client-side caching.
    pub(super) fn private_link(&mut self, server: usize, client: Handle) -> Option<usize> {
        let tracking = self.clients[client.0 as usize].tracking.as_mut()?;
        let caching = std::mem::take(&mut tracking.caching);
        let known = tracking.links.iter().find(|(other, _)| *other == server).map(|&(_, link)| link);
        let link = match known {
            Some(link) => link,
            None => {
                let setup = tracking.setup.clone();
                let link = self.take_link(client, server, Purpose::Private);
                if let Some(tracking) = &mut self.clients[client.0 as usize].tracking {
                    tracking.links.push((server, link));
                }
                self.send(link, Expected::unlimited(), |output| output.extend(&setup));
                link
            }
        };
        if !caching.is_empty() {
            self.send(link, Expected::unlimited(), |output| output.extend(&caching));
        }
        Some(link)
    }
}
