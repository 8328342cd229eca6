//! The table of clients, with the requests for which each of them waits.

mod client;
mod own_links;
mod stream_ends;
mod wait;
mod written;

pub use client::{Client, OPEN_REQUESTS, Shape};
pub(crate) use own_links::{Binding, Fault, Messages};
pub use wait::{FAILOVER_MS, FirstAttempt};
pub use written::Unconfirmed;

use crate::expected::Expected;
use shoal_server_core::{ClientCore, Handle};
use std::ops::{Index, IndexMut};

/// By the handles of the clients. The index needs an admitted client. The questions also take others.
#[derive(Debug, Default)]
pub struct Clients(Vec<Client>);

impl Clients {
    /// Whether a client still waits for a reply.
    #[inline]
    pub fn owes_replies(&self, client: Handle) -> bool {
        self.get(client).is_some_and(Client::owes_replies)
    }

    /// Whether all earlier requests of a client have their replies, or the client has left.
    pub fn is_next(&self, core: &ClientCore, expected: &Expected) -> bool {
        expected.recipient(core).is_none_or(|to| self[to.client].replies().first() == to.number)
    }

    /// Whether the owner may still have a request of [`crate::Upstream::keep`].
    pub fn has_kept(&self, client: Handle) -> bool {
        self.get(client).is_some_and(Client::has_kept)
    }

    /// Whether a client has client-side caching.
    #[inline]
    pub fn is_tracking(&self, client: Handle) -> bool {
        self.get(client).is_some_and(|state| state.own_links().is_tracking())
    }

    /// The connection that carries all bytes of a client in both directions.
    #[inline]
    pub fn tunnel(&self, client: Handle) -> Option<usize> {
        self.get(client)?.own_links().tunnel()
    }

    /// Whether an admitted client has as many open requests as this part of the limits allows.
    #[inline]
    pub fn has_enough(&self, client: Handle, limit_divisor: usize) -> bool {
        self[client].has_enough(limit_divisor)
    }

    /// The number of replies that all clients wait for.
    pub fn open_requests(&self) -> usize {
        self.0.iter().map(|client| client.replies().len()).sum()
    }

    /// The size of the replies of a client that wait for earlier ones.
    pub fn waiting_bytes(&self, client: Handle) -> usize {
        self.get(client).map_or(0, |state| state.replies().bytes())
    }

    /// Whether a client that is leaving still gets replies.
    /// Data for a client that has left would be lost, so its waiting ends at once.
    pub fn can_get_replies(&self, client: Handle) -> bool {
        self.owes_replies(client) && !self.is_blocked(client) && !self.has_ended(client)
    }

    /// See `ClientService::has_deferred_request`.
    pub fn has_deferred_request(&self, core: &ClientCore, client: Handle) -> bool {
        !self.is_blocked(client)
            && !self.has_ended(client)
            && core.clients.session(client).is_some_and(|session| session.is_deferred)
    }

    fn has_ended(&self, client: Handle) -> bool {
        self.get(client).is_some_and(|state| state.replies().has_reached_end())
    }

    /// Whether the last request of a client is open, and waits for data.
    pub fn waits_for_data(&self, client: Handle) -> bool {
        self.get(client).is_some_and(|state| state.wait().is_some() && state.owes_replies())
    }

    fn is_blocked(&self, client: Handle) -> bool {
        let wait = self.get(client).filter(|state| state.owes_replies()).and_then(Client::wait);
        wait.is_some_and(|wait| matches!(wait.first_attempt, FirstAttempt::Unknown | FirstAttempt::Ended))
    }

    /// Must precede the first request of a client.
    #[inline]
    pub(crate) fn admit(&mut self, client: Handle) {
        if self.0.len() <= client.0 as usize {
            self.0.resize_with(client.0 as usize + 1, Client::default);
        }
    }

    pub(crate) fn handles(&self) -> impl Iterator<Item = Handle> + use<> {
        (0..self.0.len() as u32).map(Handle)
    }

    #[inline]
    pub(crate) fn get(&self, client: Handle) -> Option<&Client> {
        self.0.get(client.0 as usize)
    }
}

impl Index<Handle> for Clients {
    type Output = Client;

    #[inline]
    fn index(&self, client: Handle) -> &Client {
        &self.0[client.0 as usize]
    }
}

impl IndexMut<Handle> for Clients {
    #[inline]
    fn index_mut(&mut self, client: Handle) -> &mut Client {
        &mut self.0[client.0 as usize]
    }
}
