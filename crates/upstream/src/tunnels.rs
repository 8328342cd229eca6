//! Clients with a connection to the only server of a pool for themselves. MONITOR and the synchronization of
//! replicas need it, because the server then sends more than one reply for each request.

use crate::links::link::LinkId;
use crate::upstream::Upstream;
use shoal_protocol::value::encode_request;
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

/// The size of a client's output from which the proxy stops reading from its server.
const CLIENT_OUTPUT_MAX_BYTES: usize = 1024 * 1024;

impl Upstream {
    /// Gives the client a connection to this server until one of them ends it.
    pub(crate) fn open_tunnel(
        &mut self,
        core: &mut ClientCore,
        now: Now,
        client: Handle,
        server: usize,
    ) -> usize {
        let link = self.take_own_link(core, client, server);
        self.clients[client.0 as usize].tunnel = Some(link);
        let name = core.clients.session(client).map(|session| session.name.clone()).unwrap_or_default();
        if !name.is_empty() {
            let mut bytes = Vec::new();
            encode_request(&[b"CLIENT".as_slice(), &b"SETNAME"[..], &name], &mut bytes);
            self.send_own(core, now, link, &bytes, 0);
        }
        link
    }

    /// The client at the other end of a connection, if it is a tunnel.
    fn client_of_tunnel(&self, index: usize) -> Option<Handle> {
        let link = &self.links[index];
        link.owner.filter(|owner| self.clients[owner.0 as usize].tunnel == Some(index))
    }

    /// Passes bytes on to the client of a tunnel. Returns false if the connection is none.
    pub(crate) fn deliver_from_tunnel(&mut self, core: &mut ClientCore, index: usize, bytes: &[u8]) -> bool {
        let Some(client) = self.client_of_tunnel(index).filter(|_| self.links[index].requests().is_empty())
        else {
            return false;
        };
        if let Some(session) = core.clients.session_mut(client) {
            session.output.extend(bytes);
            core.clients.mark_pending(client);
        }
        true
    }

    /// Whether the owner should read from a connection. The client of a tunnel can have enough to read.
    pub fn wants_input(&self, core: &ClientCore, link: LinkId) -> bool {
        let client = self.index_of(link).and_then(|index| self.client_of_tunnel(index));
        let session = client.and_then(|client| core.clients.session(client));
        session.is_none_or(|session| session.output.len() < CLIENT_OUTPUT_MAX_BYTES)
    }
}
