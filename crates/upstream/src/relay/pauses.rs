//! Clients whose next request waits: for earlier replies, or for room on a connection.

use super::{Relay, RelayContext};
use crate::upstream::Upstream;
use shoal_server_core::{ClientCore, Handle, RequestStatus};

/// A client whose requests wait, and the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Paused {
    pub client: Handle,
    pub cause: PauseCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseCause {
    /// The client has too many open requests, or reads its replies too slowly.
    Client,
    /// The next request may not overtake the earlier ones.
    Replies,
    /// The connection with this index has too many open requests.
    Link(usize),
    /// See [`Upstream::renew_versions`].
    Versions,
}

impl Relay {
    /// Whether [`Relay::resume`] has work.
    pub fn can_resume(
        &self,
        core: &ClientCore,
        upstream: &Upstream,
        is_busy: impl Fn(Handle) -> bool,
    ) -> bool {
        self.paused.iter().any(|paused| !self.must_wait(core, upstream, paused, &is_busy))
    }

    /// Names the clients whose cause has ended. `is_busy` tells whether [`PauseCause::Client`] lasts.
    pub fn resume(
        &mut self,
        core: &mut ClientCore,
        upstream: &Upstream,
        is_busy: impl Fn(&ClientCore, Handle) -> bool,
        mut resume: impl FnMut(Handle),
    ) {
        let mut paused = std::mem::take(&mut self.paused);
        paused.retain(|paused| {
            let must_wait = self.must_wait(core, upstream, paused, |client| is_busy(core, client));
            if !must_wait && let Some(session) = core.clients.session_mut(paused.client) {
                session.is_deferred = false;
                resume(paused.client);
            }
            must_wait
        });
        self.paused = paused;
    }

    /// Whether the cause of a pause still exists. It must end clearly, so that the client does not stop again at once.
    fn must_wait(
        &self,
        core: &ClientCore,
        upstream: &Upstream,
        paused: &Paused,
        is_busy: impl Fn(Handle) -> bool,
    ) -> bool {
        let subscriber = &self.clients[paused.client.0 as usize].subscriber;
        match paused.cause {
            PauseCause::Client => is_busy(paused.client),
            PauseCause::Replies => {
                upstream.owes_replies(paused.client)
                    || subscriber.as_ref().is_some_and(|own| own.is_changing())
            }
            PauseCause::Versions => upstream.versions.deadline.is_some(),
            PauseCause::Link(index) => upstream.is_full_for(core, paused.client, index, 2),
        }
    }
}

impl RelayContext<'_> {
    /// Lets the requests of a client wait.
    pub fn pause(&mut self, client: Handle, cause: PauseCause) -> RequestStatus {
        if let Some(session) = self.core.clients.session_mut(client) {
            session.is_deferred = true;
            self.relay.paused.push(Paused { client, cause });
            self.relay.has_chores |= cause == PauseCause::Client;
        }
        RequestStatus::Deferred
    }
}
