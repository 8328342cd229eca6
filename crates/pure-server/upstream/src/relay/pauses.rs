//! Clients whose next request waits: for earlier replies, or for room on a connection.

use shoal_server_core::{ClientCore, Handle};

/// The result of an attempt to run a request. After an error, nothing has happened, and the client must wait.
pub(super) type Attempt = Result<(), PauseCause>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseCause {
    /// The client has too many open requests, or reads its replies too slowly.
    Client,
    /// The next request may not overtake the earlier ones.
    Replies,
    /// The connection with this index has too many open requests.
    Link(usize),
    /// See [`crate::Upstream::renew_versions`].
    Versions,
}

#[derive(Debug, Default)]
pub(super) struct Pauses(Vec<(Handle, PauseCause)>);

impl Pauses {
    /// Lets the requests of a client wait.
    pub fn begin(&mut self, core: &mut ClientCore, client: Handle, cause: PauseCause) {
        if let Some(session) = core.clients.session_mut(client) {
            session.is_deferred = true;
            self.0.push((client, cause));
        }
    }

    pub fn any(&self, is_meant: impl Fn(Handle, PauseCause) -> bool) -> bool {
        self.0.iter().any(|&(client, cause)| is_meant(client, cause))
    }

    /// Ends the pauses whose cause does not last, and names their clients.
    pub fn end(
        &mut self,
        core: &mut ClientCore,
        lasts: impl Fn(&ClientCore, Handle, PauseCause) -> bool,
        mut resume: impl FnMut(Handle),
    ) {
        self.0.retain(|&(client, cause)| {
            let lasts = lasts(core, client, cause);
            if !lasts && let Some(session) = core.clients.session_mut(client) {
                session.is_deferred = false;
                resume(client);
            }
            lasts
        });
    }

    pub fn forget(&mut self, client: Handle) {
        self.0.retain(|(other, _)| *other != client);
    }
}
