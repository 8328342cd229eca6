//! Clients with a connection to the only server of a pool for themselves. MONITOR and the synchronization of
//! replicas need it, because the server then sends more than one reply for each request.

use super::links::Expected;
use super::requests::Call;
use super::{PauseCause, ProxyServer};
use shoal_protocol::Request;
use shoal_protocol::value::encode_request;
use shoal_server_core::{Handle, RequestStatus};

/// The size of a client's output from which the proxy stops reading from its server.
const CLIENT_OUTPUT_MAX_BYTES: usize = 1024 * 1024;

impl ProxyServer {
    /// Gives the client a connection to this server until one of them ends it.
    pub(super) fn open_tunnel(&mut self, call: Call<'_>, server: usize) -> RequestStatus {
        let Call { client, request, .. } = call;
        let link = self.take_own_link(client, server);
        self.clients[client.0 as usize].tunnel = Some(link);
        let name = self.core.clients.session(client).map(|session| session.name.clone()).unwrap_or_default();
        if !name.is_empty() {
            let mut bytes = Vec::new();
            encode_request(&[b"CLIENT".as_slice(), &b"SETNAME"[..], &name], &mut bytes);
            self.send(link, Expected::unanswered(call.now, self.limit_ms), |output| output.extend(&bytes));
        }
        self.pass_through_tunnel(client, link, &request)
    }

    pub(super) fn pass_through_tunnel(
        &mut self,
        client: Handle,
        link: usize,
        request: &Request<'_>,
    ) -> RequestStatus {
        if self.is_full(link, 1) {
            return self.pause(client, PauseCause::Link(link));
        }
        self.send_stream(link, |output| request.write_to(output));
        RequestStatus::Done
    }

    /// The client at the other end of a connection, if it is a tunnel.
    fn client_of_tunnel(&self, index: usize) -> Option<Handle> {
        let link = &self.links[index];
        link.owner.filter(|owner| self.clients[owner.0 as usize].tunnel == Some(index))
    }

    /// Passes bytes on to the client of a tunnel. Returns false if the connection is none.
    pub(super) fn deliver_from_tunnel(&mut self, index: usize, bytes: &[u8]) -> bool {
        let Some(client) = self.client_of_tunnel(index).filter(|_| self.links[index].has_all_replies())
        else {
            return false;
        };
        if let Some(session) = self.core.clients.session_mut(client) {
            session.output.extend(bytes);
            self.core.clients.mark_pending(client);
        }
        true
    }

    /// Whether the client of a tunnel has enough to read.
    pub(super) fn is_tunnel_full(&self, index: usize) -> bool {
        let session = self.client_of_tunnel(index).and_then(|client| self.core.clients.session(client));
        session.is_some_and(|session| session.output.len() >= CLIENT_OUTPUT_MAX_BYTES)
    }
}
